//! Reads public keys from PEM: `SubjectPublicKeyInfo` (RFC 5280, 4.1) or PKCS#1 (RFC 8017, A.1.1).

use base64::prelude::{BASE64_STANDARD, Engine};
use pkcs1::RsaPublicKeyRef;
use roomcast_platform::files::pem::blocks;
use spki::{ObjectIdentifier, SubjectPublicKeyInfoRef};

use super::crypto::{Curve, Material, UNSUPPORTED_KEY};

/// The identifiers of the curves (RFC 5480 and 8410).
const CURVES: [(ObjectIdentifier, Curve); 4] = [
    (
        ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7"),
        Curve::P256,
    ),
    (ObjectIdentifier::new_unwrap("1.3.132.0.34"), Curve::P384),
    (ObjectIdentifier::new_unwrap("1.3.132.0.35"), Curve::P521),
    (ObjectIdentifier::new_unwrap("1.3.101.112"), Curve::Ed25519),
];

const DAMAGED: &str = "is damaged or incomplete";
const PRIVATE_KEY: &str = "is a private key, which only the token issuer should have; extract the \
    public key with: openssl pkey -in private.pem -pubout";
const CERTIFICATE: &str = "is a certificate; extract its public key with: openssl x509 -pubkey \
    -noout -in certificate.pem";

/// Returns all keys of a file. A block that is not a usable public key is an error.
pub(super) fn read(text: &str) -> Result<Vec<Material>, String> {
    if let Some(key) = without_markers(text) {
        return Ok(vec![key]);
    }
    if text.lines().any(is_ssh_key) {
        let command = "ssh-keygen -e -m PKCS8 -f key.pub";
        return Err(format!(
            "has a key in SSH format; convert it with: {command}"
        ));
    }
    let mut keys = Vec::new();
    for block in blocks(text.as_bytes())? {
        let key = match block.label.as_str() {
            // Programs often write one of these formats under the label of the other.
            "PUBLIC KEY" | "RSA PUBLIC KEY" | "EC PUBLIC KEY" => public_key(&block.der),
            "EC PARAMETERS" => continue,
            "CERTIFICATE" => Err(CERTIFICATE),
            label if label.ends_with("PRIVATE KEY") => Err(PRIVATE_KEY),
            _ => Err("is not a public key"),
        };
        keys.push(key.map_err(|why| format!("has a PEM block at line {} that {why}", block.line))?);
    }
    Ok(keys)
}

/// Reads a key that lacks its BEGIN and END lines, as Keycloak's console shows it.
pub(super) fn without_markers(text: &str) -> Option<Material> {
    let text: String = text.split_whitespace().collect();
    public_key(&BASE64_STANDARD.decode(text).ok()?).ok()
}

/// Whether a line is a public key as `ssh-keygen` writes it.
pub(super) fn is_ssh_key(line: &str) -> bool {
    (line.starts_with("ssh-") || line.starts_with("ecdsa-")) && line.contains(" AAAA")
}

fn public_key(der: &[u8]) -> Result<Material, &'static str> {
    let Ok(info) = SubjectPublicKeyInfoRef::try_from(der) else {
        return rsa_key(der);
    };
    let key = info.subject_public_key.as_bytes().ok_or(DAMAGED)?;
    if info.algorithm.oid == pkcs1::ALGORITHM_OID {
        return rsa_key(key);
    }
    let id = info
        .algorithm
        .parameters_oid()
        .unwrap_or(info.algorithm.oid);
    let curve = CURVES.into_iter().find(|(own, _)| *own == id);
    Material::point(curve.ok_or(UNSUPPORTED_KEY)?.1, key)
}

fn rsa_key(der: &[u8]) -> Result<Material, &'static str> {
    let key = RsaPublicKeyRef::try_from(der).map_err(|_| DAMAGED)?;
    Material::rsa(key.modulus.as_bytes(), key.public_exponent.as_bytes())
}
