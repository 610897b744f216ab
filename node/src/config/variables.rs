//! Detects unknown `ROOMCAST_*` variables, because a misspelled setting would be silently ignored.

use super::keys::{FILE_KEY, KEYS, Key};
use super::sources::edit_distance;
use super::warnings::Warning;

const PREFIX: &str = "ROOMCAST_";
/// Variables that are read elsewhere: by logging, by the children of `roomcast dev`, by a node in a
/// StatefulSet, by `roomcast config check`, and by the project's tests.
const OTHERS: [&str; 5] = [
    "LOG",
    "PARENT_PIPE",
    "LEAVE_TIMEOUT",
    "CHECK_CLUSTER",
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

/// A `ROOMCAST_*` variable that nothing reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UnknownVariable {
    pub(super) name: String,
    /// The known variable that was probably meant.
    pub(super) near: Option<String>,
}

/// Returns a warning for each unknown `ROOMCAST_*` variable of this process.
pub(crate) fn variable_warnings() -> Vec<Warning> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let unknown = unknown_variables(names).into_iter();
    unknown.map(Warning::of_variable).collect()
}

/// Returns the unknown `ROOMCAST_*` variables among `names`, sorted by name.
pub(super) fn unknown_variables(names: impl Iterator<Item = String>) -> Vec<UnknownVariable> {
    let known: Vec<String> = KEYS.iter().chain([&FILE_KEY]).map(Key::variable).collect();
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
    !known.iter().any(|known| known == name) && !OTHERS.contains(&rest) && !is_link
}

/// Finds a known variable that starts with `name`, or that is at most two edits away from it.
fn near(name: &str, known: &[String]) -> Option<String> {
    let mut longer = known.iter().filter(|known| known.starts_with(name));
    if let Some(longer) = longer.next() {
        return Some(longer.clone());
    }
    let closest = known
        .iter()
        .min_by_key(|known| edit_distance(known, name))?;
    (edit_distance(closest, name) <= 2).then(|| closest.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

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
