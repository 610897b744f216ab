//! What pages and comments name is there: headings, tests, files, modules, metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::api::CRATES;
use super::layers::layers;
use super::{Source, expect_none, files, root, sources};

/// It stays as it was released, and so do its words.
const FROZEN: &str = "cluster-tests/released/";

/// Kinds of files whose comments may point to a page.
const COMMENTED: [&str; 7] = ["rs", "proto", "py", "js", "mjs", "toml", "yaml"];

/// What a path of ours begins with.
const FOLDERS: [&str; 7] = [
    ".ci/",
    "client-sdk/",
    "cluster-tests/",
    "docs/",
    "helm/",
    "node/",
    "proto/",
];

/// Kinds of files that a page may name without their folder.
const NAMED: [&str; 3] = ["rs", "txt", "proto"];

/// Names that look like those of our tests and metrics.
const FOREIGN: [&str; 6] = [
    "__disconnect_final",
    "client_max_body_size",
    "set_socket_open_listener",
    "use_local_subchannel_pool",
    "sessions_per_identity_max",
    "sessions_per_identity_policy",
];

pub(super) fn pages() -> Vec<Source> {
    let mut pages = files(&["md"]);
    pages.retain(|page| !page.path.starts_with(FROZEN));
    assert!(pages.len() > 10, "the pages are elsewhere");
    pages
}

/// The headings of a page, as they are written.
fn headings(page: &Source) -> BTreeSet<&str> {
    let mut is_code = false;
    let lines = page.text.lines().filter(|line| {
        is_code ^= line.starts_with("```");
        !is_code && line.starts_with('#')
    });
    lines
        .map(|line| line.trim_start_matches('#').trim())
        .collect()
}

/// The anchor that a heading gets.
fn anchor(heading: &str) -> String {
    let kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    let text: String = heading.chars().filter(kept).collect();
    text.to_lowercase().replace(' ', "-")
}

/// A file's text without the signs and ends of its comments' lines.
fn unwrapped(source: &Source) -> String {
    let lines = source.text.lines().map(|line| {
        let line = line.trim_start();
        let marks = ["//!", "///", "//", "#"];
        let bare = marks.iter().find_map(|mark| line.strip_prefix(mark));
        bare.unwrap_or(line).trim()
    });
    lines.collect::<Vec<_>>().join(" ")
}

/// The longest parts of a text that have only these characters, or letters and digits.
fn words<'a>(text: &'a str, others: &'static str) -> impl Iterator<Item = &'a str> {
    let ends = |c: char| !c.is_ascii_alphanumeric() && !others.contains(c);
    text.split(ends).filter(|word| !word.is_empty())
}

/// What may be checked here: tidy's own files name what they look for.
fn is_ours(source: &Source) -> bool {
    let exempt = [FROZEN, "cluster-tests/tidy/"];
    !exempt.iter().any(|path| source.path.starts_with(path))
}

/// A pointer reads `docs/internals/design.md, "Resume"`.
#[test]
fn every_doc_reference_in_a_comment_resolves_to_a_heading() {
    let pages = pages();
    let pages: BTreeMap<&str, _> = pages
        .iter()
        .map(|page| (page.path.as_str(), headings(page)))
        .collect();
    let mut complaints = Vec::new();
    let mut pointers = 0;
    for source in files(&COMMENTED).iter().filter(|source| is_ours(source)) {
        let text = unwrapped(source);
        for (at, _) in text.match_indices(".md") {
            let (before, after) = text.split_at(at + ".md".len());
            let page = words(before, "/.-_").last().unwrap_or_default();
            let heading = after.strip_prefix(", \"");
            let heading = heading.and_then(|rest| rest.split('"').next());
            pointers += usize::from(heading.is_some());
            let leads = match (pages.get(page), heading) {
                (Some(headings), Some(heading)) => headings.contains(heading),
                // Whoever is sent to the design wants to know where in it.
                (Some(_), None) => page != "docs/internals/design.md",
                (None, heading) => !page.starts_with("docs/") && heading.is_none(),
            };
            if !leads {
                let path = &source.path;
                complaints.push(format!("{path}: {page}, {heading:?} leads nowhere"));
            }
        }
    }
    expect_none(&complaints);
    assert!(pointers > 30, "the pointers are not found: {pointers}");
}

#[test]
fn nothing_points_to_a_section_by_its_number() {
    let all = files(&[&COMMENTED[..], &["md"]].concat());
    let is_old = |source: &&Source| {
        let text = unwrapped(source);
        text.contains("DESIGN") || text.contains("design, section")
    };
    let old = all.iter().filter(|source| is_ours(source)).filter(is_old);
    let old = old.map(|source| format!("{}: name the page and its heading", source.path));
    expect_none(&old.collect::<Vec<_>>());
}

/// Whether `link` names an existing file and heading, seen from the page at `from`.
fn leads_somewhere(pages: &[Source], from: &str, link: &str) -> bool {
    let (file, place) = link.split_once('#').unwrap_or((link, ""));
    let path = match file {
        "" => root().join(from),
        file => root().join(from).with_file_name(file),
    };
    path.canonicalize().is_ok_and(|path| {
        let root = root();
        let target = pages.iter().find(|page| root.join(&page.path) == path);
        let mut anchors = target.iter().flat_map(|page| headings(page)).map(anchor);
        place.is_empty() || anchors.any(|anchor| anchor == place)
    })
}

#[test]
fn every_link_in_a_page_resolves() {
    let pages = pages();
    let mut complaints = Vec::new();
    for page in &pages {
        for link in page.text.split("](").skip(1) {
            let link = link.split(')').next().unwrap_or_default();
            if !link.contains(':') && !leads_somewhere(&pages, &page.path, link) {
                complaints.push(format!("{}: {link} leads nowhere", page.path));
            }
        }
    }
    expect_none(&complaints);
}

#[test]
fn only_the_internals_pages_name_tests() {
    let sources = sources();
    let tests = tests(&sources);
    let mut complaints = Vec::new();
    for page in pages() {
        if page.path.starts_with("docs/") && !page.path.starts_with("docs/internals/") {
            let named =
                words(&page.text, "_").filter(|word| is_claim(word) && tests.contains(word));
            complaints.extend(named.map(|test| format!("{} names the test {test}", page.path)));
        }
    }
    expect_none(&complaints);
}

/// A test's name is a sentence. Few other words have as many underscores.
fn is_claim(word: &str) -> bool {
    word.matches('_').count() >= 3 && !word.contains(char::is_uppercase)
}

/// Names of all functions that are tests.
fn tests(sources: &[Source]) -> BTreeSet<&str> {
    let mut tests = BTreeSet::new();
    for source in sources {
        let mut is_test = false;
        for line in source.text.lines().map(str::trim) {
            if line.starts_with("#[") {
                is_test |= line.contains("test]") || line.contains("::test(");
            } else if let Some((_, name)) = line.split_once("fn ") {
                let name = words(name, "_").next().filter(|_| is_test);
                tests.extend(name);
                is_test = false;
            }
        }
    }
    tests
}

#[test]
fn every_test_and_metric_that_a_page_names_exists() {
    let sources = sources();
    let tests = tests(&sources);
    let metrics = sources
        .iter()
        .find(|s| s.path == "node/platform/src/metrics/mod.rs");
    let metrics = &metrics.unwrap().text;
    let keys = sources.iter().find(|s| s.path == "node/src/config/keys.rs");
    let keys = &keys.unwrap().text;
    let is_limit_label = |word: &str| {
        let quoted = format!("\"{word}\"");
        (word.contains("_per_") || word.contains("_for_"))
            && sources.iter().any(|s| s.text.contains(&quoted))
    };
    let removed = sources
        .iter()
        .find(|s| s.path == "node/src/config/removed.rs");
    let is_key = |word: &str| {
        keys.contains(&format!("\"{}\"", word.replace('_', "-")))
            || removed.unwrap().text.contains(&format!("\"{word}\""))
    };
    let mut missing = Vec::new();
    let mut found = 0;
    for page in pages() {
        for word in words(&page.text, "_") {
            let exists = match word.starts_with("roomcast_")
                && !CRATES.iter().any(|(name, _)| *name == word)
            {
                true => metrics.contains(&format!("\"{word}\"")),
                false if !is_claim(word) || is_limit_label(word) => true,
                false => tests.contains(word) || is_key(word) || FOREIGN.contains(&word),
            };
            found += usize::from(tests.contains(word));
            if !exists {
                missing.push(format!("{} names {word}, which is nowhere", page.path));
            }
        }
    }
    expect_none(&missing);
    assert!(found > 20, "the tests are not found: {found}");
}

#[test]
fn every_file_that_a_page_names_exists() {
    let root = root();
    let all = files(&NAMED);
    let is_somewhere = |name: &str| {
        all.iter()
            .any(|file| file.path.rsplit('/').next() == Some(name))
    };
    let is_name = |word: &str| {
        let ending = word.rsplit_once('.').filter(|_| !word.contains('/'));
        ending.is_some_and(|(name, ending)| !name.is_empty() && NAMED.contains(&ending))
    };
    let mut missing = Vec::new();
    for page in pages() {
        for line in page.text.lines() {
            // A name without a folder stands beside the path before it.
            let mut folder: Option<PathBuf> = None;
            for word in words(line, "/._-*") {
                // A star stands for several files: then their folder counts.
                let word = word.split('*').next().unwrap_or_default();
                let word = word.trim_end_matches('.');
                let exists = if FOLDERS.iter().any(|folder| word.starts_with(folder)) {
                    let path = root.join(word);
                    let is_folder = path.is_dir();
                    folder = path
                        .ancestors()
                        .nth(usize::from(!is_folder))
                        .map(Path::to_owned);
                    path.exists()
                } else if is_name(word) {
                    let beside = folder.as_ref().map(|folder| folder.join(word).exists());
                    beside.unwrap_or_else(|| is_somewhere(word))
                } else {
                    true
                };
                if !exists {
                    missing.push(format!("{} names {word}, which is nowhere", page.path));
                }
            }
        }
    }
    expect_none(&missing);
}

/// Such as `state::group`, or `raft::StateMachine`.
#[test]
fn every_module_and_item_that_a_page_names_exists() {
    let sources = sources();
    let modules = layers()
        .into_iter()
        .map(|(module, _)| (module.clone(), format!("node/src/{module}")));
    let crates = CRATES
        .iter()
        .filter(|(_, folder)| folder.starts_with("node/"));
    let crates =
        crates.map(|(name, folder)| (name.replace("roomcast_", ""), format!("{folder}/src")));
    let folders: BTreeMap<String, String> = modules.chain(crates).collect();
    let mut missing = Vec::new();
    for page in pages() {
        for word in words(&page.text, "_:") {
            let path = word.trim_end_matches(':').split_once("::");
            if let Some((module, inner)) = path
                && let Some(folder) = folders.get(module)
                && !is_in(&sources, folder, inner)
            {
                missing.push(format!("{} names {word}, which is nowhere", page.path));
            }
        }
    }
    expect_none(&missing);
}

/// Whether the module or crate in this folder contains the submodule or type.
fn is_in(sources: &[Source], folder: &str, inner: &str) -> bool {
    let (path, item) = match inner.rsplit_once("::") {
        _ if inner.starts_with(char::is_uppercase) => ("", inner),
        Some((path, item)) if item.starts_with(char::is_uppercase) => (path, item),
        _ => (inner, ""),
    };
    let path = format!("{folder}/{}", path.replace("::", "/"));
    let path = path.trim_end_matches('/');
    let mut files = sources.iter().filter(|file| {
        let rest = file.path.strip_prefix(path);
        rest.is_some_and(|rest| rest.starts_with('/') || rest == ".rs")
    });
    let kinds = ["struct", "enum", "trait", "type"].map(|kind| format!("{kind} {item}"));
    files.any(|file| item.is_empty() || kinds.iter().any(|kind| file.text.contains(kind)))
}
