//! Checks of the repository that the compiler cannot make. They read files and build nothing.
//!
//! - `api`: the public API matches its listing.
//! - `layers`: modules import only from lower layers.
//! - `levels`: only apply and the snapshot readers know an old feature level.
//! - `maps`: the maps of `.ci/` and `cluster-tests/` are complete.
//! - `names`: no two shared types of the server have the same name.
//! - `pages`: the names and links in the manual exist.
//! - `parsers`: every use of a JSON parser is reviewed.
//! - `surface`: finds the public API in the source.
//! - `syntax`: helpers for parsed source.
//! - `wording`: printed text and comments use the vocabulary of CONTRIBUTING.md.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod api;
mod layers;
mod levels;
mod maps;
mod names;
mod pages;
mod parsers;
mod surface;
mod syntax;
mod wording;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// Lines of a file at most; above [`FILE_LINES_REPORTED`] it is named in the output.
const FILE_LINES_MAX: usize = 1000;
const FILE_LINES_REPORTED: usize = 800;
/// Characters of a line.
const LINE_CHARS_MAX: usize = 100;

/// What is not ours, or is made.
const SKIPPED: [&str; 8] = [
    "target",
    "dist",
    "node_modules",
    ".git",
    ".tools",
    "roomcast-data",
    "packages",
    "reports",
];

/// Words that a pure module does not contain, with what each would let in.
const IMPURE: [(&str, &str); 15] = [
    ("tokio", "a runtime"),
    ("async", "waiting"),
    ("std::time", "a clock"),
    ("Instant", "a clock"),
    ("SystemTime", "a clock"),
    ("rand", "randomness"),
    ("Entropy", "randomness"),
    ("HashMap", "hash order"),
    ("HashSet", "hash order"),
    ("std::fs", "files"),
    ("std::net", "sockets"),
    ("std::env", "the environment"),
    ("std::thread", "threads"),
    ("tracing", "logging"),
    ("metrics", "metrics"),
];

/// A file of the repository, by its path from the root.
struct Source {
    path: String,
    text: String,
}

impl Source {
    /// Its lines with their numbers, comments taken off.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = self.text.lines().zip(1..);
        lines.map(|(line, number)| (number, line.split("//").next().unwrap_or("")))
    }

    /// The lines before its unit tests.
    fn shipped(&self) -> impl Iterator<Item = (usize, &str)> {
        self.code().take(self.shipped_line_count())
    }

    /// The number of lines before its unit tests.
    fn shipped_line_count(&self) -> usize {
        let lines = self.code();
        lines
            .take_while(|(_, line)| line.trim() != "mod tests {")
            .count()
    }

    fn is_test(&self) -> bool {
        let parts: Vec<&str> = self.path.split('/').collect();
        parts[1] == "tests"
            || parts
                .iter()
                .any(|part| ["tests", "tests.rs", "testing.rs", "costs.rs"].contains(part))
    }
}

/// Cargo runs a test in its package's directory.
fn root() -> PathBuf {
    Path::new("../..").canonicalize().unwrap()
}

fn walk(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() && !SKIPPED.contains(&name) {
            walk(&path, found);
        } else {
            found.push(path);
        }
    }
}

/// All Rust files.
fn sources() -> Vec<Source> {
    let sources = files(&["rs"]);
    assert!(sources.len() > 100, "the repository is elsewhere");
    sources
}

/// All files whose names end like this.
fn files(extensions: &[&str]) -> Vec<Source> {
    let root = root();
    let mut paths = Vec::new();
    walk(&root, &mut paths);
    let extension = |path: &PathBuf| path.extension()?.to_str().map(str::to_owned);
    paths.retain(|path| extension(path).is_some_and(|own| extensions.contains(&own.as_str())));
    paths.sort();
    let source = |path: PathBuf| Source {
        text: std::fs::read_to_string(&path).unwrap(),
        path: path
            .strip_prefix(&root)
            .unwrap()
            .to_str()
            .unwrap()
            .to_owned(),
    };
    paths.into_iter().map(source).collect()
}

/// Whether `line` has `word` with no letter, digit or underscore around it.
fn has_word(line: &str, word: &str) -> bool {
    let inner = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word)
        .any(|(at, _)| !line[..at].ends_with(inner) && !line[at + word.len()..].starts_with(inner))
}

/// Fails with every complaint at once.
fn expect_none(complaints: &[String]) {
    assert!(complaints.is_empty(), "\n{}\n", complaints.join("\n"));
}

#[test]
fn files_and_lines_are_within_their_length_limits() {
    let mut complaints = Vec::new();
    let mut long = String::new();
    for source in sources() {
        let count = source.text.lines().count();
        if count > FILE_LINES_MAX {
            complaints.push(format!("{}: {count} lines; split it by noun", source.path));
        } else if count > FILE_LINES_REPORTED {
            writeln!(long, "  {}: {count} lines", source.path).unwrap();
        }
        for (line, number) in source.text.lines().zip(1..) {
            let chars = line.chars().count();
            if chars > LINE_CHARS_MAX {
                complaints.push(format!("{}:{number}: {chars} characters", source.path));
            }
        }
    }
    if !long.is_empty() {
        println!("above {FILE_LINES_REPORTED} lines, to be split when they grow:\n{long}");
    }
    expect_none(&complaints);
}

/// A package includes only the files of its folder, and not every checkout keeps symbolic links.
#[test]
fn each_package_has_the_whole_licence() {
    let read = |folder| std::fs::read_to_string(root().join(folder).join("LICENSE")).unwrap();
    for folder in ["client-sdk", "proto"] {
        assert!(read(folder) == read("."), "{folder}/LICENSE differs");
    }
}

#[test]
fn sources_contain_no_task_markers_or_debug_macros() {
    // Spelled in two parts, so that this file does not complain about itself.
    let words = [
        ("FIX", "ME"),
        ("TO", "DO"),
        ("XX", "X"),
        ("dbg", "!("),
        ("todo", "!("),
    ];
    let words = words.map(|(a, b)| format!("{a}{b}"));
    let mut complaints = Vec::new();
    for source in sources() {
        for (line, number) in source.text.lines().zip(1..) {
            for word in words.iter().filter(|word| line.contains(word.as_str())) {
                complaints.push(format!("{}:{number}: {word}", source.path));
            }
        }
    }
    expect_none(&complaints);
}

#[test]
fn pure_crates_use_no_io_or_nondeterministic_api() {
    let mut complaints = Vec::new();
    for source in sources() {
        let pure = ["node/state/src/", "proto/src/"];
        if !pure.iter().any(|pure| source.path.starts_with(pure)) {
            continue;
        }
        for (number, line) in source.shipped() {
            for (word, what) in IMPURE.iter().filter(|(word, _)| has_word(line, word)) {
                complaints.push(format!("{}:{number}: {word} lets {what} in", source.path));
            }
        }
    }
    expect_none(&complaints);
}

#[test]
fn every_metric_is_counted_somewhere() {
    let sources = sources();
    let table = sources
        .iter()
        .find(|source| source.path == "node/platform/src/metrics/mod.rs")
        .unwrap();
    let mut names = Vec::new();
    for (_, line) in table.code() {
        let mut words = line.split_whitespace();
        if let (Some("Counter" | "Gauge" | "Histogram"), Some(function)) =
            (words.next(), words.next())
            && let Some((name, _)) = function.split_once('(')
        {
            names.push(name.to_owned());
        }
    }
    assert!(
        names.len() > 20,
        "the table of metrics is not found: {names:?}"
    );
    let used = |name: &String| {
        let users = sources
            .iter()
            .filter(|source| source.path.starts_with("node/"));
        let mut users = users.filter(|source| source.path != table.path && !source.is_test());
        users.any(|source| {
            let call = format!("{name}(");
            source
                .shipped()
                .any(|(_, line)| line.contains(&format!("metrics::{call}")))
        })
    };
    let idle: Vec<String> = names
        .into_iter()
        .filter(|name| !used(name))
        .map(|name| format!("metrics::{name} is never used"))
        .collect();
    expect_none(&idle);
}

/// Files from which the compiler starts.
fn is_crate_root(path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').collect();
    let is_nested = root()
        .join(parts[..2].join("/"))
        .join("Cargo.toml")
        .exists();
    matches!(
        parts[1 + usize::from(is_nested)..],
        ["build.rs"]
            | ["src", "lib.rs" | "main.rs"]
            | ["src", "bin", _]
            | ["src", "bin", _, "main.rs"]
            | ["backends" | "publishers", "applications", _]
            | ["tests" | "examples" | "benches", _]
            | ["tests" | "examples" | "benches", _, "main.rs"]
            | ["fuzz_targets", _]
            | ["interop" | "peers", _, "src", "main.rs"]
    )
}

#[test]
fn every_file_is_reached_from_a_mod() {
    let sources = sources();
    let mut reached: BTreeSet<String> = BTreeSet::new();
    let roots = sources.iter().map(|source| source.path.clone());
    let mut open: Vec<String> = roots.filter(|path| is_crate_root(path)).collect();
    while let Some(path) = open.pop() {
        let Some(source) = sources.iter().find(|source| source.path == path) else {
            continue;
        };
        if !reached.insert(path.clone()) {
            continue;
        }
        let (directory, file) = path.rsplit_once('/').unwrap();
        let owns_directory = is_crate_root(&path) || file == "mod.rs";
        let base = if owns_directory {
            directory.to_owned()
        } else {
            format!("{directory}/{}", file.trim_end_matches(".rs"))
        };
        for (_, line) in source.code() {
            let line = line.trim();
            let Some(name) = line
                .strip_suffix(';')
                .and_then(|line| line.rsplit_once("mod "))
            else {
                continue;
            };
            if name.0.is_empty() || name.0.starts_with("pub") {
                open.push(format!("{base}/{}.rs", name.1));
                open.push(format!("{base}/{}/mod.rs", name.1));
            }
        }
    }
    let orphans: Vec<String> = sources
        .into_iter()
        .filter(|source| !reached.contains(&source.path))
        .map(|source| format!("{} belongs to no crate", source.path))
        .collect();
    expect_none(&orphans);
}
