//! Printed text and comments do not use words that CONTRIBUTING.md retires.

use super::{expect_none, has_word, sources};

/// Retired words, each with what to write instead.
const RETIRED: [(&str, &str); 13] = [
    ("anew", "again"),
    ("by itself", "automatically"),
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

#[test]
fn product_code_uses_no_retired_word() {
    let mut complaints = Vec::new();
    for source in sources() {
        if source.is_test() || source.path.starts_with("cluster-tests/") {
            continue;
        }
        let lines = source.text.lines().take(source.shipped_line_count());
        for (line, number) in lines.zip(1..) {
            // Identifiers may be released names. Prose starts at a comment or a string.
            let start = [line.find("//"), line.find('"')]
                .into_iter()
                .flatten()
                .min();
            let prose = line[start.unwrap_or(line.len())..].split('`').step_by(2);
            let prose = prose.collect::<String>().to_lowercase();
            for (word, instead) in RETIRED.iter().filter(|(word, _)| has_word(&prose, word)) {
                complaints.push(format!(
                    "{}:{number}: \"{word}\"; write {instead}",
                    source.path
                ));
            }
        }
    }
    expect_none(&complaints);
}
