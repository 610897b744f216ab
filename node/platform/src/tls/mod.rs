//! TLS for all ports. Certificates are reloaded when their files change.
//!
//! - `certificate`: loads certificates and keys.
//! - `validity`: verifies the node's own certificates, and finds their expiry time.
//! - `provider`: the cryptography provider.
//! - `port`: server TLS for the client and API ports.
//! - `stream`: a TCP stream with optional TLS.
//! - `bounded`: bounds the send buffer of a client's connection.
//! - `secret`: the cluster secret, and the keys that are derived from it.
//! - `derived`: the CA that is derived from the secret, for the client and API ports.
//! - `members`, `member_keys`, `member_stream`: mutual TLS between nodes, with those keys.
//! - `mismatch`: explains why two nodes cannot authenticate each other.
//! - `trust`: client TLS for outgoing HTTP requests.
//! - `failure`: the handshake timeout and failure metric.
//! - `testing`: generates certificates for tests.

mod certificate;
mod provider;
mod validity;

mod bounded;
mod derived;
mod port;

mod members;
mod stream;

mod member_keys;
mod member_stream;
mod mismatch;
mod secret;

mod trust;

mod failure;

#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::unwrap_used,
    clippy::new_without_default,
    missing_debug_implementations,
    reason = "only tests use this module"
)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use bounded::BoundedTls;
pub use certificate::CertificateFiles;
pub use certificate::{chain, pair, private_key, roots};
pub use derived::{DERIVED_NAME, DerivedAuthorities};
pub use member_stream::MemberStream;
pub use members::MemberTls;
pub use port::TlsPort;
pub use port::{API_PROTOCOLS, CLIENT_PROTOCOLS};
pub use secret::{ClusterSecret, SECRET_FORM, random_secret};
pub use stream::MaybeTlsStream;
pub use trust::Trust;
