//! The CA that is derived from the cluster secret, and the certificates that nodes issue under it.
//!
//! The keys are ECDSA P-256, because browsers and gRPC's BoringSSL do not accept Ed25519. Nothing
//! expires: a certificate's key exists only in one process, and the CA ends with its secret.

use std::net::IpAddr;

use p256::ecdsa::signature::Signer;
use p256::ecdsa::{Signature, SigningKey};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SignatureAlgorithm,
    date_time_ymd,
};
use ring::digest::{SHA256, digest};
use rustls::RootCertStore;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;

use super::certificate::pair;
use super::secret::ClusterSecret;

/// The DNS name that every derived certificate has, so that a proxy can verify any node by it.
/// ICANN has reserved `.internal` for private use.
pub const DERIVED_NAME: &str = "node.roomcast.internal";
/// Separates the CA's key from other derived keys. A change would invalidate every saved CA file.
const PURPOSE: &[u8] = b"roomcast service CA key";
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The CAs of a cluster: one for each secret, in order.
pub struct DerivedAuthorities(Vec<CertifiedIssuer<'static, AuthorityKey>>);

impl DerivedAuthorities {
    /// Derives the CAs. Equal secrets give equal certificates.
    #[must_use]
    pub fn new(secret: &ClusterSecret) -> Self {
        Self(secret.derive(PURPOSE).map(authority).collect())
    }

    /// All certificates as PEM.
    #[must_use]
    pub fn pem(&self) -> String {
        self.0.iter().map(CertifiedIssuer::pem).collect()
    }

    pub(super) fn roots(&self) -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.0.iter().map(|ca| ca.der().clone()));
        roots
    }

    /// Issues a certificate with a new key under the first CA. It is valid for `hosts`, for
    /// loopback and for [`DERIVED_NAME`].
    pub(super) fn issue(&self, hosts: &[String]) -> Result<CertifiedKey, String> {
        let describe = |error: rcgen::Error| error.to_string();
        let mut params = timeless("Roomcast node");
        let hosts = hosts.iter().map(String::as_str);
        for host in [DERIVED_NAME].into_iter().chain(hosts).chain(LOOPBACK) {
            let name = match host.parse::<IpAddr>() {
                Ok(ip) => SanType::IpAddress(ip),
                Err(_) => SanType::DnsName(host.try_into().map_err(describe)?),
            };
            if !params.subject_alt_names.contains(&name) {
                params.subject_alt_names.push(name);
            }
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(describe)?;
        let certificate = params.signed_by(&key, &self.0[0]).map_err(describe)?;
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        pair(vec![certificate.der().clone()], key)
    }
}

impl std::fmt::Debug for DerivedAuthorities {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DerivedAuthorities")
    }
}

fn authority(seed: [u8; 32]) -> CertifiedIssuer<'static, AuthorityKey> {
    let key = AuthorityKey::new(seed);
    // Verifiers find an issuer by its name, so the CAs of a rotation need different names.
    let id = key.public[1..9].iter().map(|byte| format!("{byte:02x}"));
    let mut params = timeless(&format!("Roomcast CA {}", String::from_iter(id)));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    CertifiedIssuer::self_signed(params, key).expect("the parameters are valid")
}

/// Parameters that no clock affects. RFC 5280 uses the year 9999 for "no expiry".
fn timeless(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(1970, 1, 2);
    params.not_after = date_time_ymd(9999, 12, 30);
    params
}

/// A CA's key. Its signatures are deterministic (RFC 6979).
struct AuthorityKey {
    private: SigningKey,
    /// The uncompressed point.
    public: Vec<u8>,
}

impl AuthorityKey {
    fn new(mut seed: [u8; 32]) -> Self {
        // One seed in four billion is not below the curve's order.
        let private = loop {
            match SigningKey::from_slice(&seed) {
                Ok(key) => break key,
                Err(_) => {
                    let next = digest(&SHA256, &seed);
                    seed.copy_from_slice(next.as_ref());
                }
            }
        };
        let point = private.verifying_key().to_sec1_point(false);
        let public = point.as_bytes().to_vec();
        Self { private, public }
    }
}

impl PublicKeyData for AuthorityKey {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl rcgen::SigningKey for AuthorityKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signature: Signature = self.private.sign(message);
        Ok(signature.to_der().as_bytes().to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ca_of_a_secret_never_changes() {
        let secret = "0123456789abcdef0123456789abcdef".parse().unwrap();
        let [first, second] = [(); 2].map(|()| DerivedAuthorities::new(&secret));
        assert_eq!(first.pem(), second.pem());
        let name = first.roots().roots[0].subject.to_vec();
        let name = String::from_utf8_lossy(&name);
        assert!(name.ends_with("Roomcast CA c936b61f4cb891c6"), "{name}");
    }

    #[test]
    fn a_seed_above_the_order_of_the_curve_gives_a_key() {
        assert_eq!(AuthorityKey::new([0xff; 32]).public.len(), 65);
    }
}
