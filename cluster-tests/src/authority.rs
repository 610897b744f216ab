//! A certificate authority that issues certificates for test nodes.

use std::io;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedKey, DnType, IsCa, Issuer, KeyPair};

/// Signs certificates for the loopback address.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The authority's certificate as PEM.
    pub pem: String,
}

/// Generates a key on the usual curve. With the library's default, P-384, the handshakes of five
/// nodes take too long on a busy machine.
fn new_key() -> io::Result<KeyPair> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)
}

impl Authority {
    /// Creates an authority.
    ///
    /// # Errors
    /// When no certificate can be made.
    pub fn new() -> io::Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = new_key()?;
        let own = params.self_signed(&key).map_err(io::Error::other)?;
        Ok(Self {
            issuer: Issuer::new(params, key),
            pem: own.pem(),
        })
    }

    /// Issues a certificate with a new key.
    ///
    /// # Errors
    /// When no certificate can be made.
    pub fn sign(&self) -> io::Result<CertifiedKey<KeyPair>> {
        let names = ["localhost", "127.0.0.1"].map(str::to_owned);
        let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
        // OpenSSL treats a certificate as self-signed if it has the same name as its issuer.
        params.distinguished_name.push(DnType::CommonName, "node");
        let signing_key = new_key()?;
        let cert = params.signed_by(&signing_key, &self.issuer);
        let cert = cert.map_err(io::Error::other)?;
        Ok(CertifiedKey { cert, signing_key })
    }

    /// Writes the authority's certificate, and a new certificate with its key. Returns the new
    /// pair.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write(&self, directory: &Path) -> io::Result<CertifiedKey<KeyPair>> {
        let new = self.sign()?;
        for (name, text) in [
            ("ca.crt", &self.pem),
            ("tls.crt", &new.cert.pem()),
            ("tls.key", &new.signing_key.serialize_pem()),
        ] {
            std::fs::write(directory.join(name), text)?;
        }
        Ok(new)
    }
}
