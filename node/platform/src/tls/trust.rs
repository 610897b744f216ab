//! Client TLS for all outgoing HTTP requests.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::certificate::roots;
use super::derived::DerivedAuthorities;
use super::provider::provider;

/// A set of trusted CAs. The server's host name is verified against its certificate.
#[derive(Clone)]
pub struct Trust(pub(crate) Arc<ClientConfig>);

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Trust")
    }
}

impl Trust {
    /// Trusts the CAs in a PEM file.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The message continues a sentence that begins with the
    /// file's name.
    pub fn file(path: &Path) -> Result<Self, String> {
        Self::of(roots(path)?)
    }

    /// Trusts this machine's root certificates.
    ///
    /// # Errors
    /// This machine has no root certificates.
    pub fn system() -> Result<Self, String> {
        Self::system_and(RootCertStore::empty(), true)
    }

    /// Trusts only a cluster's derived CAs, so a server that passes has the cluster secret.
    #[must_use]
    pub fn derived(authorities: &DerivedAuthorities) -> Self {
        Self::of(authorities.roots()).expect("the provider has the default TLS versions")
    }

    /// Trusts this machine's root certificates and a cluster's derived CAs.
    #[must_use]
    pub fn system_and_derived(authorities: &DerivedAuthorities) -> Self {
        let trust = Self::system_and(authorities.roots(), false);
        trust.expect("the provider has the default TLS versions")
    }

    /// Verifies nothing, like the probes of Kubernetes. Only for a request without any secret.
    #[must_use]
    pub fn any_certificate() -> Self {
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider has the default TLS versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate))
            .with_no_client_auth();
        Self(Arc::new(config))
    }

    /// Trusts this machine's root certificates and `roots`. With `needs_tls`, there must be some.
    pub(crate) fn system_and(mut roots: RootCertStore, needs_tls: bool) -> Result<Self, String> {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        match needs_tls && roots.is_empty() {
            true => Err("this machine has no root certificates".to_owned()),
            false => Self::of(roots),
        }
    }

    pub(crate) fn of(roots: RootCertStore) -> Result<Self, String> {
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self(Arc::new(config)))
    }
}

#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
