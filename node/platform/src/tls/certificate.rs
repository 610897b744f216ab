//! Loads certificates and private keys from PEM files.
//!
//! Error messages continue a sentence that begins with the file's name, and never contain secrets.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, RootCertStore};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::provider::provider;
use super::validity::expiry;
use crate::files::{Watched, pem, read_limited};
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
        let expires = chain.iter().filter_map(expiry).min();
        let key = private_key(&self.key).map_err(named(&self.key))?;
        let key = pair(chain, key).map_err(named(&self.certificate))?;
        let expires = expires.ok_or_else(|| "has no valid expiry date".to_owned());
        let expires = expires.map_err(named(&self.certificate))?;
        Ok(Certificate {
            key: Arc::new(key),
            expires,
        })
    }

    /// Logs a warning if the certificate has expired.
    fn warn(&self, port: &'static str, expires: SystemTime) {
        let certificate = self.certificate.display();
        if remaining(expires) <= 0.0 {
            tracing::warn!(port, %certificate,
                "the certificate has expired; clients will reject it");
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

/// Reads all certificates from a PEM file, in order.
pub fn chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let blocks = pem::blocks(&read_limited(path)?)?;
    let certificates = blocks.iter().filter(|block| block.label == "CERTIFICATE");
    let chain: Vec<_> = certificates.map(|block| block.der.clone().into()).collect();
    if chain.is_empty() {
        return Err(missing("certificate", &blocks));
    }
    Ok(chain)
}

/// Reads the first unencrypted private key from a PEM file.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let blocks = pem::blocks(&read_limited(path)?)?;
    let key = blocks.iter().find_map(|block| match &*block.label {
        _ if block.is_encrypted => None,
        "PRIVATE KEY" => Some(PrivateKeyDer::Pkcs8(block.der.clone().into())),
        "RSA PRIVATE KEY" => Some(PrivateKeyDer::Pkcs1(block.der.clone().into())),
        "EC PRIVATE KEY" => Some(PrivateKeyDer::Sec1(block.der.clone().into())),
        _ => None,
    });
    let key = key.ok_or_else(|| match blocks.iter().any(|block| block.is_encrypted) {
        true => "has an encrypted private key; decrypt it with `openssl pkey`".to_owned(),
        false => missing("private key", &blocks),
    })?;
    match provider().key_provider.load_private_key(key.clone_key()) {
        Ok(_) => Ok(key),
        Err(_) => Err(
            "has a private key that is damaged, or is not one of RSA (2048 to 4096 \
                       bits), P-256, P-384 and Ed25519"
                .to_owned(),
        ),
    }
}

/// Says what a file has instead of the expected block.
fn missing(expected: &str, blocks: &[pem::Block]) -> String {
    match blocks.first() {
        Some(block) => format!("has no {expected}, but a PEM block of the type {block:?}"),
        None => format!("has no {expected}"),
    }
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

/// Combines a chain with its key. The key's certificate is moved to the front, where TLS needs it.
pub fn pair(
    mut chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, String> {
    let combine = |chain| CertifiedKey::from_der(chain, key.clone_key(), &provider());
    if let Some(leaf) = chain
        .iter()
        .position(|it| combine(vec![it.clone()]).is_ok())
    {
        chain[..=leaf].reverse();
    }
    combine(chain).map_err(|error| match error {
        Error::InconsistentKeys(_) => "does not match the private key".to_owned(),
        Error::InvalidCertificate(error) => {
            format!("has a certificate that is damaged or is not X.509 version 3: {error}")
        }
        error => format!("cannot be used with its key: {error}"),
    })
}
