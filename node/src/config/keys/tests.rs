use std::path::{Path, PathBuf};

use crate::config::{KEYS, Key};

#[test]
fn names_are_unique_and_derived_from_the_flag() {
    for (i, key) in KEYS.iter().enumerate() {
        assert!(
            KEYS.iter().skip(i + 1).all(|other| other.flag != key.flag),
            "{}",
            key.flag
        );
    }
    let sessions = Key::find("sessions-max").expect("in the table");
    assert_eq!(sessions.variable(), "ROOMCAST_SESSIONS_MAX");
    assert_eq!(sessions.path(), "engine.sessions_max");
    assert_eq!(
        Key::find("node-id").expect("in the table").path(),
        "node_id"
    );
}

fn read_sources(directory: &Path, found: &mut Vec<(PathBuf, String)>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() && name != "tests" {
            read_sources(&path, found);
        } else if name.ends_with(".rs") && name != "tests.rs" {
            let text = std::fs::read_to_string(&path).unwrap();
            let shipped = text.split("mod tests {").next().unwrap_or_default();
            found.push((path, shipped.to_owned()));
        }
    }
}

/// A setting that is accepted but ignored is worse than one that is rejected.
#[test]
fn every_value_of_the_configuration_is_read_by_something() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut sources = Vec::new();
    read_sources(&root, &mut sources);
    // These files describe unknown variables and kinds of value, not settings.
    let others = ["config/variables.rs", "config/syntax.rs"].map(|file| root.join(file));
    sources.retain(|(path, _)| !others.contains(path));
    let places = ["config", "auth/tokens/settings.rs"].map(|place| root.join(place));
    let is_config = |path: &Path| places.iter().any(|place| path.starts_with(place));
    let configuration = sources.iter().filter(|(path, _)| is_config(path));
    let lines = configuration.flat_map(|(_, text)| text.lines());
    let fields = lines.filter_map(|line| {
        let of_row = line.split_once("\" => ");
        let (_, field) = of_row.or_else(|| line.strip_prefix("    pub")?.split_once(' '))?;
        let (name, _) = field.split_once(": ")?;
        let fits = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_';
        let is_name = name.bytes().all(fits);
        is_name.then_some(name)
    });
    let fields: Vec<&str> = fields.collect();
    assert!(
        fields.len() > KEYS.len(),
        "the fields are not found: {fields:?}"
    );
    let is_read = |name: &str| {
        let read = format!(".{name}");
        let ends = |rest: &str| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
        let mut texts = sources.iter().map(|(_, text)| text);
        texts.any(|text| text.split(read.as_str()).skip(1).any(ends))
    };
    let idle: Vec<&str> = fields.into_iter().filter(|name| !is_read(name)).collect();
    assert_eq!(idle, Vec::<&str>::new(), "settings that are never read");
}
