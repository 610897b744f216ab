//! Tests input that deviates from the documented syntax, as people type it and editors save it.

use super::*;

#[test]
fn a_file_that_is_not_understood_is_the_only_error() {
    for file in ["node_id = 1\nzone = ", "[cluster"] {
        let ConfigErrors(errors) = check(&[], &[("ROOMCAST_GROUPS", "x")], file).unwrap_err();
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert!(
            errors[0].wrong.starts_with("is not valid TOML: r.toml"),
            "{errors:?}"
        );
    }
}

#[test]
fn a_no_break_space_after_a_key_is_named() {
    let ConfigErrors(errors) = check(&[], &[], "zone\u{a0}= \"west\"").unwrap_err();
    let problem = &errors[0].wrong;
    assert!(
        problem.contains("column 5 has a no-break space"),
        "{problem}"
    );
}

#[test]
fn extra_whitespace_and_commas_around_values_are_ignored() {
    let typed = [
        ("client-addr", " localhost:3001 "),
        ("initial-cluster", " 1 = a.example:1 , 2=b.example:1, "),
        ("retention", " 10 min"),
        ("retention-bytes", "1Gi\n"),
        ("retention-by-namespace", "/chat = 5m , /audit=7d / 1d,"),
        ("backends", "/lab =embedded, /b = embedded,"),
        ("webhooks", "/a = http://a/?x=1;y=2,"),
        (
            "cors-origins",
            "https://a.example:443, http://b.example:80,http://c.example:443,",
        ),
    ];
    let meant = [
        ("client-addr", "127.0.0.1:3001"),
        ("initial-cluster", "1=a.example:1,2=b.example:1"),
        ("retention", "10m"),
        ("retention-bytes", "1GiB"),
        ("retention-by-namespace", "/chat=5m,/audit=7d/1d"),
        ("backends", "/lab=embedded,/b=embedded"),
        ("webhooks", "/a=http://a/?x=1;y=2"),
        (
            "cors-origins",
            "https://a.example,http://b.example,http://c.example:443",
        ),
    ];
    let read = |all: Pairs<'_>| {
        let (local, shared) = all.split_at(2);
        let line = |(key, text): &(&str, &str)| format!("{} = {text:?}\n", key.replace('-', "_"));
        let text: String = shared.iter().map(line).collect();
        let document = Document::of(Mode::Development, &text, &[]);
        (check(&with(local), &[], "").unwrap(), document)
    };
    assert_eq!(read(&typed), read(&meant));
    let spaced = check(&with(&[("mode", "development ")]), &[], "");
    assert_eq!(spaced.unwrap().mode, Mode::Development);
}

/// An invalid value is replaced by its default, which must not cause a second error.
#[test]
fn an_invalid_value_causes_no_errors_for_other_keys() {
    for (problem, other) in [
        (("node-id", "0"), ("initial-cluster", "2=a:1")),
        (("client-addr", "x"), ("api-addr", "127.0.0.1:3000")),
        (("parser", "x"), ("allow-eio3", "on")),
    ] {
        let message = only_error(&[problem, other], &[], "");
        let flag = format!("(flag --{}) ", problem.0);
        assert!(message.contains(&flag), "{message}");
    }
}
