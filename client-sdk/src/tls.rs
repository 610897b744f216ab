//! [`Tls`]: the certificate authorities that a client trusts for `wss://` and `https://`.

use std::fmt;
use std::sync::Arc;

use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

/// The trusted certificate authorities: the system's, plus any that the application adds.
#[derive(Clone, Default)]
pub struct Tls {
    /// Trusted in addition to the system's.
    authorities: Vec<CertificateDer<'static>>,
}

/// The PEM text has no usable certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a valid PEM certificate authority: {0}")]
pub struct CertificateError(String);

impl Tls {
    /// Trusts the system's authorities, from the default locations or from `SSL_CERT_FILE` and
    /// `SSL_CERT_DIR`.
    pub fn new() -> Self {
        Self::default()
    }

    /// Also trusts the authorities in this PEM text.
    ///
    /// # Errors
    /// [`CertificateError`] if the text has no certificate or an invalid one.
    pub fn with_authorities(mut self, pem: impl AsRef<[u8]>) -> Result<Self, CertificateError> {
        let refuse = |error: &dyn fmt::Display| CertificateError(error.to_string());
        let mut own = RootCertStore::empty();
        // The parser silently skips a block unless its BEGIN marker starts a line.
        let text = String::from_utf8_lossy(pem.as_ref()).replace('\u{feff}', "");
        let text = text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
        for certificate in CertificateDer::pem_slice_iter(text.as_bytes()) {
            let certificate = certificate.map_err(|error| refuse(&error))?;
            own.add(certificate.clone())
                .map_err(|error| refuse(&error))?;
            self.authorities.push(certificate);
        }
        if own.is_empty() {
            return Err(refuse(&"no certificate found"));
        }
        Ok(self)
    }

    /// Builds a TLS connector, which loads the system's authorities.
    pub(crate) fn connector(&self) -> Result<TlsConnector, String> {
        let system = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        // System stores contain some certificates that cannot be parsed.
        roots.add_parsable_certificates(system.certs);
        roots.add_parsable_certificates(self.authorities.iter().cloned());
        if roots.is_empty() {
            let errors = system.errors.iter().map(|error| format!(": {error}"));
            let errors: String = errors.take(1).collect();
            return Err(format!("the system has no certificate authorities{errors}"));
        }
        let config = ClientConfig::builder_with_provider(crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(TlsConnector::from(Arc::new(config)))
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls")
            .field("authorities", &self.authorities.len())
            .finish()
    }
}
