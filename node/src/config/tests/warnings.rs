//! Tests the warnings, and `strict`.

use super::*;

const KEYS: (&str, &str) = ("jwt-key-file", "testdata/jwt/set.json");

#[test]
fn a_probable_mistake_is_a_warning_and_with_strict_an_error() {
    for (flag, named) in [
        (("retention-by-room", "/#inbox:{sub}=7d"), "`/#inbox:{sub}`"),
        (("retention-by-room", "/${org}#a=7d"), "`/${org}#a`"),
        (("retention-by-namespace", "/#a*=7d"), "retention_by_room"),
        (("retention-by-namespace", "/{org}=7d"), "`/{org}`"),
        (("backend-policies", "/{org}=wait"), "`/{org}`"),
        (KEYS, "jwt_audience is not set"),
    ] {
        let config = NodeConfig::from(check(&with(&[flag]), &[], "").unwrap());
        let warnings = config.warnings(&Permissions::default());
        assert_eq!(warnings.len(), 1, "{flag:?}");
        assert!(warnings[0].to_string().contains(named), "{warnings:?}");
        let error = only_error(&[flag], &[], "strict = true");
        assert!(error.contains(named) && error.contains("strict"), "{error}");
    }
}

#[test]
fn strict_covers_values_that_an_application_sets() {
    let flags = [KEYS, ("jwt-audience", "a"), ("strict", "on")];
    let mut config = check(&with(&flags), &[], "").unwrap();
    config.jwt.audience.clear();
    let outcome = NodeConfig::from(config).enforce_strict(&Permissions::default());
    assert_eq!(outcome.unwrap_err().0[0].key, "jwt_audience");
}

#[test]
fn dev_names_the_settings_that_it_ignores() {
    let read = |strict: &str| {
        let flags = [
            ("policy-file", "p"),
            ("data-dir", "d"),
            ("groups", "1"),
            ("strict", strict),
        ];
        let flags = flags.map(|(flag, text)| (flag, text.to_owned()));
        DevSettings::check(Sources::collect(&flags, &|_| None))
    };
    let warnings = read("off").unwrap().warnings;
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert_eq!(read("on").unwrap_err().0[0].key, "policy_file");
}

/// The keys that the warnings name, with `strict` and with all ports on public addresses.
fn warned_keys(flags: Pairs<'_>) -> Vec<String> {
    let public = [
        ("client-addr", "0.0.0.0:1"),
        ("api-addr", "[::]:2"),
        ("peer-addr", "203.0.113.7:3"),
        ("strict", "on"),
    ];
    let config = NodeConfig::from(check(&with(&[&public, flags].concat()), &[], "").unwrap());
    let policy = Permissions::default();
    config.enforce_strict(&policy).unwrap();
    let warnings = config.warnings(&policy).into_iter();
    warnings.map(|warning| warning.to_error().key).collect()
}

#[test]
fn an_unprotected_public_port_is_a_warning_that_stops_no_node() {
    assert_eq!(warned_keys(&[]), ["api_token_file"]);
    assert_eq!(
        warned_keys(&[("mode", "development")]),
        ["api_token_file", "mode"]
    );
}

#[test]
fn a_firewalled_port_causes_no_warning() {
    for (ports, expected) in [
        ("api", ["mode"].as_slice()),
        ("client", &["api_token_file"]),
        ("client, api, peer", &[]),
    ] {
        let flags = [("mode", "development"), ("firewalled-ports", ports)];
        assert_eq!(warned_keys(&flags), expected, "{ports}");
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
fn a_locked_admin_ui_and_a_key_set_without_tls_stop_no_node() {
    let flags = [
        ("firewalled-ports", "api,peer"),
        ("admin-ui", "/admin"),
        ("jwt-issuers", "https://a.example"),
        ("jwt-jwks-urls", "http://a.example/keys"),
        ("jwt-audience", "a"),
        ("retention-bytes", "1KiB"),
    ];
    // They come first, because reports omit the end of a long list.
    let expected = ["jwt_jwks_urls", "admin_ui", "cluster.retention_bytes"];
    assert_eq!(warned_keys(&flags), expected);
}

/// What a node with `strict` does with a setting.
#[derive(Debug, PartialEq)]
enum Outcome {
    Accepts,
    Warns,
    Rejects,
}
use Outcome::{Accepts, Rejects, Warns};

fn outcome(flag: &'static str, value: &str, policy: &Permissions) -> Outcome {
    let mut flags = with(&[KEYS, ("jwt-audience", "a")]);
    flags.extend((flag == "api-token-file").then_some(("api-open", "none")));
    let read = |strict: &str| {
        let all = flags
            .iter()
            .copied()
            .chain([(flag, value), ("strict", strict)]);
        let all: Vec<_> = all.map(|(flag, text)| (flag, text.to_owned())).collect();
        NodeConfig::check(Sources::collect(&all, &|_| None))
    };
    let mut config = read("off").unwrap();
    config.is_strict = true;
    assert_eq!(config.enforce_strict(policy).is_ok(), read("on").is_ok());
    match read("on") {
        Err(_) => Rejects,
        Ok(_) if config.warnings(policy).is_empty() => Accepts,
        Ok(_) => Warns,
    }
}

fn outcome_of_file(flag: &'static str, text: &str) -> Outcome {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    outcome(
        flag,
        file.path().to_str().unwrap(),
        &Permissions::parse(text).unwrap_or_default(),
    )
}

#[test]
fn an_improbable_size_stops_no_node() {
    let outcome = |flag, value| outcome(flag, value, &Permissions::default());
    assert_eq!(outcome("retention-bytes", "2048"), Warns);
    assert_eq!(outcome("retention-bytes", "1.5GiB"), Accepts);
    let is_memory_known = roomcast_platform::process::memory_max_bytes() < u64::MAX;
    let expected = if is_memory_known { Warns } else { Accepts };
    assert_eq!(outcome("memory-limit", "512TiB"), expected);
    assert_eq!(outcome("memory-limit", "128MiB"), Accepts);
}

#[test]
fn strict_rejects_only_the_near_misses_that_admit_strangers() {
    for (lines, expected) in [
        ("connect = { allow = 'join', when.a = 1 }", Rejects),
        (
            "connect = ['join', { allow = 'join', when.a = 1 }]",
            Rejects,
        ),
        ("connect = ''", Rejects),
        ("['/org-{org']", Rejects),
        ("['/org-{org} ']", Rejects),
        ("['/org-<org>']\n['/*']", Rejects),
        ("['/org-:org']\n['/*']", Rejects),
        ("['/org-#{org}']\n['/*']", Rejects),
        ("['/org-$org']\n['/*']", Rejects),
        ("['/org-:org']", Warns),
        ("['/org:acme']\n['/*']", Accepts),
        ("connect = 'join'", Warns),
        ("connect.when.a = ''", Warns),
        ("durable_subscriber = { allow = '', when.a = 1 }", Warns),
        ("'news ' = 'join'", Warns),
        ("['/chat ']", Warns),
        ("['/Acme (EU)']\nconnect.when.a = 1", Warns),
        ("['/$SYS']\nconnect = false\n['/*']", Warns),
        ("['/Acme Café']\nconnect.when.a = 1\n['/*']", Accepts),
        ("content = { allow = 'join', when.a = 1 }", Accepts),
        ("'connect*' = ''\nconnects = 'join'", Accepts),
        ("connects = ''\nconnect = true", Accepts),
    ] {
        let text = format!("['/']\nlobby = 'join'\n{lines}");
        assert_eq!(outcome_of_file("policy-file", &text), expected, "{lines}");
    }
}

#[test]
fn strict_rejects_only_the_token_lines_that_can_be_guessed() {
    for (line, expected) in [
        ("acme,read,/org-acme,HEX", Rejects),
        ("acme read /org-acme-holdings", Rejects),
        ("acme read /customers/AcmeHoldings", Rejects),
        ("acme read ${ACME_API_TOKEN}", Rejects),
        ("acme read {{.Values.acmeApiToken}}", Rejects),
        ("acme read %ROOMCAST_ACME_TOKEN%", Rejects),
        ("acme read REPLACE_WITH_YOUR_TOKEN", Rejects),
        ("[billing-service-tokens]", Rejects),
        ("billing-service-production:", Rejects),
        ("TOKEN_HEX", Accepts),
        ("@kVqZxTbLwRmYcHdEu", Accepts),
        ("HEX read billing-service-eu", Rejects),
        ("acme read,/org-{org} HEX", Warns),
        ("acme:read:HEX", Warns),
        ("acme read HEX\n0HEX", Warns),
        ("# acme read HEX\n0HEX", Warns),
        ("// acme all,/org-acme HEX\n0HEX", Warns),
        ("#acme read,/org-acme\nHEX", Warns),
        ("# revoked: acme read,/org-acme \\\nHEX", Warns),
        ("# acme read,/org-acme  # left in May\nHEX", Warns),
        ("# acme all HEX\n0HEX", Accepts),
        ("# services read this\nHEX", Accepts),
        ("acme read HEX\n\n0HEX", Accepts),
        ("acme read /k3Vq9ZxT0bLw7RmYc2HdE8u", Accepts),
        ("acme read /HEX", Accepts),
        ("$x7,Qp;{2v-Lw:9|Zr", Accepts),
        ("backend-read-HEX", Accepts),
    ] {
        let text = line.replace("HEX", &"0123456789abcdef".repeat(2));
        assert_eq!(outcome_of_file("api-token-file", &text), expected, "{line}");
    }
}
