//! The HTTP long-polling transport (Engine.IO v4, "HTTP long-polling") and the upgrade from it to
//! WebSocket. The HTTP floor brings requests; a session's task meets them at its [`Link`]. Owns the
//! rule of one GET and one POST at a time; never knows status codes or headers.
//!
//! In reading order: the link, the HTTP side, the session's side; the upgrade; requests that arrive
//! at another node.

mod link;
mod request;

mod sink;
mod source;

mod upgrade;

mod forward;

pub use forward::{Forwarded, Owners};
pub(crate) use link::Link;
pub use request::{Polling, RequestError, Upload};
pub(crate) use sink::PollingSink;
pub(crate) use source::PollingSource;
pub(crate) use upgrade::{Begun, Probe, Upgrading, release};
