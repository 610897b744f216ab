//! Compares our verifier with the crate `jsonwebtoken`. Both must accept the same tokens, and
//! return the same claims.
//!
//! - `reference`: configures `jsonwebtoken`.
//! - `intended`: the exceptions, by name.

mod intended;
mod reference;

use intended::{Disputed, ONLY_WE_ACCEPT, ONLY_WE_REJECT};
use jsonwebtoken::{DecodingKey, get_current_timestamp};
use reference::{AUDIENCE, ISSUER};

use super::*;
use crate::auth::jwt::testing::{signature, url_safe};

/// The algorithms that both verifiers have, each with its secret or the name of its key.
const SIGNERS: [(&str, &str); 12] = [
    ("HS256", SECRET),
    ("HS384", SECRET),
    ("HS512", SECRET),
    ("RS256", "rsa"),
    ("RS384", "rsa"),
    ("RS512", "rsa"),
    ("PS256", "rsa"),
    ("PS384", "rsa"),
    ("PS512", "rsa"),
    ("ES256", "p256"),
    ("ES384", "p384"),
    ("EdDSA", "ed25519"),
];

#[derive(Debug, PartialEq)]
enum Outcome {
    BothAccept,
    BothReject,
    Intended(&'static str),
}

/// Both verifiers, with the same key.
struct Verifiers(Keys, DecodingKey);

impl Verifiers {
    fn new(key: &str) -> Self {
        if key == SECRET {
            return Self(secrets(), DecodingKey::from_secret(key.as_bytes()));
        }
        let set = jwks::entries(&file("set.json")).unwrap();
        let mut jwk = set.into_iter().find(|jwk| jwk["kid"] == key).unwrap();
        // `jsonwebtoken` leaves the selection of a key to its caller.
        jwk["kid"].take();
        let ours = Keys::public(&jwk.to_string()).unwrap();
        let jwk = serde_json::from_value(jwk).unwrap();
        Self(ours, DecodingKey::from_jwk(&jwk).unwrap())
    }

    fn ours(&self, token: &str, now_s: u64) -> Result<Map<String, Value>, InvalidToken> {
        let token = UnverifiedToken::read(token)?;
        token.check(&[expected("aud", AUDIENCE)], now_s)?;
        // `auth::tokens` selects a provider's keys with the same comparison.
        match (token.issuer(), token.verify_signature(&self.0)) {
            (Some(ISSUER), SignatureCheck::Valid(token)) => Ok(token.claims.all().clone()),
            other => Err(InvalidToken::invalid(format!("{other:?}"))),
        }
    }

    /// Verifies the token that `create` returns for the current time. Panics on a difference that
    /// is not intended.
    fn compare(&self, create: impl Fn(u64) -> String) -> Outcome {
        // `jsonwebtoken` reads the clock itself.
        let (now_s, token, theirs) = loop {
            let now_s = get_current_timestamp();
            let token = create(now_s);
            let theirs = reference::verify(&token, &self.1);
            if get_current_timestamp() == now_s {
                break (now_s, token, theirs);
            }
        };
        let (differences, error) = match (self.ours(&token, now_s), theirs) {
            (Ok(ours), Ok(theirs)) => {
                assert_eq!(ours, theirs);
                return Outcome::BothAccept;
            }
            (Err(_), Err(_)) => return Outcome::BothReject,
            (Ok(_), Err(error)) => (ONLY_WE_ACCEPT, format!("only we accept it: {error}")),
            (Err(error), Ok(_)) => (ONLY_WE_REJECT, format!("only we reject it: {error:?}")),
        };
        let disputed = Disputed::new(&token, now_s);
        let found = differences.iter().find(|(_, shows)| shows(&disputed));
        Outcome::Intended(found.unwrap_or_else(|| panic!("{error}: {token}")).0)
    }
}

/// Returns the header and the claims of a token that is valid from 2001 to 2096.
fn valid(algorithm: &str) -> [Value; 2] {
    let claims = json!({
        "sub": "u42", "iss": ISSUER, "aud": ["other", AUDIENCE], "jti": "j7", "teams": ["red"],
        "iat": 1_000_000_000, "nbf": 1_000_000_000, "exp": 4_000_000_000_u64,
    });
    [
        json!({ "alg": algorithm, "typ": "JWT", "kid": "k1" }),
        claims,
    ]
}

/// Signs any header and claims. The header's `alg` has no effect on the signature.
fn signed(parts: &[impl ToString; 2], (algorithm, key): (&str, &str)) -> String {
    let encoded = |at: usize| url_safe(parts[at].to_string().as_bytes());
    let message = format!("{}.{}", encoded(0), encoded(1));
    let signature = signature(algorithm, key, message.as_bytes());
    format!("{message}.{}", url_safe(&signature))
}

#[test]
fn both_accept_a_token_only_with_its_own_key_and_algorithm() {
    let verifiers =
        [SECRET, "rsa", "p256", "p384", "ed25519"].map(|key| (key, Verifiers::new(key)));
    let public_key = file("rsa.public.pem");
    let wrong = [("RS256", "rsa-next"), ("HS256", &*public_key), ("none", "")];
    let algorithms = SIGNERS.map(|(algorithm, _)| algorithm);
    for signer in SIGNERS.into_iter().chain(wrong) {
        for named in algorithms.into_iter().chain(["ES512", "none", "hs256", ""]) {
            let token = signed(&valid(named), signer);
            for (key, verifiers) in &verifiers {
                let expected = match signer == (named, *key) {
                    true => Outcome::BothAccept,
                    false => Outcome::BothReject,
                };
                let outcome = verifiers.compare(|_| token.clone());
                assert_eq!(outcome, expected, "{signer:?} as {named} for {key}");
            }
        }
    }
}

#[test]
fn jsonwebtoken_lacks_es512() {
    assert!("ES512".parse::<jsonwebtoken::Algorithm>().is_err());
}

/// Returns values of every type, and the times around both ends of the leeway.
fn values(now_s: u64) -> Vec<Value> {
    let others = json!([
        null, true, 0, 42, -1, 1.5, 1e30, u64::MAX, now_s * 1000, now_s as f64 + 30.75, "", "x",
        "4000000000", "x".repeat(2000), "x".repeat(13_000), "logout+jwt", [], ["x"], [7], {},
        { LOGOUT_EVENT: {} }, ISSUER, [ISSUER], format!("{ISSUER}/"), AUDIENCE, [AUDIENCE, 7],
        [[AUDIENCE]], AUDIENCE.to_uppercase(), format!("{AUDIENCE} x"),
    ]);
    let times = [-31, -30, -29, 0, 29, 30, 31].map(|s| json!(now_s.saturating_add_signed(s)));
    [&times[..], others.as_array().unwrap()].concat()
}

#[test]
fn unusual_fields_show_every_intended_difference_and_no_other() {
    let (verifiers, mut outcomes) = (Verifiers::new(SECRET), Vec::new());
    let fields = ["alg typ kid crit x", "sub iss aud exp nbf iat jti events x"];
    for (part, names) in fields.into_iter().enumerate() {
        for name in names.split(' ') {
            // The last index removes the field.
            for index in 0..=values(0).len() {
                outcomes.push(verifiers.compare(|now_s| {
                    let mut parts = valid("HS256");
                    match values(now_s).into_iter().nth(index) {
                        Some(value) => parts[part][name] = value,
                        None => drop(parts[part].as_object_mut().unwrap().remove(name)),
                    }
                    signed(&parts, ("HS256", SECRET))
                }));
            }
        }
    }
    let mut repeated = valid("HS256").map(|part| part.to_string());
    repeated[1].insert_str(1, r#""exp":0,"#);
    outcomes.push(verifiers.compare(|_| signed(&repeated, ("HS256", SECRET))));
    let renamed = |_| signed(&valid("Ed25519"), ("EdDSA", "ed25519"));
    outcomes.push(Verifiers::new("ed25519").compare(renamed));

    for (name, _) in ONLY_WE_ACCEPT.iter().chain(ONLY_WE_REJECT) {
        assert!(outcomes.contains(&Outcome::Intended(name)), "{name}");
    }
}

#[test]
fn fuzz_tokens_that_change_before_they_are_signed() {
    let verifiers = SIGNERS.map(|(_, key)| Verifiers::new(key));
    roomcast_types::fuzz::run(3000, |mutator| {
        // Signing with a private key is slow.
        let choices = if mutator.one_in(10) { SIGNERS.len() } else { 3 };
        let at = mutator.below(choices);
        let mut parts = valid(SIGNERS[at].0).map(|part| part.to_string());
        let part = &mut parts[usize::from(!mutator.one_in(4))];
        *part = mutator.text(part);
        let token = signed(&parts, SIGNERS[at]);
        verifiers[at].compare(|_| token.clone()) == Outcome::BothAccept
    });
}

#[test]
fn fuzz_tokens_that_change_after_they_are_signed() {
    let tokens = SIGNERS.map(|it| (signed(&valid(it.0), it), Verifiers::new(it.1)));
    roomcast_types::fuzz::run(1500, |mutator| {
        let (original, verifiers) = mutator.pick(&tokens);
        let mut parts = Vec::from_iter(original.split('.').map(str::to_owned));
        let at = mutator.below(3);
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(&parts[at]).unwrap();
        match mutator.below(5) {
            0 => mutator.list(&mut parts),
            1 => parts[at] = mutator.text(&parts[at]),
            // The last letter can have unused bits.
            2 => {
                let last = parts[at].pop().unwrap();
                parts[at].push(char::from(last as u8 + 1));
            }
            3 if at < 2 => {
                parts[at] = url_safe(mutator.text(str::from_utf8(&bytes).unwrap()).as_bytes())
            }
            _ => parts[at] = url_safe(&mutator.bytes(&bytes)),
        }
        let token = parts.join(".");
        let expected = match token == *original {
            true => Outcome::BothAccept,
            false => Outcome::BothReject,
        };
        assert_eq!(verifiers.compare(|_| token.clone()), expected, "{token}");
        token == *original
    });
}
