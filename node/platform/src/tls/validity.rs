//! Checks a node's own certificates with the verifier of rustls, before a client has to.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode;

use super::provider::provider;

/// Decides what happens to a certificate that does not verify. A reload fails, so the working
/// certificate stays in use. The first load only logs the problem, because it has no alternative.
#[derive(Debug, Default)]
pub(super) struct ReloadGuard {
    has_loaded: AtomicBool,
}

impl ReloadGuard {
    /// A guard that also fails the first load.
    pub(super) fn strict() -> Self {
        let has_loaded = AtomicBool::new(true);
        Self { has_loaded }
    }

    pub(super) fn check(&self, verified: Result<(), String>) -> Result<(), String> {
        if self.has_loaded.swap(true, Ordering::Relaxed) {
            return verified;
        }
        if let Err(problem) = verified {
            tracing::error!(problem, "TLS handshakes with this certificate will fail");
        }
        Ok(())
    }
}

/// Verifies a chain as far as is possible without the root certificates of its clients.
pub(super) fn verify_without_roots(chain: &[CertificateDer<'_>]) -> Result<(), Error> {
    let (leaf, rest) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    let mut issuers = RootCertStore::empty();
    issuers.add_parsable_certificates(rest.iter().cloned());
    let (leaf, now) = (ParsedCertificate::try_from(leaf)?, UnixTime::now());
    let algorithms = provider().signature_verification_algorithms.all;
    match verify_server_cert_signed_by_trust_anchor(&leaf, &issuers, &[], now, algorithms) {
        Err(Error::InvalidCertificate(error)) => match error {
            CertificateError::UnknownIssuer if rest.is_empty() => Ok(()),
            // Other TLS libraries accept these, such as the result of `openssl req -x509`.
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => Ok(()),
            _ if is_ca(&error) => Ok(()),
            _ => Err(error.into()),
        },
        verified => verified,
    }
}

/// Whether a CA certificate was used as a leaf. rustls has no variant for this error.
fn is_ca(error: &CertificateError) -> bool {
    matches!(error, CertificateError::Other(other)
        if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity))
}

/// Describes a failed verification, continuing a sentence that begins with the file's name.
pub(super) fn describe(error: &Error) -> String {
    let Error::InvalidCertificate(error) = error else {
        return format!("has a certificate that cannot be verified: {error}");
    };
    let problem = match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "has expired",
        CertificateError::NotValidYetContext { .. } => "is not valid yet",
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not signed by any CA in the rest of the file"
        }
        CertificateError::InvalidPurposeContext { .. } => {
            "lacks an extended key usage; expected serverAuth"
        }
        _ => &format!("cannot be verified: {error}"),
    };
    format!("has a certificate that {problem}")
}

/// Returns a certificate's `notAfter` time, or `None` if the certificate is malformed.
pub(super) fn expiry(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    let certificate = CertificateInner::<Raw>::from_der(certificate).ok()?;
    let not_after = certificate.tbs_certificate().validity().not_after;
    UNIX_EPOCH.checked_add(not_after.to_unix_duration())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, IsCa};

    use super::*;
    use crate::tls::testing::Authority;

    #[test]
    fn the_expiry_of_leaf_and_ca_certificates_is_found() {
        let ca = IsCa::Ca(BasicConstraints::Unconstrained);
        for (year, is_ca) in [(2001, IsCa::NoCa), (2049, ca), (2050, IsCa::NoCa)] {
            let until = rcgen::date_time_ymd(year, 6, 1);
            let issued =
                Authority::new().issue_with(|it| (it.not_after, it.is_ca) = (until, is_ca));
            let unix = Duration::from_secs(until.unix_timestamp().unsigned_abs());
            assert_eq!(expiry(&issued.der[..].into()), Some(UNIX_EPOCH + unix));
            assert_eq!(expiry(&issued.der[..60].into()), None);
        }
    }
}
