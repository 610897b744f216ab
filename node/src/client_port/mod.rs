//! The port for clients and load balancer probes: Engine.IO over HTTP, `/healthz`, `/readyz` and,
//! in development, the demo page.
//!
//! - `port`: starts, routes, drains and stops the port.
//! - `settings`: the port's HTTP settings.
//! - `shared`: the state that all connections share, and the session limit.
//! - `listener`: the accept loop and the connection limit.
//! - `preamble`: the steps before HTTP on a new connection.
//! - `proxy_header`: the PROXY protocol.
//! - `shedding`: cheap rejections of handshakes.
//! - `remote`: the client's address behind trusted proxies.
//! - `addresses`: per-IP limits.
//! - `head_timer`: the timeout for request headers.
//! - `waiting`: the memory of connections that wait for a request.
//! - `handshake`: requests to the Engine.IO path, and WebSocket upgrades.
//! - `credentials`: removes the cookies of foreign pages.
//! - `polling`: polling GETs and POSTs.
//! - `stamps`: makes a repeated poll recognizable.
//! - `unknown_sids`: clients that keep polling an unknown session.
//! - `respond`: plain-text and error responses.
//! - `compression`: compressed polling responses.
//! - `origins`: the origins and hosts that the document allows.
//! - `cors`: CORS headers and preflight requests.
//! - `bundle`: the official browser client's files.

mod port;
mod settings;
mod shared;

pub mod listener;

mod preamble;
mod proxy_header;
mod shedding;

mod remote;

mod addresses;
mod head_timer;
mod waiting;

mod credentials;
mod handshake;

mod polling;
mod stamps;

mod unknown_sids;

mod respond;

mod compression;
mod cors;
mod origins;

mod bundle;

#[cfg(test)]
mod tests;

pub(crate) use addresses::{network_of, user_at};
pub(crate) use bundle::BundleError;
pub use cors::Cors;
pub use port::{ClientPort, ClientPortParts};
pub use settings::HttpSettings;
pub(crate) use shared::READY_TEXT;
pub use shared::Readiness;
