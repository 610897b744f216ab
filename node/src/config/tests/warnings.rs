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
