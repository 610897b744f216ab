//! Tests relative paths in a configuration file. The working directory is the crate's folder.

use std::path::Path;

use super::*;

/// Writes a configuration file into `dir`, and collects it together with `flags`.
fn collect(dir: &Path, text: &str, flags: Pairs<'_>) -> Sources {
    let file = dir.join("r.toml");
    std::fs::write(&file, text).unwrap();
    let mut flags: Vec<_> = flags.iter().map(|(k, v)| (*k, (*v).to_owned())).collect();
    flags.push(("config", file.to_str().unwrap().to_owned()));
    Sources::collect(&flags, &|_| None)
}

#[test]
fn the_paths_of_the_file_are_relative_to_it() {
    let dir = tempfile::tempdir().unwrap();
    // It exists only in the working directory.
    let beside = dir.path().join("Cargo.toml");
    for key in KEYS
        .iter()
        .filter(|key| ![Section::Test, Section::Document].contains(&key.section))
    {
        let is_named_like_a_path = ["-file", "-dir", "document"]
            .iter()
            .any(|end| key.flag.ends_with(end));
        assert_eq!(key.is_path(), is_named_like_a_path, "{}", key.flag);
        let resolved = |name: &str, flags: Pairs<'_>| {
            let sources = collect(dir.path(), &format!("{} = {name:?}", key.path()), flags);
            sources.get(key.flag).unwrap().text.clone()
        };
        let expected = match key.is_path() {
            true => beside.to_str().unwrap(),
            false => "Cargo.toml",
        };
        assert_eq!(resolved("Cargo.toml", &[]), expected, "{}", key.flag);
        for unchanged in ["/absolute", ""] {
            assert_eq!(resolved(unchanged, &[]), unchanged, "{}", key.flag);
        }
        assert_eq!(resolved("a", &[(key.flag, "b")]), "b");
    }
}

#[test]
fn the_paths_of_a_document_are_relative_to_it() {
    let dir = tempfile::tempdir().unwrap();
    let (file, tokens) = (dir.path().join("cluster.toml"), dir.path().join("tokens"));
    std::fs::write(&file, "\napi_token_file = 'tokens'").unwrap();
    let error = Bundle::read(&file, Mode::Production)
        .unwrap_err()
        .to_string();
    let (file_name, tokens_name) = (file.display(), tokens.display());
    let words = format!("({file_name}, line 2) `{tokens_name}` cannot be read");
    assert!(error.contains(&words), "{error}");
    std::fs::write(tokens, "ops all 0123456789abcdef").unwrap();
    let document = Document::check(&Bundle::read(&file, Mode::Production).unwrap()).unwrap();
    assert_eq!(document.api_tokens.unwrap().counts(), (0, 1));
}

#[test]
fn a_changed_file_names_the_keys_that_a_restart_would_change() {
    let dir = tempfile::tempdir().unwrap();
    let node = "node_id = 1\ninitial_cluster = '1=127.0.0.1:1'\ndata_dir = 'd'\n";
    let sources = collect(dir.path(), &format!("{node}groups = 2"), &[("zone", "a")]);
    let config = ServeConfig::check(sources).unwrap();
    let changed = |text: &str| {
        std::fs::write(dir.path().join("r.toml"), format!("{node}{text}")).unwrap();
        config.changed_on_disk()
    };
    assert_eq!(
        changed("groups = 2 # two\nzone = 'hidden by the flag'"),
        Ok(vec![])
    );
    let keys = changed("[engine]\nparser = 'msgpack'").unwrap();
    assert_eq!(keys, ["groups", "engine.parser"]);
    assert!(changed("groups = 0").is_err() && changed("retention = '1h'").is_err());
}
