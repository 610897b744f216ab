//! The line format of files that hold secrets or tokens: one credential per line, with comments.

use serde::de::IgnoredAny;

/// Comment markers of other formats. A base64 secret can begin with `//`, so they count only as a
/// word of their own.
const OTHER_MARKERS: [&str; 4] = ["//", ";", ";;", "--"];

/// The trimmed credential lines of a file, each with its line number.
///
/// # Errors
/// The file holds JSON, such as a public key set. The message continues a sentence that begins with
/// the file's name, and never quotes the file.
pub fn credential_lines(text: &str) -> Result<Vec<(&str, u32)>, String> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let lines: Vec<(&str, u32)> = lines
        .zip(1..)
        .filter(|(line, _)| !is_comment(line))
        .collect();
    let json = lines.iter().find(|(line, _)| is_json(line));
    match json.or(lines.first().filter(|_| is_json(text.trim()))) {
        Some((_, number)) => Err(format!(
            "has JSON in line {number}; expected one secret per line (a public key set belongs in \
             jwt-key-file)"
        )),
        None => Ok(lines),
    }
}

/// A line without letters or digits is empty or a separator, which anyone can guess.
fn is_comment(line: &str) -> bool {
    let first_word = line.split_whitespace().next().unwrap_or_default();
    line.starts_with('#')
        || OTHER_MARKERS.contains(&first_word)
        || !line.chars().any(char::is_alphanumeric)
}

/// A JSON object or array, or a line of a longer one that begins with a member's name.
fn is_json(text: &str) -> bool {
    let is_whole = text.starts_with(['{', '['])
        && serde_json::from_str::<IgnoredAny>(text.trim_end_matches(',')).is_ok();
    let start = text.trim_start_matches(['{', '[', ' ']);
    is_whole || (start.starts_with('"') && start.contains("\":"))
}
