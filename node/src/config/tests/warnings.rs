//! Tests which settings are mistakes, and which only cause a warning.

use super::*;

const KEYS: (&str, &str) = ("jwt-key-file", "testdata/jwt/set.json");

#[test]
fn a_recognized_mistake_is_an_error() {
    for (flag, named) in [
        (("retention-by-room", "/#inbox:{sub}=7d"), "`/#inbox:{sub}`"),
        (("retention-by-room", "/${org}#a=7d"), "`/${org}#a`"),
        (("retention-by-namespace", "/#a*=7d"), "retention_by_room"),
        (("retention-by-namespace", "/{org}=7d"), "`/{org}`"),
        (("backends", "/{org}=embedded"), "`/{org}`"),
        (("webhooks", "/a=http://a"), "requires webhook_secret_file"),
        (("retention-bytes", "2048"), "at least event_bytes_max"),
        (KEYS, "jwt_audience is missing"),
    ] {
        let error = only_error(&[flag], &[], "");
        assert!(error.contains(named), "{error}");
    }
}

#[test]
fn a_key_set_needs_tls_except_on_loopback() {
    let flags = |url| {
        let issuer = ("jwt-issuers", "https://a.example");
        [issuer, ("jwt-audience", "a"), ("jwt-jwks-urls", url)]
    };
    let error = only_error(&flags("http://a.example/keys"), &[], "");
    assert!(error.contains("does not use HTTPS"), "{error}");
    document(&flags("http://127.0.0.1:1/keys")).unwrap();
}

#[test]
fn dev_rejects_the_settings_that_it_would_ignore() {
    let flags = [("zone", "a"), ("data-dir", "d"), ("groups", "1")];
    let flags = flags.map(|(flag, text)| (flag, text.to_owned()));
    let errors = DevSettings::check(Sources::collect(&flags, &|_| None)).unwrap_err();
    let keys: Vec<_> = errors.0.iter().map(|error| &error.key).collect();
    assert_eq!(keys, ["zone"]);
}

fn warning_count(flags: Pairs<'_>) -> usize {
    let config = check(&with(flags), &[], "").unwrap();
    config.warnings().len()
}

#[test]
fn a_public_address_is_a_warning_only_in_development_mode() {
    let development = ("mode", "development");
    assert_eq!(warning_count(&[development]), 0);
    for public in [("client-addr", "0.0.0.0:1"), ("api-addr", "[::]:2")] {
        assert_eq!(warning_count(&[public]), 0);
        assert_eq!(warning_count(&[public, development]), 1);
    }
}

#[test]
fn only_public_and_unspecified_addresses_count_as_public() {
    for (address, public) in [
        ("127.0.0.1", false),
        ("10.1.2.3", false),
        ("192.168.0.7", false),
        ("100.64.0.7", false),
        ("::1", false),
        ("fd00::1", false),
        ("0.0.0.0", true),
        ("::", true),
        ("::ffff:10.1.2.3", false),
        ("203.0.113.7", true),
        ("2001:db8::1", true),
    ] {
        assert_eq!(is_public(address.parse().unwrap()), public, "{address}");
    }
}

#[test]
fn a_memory_limit_above_the_machine_is_a_warning() {
    let is_memory_known = roomcast_platform::process::memory_max_bytes() < u64::MAX;
    let count = warning_count(&[("memory-limit", "512TiB")]);
    assert_eq!(count, usize::from(is_memory_known));
    assert_eq!(warning_count(&[("memory-limit", "128MiB")]), 0);
}
