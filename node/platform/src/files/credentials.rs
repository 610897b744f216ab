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
    // Concatenation leaves byte-order marks inside a file, and pasting leaves zero-width spaces.
    let is_blank = |c: char| c.is_whitespace() || ['\u{feff}', '\u{200b}'].contains(&c);
    let lines = text.lines().map(|line| line.trim_matches(is_blank));
    let lines: Vec<(&str, u32)> = lines
        .zip(1..)
        .filter(|(line, _)| !is_comment(line))
        .collect();
    let json = lines.iter().find(|(line, _)| is_json(line));
    match json.or(lines.first().filter(|_| is_json(text.trim()))) {
        Some((_, number)) => Err(format!(
            "has JSON in line {number}; expected one secret per line (a public key set belongs in \
             jwt_key_file)"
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invisible_character_does_not_turn_a_comment_into_a_credential() {
        let lines = credential_lines("\u{feff}a\n\u{feff}# old\n\u{200b}# older\nb\u{200b}");
        assert_eq!(lines.unwrap(), [("a", 1), ("b", 4)]);
    }
}
