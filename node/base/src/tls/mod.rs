//! TLS: certificates from files that may change, and connections that are secured with them. Which
//! port has which is for its owner; what goes over a connection is not known here.
//!
//! In reading order: certificates and keys, and until when they are good; a port for everybody; the
//! nodes among themselves; what somebody trusts who connects to a node; why a handshake fails.

mod certificate;
mod expiry;

mod port;

mod link;
mod members;

mod trust;

mod failure;

#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::unwrap_used,
    missing_debug_implementations,
    reason = "only tests use this module"
)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use certificate::CertificateFiles;
pub use certificate::{chain, pair, private_key, roots};
pub use link::Link;
pub use members::Plain;
pub use members::{MemberFiles, MemberTls};
pub use port::TlsPort;
pub use port::{API_PROTOCOLS, CLIENT_PROTOCOLS};
pub use trust::Trust;
