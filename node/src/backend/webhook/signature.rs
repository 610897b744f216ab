//! Signs requests according to version 1 of the Standard Webhooks specification. An application can
//! use any of its libraries to verify a request's sender and freshness.

use http::{HeaderMap, HeaderName, HeaderValue};
use ring::hmac;
use roomcast_proto::engineio::base64;

use crate::config::WebhookSecret;

const ID: HeaderName = HeaderName::from_static("webhook-id");
const TIMESTAMP: HeaderName = HeaderName::from_static("webhook-timestamp");
const SIGNATURE: HeaderName = HeaderName::from_static("webhook-signature");

/// Signs with every secret, so that the application can know either one during a rotation.
#[derive(Debug)]
pub(super) struct Signer {
    keys: Vec<hmac::Key>,
}

impl Signer {
    pub(super) fn new(secrets: &[WebhookSecret]) -> Self {
        let key = |secret: &WebhookSecret| hmac::Key::new(hmac::HMAC_SHA256, &secret.0);
        Self {
            keys: secrets.iter().map(key).collect(),
        }
    }

    /// Returns the signature headers. `id` is the same for all attempts of a message, so the
    /// application can use it to deduplicate. `timestamp` is in Unix seconds.
    pub(super) fn headers(&self, id: &str, timestamp: u64, body: &[u8]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        let value =
            |text: String| HeaderValue::try_from(text).expect("the header value is visible ASCII");
        headers.insert(ID, value(id.to_owned()));
        headers.insert(TIMESTAMP, timestamp.into());
        if !self.keys.is_empty() {
            let signatures: Vec<String> = self
                .keys
                .iter()
                .map(|key| format!("v1,{}", base64::encode(&sign(key, id, timestamp, body))))
                .collect();
            headers.insert(SIGNATURE, value(signatures.join(" ")));
        }
        headers
    }
}

fn sign(key: &hmac::Key, id: &str, timestamp: u64, body: &[u8]) -> Vec<u8> {
    let mut signed = hmac::Context::with_key(key);
    signed.update(format!("{id}.{timestamp}.").as_bytes());
    signed.update(body);
    signed.sign().as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test vector from the specification's reference libraries.
    #[test]
    fn the_signature_matches_the_test_vector_of_the_specification() {
        let secret = base64::decode(b"MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let signer = Signer::new(&[WebhookSecret(secret)]);
        let body = br#"{"test": 2432232314}"#;
        let headers = signer.headers("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, body);
        let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        assert_eq!(headers[SIGNATURE], expected);
        assert_eq!(headers[TIMESTAMP], "1614265330");
    }

    #[test]
    fn both_secrets_sign_during_a_rotation() {
        let secrets = [[1; 24], [2; 24]].map(|bytes| WebhookSecret(bytes.to_vec().into()));
        let both = Signer::new(&secrets).headers("m", 1, b"{}");
        let one = |secret: &WebhookSecret| {
            let headers = Signer::new(std::slice::from_ref(secret)).headers("m", 1, b"{}");
            headers[SIGNATURE].to_str().unwrap().to_owned()
        };
        let expected = format!("{} {}", one(&secrets[0]), one(&secrets[1]));
        assert_eq!(both[SIGNATURE], expected);
        assert!(
            !Signer::new(&[])
                .headers("m", 1, b"")
                .contains_key(SIGNATURE)
        );
    }
}
