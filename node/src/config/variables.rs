//! Detects unknown `ROOMCAST_*` variables, because a misspelled setting would be silently ignored.

use strsim::levenshtein;

use super::error::ConfigError;
use super::key::{FILE_KEY, Key};
use super::keys::KEYS;
use super::removed::REMOVED;
use super::sources::Sources;
use super::warnings::Warning;

const PREFIX: &str = "ROOMCAST_";
/// Variables that are read elsewhere: by logging, by the children of `roomcast dev`, by a node in a
/// StatefulSet, by `roomcast config check`, and by the project's tests.
const OTHERS: [&str; 6] = [
    "LOG",
    "PARENT_PIPE",
    "LEAVE_TIMEOUT",
    "CHECK_CLUSTER",
    "CHECK_IF_SERVING",
    "BIN",
];
/// Suffixes of the variables that Kubernetes and Docker define for a service named `roomcast`.
const LINKS: [&str; 7] = [
    "_SERVICE_HOST",
    "_SERVICE_PORT",
    "_PORT",
    "_ADDR",
    "_PROTO",
    "_TCP",
    "_UDP",
];

/// A name is a misspelling if at most one in this many characters differs. Short names such as
/// `HOST` and `PORT` are close by chance.
const CHARACTERS_PER_TYPO: usize = 5;

/// A `ROOMCAST_*` variable that nothing reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UnknownVariable {
    pub(super) name: String,
    /// The known variable that was probably meant.
    pub(super) near: Option<String>,
}

impl UnknownVariable {
    /// The error for a misspelled setting. Any other variable may belong to another program.
    fn error(&self) -> Option<ConfigError> {
        let edits_max = (self.name.len() - PREFIX.len()) / CHARACTERS_PER_TYPO;
        let near = self.near.as_ref();
        let near = near.filter(|near| levenshtein(near, &self.name) <= edits_max)?;
        Some(ConfigError {
            key: self.name.clone(),
            origin: None,
            wrong: "is an unknown variable".to_owned(),
            right: near.clone(),
        })
    }
}

impl Sources {
    /// Records an error or a warning for each unknown `ROOMCAST_*` variable of this process.
    pub(crate) fn check_variables(&mut self) {
        for variable in of_process() {
            match variable.error() {
                Some(error) => self.errors.push(error),
                None => self.source_warnings.push(Warning::of_variable(variable)),
            }
        }
    }
}

/// Returns a warning for each unknown `ROOMCAST_*` variable of this process.
pub(crate) fn variable_warnings() -> Vec<Warning> {
    of_process().into_iter().map(Warning::of_variable).collect()
}

fn of_process() -> Vec<UnknownVariable> {
    unknown_variables(std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()))
}

/// Returns the unknown `ROOMCAST_*` variables among `names`, sorted by name.
pub(super) fn unknown_variables(names: impl Iterator<Item = String>) -> Vec<UnknownVariable> {
    let known: Vec<String> = KEYS.iter().chain([&*FILE_KEY]).map(Key::variable).collect();
    let mut unknown: Vec<_> = names
        .filter(|name| is_unknown(name, &known))
        .map(|name| UnknownVariable {
            near: near(&name, &known),
            name,
        })
        .collect();
    unknown.sort_by(|one, other| one.name.cmp(&other.name));
    unknown
}

fn is_unknown(name: &str, known: &[String]) -> bool {
    let Some(rest) = name.strip_prefix(PREFIX) else {
        return false;
    };
    let is_link = LINKS.iter().any(|end| name.ends_with(end)) || name.contains("_SERVICE_PORT_");
    // A removed setting has an error of its own.
    let is_removed = REMOVED.iter().any(|(it, _)| it.to_uppercase() == rest);
    !known.iter().any(|known| known == name) && !OTHERS.contains(&rest) && !is_link && !is_removed
}

/// Finds a known variable that starts with `name`, or that is at most two edits away from it.
fn near(name: &str, known: &[String]) -> Option<String> {
    let mut longer = known.iter().filter(|known| known.starts_with(name));
    if let Some(longer) = longer.next() {
        return Some(longer.clone());
    }
    let closest = known.iter().min_by_key(|known| levenshtein(known, name))?;
    (levenshtein(closest, name) <= 2).then(|| closest.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_misspelled_setting_is_an_error() {
        let names = ["API_TOKEN", "HOST", "NODE", "NODEID", "RETENSION"];
        let unknown = unknown_variables(names.iter().map(|name| format!("{PREFIX}{name}")));
        let errors = unknown.iter().filter_map(UnknownVariable::error);
        let meant: Vec<_> = errors.map(|error| error.right).collect();
        assert_eq!(meant, ["ROOMCAST_NODE_ID", "ROOMCAST_RETENTION"]);
    }

    #[test]
    fn unknown_variables_are_reported_with_a_suggestion() {
        let names = [
            "PATH",
            "ROOMCAST_RETENTION",
            "ROOMCAST_CONFIG",
            "ROOMCAST_LOG",
            "ROOMCAST_CHECK_CLUSTER",
            "ROOMCAST_SERVICE_HOST",
            "ROOMCAST_API_SERVICE_PORT_HTTP",
            "ROOMCAST_PORT_4000_TCP_ADDR",
            "ROOMCAST_RETENTON",
            "ROOMCAST_API_TOKEN",
            "ROOMCAST_COLOUR",
        ];
        let unknown = unknown_variables(names.map(str::to_owned).into_iter());
        let found: Vec<_> = unknown
            .iter()
            .map(|one| (one.name.as_str(), one.near.as_deref()))
            .collect();
        assert_eq!(
            found,
            [
                ("ROOMCAST_API_TOKEN", Some("ROOMCAST_API_TOKEN_FILE")),
                ("ROOMCAST_COLOUR", None),
                ("ROOMCAST_RETENTON", Some("ROOMCAST_RETENTION")),
            ]
        );
    }
}
