//! The port for clients and load balancer probes: Engine.IO over HTTP, `/healthz`, `/readyz` and,
//! in development, the demo page.
//!
//! - `port`: starts, routes, drains and stops the port.
//! - `settings`: the port's HTTP settings.
//! - `listener`: the accept loop and the connection limit.
//! - `entrance`: the steps before HTTP on a new connection.
//! - `proxy_header`: the PROXY protocol.
//! - `remote`: the client's address behind trusted proxies.
//! - `addresses`: per-IP limits.
//! - `pace`: the timeout for request headers.
//! - `handshake`: requests to the Engine.IO path, and WebSocket upgrades.
//! - `polling`: polling GETs and POSTs.
//! - `lost`: clients that keep polling an unknown session.
//! - `respond`: plain-text and error responses.
//! - `compression`: compressed polling responses.
//! - `cors`: CORS headers and preflight requests.
//! - `bundle`: the official browser client's files.

pub mod port;
mod settings;

pub mod listener;

mod entrance;
mod proxy_header;

mod remote;

mod addresses;
mod pace;

mod handshake;

mod polling;

mod lost;

mod respond;

mod compression;
mod cors;

mod bundle;

#[cfg(test)]
mod tests;

pub use addresses::Addresses;
pub(crate) use addresses::is_public;
pub use bundle::{BundleError, ClientBundle};
pub use compression::Compression;
pub use cors::Cors;
#[doc(hidden)]
pub use port as client_port;
pub use port::{ClientPort, ClientPortParts, ENGINE_PATH, Readiness};
pub use roomcast_base::tls::TlsPort;
pub use settings::HttpSettings;
