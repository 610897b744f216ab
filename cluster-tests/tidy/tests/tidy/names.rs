//! One name has one meaning: no two shared types of the server have the same name.

use std::collections::{BTreeMap, BTreeSet};

use super::{Source, expect_none, sources};

/// Names that may be defined more than once, with the reason.
const EXCEPTIONS: [(&str, &str); 7] = [
    ("Error", "conventional, and always used with its module"),
    ("Result", "conventional, and always used with its module"),
    ("Handler", "one for Engine.IO, and one for Socket.IO"),
    ("RequestError", "the engine's, and the API client's"),
    ("Target", "that of `roomcast check`, and that of events"),
    ("Thread", "one concept, real and simulated"),
    ("Payload", "openraft's term, and an event's in `state`"),
];

/// Names that `roomcast-state` shares with another crate. Do not add to this list.
const SHARED_WITH_STATE: [&str; 8] = [
    "Event",
    "ExpiredSession",
    "HistoryFrom",
    "HistoryPage",
    "Member",
    "Presence",
    "Refusal",
    "SnapshotError",
];

/// Whether the server's own code uses the file's types.
fn is_checked(source: &Source) -> bool {
    let mut parts = source.path.trim_end_matches(".rs").split('/');
    source.path.starts_with("node/") && !source.is_test() && !parts.any(|part| part == "examples")
}

/// The name of the `pub` or `pub(crate)` type that the line defines.
fn defined_type(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    let is_shared = matches!(words.next()?, "pub" | "pub(crate)");
    let is_type = matches!(words.next()?, "struct" | "enum" | "trait" | "type");
    let name = words.next()?.split(|c: char| !c.is_alphanumeric()).next();
    name.filter(|name| is_shared && is_type && !name.is_empty())
}

#[test]
fn no_two_shared_types_have_the_same_name() {
    let sources = sources();
    let mut files: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for source in sources.iter().filter(|source| is_checked(source)) {
        for name in source.shipped().filter_map(|(_, line)| defined_type(line)) {
            files.entry(name).or_default().insert(&source.path);
        }
    }
    assert!(files.len() > 300, "the types are not found");
    let mut complaints = Vec::new();
    for (name, paths) in &files {
        let is_exception = EXCEPTIONS.iter().any(|(allowed, _)| allowed == name);
        let allowed = 1 + usize::from(SHARED_WITH_STATE.contains(name));
        if paths.len() > allowed && !is_exception {
            complaints.push(format!("{name} is in {paths:?}; give each its own name"));
        }
    }
    expect_none(&complaints);
}
