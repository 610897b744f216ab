//! Collects the text of every key, without interpreting it. Flags override variables, variables
//! override the TOML file, and the file overrides defaults.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use roomcast_platform::files::text;
use toml::{Table, Value};

use super::error::{ConfigError, Invalid, Origin};
use super::keys::{FILE_KEY, KEYS, Key, Section};
use super::paths::{self, Found};
use super::warnings::Warning;

/// Looks up an environment variable. Outside tests this is `std::env::var_os`.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// The text of a key, and its source.
#[derive(Clone)]
pub(crate) struct RawValue {
    pub(crate) text: String,
    pub(crate) origin: Origin,
    /// For a relative path in the file that exists nowhere: the second place that was tried.
    pub(crate) also_missing: Option<PathBuf>,
}

/// Omits the text, which can be a secret.
impl std::fmt::Debug for RawValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.origin)
    }
}

/// The text of every key that is set or has a default, and the errors found so far.
#[derive(Debug, Default)]
pub struct Sources {
    /// By flag name.
    given: BTreeMap<&'static str, RawValue>,
    /// Errors found while collecting.
    pub(crate) errors: Vec<ConfigError>,
    /// The warnings about unknown variables.
    pub(crate) source_warnings: Vec<Warning>,
    /// The file could not be read or parsed, so its keys are unknown.
    pub(crate) is_file_unread: bool,
}

impl Sources {
    /// Collects all keys. `flags` holds the name and text of each flag on the command line.
    #[must_use]
    pub fn collect(flags: &[(&'static str, String)], lookup: Lookup<'_>) -> Self {
        let mut sources = Self::default();
        for key in KEYS {
            if let Some(text) = key.default {
                sources.insert(key, text.to_owned(), Origin::Default);
            }
        }
        let file = flag(flags, &FILE_KEY)
            .map(|text| (PathBuf::from(text), Origin::Flag(FILE_KEY.flag)))
            .or_else(|| {
                let name = FILE_KEY.variable();
                let text = lookup(&name).filter(|text| !text.is_empty())?;
                Some((PathBuf::from(text), Origin::Variable(name)))
            });
        if let Some((path, origin)) = file {
            sources.read_file(&path, origin);
        }
        for key in KEYS {
            sources.read_variable(key, lookup);
            if let Some(text) = flag(flags, key) {
                sources.insert(key, text.to_owned(), Origin::Flag(key.flag));
            }
        }
        // Operators create, move and empty a data directory, so its place must not depend on what
        // exists.
        KEYS.iter()
            .filter(|key| key.is_path() && key.flag != "data-dir")
            .for_each(|key| sources.resolve_path(key));
        sources
    }

    /// Replaces a relative path from the file if it exists only in the file's directory.
    fn resolve_path(&mut self, key: &Key) {
        let Some(value) = self.given.get_mut(key.flag) else {
            return;
        };
        let Origin::File(file) = &value.origin else {
            return;
        };
        match paths::find(Path::new(&value.text), file) {
            Found::AsWritten => {}
            Found::Shadowing(path) => self.errors.push(ConfigError {
                key: key.path(),
                origin: Some(value.origin.clone()),
                wrong: format!(
                    "is ambiguous: it names `{}` in the working directory, and `{}`",
                    value.text,
                    path.display()
                ),
                right: "an absolute path, or only one of the two".to_owned(),
            }),
            Found::BesideFile(path) => value.text = path.to_string_lossy().into_owned(),
            Found::Nowhere(path) => value.also_missing = Some(path),
        }
    }

    /// The absolute path of the data directory, if it will be created in the working directory
    /// although a configuration file in another directory names it.
    pub(super) fn new_data_dir_in_working_directory(&self) -> Option<PathBuf> {
        let value = self.get("data-dir")?;
        let Origin::File(file) = &value.origin else {
            return None;
        };
        match paths::find(Path::new(&value.text), file) {
            Found::AsWritten | Found::Shadowing(_) => None,
            Found::BesideFile(_) | Found::Nowhere(_) => std::path::absolute(&value.text).ok(),
        }
    }

    /// The text and source of a key.
    pub(crate) fn get(&self, flag: &str) -> Option<&RawValue> {
        self.given.get(flag)
    }

    /// The keys of a section that were set explicitly.
    pub(crate) fn explicit_keys(&self, section: Section) -> Vec<&'static str> {
        let in_section = KEYS.iter().filter(|key| key.section == section);
        in_section
            .filter(|key| {
                self.given
                    .get(key.flag)
                    .is_some_and(|g| g.origin != Origin::Default)
            })
            .map(|key| key.flag)
            .collect()
    }

    /// Makes a key fall back to its default.
    pub(super) fn unset(&mut self, flag: &str) {
        self.given.remove(flag);
    }

    fn insert(&mut self, key: &Key, text: String, origin: Origin) {
        let value = RawValue {
            text,
            origin,
            also_missing: None,
        };
        self.given.insert(key.flag, value);
    }

    /// An empty variable counts as unset, because Helm charts and shells create them by accident.
    fn read_variable(&mut self, key: &'static Key, lookup: Lookup<'_>) {
        let name = key.variable();
        let Some(text) = lookup(&name).filter(|text| !text.is_empty()) else {
            return;
        };
        match text.into_string() {
            Ok(text) => self.insert(key, text, Origin::Variable(name)),
            Err(_) => self.errors.push(ConfigError {
                key: key.path(),
                origin: Some(Origin::Variable(name)),
                wrong: "is not valid UTF-8".to_owned(),
                right: format!("{} as UTF-8 text", key.value),
            }),
        }
    }

    fn read_file(&mut self, path: &Path, named_by: Origin) {
        let mut reject = |problem: String, expected: &str| {
            self.errors.push(ConfigError {
                key: FILE_KEY.path(),
                origin: Some(named_by.clone()),
                wrong: problem,
                right: expected.to_owned(),
            });
        };
        let text = match text::read(path) {
            Ok(text) => text,
            Err(problem) => {
                reject(
                    format!("`{}` {problem}", path.display()),
                    "a readable file of UTF-8 text",
                );
                self.is_file_unread = true;
                return;
            }
        };
        match toml::from_str::<Table>(&text) {
            Ok(table) => self.read_table(path, Section::Node, table),
            Err(error) => {
                let line = error.span().map_or(1, |span| {
                    1 + text
                        .bytes()
                        .take(span.start)
                        .filter(|byte| *byte == b'\n')
                        .count()
                });
                let problem = format!(
                    "is not valid TOML: {}: line {line}: {}",
                    path.display(),
                    error.message()
                );
                reject(
                    problem,
                    "key = value lines and [cluster], [engine], [dev] tables",
                );
                self.is_file_unread = true;
            }
        }
    }

    fn read_table(&mut self, path: &Path, section: Section, table: Table) {
        for (name, value) in table {
            let nested = Section::ALL.into_iter().find(|s| s.table() == name);
            match (section, nested, value) {
                (Section::Node, Some(nested), Value::Table(table)) => {
                    self.read_table(path, nested, table);
                }
                (_, _, value) => self.read_value(path, section, &name, &value),
            }
        }
    }

    fn read_value(&mut self, path: &Path, section: Section, name: &str, value: &Value) {
        let origin = Origin::File(path.to_owned());
        let known = KEYS
            .iter()
            .find(|key| key.section == section && key.name() == name);
        let (key, problem, expected) = match known {
            Some(key) => match text_for(key, value) {
                Ok(text) => return self.insert(key, text, origin),
                Err((problem, expected)) => (key.path(), problem, expected),
            },
            None => {
                let full = match section.table() {
                    "" => name.to_owned(),
                    table => format!("{table}.{name}"),
                };
                (
                    full,
                    "is not a known setting".to_owned(),
                    suggestion(section, name),
                )
            }
        };
        self.errors.push(ConfigError {
            key,
            origin: Some(origin),
            wrong: problem,
            right: expected,
        });
    }
}

fn flag<'a>(flags: &'a [(&'static str, String)], key: &Key) -> Option<&'a str> {
    flags
        .iter()
        .find(|(name, _)| *name == key.flag)
        .map(|(_, text)| text.as_str())
}

/// Converts a value of the file to the text that the key's flag would have.
fn text_for(key: &Key, value: &Value) -> Result<String, Invalid> {
    let unsupported = "has a value of an unsupported type";
    match value {
        // A list of `KEY=VALUE` pairs may be written as a TOML table.
        Value::Table(pairs) if key.value.contains('=') => pairs_of(pairs).map_err(|name| {
            let expected = format!(
                "a quoted name and a quoted value in each line ({})",
                key.value
            );
            (format!("{unsupported} for `{name}`"), expected)
        }),
        Value::Boolean(is_on) if key.value == "on|off" => Ok(is_on.to_string()),
        value => text_of(value).ok_or_else(|| {
            let expected = format!("a string, a number or a list of strings ({})", key.value);
            (unsupported.to_owned(), expected)
        }),
    }
}

fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Integer(number) => Some(number.to_string()),
        Value::Array(items) => {
            let texts: Option<Vec<_>> = items.iter().map(Value::as_str).collect();
            texts.map(|texts| texts.join(","))
        }
        _ => None,
    }
}

/// Fails with the first name whose value is not a string.
fn pairs_of(pairs: &Table) -> Result<String, &str> {
    let mut texts = Vec::new();
    for (name, value) in pairs {
        texts.push(format!("{name}={}", value.as_str().ok_or(name.as_str())?));
    }
    Ok(texts.join(","))
}

/// Suggests the most similar key of any section, or lists the section's keys if none is similar.
fn suggestion(section: Section, name: &str) -> String {
    let distance = |key: &&Key| (edit_distance(&key.name(), name), key.section != section);
    if let Some(near) = KEYS.iter().min_by_key(distance)
        && edit_distance(&near.name(), name) <= 2
    {
        return match near.section.table() {
            "" => format!("`{}` at the top of the file", near.name()),
            table => format!("`{}` in [{table}]", near.name()),
        };
    }
    let names = KEYS
        .iter()
        .filter(|key| key.section == section)
        .map(Key::name);
    format!("one of {}", names.collect::<Vec<_>>().join(", "))
}

/// Levenshtein distance in bytes.
pub(super) fn edit_distance(left: &str, right: &str) -> usize {
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, a) in left.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, b) in right.bytes().enumerate() {
            let replaced = diagonal + usize::from(a != b);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[right.len()]
}
