//! Selects the cryptography that rustls uses.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Returns the cryptography provider for all TLS in this module.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
