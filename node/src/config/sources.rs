//! Collects the text of every key, without interpreting it. Flags override variables, variables
//! override the TOML file, and an application's values override all.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use roomcast_platform::files::text;
use strsim::levenshtein;
use toml::{Table, Value};

use super::error::{ConfigError, Invalid, Origin};
use super::key::{FILE_KEY, Key, Section};
use super::keys::KEYS;
use super::removed::{self, REMOVED};
use super::warnings::Warning;
use crate::toml_error;

/// Looks up an environment variable. Outside tests this is `std::env::var_os`.
type Lookup<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// The text of a key, and its source.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RawValue {
    pub(crate) text: String,
    pub(crate) origin: Origin,
}

/// Omits the text, which can be a secret.
impl std::fmt::Debug for RawValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.origin)
    }
}

/// The text of every key that is set, and the errors found so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sources {
    /// By flag name.
    given: BTreeMap<&'static str, RawValue>,
    /// Errors found while collecting.
    pub(crate) errors: Vec<ConfigError>,
    /// The warnings about unknown variables.
    pub(crate) source_warnings: Vec<Warning>,
    /// The file could not be read or parsed, so its keys are unknown.
    pub(crate) is_file_unread: bool,
    /// The configuration file, and its own values, of which others may have replaced some.
    file: Option<(PathBuf, BTreeMap<&'static str, RawValue>)>,
}

impl Sources {
    /// Collects all keys. `flags` holds the name and text of each flag on the command line.
    pub(crate) fn collect(flags: &[(&'static str, String)], lookup: Lookup<'_>) -> Self {
        let mut sources = Self::default();
        let file = flag(flags, &FILE_KEY)
            .map(|text| (PathBuf::from(text), Origin::Flag(FILE_KEY.flag)))
            .or_else(|| {
                let name = FILE_KEY.variable();
                let text = lookup(&name).filter(|text| !text.is_empty())?;
                Some((PathBuf::from(text), Origin::Variable(name)))
            });
        if let Some((path, origin)) = file {
            sources.read_file(&path, origin);
            sources.file = Some((path, sources.given.clone()));
        }
        for key in KEYS.iter() {
            sources.read_variable(key, lookup);
            if let Some(text) = flag(flags, key) {
                sources.insert(key, text.to_owned(), Origin::Flag(key.flag));
            }
        }
        for (name, _) in REMOVED {
            let variable = format!("ROOMCAST_{}", name.to_uppercase());
            if lookup(&variable).is_some_and(|text| !text.is_empty()) {
                let error = removed::error(name, &Origin::Variable(variable));
                sources.errors.extend(error);
            }
        }
        sources
    }

    /// The configuration file, if there is one.
    pub(super) fn file(&self) -> Option<&Path> {
        self.file.as_ref().map(|(path, _)| path.as_path())
    }

    /// Reads the configuration file again, and returns the result if a restart would see any other
    /// value, together with those keys. Blocks.
    pub(super) fn read_again(&self) -> Option<(Self, Vec<&'static Key>)> {
        let (path, before) = self.file.as_ref()?;
        let mut now = Self::default();
        now.read_file(path, Origin::File(path.clone()));
        let mut overriding = self.given.clone();
        overriding.retain(|_, value| !matches!(value.origin, Origin::File(_)));
        let is_changed = |key: &&Key| {
            !overriding.contains_key(key.flag) && now.given.get(key.flag) != before.get(key.flag)
        };
        let changed = Vec::from_iter(KEYS.iter().filter(is_changed));
        now.given.extend(overriding);
        (!changed.is_empty() || !now.errors.is_empty()).then_some((now, changed))
    }

    /// Sets a key for an application, which names it like the file key or like the flag.
    pub(super) fn set(&mut self, name: &str, text: String) {
        let name = name.replace('-', "_");
        let mut local = KEYS.iter().filter(|key| key.section != Section::Document);
        match local.find(|key| key.name() == name) {
            Some(key) => self.insert(key, text, Origin::Application),
            None => self.reject_unknown(Section::Node, &name, Origin::Application),
        }
    }

    /// The text and source of a key.
    pub(crate) fn get(&self, flag: &str) -> Option<&RawValue> {
        self.given.get(flag)
    }

    pub(super) fn insert(&mut self, key: &Key, text: String, origin: Origin) {
        self.given.insert(key.flag, RawValue { text, origin });
    }

    /// An empty variable counts as unset, because Helm charts and shells create them by accident.
    fn read_variable(&mut self, key: &'static Key, lookup: Lookup<'_>) {
        let name = key.variable();
        let Some(text) = lookup(&name).filter(|text| !text.is_empty()) else {
            return;
        };
        if let Some(moved) = removed::error(&key.name(), &Origin::Variable(name.clone())) {
            return self.errors.push(moved);
        }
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
                let (line, problem) = toml_error::describe(&text, &error);
                let path = path.display();
                let problem = format!("is not valid TOML: {path}: line {line}: {problem}");
                reject(problem, "key = value lines and [engine], [dev] tables");
                self.is_file_unread = true;
            }
        }
    }

    fn read_table(&mut self, path: &Path, section: Section, table: Table) {
        for (name, value) in table {
            let mut tables = [Section::Engine, Section::Dev].into_iter();
            match (section, tables.find(|it| it.table() == name), value) {
                // Each of these keys has moved, and its error says where to.
                (Section::Node, None, Value::Table(table)) if name == "cluster" => {
                    self.read_table(path, section, table);
                }
                (Section::Node, Some(nested), Value::Table(table)) => {
                    self.read_table(path, nested, table);
                }
                (_, _, value) => self.read_value(path, section, &name, &value),
            }
        }
    }

    fn read_value(&mut self, path: &Path, section: Section, name: &str, value: &Value) {
        let origin = Origin::File(path.to_owned());
        let mut in_section = KEYS.iter().filter(|key| key.section == section);
        let Some(key) = in_section.find(|key| key.name() == name) else {
            return self.reject_unknown(section, name, origin);
        };
        match text_for(key, value) {
            Ok(text) if key.is_path() && !text.is_empty() => {
                let text = beside(path, Path::new(&text)).display().to_string();
                self.insert(key, text, origin);
            }
            Ok(text) => self.insert(key, text, origin),
            Err((problem, expected)) => self.errors.push(ConfigError {
                key: key.path(),
                origin: Some(origin),
                wrong: problem,
                right: expected,
            }),
        }
    }

    fn reject_unknown(&mut self, section: Section, name: &str, origin: Origin) {
        let error = removed::error(name, &origin).unwrap_or_else(|| ConfigError {
            key: match section.table() {
                "" => name.to_owned(),
                table => format!("{table}.{name}"),
            },
            wrong: "is not a known setting".to_owned(),
            right: suggestion(section, name, &origin),
            origin: Some(origin),
        });
        self.errors.push(error);
    }
}

/// Resolves a path that the configuration file `file` names. Links stay, because Kubernetes updates
/// a mounted file by replacing a link.
pub(super) fn beside(file: &Path, path: &Path) -> PathBuf {
    file.parent().unwrap_or(Path::new("")).join(path)
}

fn flag<'a>(flags: &'a [(&'static str, String)], key: &Key) -> Option<&'a str> {
    flags
        .iter()
        .find(|(name, _)| *name == key.flag)
        .map(|(_, text)| text.as_str())
}

/// Converts a value of the file to the text that the key's flag would have.
pub(super) fn text_for(key: &Key, value: &Value) -> Result<String, Invalid> {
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
pub(super) fn suggestion(section: Section, name: &str, origin: &Origin) -> String {
    let distance = |key: &&Key| (levenshtein(&key.name(), name), key.section != section);
    let settings = KEYS.iter().filter(|key| key.section != Section::Test);
    let near = settings.min_by_key(distance);
    let near = near.filter(|near| levenshtein(&near.name(), name) <= 2);
    if *origin == Origin::Application {
        let listed = || "a name in docs/reference/configuration.md".to_owned();
        let near = near.filter(|near| near.section != Section::Document);
        return near.map_or_else(listed, |near| format!("`{}`", near.name()));
    }
    if let Some(near) = near {
        return match near.section.table() {
            _ if near.section == Section::Document => {
                format!("`{}` at the top of the cluster's document", near.name())
            }
            _ if section == Section::Document => {
                format!("`{}` in each node's own configuration", near.path())
            }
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
