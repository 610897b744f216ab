//! Finds restrictions that a typing mistake has turned into something else that is valid.

use super::mistakes::{Mistake, of_header, values};
use super::parse::{CONNECT, SUBSCRIBERS};
use super::rule::Rule;
use super::{Permissions, Rights, Section};

/// Other languages begin placeholders with these.
const OPENING_BRACKETS: [char; 3] = ['[', '(', '<'];
/// These are left over from TOML or from a regular expression.
const LEFTOVERS: [char; 6] = [']', ')', '>', '"', '\\', '$'];

impl Permissions {
    pub(super) fn near_misses(&self) -> Vec<Mistake> {
        let mut all = Vec::new();
        for section in &self.sections {
            // A mistyped placeholder has its own error.
            if of_header(section).is_none() {
                all.extend(of_namespace(section));
            }
            for rule in section.all() {
                let found = of_key(rule, section).or_else(|| of_room(rule));
                all.extend(found.or_else(|| of_values(values(&rule.when), rule.line)));
            }
            for rule in section.connect.iter().chain(&section.subscribers) {
                all.extend(of_values(
                    rule.alternatives.iter().flat_map(values),
                    rule.line,
                ));
            }
        }
        all
    }
}

/// Finds a header that misses its namespaces. A backend or a broader table would serve them
/// without the restriction.
fn of_namespace(section: &Section) -> Option<Mistake> {
    let (name, line) = (section.header.as_str(), section.line);
    let what = if section.binding.is_none() && name.contains(['{', '}']) {
        "brace"
    } else if has_invisible_space(name) {
        "space"
    } else if name.contains(OPENING_BRACKETS) {
        "bracket"
    } else if has_foreign_placeholder(name) {
        "placeholder syntax"
    } else if name.contains(LEFTOVERS) || has_loose_separator(name) {
        "stray character"
    } else {
        return None;
    };
    Some((
        format!("has the namespace {name:?}, whose {what} is part of the name (line {line})"),
        "a header such as [\"/chat\"], [\"/game-*\"] or [\"/org-{org}\"]",
    ))
}

/// Whether a name has the placeholder of a router, a shell or a template, such as `/:org`.
fn has_foreign_placeholder(name: &str) -> bool {
    ["/:", "-:", "_:", "$", "#{", "%{"].iter().any(|start| {
        let mut rests = name.split(start).skip(1);
        rests.any(|rest| rest.starts_with(char::is_lowercase))
    })
}

/// Whether a name has a space at either end, or a special space that pasting has left.
fn has_invisible_space(name: &str) -> bool {
    name.trim() != name || name.contains(['\t', '\u{a0}', '\u{200b}', '\u{feff}'])
}

/// Whether a namespace has an extra slash, or a space or apostrophe that joins no two words.
fn has_loose_separator(name: &str) -> bool {
    let is_loose = |(at, _): (usize, &str)| {
        !name[..at].ends_with(char::is_alphanumeric)
            || !name[at + 1..].starts_with(char::is_alphanumeric)
    };
    name.contains("//")
        || (name != "/" && name.ends_with('/'))
        || name.match_indices([' ', '\'']).any(is_loose)
}

/// Returns the restricting key from which a room's name differs by at most one keystroke. Two would
/// include real names, such as `content`.
pub(super) fn resembled_key(room: &str) -> Option<&'static str> {
    let room = room.trim().to_lowercase();
    let is_close = |key: &&str| strsim::osa_distance(&room, key) <= 1;
    [CONNECT, SUBSCRIBERS]
        .into_iter()
        .find(is_close)
        .filter(|_| !room.ends_with('*'))
}

/// Finds a restriction that is read as a room, because it has rights.
fn of_key(rule: &Rule, section: &Section) -> Option<Mistake> {
    let (key, line) = (&rule.key, rule.line);
    let meant = resembled_key(key)?;
    let (restriction, expected) = match meant {
        CONNECT => (
            &section.connect,
            "connect = { when = { org = \"acme\" } } or a list of conditions, without `allow`",
        ),
        _ => (
            &section.subscribers,
            "durable_subscribers = { when = { role = \"worker\" } }, without `allow`",
        ),
    };
    let excludes_clients = !rule.when.0.is_empty() || rule.rights == Rights::default();
    let problem = format!(
        "has `{key}` with rights, so it names a room and keeps no client out (line {line})"
    );
    (restriction.is_none() && (excludes_clients || key == meant)).then_some((problem, expected))
}

/// Finds a line that misses the rooms that it should reserve or limit.
fn of_room(rule: &Rule) -> Option<Mistake> {
    let (key, line) = (&rule.key, rule.line);
    let problem = format!("has the room {key:?}, whose space is part of the name (line {line})");
    has_invisible_space(key).then_some((problem, "a name without that space"))
}

fn of_values<'a>(mut values: impl Iterator<Item = &'a String>, line: usize) -> Option<Mistake> {
    let problem =
        format!("has a condition that every token with an empty claim meets (line {line})");
    let expected = "a value that is not empty";
    values.any(String::is_empty).then_some((problem, expected))
}
