//! Certificates and private keys as operators have them: PEM files. What is wrong with one is said
//! as the end of a sentence that begins with its name, and without any secret.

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
use crate::files::{Watched, read_given};
use crate::metrics;

/// How often it is told how long a certificate is still good.
const TELL: Duration = Duration::from_secs(10);

/// A certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, then those between it and its CA.
    pub certificate: PathBuf,
    /// Its private key, not encrypted.
    pub key: PathBuf,
}

/// What was read of them.
pub(super) struct Certificate {
    pub(super) key: Arc<CertifiedKey>,
    /// When the first of the chain expires.
    pub(super) expires: SystemTime,
}

impl CertificateFiles {
    /// Both, if they belong together. Blocks.
    pub(super) fn read(&self) -> Result<Certificate, String> {
        let named = |path: &Path| {
            let path = path.display().to_string();
            move |wrong: String| format!("`{path}` {wrong}")
        };
        let chain = chain(&self.certificate).map_err(named(&self.certificate))?;
        let expires = chain.iter().filter_map(|der| expiry(der)).min();
        let key = private_key(&self.key).map_err(named(&self.key))?;
        let key = pair(chain, key).map_err(named(&self.certificate))?;
        let expires = expires.ok_or("the certificate does not say until when it is good")?;
        Ok(Certificate {
            key: Arc::new(key),
            expires,
        })
    }

    /// Tells the log what an operator should see to.
    fn warn(&self, port: &'static str, expires: SystemTime) {
        let certificate = self.certificate.display();
        if remaining(expires) <= 0.0 {
            tracing::warn!(port, %certificate, "the certificate has expired: nobody will trust it");
        }
        let key = std::fs::metadata(&self.key);
        if key.is_ok_and(|key| key.permissions().mode() & 0o004 != 0) {
            let key = self.key.display();
            tracing::warn!(port, %key, "every user of this machine can read the key; chmod 600");
        }
    }
}

/// Looks after a port's certificate until told to stop.
pub(super) async fn watch<T: Send + Sync + 'static>(
    port: &'static str,
    files: &CertificateFiles,
    watched: &Watched<T>,
    expires: fn(&T) -> SystemTime,
    stop: CancellationToken,
) {
    files.warn(port, expires(&watched.get()));
    let telling = async {
        let mut every = interval(TELL);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            every.tick().await;
            let remaining = remaining(expires(&watched.get()));
            metrics::certificate_remaining_seconds(port).set(remaining);
        }
    };
    tokio::select! {
        () = watched.watch(stop, |value| files.warn(port, expires(value))) => {}
        () = telling => {}
    }
}

/// Seconds until then; negative: since then.
fn remaining(expires: SystemTime) -> f64 {
    match expires.duration_since(SystemTime::now()) {
        Ok(left) => left.as_secs_f64(),
        Err(since) => -since.duration().as_secs_f64(),
    }
}

/// The cryptography of all our TLS.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The certificates of a file, in their order.
pub fn chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = read_given(path)?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    match chain {
        Ok(chain) if chain.is_empty() => Err("has no certificate".to_owned()),
        Ok(chain) => Ok(chain),
        Err(error) => Err(format!("is no PEM: {error}")),
    }
}

/// The first private key of a file.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let pem = read_given(path)?;
    PrivateKeyDer::from_pem_slice(&pem)
        .map_err(|_| "has no private key, or an encrypted one".to_owned())
}

/// The authorities of a file.
pub fn roots(path: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in chain(path)? {
        let added = roots.add(certificate);
        added.map_err(|error| format!("has a certificate that is no authority's: {error}"))?;
    }
    Ok(roots)
}

/// A chain with its key, if that is the first certificate's.
pub fn pair(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, String> {
    CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
        Error::InconsistentKeys(_) => "is for another key than the one given".to_owned(),
        error => format!("cannot be used with its key: {error}"),
    })
}
