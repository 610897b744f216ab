//! Tests the settings that an application gives in its code.

use roomcast_platform::tls::testing::{Authority, port_files};
use tempfile::TempDir;

use super::values::VALID_VALUES;
use super::*;

const SECRET: &str = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
/// Two sets of keys that cannot be combined.
const CONFLICTS: [[&str; 5]; 2] = [
    ["seeds", "bootstrap-expect", "parser", "document", "create"],
    [
        "node-id",
        "initial-cluster",
        "allow-eio3",
        "document",
        "create",
    ],
];

/// Creates the files that [`VALID_VALUES`] names.
fn files() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    let copy = |name, from| write(name, &std::fs::read_to_string(from).unwrap());
    let tls = port_files(dir.path(), &Authority::new());
    copy("certificate", tls.own.certificate);
    copy("private", tls.own.key);
    copy("authority", tls.ca);
    write("secret", SECRET);
    write("tokens", "ops all 0123456789abcdef");
    CLIENT_BUNDLE_FILES.iter().for_each(|name| write(name, ""));
    dir
}

/// The key's value in [`VALID_VALUES`], or else its default plus one.
fn other_value(key: &Key) -> Option<String> {
    let mut listed = VALID_VALUES.lines().filter_map(|line| line.split_once(' '));
    if let Some((_, value)) = listed.find(|(flag, _)| *flag == key.flag) {
        return Some(value.to_owned());
    }
    let unit = key.default.as_ref()?.trim_start_matches(char::is_numeric);
    let number: u64 = key.default.as_ref()?.strip_suffix(unit)?.parse().ok()?;
    Some(format!("{}{unit}", number + 1))
}

fn serve_keys(except: &[&str]) -> Vec<&'static Key> {
    let keys = KEYS.iter().filter(|key| !except.contains(&key.flag));
    keys.filter(|key| !matches!(key.section, Section::Dev | Section::Test))
        .collect()
}

/// A configuration in which only the keys in `except` have their defaults.
fn changed(files: &TempDir, except: &[&str]) -> Result<(ServeConfig, Document), ConfigErrors> {
    let (mut local, mut shared) = (Vec::new(), Vec::new());
    for key in serve_keys(except) {
        let value = other_value(key).unwrap_or_else(|| panic!("VALID_VALUES lacks {}", key.flag));
        let value = &*value.replace('@', files.path().to_str().unwrap()).leak();
        match key.section {
            Section::Document => shared.push((key.flag, value)),
            _ => local.push((key.flag, value)),
        }
    }
    let (config, document) = (ServeConfig::from_settings(local)?, document(&shared)?);
    assert!(!format!("{config:?} {document:?}").contains("0123456789abcdef"));
    let sources = Sources::default();
    Ok((ServeConfig { sources, ..config }, document))
}

#[test]
fn every_setting_changes_the_configuration() {
    let files = files();
    for except in CONFLICTS {
        let config = changed(&files, &except).unwrap();
        for key in serve_keys(&except) {
            let without = changed(&files, &[&except[..], &[key.flag]].concat());
            assert_ne!(without.as_ref(), Ok(&config), "{} has no effect", key.flag);
        }
    }
}

#[test]
fn replacing_a_setting_keeps_all_others() {
    let config = ServeConfig::single_node("data").with([("memory_limit", "1GiB")]);
    let config = config.unwrap().with_document("lease = '4s'").unwrap();
    let config = config.with([("zone", "west")]).unwrap();
    assert_eq!(config.memory_limit, Some(1 << 30));
    assert_eq!(config.identity.data_dir.to_str(), Some("data"));
    assert_eq!(config.mode, Mode::Development);
    let text = DocumentSource::Text("lease = '4s'".to_owned());
    assert_eq!(config.document, Some(text));
    let moved = config.with([("data_dir", "other")]).unwrap();
    assert_eq!(moved.identity.data_dir.to_str(), Some("other"));
}

#[test]
fn the_settings_of_an_application_are_validated_like_all_others() {
    for (name, text, words) in [
        (
            "drain_timeout",
            "2h",
            "(set by the application) `2h` is out of range",
        ),
        (
            "sesions_max",
            "1",
            "known setting; expected: `sessions_max`",
        ),
        ("max_payload", "1MB", "was removed"),
    ] {
        let errors = ServeConfig::single_node("data").with([(name, text)]);
        let errors = errors.unwrap_err().to_string();
        assert!(errors.contains(words), "{errors}");
    }
}
