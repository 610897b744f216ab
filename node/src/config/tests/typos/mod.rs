//! Tests that a small typing mistake never widens access without an error, unless the result is
//! an ordinary rule. Each test defines "ordinary" on the file's text, without the parser.
//!
//! - `policy`: the policy file.
//! - `tokens`: the API token file.

mod policy;
mod tokens;

use std::collections::BTreeSet;

/// Letters, a digit, every character with a meaning in either file, and pasted spaces.
const TYPED: &str = "sX1 \t\n,;:.-_/\\*#=$'\"{}[]()<\u{a0}\u{200b}";

/// Returns every text that one mistake makes of `text`, which is ASCII.
fn typos(text: &str) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    let mut replace = |start: usize, length: usize, new: &str| {
        if let Some(rest) = text.get(start + length..) {
            all.insert([&text[..start], new, rest].concat());
        }
    };
    for (at, old) in text.char_indices() {
        let own = [old, old.to_ascii_uppercase()];
        for new in TYPED.chars().chain(own).map(String::from) {
            replace(at, 0, &new);
            replace(at, 1, &new);
        }
        replace(at, 1, "");
        if let Some(next) = text[at + 1..].chars().next() {
            replace(at, 2, &format!("{next}{old}"));
        }
    }
    // A dropped word, with or without the separator before it.
    for separators in [" \n", " \n,", " \n,\"{}[]/:.-"] {
        let mut at = 0_usize;
        for word in text.split(|c| separators.contains(c)) {
            replace(at, word.len(), "");
            replace(at.saturating_sub(1), word.len() + 1, "");
            at += word.len() + 1;
        }
    }
    // The wrong separator or brackets throughout a line.
    for line in text.lines().filter(|line| !line.is_empty()) {
        for (old, new) in [(" ", ","), (" ", ";"), (" ", ":"), (",", " "), (",", ", ")] {
            all.insert(text.replacen(line, &line.replace(old, new), 1));
        }
        for (open, close) in [("[", "]"), ("(", ")"), ("<", ">"), ("{{", "}}"), ("", "")] {
            let changed = line.replace('{', open).replace('}', close);
            all.insert(text.replacen(line, &changed, 1));
        }
    }
    all
}

/// Returns the only item in which two lists differ.
fn only_change<'a>(old: &[&'a str], new: &[&'a str]) -> Option<(usize, &'a str, &'a str)> {
    let mut changes = (0..old.len()).filter(|&index| old.get(index) != new.get(index));
    let index = changes.next()?;
    (old.len() == new.len() && changes.next().is_none()).then(|| (index, old[index], new[index]))
}

/// Fails with the changed lines of every file that breaks the property.
fn assert_none(original: &str, failures: &[String]) {
    let lines = failures.iter().flat_map(|text| text.lines());
    let changed: BTreeSet<_> = lines
        .filter(|line| !original.lines().any(|old| old == *line))
        .collect();
    assert!(
        failures.is_empty(),
        "{} files: {changed:#?}",
        failures.len()
    );
}
