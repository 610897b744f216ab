use super::*;

pub(super) fn bundle(mode: Mode, text: &str, files: &[(&str, &str)]) -> Bundle {
    let files = files
        .iter()
        .map(|(name, it)| (name.to_string(), it.to_string()));
    Bundle::new(mode == Mode::Development, text, files.collect())
}

const SECRET: &str = "0123456789abcdef0123456789abcdef";

fn errors(text: &str) -> String {
    let files = [(
        "tokens",
        "shop backend 0123456789abcdef\nb reed 0123456789abcdeg",
    )];
    let checked = Document::check(&bundle(Mode::Development, text, &files));
    checked.unwrap_err().to_string()
}

#[test]
fn an_empty_document_is_rejected_in_production_but_still_read_if_it_is_stored() {
    for text in ["", "\n# retention = '1h'\n"] {
        let empty = bundle(Mode::Production, text, &[]);
        let errors = Document::check(&empty).unwrap_err().to_string();
        assert!(errors.contains("is empty"), "{errors}");
        Document::read(&empty).unwrap();
        Document::of(Mode::Development, text, &[]);
    }
}

#[test]
fn each_error_names_its_line() {
    for (text, words) in [
        ("\n\nlease = ", "(the document, line 3) is not valid TOML"),
        (
            "\nretension = '1h'",
            "line 2) is neither a key of the document nor a namespace",
        ),
        ("seeds = 'a:1'", "`seeds` in each node's own configuration"),
        (
            "policy_file = 'p'",
            "line 1) was removed: append the policy's tables",
        ),
        (
            "\n[cluster]\nlease = '1s'",
            "line 2) is not a table of the document",
        ),
        (
            "['/']\na = 'join'\nretention = '1h'",
            "line 3) is below the header of `/`",
        ),
        ("['/']\n\na = 'joyn'", "(line 3)"),
        (
            "['/']\na = { allow = 'join', retain = 'long' }",
            "retain (the document, line 2)",
        ),
        (
            "\napi_token_file = 'tokens'",
            "line 2) `tokens` has invalid scopes in line 2",
        ),
        (
            "backends = { '/a' = 'x' }\nwebhooks = { '/a' = 'http://a' }",
            "line 1) has `/a`, which is also in webhooks",
        ),
    ] {
        let errors = errors(text);
        assert!(errors.contains(words), "{text}: {errors}");
    }
}

#[test]
fn a_room_can_have_the_name_of_a_key() {
    Document::of(
        Mode::Development,
        "['/']\nlease = 'join'\nbackends = { allow = 'join' }",
        &[],
    );
}

#[test]
fn retain_is_a_rule_of_retention_by_room() {
    let rules = |text: &str| {
        Document::of(Mode::Development, text, &[])
            .cluster
            .retention_by_room
    };
    let policy = "['/org-{org}']\n'user:{sub}' = { allow = 'join', retain = '7d/last:5' }";
    let same = "retention_by_room = '/org-*#user:*=7d/last:5'";
    assert_eq!(rules(policy), rules(same));
    assert_eq!(rules(&format!("{same}\n{policy}")), rules(same));
    let other = errors(&format!("retention_by_room = '/org-*#user:*=1d'\n{policy}"));
    assert!(
        other.contains("line 3) differs from another retention"),
        "{other}"
    );
}

#[test]
fn a_mistake_stops_an_apply_but_not_the_loading_of_a_stored_document() {
    for text in ["jwt_secret_file = 'secret'", "['/']\nlobby = 'join'"] {
        let bundle = bundle(Mode::Production, text, &[("secret", SECRET)]);
        assert!(Document::check(&bundle).is_err() && Document::read(&bundle).is_ok());
    }
}

#[test]
fn the_changes_name_keys_and_tokens_without_revealing_them() {
    let with = |secret: &str, token: &str| {
        let text = "jwt_secret_file = 's'\njwt_audience = 'a'\napi_token_file = 't'";
        let files = [("s", secret), ("t", &format!("app read,/a {token}"))];
        Document::of(Mode::Production, text, &files)
    };
    let (old, new) = (with(SECRET, SECRET), with(&SECRET.repeat(2), &SECRET[1..]));
    assert_eq!(old.changes(&old), [""; 0]);
    let lines = old.changes(&new);
    let starts = Vec::from_iter(lines.iter().map(|line| &line[..11]));
    assert_eq!(
        starts,
        ["- API token", "- token key", "+ API token", "+ token key"]
    );
    assert!(lines[0].ends_with(": read,/a") && !lines.concat().contains("23456789"));
}

#[test]
fn a_document_above_the_limit_is_rejected_with_its_size() {
    let text = "#".repeat(roomcast_types::limits::DOCUMENT_BYTES_MAX);
    let error = DocumentSource::Text(text)
        .read(Mode::Production)
        .unwrap_err();
    assert!(error.to_string().contains("at most 4MiB"), "{error}");
}

/// Each release adds the sealed form of a document with all its keys. These files never change.
#[test]
fn the_stored_documents_of_all_releases_open() {
    let secret: roomcast_platform::tls::ClusterSecret = SECRET.parse().unwrap();
    let sealed = include_bytes!("../../../testdata/documents/0.5.0.bin");
    let (plain, _) = secret.open(sealed).unwrap();
    let stored: Bundle = serde_json::from_slice(&plain).unwrap();
    let document = Document::read(&stored).unwrap();
    assert_eq!(document.mode, Mode::Production);
    assert_eq!(document.backends.iter().count(), 2);
    assert!(
        document
            .api_tokens
            .unwrap()
            .principal("0123456789abcdef")
            .is_some()
    );
    assert!(document.jwt.secrets.is_some() && document.jwt.public.is_some());
    assert!(document.policy.lists("/org-acme") && document.webhook_secrets.len() == 1);
    assert_eq!(document.cluster.retention_by_room.len(), 2);
}

#[test]
fn fuzz_documents() {
    let valid = "retention = '1h'\napi_token_file = 't'\nbackends = { '/a' = 'shop' }\n\
        ['/org-{org}']\n'chat:*' = { allow = 'join publish', retain = '30d' }\n";
    roomcast_types::fuzz::run(2000, |mutator| {
        let files = [("t", "shop backend 0123456789abcdef")];
        let bundle = bundle(Mode::Development, &mutator.text(valid), &files);
        let checked = Document::check(&bundle);
        assert!(checked.is_err() || checked == Document::read(&bundle));
        checked.is_ok()
    });
}
