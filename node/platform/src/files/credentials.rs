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
             jwt-key-file)"
        )),
        None => Ok(lines),
    }
}

/// Describes the first credential that seems to be wrapped over several lines, as `openssl` and
/// `base64` write long values. Two separate credentials can look the same.
pub fn wrapped_credential(lines: &[(&str, u32)]) -> Option<String> {
    let is_base64 = |text: &str| {
        text.bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"+/".contains(&b))
    };
    let mut pairs = lines.iter().zip(lines.iter().skip(1));
    let ((_, first), (_, second)) = pairs.find(|((line, number), (next, next_number))| {
        let line = line.rsplit([' ', '_']).next().unwrap_or_default();
        let is_full = [64, 76].contains(&line.len())
            && is_base64(line)
            && !line.bytes().all(|byte| byte.is_ascii_hexdigit());
        let continues = next.len() <= line.len() && is_base64(next.trim_end_matches('='));
        is_full && continues && number + 1 == *next_number
    })?;
    Some(format!(
        "lines {first} and {second} look like one wrapped base64 value, but each line is read \
         separately; join them, or put an empty line between them"
    ))
}

/// Describes valid lines that probably do not mean what their author intended. Never quotes them.
pub fn credential_warnings(lines: &[(&str, u32)]) -> Vec<String> {
    let is_variable = |(name, value): (&str, &str)| {
        let name = name.trim_start_matches("export ").trim_end();
        name.bytes().all(|b| b.is_ascii_uppercase() || b == b'_')
            && !value.trim_matches('=').is_empty()
    };
    let warnings = lines.iter().filter_map(|(line, number)| {
        let is_quoted = |quote: char| line.ends_with(quote) && line.matches(quote).count() == 2;
        let extra = if line.split_once('=').is_some_and(is_variable) {
            "a variable name"
        } else if is_quoted('"') || is_quoted('\'') {
            "a pair of quotes"
        } else if line.contains(" #") || line.contains("\t#") {
            "a trailing comment"
        } else {
            return None;
        };
        Some(format!(
            "line {number} has {extra}, which counts as part of the credential"
        ))
    });
    warnings.chain(wrapped_credential(lines)).collect()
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

    #[test]
    fn likely_mistakes_get_a_warning_and_ordinary_files_get_none() {
        let (full, hex) = ("Zm9+".repeat(16), "0f".repeat(32));
        for (text, words) in [
            (format!("{full}\n{full}"), "lines 1 and 2"),
            (format!("#\nops all {full}\nZg=="), "lines 2 and 3"),
            (format!("whsec_{full}\nZg=="), "wrapped"),
            (format!("export JWT_SECRET={hex}"), "variable name"),
            (format!("'{hex}'"), "quotes"),
            (format!("{hex} # old"), "trailing comment"),
            (format!("{hex}\n{hex}\n{full}\n\nZG=="), ""),
        ] {
            let warnings = credential_warnings(&credential_lines(&text).unwrap()).concat();
            assert!(warnings.contains(words), "{text}: {warnings}");
            assert_eq!(warnings.is_empty(), words.is_empty(), "{warnings}");
        }
    }
}
