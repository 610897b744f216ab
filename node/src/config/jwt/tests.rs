//! Tests the syntax of issuers and audiences, and the keys that depend on each other.

use super::*;
use crate::config::tests::document;

fn check(keys: &[(&str, &str)]) -> Result<JwtSettings, String> {
    let checked = document(keys).map_err(|errors| errors.to_string());
    checked.map(|document| document.jwt)
}

#[test]
fn a_provider_is_reached_by_tls_or_on_this_machine() {
    let issuers = |text| issuers::issuers(text, &[]);
    for issuer in [
        "https://acme.eu.auth0.com/",
        "https://id.acme.example:8443/realms/acme",
        "http://127.0.0.1:8080/realms/acme",
        "http://[::1]:8080",
        "http://localhost:8080",
    ] {
        assert_eq!(issuers(issuer).unwrap(), [issuer]);
    }
    for problem in [
        "",
        "http://10.0.0.1/",
        "http://127.0.0.1.a.example/",
        "http://localhost.a.example/",
        "https://a.example/?x=1",
        "https://user@a.example/",
        "https://a.example/,https://a.example/",
        "file:///etc/passwd",
    ] {
        assert!(issuers(problem).is_err(), "{problem}");
    }
}

#[test]
fn an_audience_may_be_a_url_or_another_claim() {
    for (text, claim, value) in [
        ("rooms.acme.example", "aud", "rooms.acme.example"),
        ("https://a.example/?x=1", "aud", "https://a.example/?x=1"),
        ("azp=https://a.example", "azp", "https://a.example"),
        ("client_id=4k2m", "client_id", "4k2m"),
    ] {
        let (claim, value) = (claim.to_owned(), value.to_owned());
        assert_eq!(audience(text).unwrap(), [Expected { claim, value }]);
    }
    assert!(audience("azp=").is_err() && audience(" , ").is_err());
}

#[test]
fn tokens_are_off_until_there_is_a_key() {
    let config = check(&[]).unwrap();
    assert!(!config.is_given());
    let refused = check(&[("jwt-cookie", "session")]).unwrap_err();
    assert!(
        refused.contains("token verification is not configured"),
        "{refused}"
    );
}

#[test]
fn each_of_several_issuers_needs_a_prefix_for_its_identities() {
    let issuers = ("jwt-issuers", "https://a.example,https://b.example");
    let prefixed = |text| {
        check(&[
            issuers,
            ("jwt-audience", "a"),
            ("jwt-identity-prefixes", text),
        ])
    };
    assert!(prefixed("https://a.example=,https://b.example=b:").is_ok());
    for error in [
        check(&[issuers, ("jwt-audience", "a")]).unwrap_err(),
        prefixed("https://b.example=b:").unwrap_err(),
    ] {
        assert!(error.contains("lacks `https://a.example`"), "{error}");
    }
}

#[test]
fn a_key_set_url_belongs_to_exactly_one_issuer() {
    let url = "https://keys.example/certs?p=1";
    let read = |issuers: &str, urls: &str| {
        let prefixes = format!("{}=", issuers.replace(',', "=,"));
        let config = check(&[
            ("jwt-issuers", issuers),
            ("jwt-identity-prefixes", &prefixes),
            ("jwt-audience", "r"),
            ("jwt-jwks-urls", urls),
        ])?;
        assert_eq!(config.jwks_url("https://b.example"), None);
        Ok::<_, String>(config.jwks_url("a").unwrap().to_string())
    };
    let two = "a,https://b.example";
    assert_eq!(read("a", url).unwrap(), url);
    assert_eq!(read(two, &format!("a = {url}")).unwrap(), url);
    assert!(read(two, url).unwrap_err().contains("without an issuer"));
    assert!(
        read("a", &format!("{url},{url}"))
            .unwrap_err()
            .contains("two URLs")
    );
}

#[test]
fn neither_errors_nor_debug_output_show_the_credentials_of_a_url() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, format!("whsec_{}", "A".repeat(32))).unwrap();
    for (scheme, is_valid) in [("https", true), ("htps", false)] {
        let url = format!("{scheme}://u:hunter2@a.example/");
        let config = document(&[
            ("webhook-secret-file", secret.path().to_str().unwrap()),
            ("jwt-issuers", "a"),
            ("jwt-audience", "r"),
            ("jwt-jwks-urls", &url),
            ("webhooks", &format!("/={url}?code=hunter2")),
        ]);
        assert_eq!(config.is_ok(), is_valid);
        assert!(!format!("{config:?}").contains("hunter2"), "{config:?}");
    }
}
