//! Loads certificates and private keys from PEM files.
//!
//! Error messages continue a sentence that begins with the file's name, and never contain secrets.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, RootCertStore};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::expiry::expiry;
use crate::files::{Watched, read_limited};
use crate::metrics;

/// The interval at which the certificate expiry metric is updated.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The paths of a certificate and its private key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// A PEM file with the leaf certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// A PEM file with the unencrypted private key.
    pub key: PathBuf,
}

/// A loaded certificate chain with its key.
pub(super) struct Certificate {
    pub(super) key: Arc<CertifiedKey>,
    /// The earliest expiry time in the chain.
    pub(super) expires: SystemTime,
}

impl CertificateFiles {
    /// Loads both files, and checks that the key matches the certificate. Blocks.
    pub(super) fn read(&self) -> Result<Certificate, String> {
        let named = |path: &Path| {
            let path = path.display().to_string();
            move |problem: String| format!("`{path}` {problem}")
        };
        let chain = chain(&self.certificate).map_err(named(&self.certificate))?;
        let expires = chain.iter().filter_map(|der| expiry(der)).min();
        let key = private_key(&self.key).map_err(named(&self.key))?;
        let key = pair(chain, key).map_err(named(&self.certificate))?;
        let expires = expires.ok_or_else(|| "has no valid expiry date".to_owned());
        let expires = expires.map_err(named(&self.certificate))?;
        Ok(Certificate {
            key: Arc::new(key),
            expires,
        })
    }

    /// Logs a warning if the certificate has expired or the key is world-readable.
    fn warn(&self, port: &'static str, expires: SystemTime) {
        let certificate = self.certificate.display();
        if remaining(expires) <= 0.0 {
            tracing::warn!(port, %certificate,
                "the certificate has expired; clients will reject it");
        }
        let key = std::fs::metadata(&self.key);
        if key.is_ok_and(|key| key.permissions().mode() & 0o004 != 0) {
            let key = self.key.display();
            tracing::warn!(port, %key,
                "the private key is readable by all users; run chmod 600 on it");
        }
    }
}

/// Reloads a port's certificate and updates its expiry metric until `stop` is cancelled.
pub(super) async fn watch<T: Send + Sync + 'static>(
    port: &'static str,
    files: &CertificateFiles,
    watched: &Watched<T>,
    expires: fn(&T) -> SystemTime,
    stop: CancellationToken,
) {
    files.warn(port, expires(&watched.get()));
    let report_expiry = async {
        let mut every = interval(REPORT_INTERVAL);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            every.tick().await;
            let remaining = remaining(expires(&watched.get()));
            metrics::certificate_remaining_seconds(port).set(remaining);
        }
    };
    tokio::select! {
        () = watched.watch(stop, |value| files.warn(port, expires(value))) => {}
        () = report_expiry => {}
    }
}

/// Returns the seconds until `expires`, which are negative if it has passed.
fn remaining(expires: SystemTime) -> f64 {
    match expires.duration_since(SystemTime::now()) {
        Ok(left) => left.as_secs_f64(),
        Err(since) => -since.duration().as_secs_f64(),
    }
}

/// Returns the cryptography provider for all TLS in this module.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Reads all certificates from a PEM file, in order.
pub fn chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = read_limited(path)?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    match chain {
        Ok(chain) if chain.is_empty() => Err("has no certificate".to_owned()),
        Ok(chain) => Ok(chain),
        Err(error) => Err(format!("is not a valid PEM file: {error}")),
    }
}

/// Reads the first private key from a PEM file.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let pem = read_limited(path)?;
    PrivateKeyDer::from_pem_slice(&pem)
        .map_err(|_| "has no private key, or an encrypted one".to_owned())
}

/// Reads the CA certificates from a PEM file.
pub fn roots(path: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in chain(path)? {
        let added = roots.add(certificate);
        added.map_err(|error| format!("has an invalid CA certificate: {error}"))?;
    }
    Ok(roots)
}

/// Combines a chain with its key, which must match the first certificate.
pub fn pair(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, String> {
    CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
        Error::InconsistentKeys(_) => "does not match the private key".to_owned(),
        error => format!("cannot be used with its key: {error}"),
    })
}
