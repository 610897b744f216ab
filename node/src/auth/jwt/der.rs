//! Parses a DER-encoded public key: `SubjectPublicKeyInfo` (RFC 5280, 4.1).

use jsonwebtoken::DecodingKey;
use roomcast_base::der::{SEQUENCE, inside};
use rustls::pki_types::alg_id;

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
/// An upper bound on the size of any real key.
const KEY_BYTES_MAX: usize = 0xffff;

/// Parses a `SubjectPublicKeyInfo`. Returns `None` if it is malformed or its key type is not
/// supported.
pub(super) fn public_key(mut der: &[u8]) -> Option<DecodingKey> {
    let mut info = inside(SEQUENCE, &mut der).filter(|info| info.len() <= KEY_BYTES_MAX)?;
    let algorithm = inside(SEQUENCE, &mut info)?;
    let [0, key @ ..] = inside(BIT_STRING, &mut info)? else {
        return None;
    };
    if algorithm == &*alg_id::RSA_ENCRYPTION {
        let mut rest = key;
        let mut numbers = inside(SEQUENCE, &mut rest)?;
        let modulus = inside(INTEGER, &mut numbers)?;
        let exponent = inside(INTEGER, &mut numbers)?;
        return Some(DecodingKey::from_rsa_raw_components(modulus, exponent));
    }
    let curves = [alg_id::ECDSA_P256, alg_id::ECDSA_P384];
    if curves.iter().any(|curve| algorithm == &**curve) {
        return Some(DecodingKey::from_ec_der(key));
    }
    (algorithm == &*alg_id::ED25519).then(|| DecodingKey::from_ed_der(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_says_how_long_it_is_and_is_no_longer_than_a_key() {
        let info = |length: &[u8], bytes: usize| {
            let mut info = [
                &[SEQUENCE],
                length,
                b"\x30\x05\x06\x03\x2b\x65\x70\x03\x21\0",
            ]
            .concat();
            info.resize(1 + length.len() + bytes, 7);
            info
        };
        for (length, bytes, is_key) in [
            (&[42][..], 42, true),
            (&[0x82, 0xff, 0xff], 0xffff, true),
            (&[0x83, 1, 0, 0], 0x1_0000, false),
            // The indefinite form, which DER does not have.
            (&[0x80], 0x80, false),
        ] {
            let key = public_key(&info(length, bytes));
            assert_eq!(key.is_some(), is_key, "{length:x?}");
        }
    }
}
