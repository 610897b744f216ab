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

fn serve(dir: &Path, text: &str) -> Result<NodeConfig, String> {
    let text = format!("node_id = 1\ninitial_cluster = \"1=127.0.0.1:1\"\n{text}");
    NodeConfig::check(collect(dir, &text, &[])).map_err(|errors| errors.to_string())
}

#[test]
fn paths_are_relative_to_the_config_file_unless_they_exist_in_the_working_directory() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["only-beside", "Cargo.toml"] {
        std::fs::write(dir.path().join(name), "").unwrap();
    }
    let beside = dir.path().join("only-beside");
    for key in keys::KEYS {
        let is_named_like_a_path = key.flag.ends_with("-file") || key.flag.ends_with("-dir");
        assert_eq!(key.is_path(), is_named_like_a_path, "{}", key.flag);
        let resolved = |name: &str, flags: Pairs<'_>| {
            let sources = collect(dir.path(), &format!("{} = {name:?}", key.path()), flags);
            sources.get(key.flag).unwrap().text.clone()
        };
        let expected = match key.is_path() && key.flag != "data-dir" {
            true => beside.to_str().unwrap(),
            false => "only-beside",
        };
        assert_eq!(resolved("only-beside", &[]), expected, "{}", key.flag);
        for unchanged in ["Cargo.toml", "nowhere", ""] {
            assert_eq!(resolved(unchanged, &[]), unchanged, "{}", key.flag);
        }
        let flag = [(key.flag, "only-beside")];
        assert_eq!(resolved("only-beside", &flag), "only-beside");
    }
}

#[test]
fn a_path_that_names_two_files_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let text = "data_dir = \"src\"\nmode = \"development\"\npage_dir = \"demo\"\n";
    let beside = dir.path().join("demo");

    std::os::unix::fs::symlink(std::path::absolute("demo").unwrap(), &beside).unwrap();
    serve(dir.path(), text).unwrap();

    std::fs::remove_file(&beside).unwrap();
    std::fs::create_dir(&beside).unwrap();
    let error = serve(dir.path(), text).unwrap_err();
    assert!(error.contains(beside.to_str().unwrap()), "{error}");
    let errors = DevSettings::check(collect(dir.path(), text, &[])).unwrap_err();
    assert_eq!(errors.0[0].key, "page_dir");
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
fn the_error_for_a_missing_file_names_both_places() {
    let dir = tempfile::tempdir().unwrap();
    let error = serve(dir.path(), "data_dir = \"new\"\npolicy_file = \"nowhere\"").unwrap_err();
    let beside = dir.path().join("nowhere");
    let places = format!("; tried the working directory and `{}`;", beside.display());
    assert!(error.contains(&places), "{error}");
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
