//! Tests which tokens are accepted, and the errors for the others.

mod differential;
mod key_files;

use serde_json::{Value, json};

use super::testing::{NOW_S, SECRET, claims, file, token, token_by_secret};
use super::*;

fn expected(claim: &str, value: &str) -> Expected {
    let (claim, value) = (claim.to_owned(), value.to_owned());
    Expected { claim, value }
}

fn check(text: &str, keys: &Keys, expected: &[Expected]) -> Result<VerifiedToken, String> {
    let refused = |refused: InvalidToken| format!("{}: {}", refused.code, refused.message);
    let unproven = UnverifiedToken::read(text).map_err(refused)?;
    unproven.check(expected, NOW_S).map_err(refused)?;
    match unproven.verify_signature(keys) {
        SignatureCheck::Valid(verified) => Ok(verified),
        other => Err(format!("{other:?}")),
    }
}

fn secrets() -> Keys {
    Keys::secrets(SECRET).unwrap()
}

#[test]
fn a_valid_token_yields_its_subject_claims_and_expiry() {
    let rotated = format!("the next secret, which signs from now on\n{SECRET}\n");
    let text = token_by_secret(&claims(json!({ "jti": "j7", "teams": ["red"] })));
    let verified = check(&text, &Keys::secrets(&rotated).unwrap(), &[]).unwrap();
    assert_eq!(verified.claims.subject(), Some("u42"));
    assert_eq!(verified.claims.texts("teams"), ["red"]);
    assert_eq!(verified.expires_s, NOW_S + 3600);
    assert_eq!(verified.issued_s, Some(NOW_S));
    assert_eq!(verified.id.as_deref(), Some("j7"));
}

#[test]
fn every_kind_of_key_verifies_what_it_signed_and_nothing_else() {
    let set = Keys::set(&file("set.json")).unwrap();
    for (algorithm, key) in [
        ("RS256", "rsa"),
        ("PS384", "rsa"),
        ("ES256", "p256"),
        ("ES384", "p384"),
        ("EdDSA", "ed25519"),
    ] {
        let text = token(
            &json!({ "alg": algorithm, "kid": key }),
            &claims(json!({})),
            key,
        );
        let anonymous = token(&json!({ "alg": algorithm }), &claims(json!({})), key);
        let pem = Keys::public(&file(&format!("{key}.public.pem"))).unwrap();
        for keys in [&set, &pem] {
            check(&text, keys, &[]).unwrap();
            check(&anonymous, keys, &[]).unwrap();
        }
        let other = Keys::public(&file("rsa-next.public.pem")).unwrap();
        assert_eq!(check(&text, &other, &[]).unwrap_err(), "UnknownKey");
        let (signed, _) = text.rsplit_once('.').unwrap();
        let (_, signature) = token_by_secret(&claims(json!({})))
            .rsplit_once('.')
            .map(|(a, b)| (a.to_owned(), b.to_owned()))
            .unwrap();
        let forged = format!("{signed}.{signature}");
        assert_eq!(check(&forged, &set, &[]).unwrap_err(), "Invalid");
    }
}

#[test]
fn tokens_of_another_implementation_verify_until_a_part_changes() {
    let names = ["rsa", "p256", "p384", "p521", "ed25519"];
    let pem = names.map(|name| file(&format!("{name}.public.pem")));
    let (public, secrets) = (Keys::public(&pem.concat()).unwrap(), secrets());
    let tokens: Map<String, Value> = serde_json::from_str(&file("tokens.json")).unwrap();
    let other = BASE64_URL_SAFE_NO_PAD.encode(claims(json!({})).to_string());
    for (algorithm, text) in &tokens {
        let keys = if algorithm.starts_with("HS") {
            &secrets
        } else {
            &public
        };
        let text = text.as_str().unwrap();
        check(text, keys, &[]).expect(algorithm);
        let parts: Vec<&str> = text.split('.').collect();
        let zeros = "A".repeat(parts[2].len());
        for (old, new) in [(parts[1], &*other), (parts[2], &zeros), (parts[2], "")] {
            let error = check(&text.replace(old, new), keys, &[]).expect_err(algorithm);
            assert_eq!(error, "UnknownKey");
        }
    }
}

#[test]
fn a_token_of_another_type_is_rejected_for_login() {
    for (typ, is_login) in [
        ("at+jwt", true),
        ("application/Logout+JWT", false),
        ("secevent+jwt", false),
    ] {
        let text = token(
            &json!({ "alg": "HS256", "typ": typ }),
            &claims(json!({})),
            SECRET,
        );
        assert_eq!(check(&text, &secrets(), &[]).is_ok(), is_login, "{typ}");
    }
}

/// Algorithm confusion: anyone knows the public key, so it must not work as an HMAC secret.
#[test]
fn the_key_decides_the_algorithm_and_never_the_header() {
    let pem = file("rsa.public.pem");
    let keys = Keys::public(&pem).unwrap();
    let set = Keys::set(&file("set.json")).unwrap();
    for secret in [&*pem, pem.trim_end(), "0123456789abcdef0123456789abcdef"] {
        for header in [
            json!({ "alg": "HS256" }),
            json!({ "alg": "HS256", "kid": "rsa" }),
        ] {
            let text = token(&header, &claims(json!({})), secret);
            assert!(check(&text, &keys, &[]).is_err());
            assert!(check(&text, &set, &[]).is_err());
        }
    }
    let text = token(&json!({ "alg": "RS256" }), &claims(json!({})), "rsa");
    assert_eq!(check(&text, &secrets(), &[]).unwrap_err(), "UnknownKey");
    for algorithm in ["none", "None", "ES256K", ""] {
        let text = token(&json!({ "alg": algorithm }), &claims(json!({})), "");
        let refused = check(&text, &secrets(), &[]).unwrap_err();
        assert!(
            refused.starts_with("token_invalid: the token was rejected: its `alg`"),
            "{refused}"
        );
    }
    let unsigned = token(&json!({ "alg": "HS256" }), &claims(json!({})), SECRET);
    let (unsigned, _) = unsigned.rsplit_once('.').unwrap();
    assert_eq!(
        check(&format!("{unsigned}."), &secrets(), &[]).unwrap_err(),
        "UnknownKey"
    );
    // The header marks an extension as critical that this server does not support.
    let critical = json!({ "alg": "HS256", "crit": ["exp"], "exp": 1 });
    assert!(
        check(
            &token(&critical, &claims(json!({})), SECRET),
            &secrets(),
            &[]
        )
        .is_err()
    );
}

#[test]
fn a_rejection_gives_the_reason_without_revealing_the_token() {
    let audience = [
        expected("aud", "rooms"),
        expected("azp", "https://app.example"),
    ];
    for (more, words) in [
        (
            json!({ "exp": NOW_S - 30 }),
            "token_expired: the token expired 30 s ago: every connect must",
        ),
        (
            json!({ "exp": null }),
            "token_invalid: the token was rejected: it has no `exp`",
        ),
        (json!({ "exp": "soon" }), "its `exp` is not a time"),
        (json!({ "exp": -1 }), "its `exp` is not a time"),
        (
            json!({ "nbf": NOW_S + 31 }),
            "token_premature: the token was rejected: it becomes valid in 31 s (`nbf`): the clock",
        ),
        (
            json!({ "iat": NOW_S + 90 }),
            "it becomes valid in 90 s (`iat`): the clock",
        ),
        (json!({ "iat": NOW_S + 3600 }), "token_invalid"),
        (json!({ "nbf": [] }), "its `nbf` is not a time"),
        (json!({ "sub": null }), "it has no `sub`"),
        (json!({ "sub": "" }), "it has no `sub`"),
        (json!({ "sub": 1e30 }), "its `sub` is not a string or"),
        (json!({ "sub": ["a"] }), "its `sub` is not a string or"),
        (
            json!({ "exp": NOW_S * 1000 }),
            "its `exp` is in milliseconds",
        ),
        (
            json!({ "events": { LOGOUT_EVENT: {} } }),
            "it is a logout token",
        ),
        (
            json!({ "sub": "s".repeat(257) }),
            "its `sub` has more than 256 bytes",
        ),
        (
            json!({ "jti": "j".repeat(1025) }),
            "its `jti` must have at most 1024 bytes",
        ),
        (json!({ "iss": ["a"] }), "its `iss` is not a string"),
        (json!({ "jti": [7] }), "its `jti` is not a string"),
        (
            json!({ "aud": "others" }),
            "its `aud` or `azp` does not match the server's jwt_audience",
        ),
        (
            json!({ "aud": { "rooms": 1 } }),
            "its `aud` or `azp` does not match",
        ),
        (json!({ "aud": null }), "its `aud` or `azp` does not match"),
    ] {
        let mut all = more.as_object().unwrap().clone();
        all.entry("aud").or_insert(json!("rooms"));
        let all = claims(all.into());
        let text = token_by_secret(&all);
        let refused = check(&text, &secrets(), &audience).unwrap_err();
        assert!(refused.contains(words), "{more}: {refused}");
        assert!(
            !refused.contains("others") && !refused.contains("ssss"),
            "{refused}"
        );
    }
}

#[test]
fn clocks_may_differ_and_one_audience_is_enough() {
    let audience = [
        expected("aud", "rooms"),
        expected("azp", "https://app.example"),
    ];
    for more in [
        json!({ "aud": "rooms", "exp": NOW_S - 29, "nbf": NOW_S + 30, "iat": NOW_S + 30 }),
        json!({ "aud": ["others", "rooms"], "exp": NOW_S as f64 + 0.5 }),
        json!({ "azp": "https://app.example" }),
        json!({ "aud": "rooms", "sub": 42, "exp": u64::MAX }),
    ] {
        check(&token_by_secret(&claims(more)), &secrets(), &audience).unwrap();
    }
}

#[test]
fn an_id_may_be_a_number_and_null_is_absent() {
    let mut all = claims(json!({ "sub": 42.0, "jti": 7, "aud": 9 }));
    for name in ["iss", "nbf", "iat"] {
        all[name] = Value::Null;
    }
    let text = token(&json!({ "alg": "HS256", "kid": 1 }), &all, SECRET);
    let verified = check(&text, &secrets(), &[expected("aud", "9")]).unwrap();
    assert_eq!(verified.claims.subject(), Some("42"));
    assert_eq!(
        (verified.id.as_deref(), verified.issued_s),
        (Some("7"), None)
    );
    let target = |name: &str| crate::Revocation::of_token(name).target();
    assert_eq!(target(&text), target("7"));
    all["exp"] = Value::Null;
    assert!(check(&token_by_secret(&all), &secrets(), &[]).is_err());
}

#[test]
fn a_header_must_be_an_object() {
    let header = BASE64_URL_SAFE_NO_PAD.encode(r#"["HS256",null,null,null]"#);
    assert!(UnverifiedToken::read(&format!("{header}.e30.")).is_err());
}

#[test]
fn a_malformed_or_oversized_jwt_is_rejected_with_the_reason() {
    // The second is what Auth0 issues without an audience: an encrypted token in five parts.
    for text in [
        "",
        "v2.local.abc",
        "eyJhbGciOiJkaXIifQ..a.b.c",
        "gho_16C7e42F292c6912E7",
        "a.b.c",
    ] {
        let refused = check(text, &secrets(), &[]).unwrap_err();
        assert!(
            refused
                .starts_with("token_invalid: the token is not a JWT; request it with an audience"),
            "{text}: {refused}"
        );
    }
    let large = token_by_secret(&claims(json!({ "x": "x".repeat(16 * 1024) })));
    let refused = check(&large, &secrets(), &[]).unwrap_err();
    assert!(refused.ends_with("it has more than 16 KiB"), "{refused}");
}

#[test]
fn a_file_with_the_wrong_kind_of_key_is_rejected_with_instructions() {
    let public = |text: &str| Keys::public(text).unwrap_err();
    assert!(public(&file("for-tests-only.rsa.pem")).contains("openssl pkey"));
    assert!(public("").contains("no public key"));
    assert!(public(r#"{"keys":[{"kty":"oct","k":"AAAA"}]}"#).contains("no public key"));
    assert!(public(r#"{"keys":"#).contains("not a valid key set"));
    let both = file("rsa.public.pem") + &file("p256.public.pem");
    assert_eq!(format!("{:?}", Keys::public(&both).unwrap()), "Keys(2)");
    let secrets = |text: &str| Keys::secrets(text).unwrap_err();
    assert!(secrets(&file("rsa.public.pem")).contains("jwt_key_file"));
    assert_eq!(secrets(" \n"), "is empty");
    let short = format!("{SECRET}\n\nshort");
    assert_eq!(
        secrets(&short),
        "has a secret of fewer than 32 bytes in line 3"
    );
}

#[test]
fn key_sets_are_equal_regardless_of_order() {
    let mut set: Value = serde_json::from_str(&file("set.json")).unwrap();
    let keys = Keys::set(&set.to_string()).unwrap();
    assert_eq!(format!("{keys:?}"), "Keys(4)");
    set["keys"].as_array_mut().unwrap().reverse();
    assert_eq!(keys, Keys::set(&set.to_string()).unwrap());
    set["keys"]
        .as_array_mut()
        .unwrap()
        .retain(|key| key["kid"] != "p256");
    assert_ne!(keys, Keys::set(&set.to_string()).unwrap());
}

#[test]
fn a_claim_is_found_by_its_whole_name_or_by_its_path() {
    let Value::Object(all) = json!({
        "sub": "u42", "teams": ["red", 7, null, ["x"]], "level": 3, "admin": true,
        "https://acme.example/roles": ["a"], "realm_access": { "roles": ["b"], "x.y": "c" },
    }) else {
        unreachable!()
    };
    let claims = Claims::new(all);
    assert_eq!(claims.subject(), Some("u42"));
    for (name, texts) in [
        ("teams", &["red", "7"][..]),
        ("level", &["3"]),
        ("admin", &[]),
        ("https://acme.example/roles", &["a"]),
        ("realm_access.roles", &["b"]),
        ("realm_access.x.y", &["c"]),
        ("realm_access", &[]),
        ("nothing", &[]),
    ] {
        assert_eq!(claims.texts(name), texts, "{name}");
    }
}

#[test]
fn fuzz_key_files_and_key_sets() {
    use rustls::pki_types::SubjectPublicKeyInfoDer;
    use rustls::pki_types::pem::PemObject;

    let kinds = [
        ("RS256", "rsa"),
        ("ES256", "p256"),
        ("ES384", "p384"),
        ("EdDSA", "ed25519"),
    ];
    let kinds = kinds.map(|(algorithm, key)| {
        let signed = token(&json!({ "alg": algorithm }), &claims(json!({})), key);
        (signed, file(&format!("{key}.public.pem")))
    });
    let sets = ["set.json", "provider.auth0.json", "provider.keycloak.json"].map(file);
    roomcast_types::fuzz::run(1000, |mutator| {
        let (signed, pem) = mutator.pick(&kinds);
        let keys = match mutator.below(6) {
            0 => Keys::secrets(&mutator.text(&format!("# current\n{SECRET}\n{SECRET}2\n"))),
            1 => Keys::public(&mutator.text(pem)),
            2 | 3 => {
                let der = SubjectPublicKeyInfoDer::from_pem_slice(pem.as_bytes()).unwrap();
                let text = roomcast_proto::engineio::base64::encode(&mutator.der(&der));
                Keys::public(&format!(
                    "-----BEGIN PUBLIC KEY-----\n{text}\n-----END PUBLIC KEY-----\n"
                ))
            }
            _ => {
                let set = mutator.pick(&sets);
                Keys::public(&mutator.text(set))
            }
        };
        match &keys {
            Ok(keys) => drop(check(signed, keys, &[])),
            Err(error) => assert!(!error.contains(SECRET), "{error}"),
        }
        keys.is_ok()
    });
}

#[test]
fn the_error_for_a_name_that_was_cut_inside_an_emoji_names_the_cause() {
    for payload in [r#"{"name":"Ada \ud83d"}"#, r#"{"name":"\ude00"}"#] {
        let parts = [r#"{"alg":"HS256"}"#, payload, ""];
        let text = parts.map(|it| BASE64_URL_SAFE_NO_PAD.encode(it)).join(".");
        let error = UnverifiedToken::read(&text).err().unwrap();
        assert!(error.message.contains("unpaired surrogate"), "{error:?}");
    }
}
