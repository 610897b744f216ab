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

fn serve(dir: &Path, text: &str) -> Result<ServeConfig, String> {
    let text = format!("node_id = 1\ninitial_cluster = \"1=127.0.0.1:1\"\n{text}");
    ServeConfig::check(collect(dir, &text, &[])).map_err(|errors| errors.to_string())
}

#[test]
fn the_paths_of_the_file_are_relative_to_it_except_for_the_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    // It exists only in the working directory.
    let beside = dir.path().join("Cargo.toml");
    for key in KEYS.iter().filter(|key| key.section != Section::Test) {
        let is_named_like_a_path = key.flag.ends_with("-file") || key.flag.ends_with("-dir");
        assert_eq!(key.is_path(), is_named_like_a_path, "{}", key.flag);
        let resolved = |name: &str, flags: Pairs<'_>| {
            let sources = collect(dir.path(), &format!("{} = {name:?}", key.path()), flags);
            sources.get(key.flag).unwrap().text.clone()
        };
        let expected = match key.is_path() && key.flag != "data-dir" {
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
fn the_node_watches_the_files_that_were_found() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        Some(dir.path().join(name))
    };
    let policy = write("policy", "[\"/\"]\nlobby = \"join\"\n");
    let secret = write("secret", "0123456789abcdef0123456789abcdef\n");
    let text = "data_dir = \"new\"\npolicy_file = \"policy\"\njwt_secret_file = \"secret\"\n\
        jwt_audience = \"a\"";
    let config = serve(dir.path(), text).unwrap();
    assert!(!config.needs_restart_for(&serve(dir.path(), text).unwrap()));
    assert_eq!(
        (config.policy_file, config.jwt.secret_file),
        (policy, secret)
    );
}

#[test]
fn the_error_for_a_missing_file_names_its_whole_path() {
    let dir = tempfile::tempdir().unwrap();
    let error = serve(dir.path(), "data_dir = \"new\"\npolicy_file = \"nowhere\"").unwrap_err();
    let beside = dir.path().join("nowhere");
    let words = format!("`{}` cannot be read", beside.display());
    assert!(error.contains(&words), "{error}");
}

#[test]
fn a_new_data_directory_stays_in_the_working_directory_and_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let text = "data_dir = \"new\"";
    let reported = || collect(dir.path(), text, &[]).new_data_dir_in_working_directory();
    assert_eq!(
        serve(dir.path(), text).unwrap().identity.data_dir,
        Path::new("new")
    );
    assert_eq!(reported(), std::path::absolute("new").ok());

    let warnings = serve(dir.path(), text).unwrap().warnings();
    assert!(warnings[0].to_string().starts_with("data_dir"));

    // It may belong to another node that shares the file.
    std::fs::create_dir(dir.path().join("new")).unwrap();
    assert_eq!(
        serve(dir.path(), text).unwrap().identity.data_dir,
        Path::new("new")
    );
    assert_eq!(reported(), std::path::absolute("new").ok());

    let existing = collect(dir.path(), "data_dir = \"src\"", &[]);
    assert_eq!(existing.new_data_dir_in_working_directory(), None);
}
