//! Tests key files and secret files as people save them.

use super::*;

fn without_markers(pem: &str) -> String {
    let lines = pem.lines().filter(|line| !line.starts_with('-'));
    lines.collect::<Vec<_>>().join("\n")
}

fn rsa_jwk(name: &str, value: Value) -> String {
    let mut key = jwks::entries(&file("set.json")).unwrap().remove(0);
    key["kid"] = Value::Null;
    key[name] = value;
    key.to_string()
}

#[test]
fn every_common_form_gives_the_same_key() {
    let public = |text: &str| Keys::public(text).unwrap();
    let (rsa, pkcs1) = (file("rsa.public.pem"), file("rsa-pkcs1.public.pem"));
    for text in [
        pkcs1.clone(),
        rsa.replace("PUBLIC", "RSA PUBLIC"),
        without_markers(&rsa),
        rsa_jwk("key_ops", json!(["verify"])),
    ] {
        assert_eq!(public(&text), public(&rsa), "{text}");
    }
    let p521 = file("p521.public.pem");
    assert_eq!(public(&p521), public(&file("p521.public.json")));
    assert_eq!(public(&format!("{}{pkcs1}", p521.trim())).count(), 2);
}

#[test]
fn an_unusable_key_is_rejected_with_its_cause() {
    let (rsa, p256) = (file("rsa.public.pem"), file("p256.public.pem"));
    let line = rsa.lines().nth(2).unwrap();
    for (text, cause) in [
        (
            p256.clone() + &rsa.replace(&format!("{line}\n"), ""),
            "line 5 that is damaged",
        ),
        (p256.replace("9W7c", "9W7d"), "point on its curve"),
        (p256.replace("PUBLIC", "ENCRYPTED PRIVATE"), "private key"),
        ("ssh-ed25519 AAAAC3Nz ada".to_owned(), "SSH format"),
        (rsa_jwk("key_ops", json!(["encrypt"])), "`key_ops`"),
        (rsa_jwk("alg", json!("HS256")), "`alg`"),
        (rsa_jwk("n", json!("AQAB")), "fewer than 2048"),
        (r#"{"jwks_uri":"x"}"#.to_owned(), "OpenID configuration"),
        (String::new(), "no line starts a PEM block"),
    ] {
        let error = Keys::public(&text).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_key_that_names_its_algorithm_verifies_no_other() {
    let keys = Keys::public(&rsa_jwk("alg", json!("PS384"))).unwrap();
    for (alg, is_valid) in [("PS384", true), ("RS256", false)] {
        let text = token(&json!({ "alg": alg }), &claims(json!({})), "rsa");
        assert_eq!(check(&text, &keys, &[]).is_ok(), is_valid);
    }
}

#[test]
fn a_key_file_needs_a_key() {
    let commented = format!("# {}", file("p256.public.pem").replace('\n', "\n# "));
    for text in [&commented, r#"{"keys":[]}"#] {
        assert!(Keys::public(text).is_err());
    }
}

#[test]
fn a_public_key_is_rejected_as_a_secret_and_a_wrapped_secret_is_reported() {
    let public = without_markers(&file("p256.public.pem"));
    let full = "Zm9+".repeat(16);
    for (text, cause) in [
        (
            format!("{SECRET}\n{}", public.replace('\n', "")),
            "a public key",
        ),
        (public, "a public key"),
        (format!("{full}\nZg=="), "in line 2"),
    ] {
        let error = Keys::secrets(&text).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_private_jwk_is_rejected() {
    let error = Keys::public(&rsa_jwk("d", json!("AQAB"))).unwrap_err();
    assert!(error.contains("private key"), "{error}");
}
