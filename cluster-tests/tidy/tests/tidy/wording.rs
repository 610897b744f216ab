//! The manual, printed text and comments do not use words that CONTRIBUTING.md retires.

use super::pages::pages;
use super::{expect_none, has_word, sources};

/// Retired words, each with what to write instead.
const RETIRED: [(&str, &str); 16] = [
    ("anew", "again"),
    ("by itself", "automatically"),
    ("by themselves", "automatically"),
    ("mend", "fix"),
    ("nobody", "the subject's name"),
    ("for good", "permanently"),
    ("in good order", "gracefully"),
    ("in reading order", "a list with one file per line"),
    ("processor time", "CPU time"),
    ("right would be", "expected"),
    ("see the module's text", "a sentence about the item"),
    ("somebody", "the subject's name"),
    ("everybody", "the subject's name"),
    ("stock client", "unmodified Socket.IO client"),
    ("stock clients", "unmodified Socket.IO clients"),
    ("whoever", "the subject's name"),
];

/// These pages list the retired words.
const VOCABULARIES: [&str; 2] = ["CONTRIBUTING.md", "docs/reference/glossary.md"];

/// Reports the retired words in a line of prose. Text in backticks may be a released name.
fn complaints_about(path: &str, number: usize, prose: &str) -> Vec<String> {
    let prose = prose.split('`').step_by(2).collect::<String>();
    let prose = prose.to_lowercase();
    let found = RETIRED.iter().filter(|(word, _)| has_word(&prose, word));
    found
        .map(|(word, instead)| format!("{path}:{number}: \"{word}\"; write {instead}"))
        .collect()
}

#[test]
fn product_code_uses_no_retired_word() {
    let mut complaints = Vec::new();
    for source in sources() {
        let is_in = |folder| source.path.starts_with(folder);
        if source.is_test() || is_in("cluster-tests/") && !is_in("cluster-tests/load/") {
            continue;
        }
        let lines = source.text.lines().take(source.shipped_line_count());
        for (line, number) in lines.zip(1..) {
            // Identifiers may be released names. Prose starts at a comment or a string.
            let starts = [line.find("//"), line.find('"')];
            let start = starts.into_iter().flatten().min().unwrap_or(line.len());
            complaints.extend(complaints_about(&source.path, number, &line[start..]));
        }
    }
    expect_none(&complaints);
}

/// The generated reference pages contain every help text, so this test covers those too.
#[test]
fn the_manual_uses_no_retired_word() {
    let mut complaints = Vec::new();
    for page in pages() {
        if !VOCABULARIES.contains(&page.path.as_str()) {
            for (line, number) in page.text.lines().zip(1..) {
                complaints.extend(complaints_about(&page.path, number, line));
            }
        }
    }
    expect_none(&complaints);
}
