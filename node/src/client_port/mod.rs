//! The port that clients and a balancer's probes connect to: Engine.IO over HTTP, `/healthz` and
//! `/readyz`, and in development the demo page.
//!
//! In reading order: the port and its settings; a connection, what comes before HTTP on it, whose
//! it is, how many an address may have, and the time that a request may take; a handshake; requests
//! of sessions on polling, and of those that are gone; plain answers, compressed ones, those for
//! pages of other origins, and the client bundle.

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
