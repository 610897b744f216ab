//! The public Rust API changes only on purpose, and keeps every path of every release.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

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

/// The libraries that applications depend on.
const PUBLIC: [&str; 3] = ["roomcast", "roomcast_client", "roomcast_proto"];

/// Released items that a macro now generates, so that [`Surface`] does not see them.
const FROM_MACROS: [&str; 1] = ["roomcast::config::keys::KEYS"];

/// If this variable is set, the listings are written instead of compared.
const REWRITE: &str = "ROOMCAST_REWRITE_PAGES";

fn exports(root: &Path, crates: &[&str]) -> Vec<Export> {
    let surface = Surface::read(root, &CRATES);
    crates
        .iter()
        .flat_map(|name| surface.exports(name))
        .collect()
}

/// Each release's `api.txt`, with the paths that it lists.
fn released() -> Vec<(PathBuf, BTreeSet<String>)> {
    let folders = std::fs::read_dir(root().join("cluster-tests/released")).unwrap();
    let folders = folders.map(|entry| entry.unwrap().path());
    let releases = folders.filter(|folder| folder.join("help.txt").exists());
    let read = |folder: PathBuf| {
        let listing = std::fs::read_to_string(folder.join("api.txt")).unwrap();
        (folder, listing.lines().map(str::to_owned).collect())
    };
    let releases: Vec<_> = releases.map(read).collect();
    assert!(releases.len() >= 2, "the releases were not found");
    releases
}

fn write(file: &Path, lines: &BTreeSet<String>) {
    let text: Vec<&str> = lines.iter().map(String::as_str).chain([""]).collect();
    std::fs::write(file, text.join("\n")).unwrap();
}

#[test]
fn the_documented_api_matches_its_listing() {
    let mut complaints = Vec::new();
    for (name, file) in [
        ("roomcast", "node/api.txt"),
        ("roomcast_client", "client-sdk/api.txt"),
    ] {
        let exports = exports(&root(), &[name]);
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

#[test]
fn every_released_path_still_exists() {
    let today = exports(&root(), &PUBLIC)
        .into_iter()
        .map(|export| export.path);
    let today: BTreeSet<String> = today.chain(FROM_MACROS.map(str::to_owned)).collect();
    let mut complaints = Vec::new();
    for (folder, paths) in released() {
        let release = folder.file_name().unwrap().display();
        assert!(paths.len() > 1000, "the listing of {release} is incomplete");
        complaints.extend(
            paths
                .difference(&today)
                .map(|path| format!("{release} had {path}")),
        );
    }
    expect_none(&complaints);
}

/// Internal types also have hidden methods, which the crates of the node call.
#[test]
fn a_hidden_item_is_public_only_because_a_release_had_it() {
    let released: BTreeSet<String> = released()
        .into_iter()
        .flat_map(|(_, paths)| paths)
        .collect();
    let mut complaints = Vec::new();
    for export in exports(&root(), &["roomcast"]) {
        let (parent, _) = export.path.rsplit_once("::").unwrap();
        let is_member = parent.contains(char::is_uppercase);
        // The listings lack the functions that the table of metrics generates.
        let is_exempt = parent == "roomcast::metrics" || export.path == "roomcast::cli::main";
        if export.is_hidden && !is_member && !is_exempt && !released.contains(&export.path) {
            complaints.push(format!("{} is public, but not documented", export.path));
        }
    }
    expect_none(&complaints);
}

#[test]
fn new_documented_types_are_non_exhaustive() {
    let released = released();
    let is_new = |export: &&Export| {
        !released
            .iter()
            .any(|(_, paths)| paths.contains(&export.path))
    };
    let exports = exports(&root(), &["roomcast", "roomcast_client"]);
    let exhaustive = exports
        .iter()
        .filter(|export| export.is_exhaustive && !export.is_hidden);
    let complaints = exhaustive
        .filter(is_new)
        .map(|export| format!("{} needs #[non_exhaustive]", export.path));
    expect_none(&complaints.collect::<Vec<_>>());
}

/// Writes `api.txt` into the checkout that `RELEASE_SOURCE` names. A hidden item is internal,
/// unless an earlier release lists it.
#[test]
#[ignore = "a step of making a release"]
fn list_the_paths_of_a_release() {
    let source = PathBuf::from(std::env::var_os("RELEASE_SOURCE").unwrap());
    let earlier: BTreeSet<String> = released()
        .into_iter()
        .flat_map(|(_, paths)| paths)
        .collect();
    let exports = exports(&source, &PUBLIC)
        .into_iter()
        .filter(|export| !export.is_repeated)
        .filter(|export| !export.is_hidden || earlier.contains(&export.path));
    write(
        &source.join("api.txt"),
        &exports.map(|export| export.path).collect(),
    );
}
