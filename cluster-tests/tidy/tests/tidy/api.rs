//! The public Rust API changes only on purpose.

use std::collections::BTreeSet;
use std::path::Path;

use super::surface::{Export, Surface};
use super::{expect_none, root};

/// The libraries of the workspace, with their folders.
pub(super) const CRATES: [(&str, &str); 10] = [
    ("roomcast", "node"),
    ("roomcast_platform", "node/platform"),
    ("roomcast_client", "client-sdk"),
    ("roomcast_cluster", "node/cluster"),
    ("roomcast_types", "node/types"),
    ("roomcast_engine", "node/engine"),
    ("roomcast_proto", "proto"),
    ("roomcast_raft", "node/raft"),
    ("roomcast_state", "node/state"),
    ("roomcast_wal", "node/wal"),
];

/// If this variable is set, the listings are written instead of compared.
const REWRITE: &str = "ROOMCAST_REWRITE_PAGES";

fn write(file: &Path, lines: &BTreeSet<String>) {
    let text: Vec<&str> = lines.iter().map(String::as_str).chain([""]).collect();
    std::fs::write(file, text.join("\n")).unwrap();
}

#[test]
fn the_documented_api_matches_its_listing() {
    let surface = Surface::read(&root(), &CRATES);
    let mut complaints = Vec::new();
    for (name, file) in [
        ("roomcast", "node/api.txt"),
        ("roomcast_client", "client-sdk/api.txt"),
    ] {
        let exports = surface.exports(name);
        let documented = exports
            .iter()
            .filter(|export| !export.is_hidden && !export.is_repeated);
        let line = |export: &Export| format!("{} {}", export.path, export.signature);
        let lines: BTreeSet<String> = documented
            .map(|export| line(export).trim().to_owned())
            .collect();
        if std::env::var_os(REWRITE).is_some() {
            write(&root().join(file), &lines);
        }
        let listed = std::fs::read_to_string(root().join(file)).unwrap();
        let listed: BTreeSet<String> = listed.lines().map(str::to_owned).collect();
        complaints.extend(
            listed
                .difference(&lines)
                .map(|line| format!("{file}: - {line}")),
        );
        complaints.extend(
            lines
                .difference(&listed)
                .map(|line| format!("{file}: + {line}")),
        );
    }
    if !complaints.is_empty() {
        complaints.push(
            "If this change is intended, run `make generate` and update CHANGELOG.md.".to_owned(),
        );
    }
    expect_none(&complaints);
}
