//! Escapes and shortens untrusted text for terminals, errors and the server log.
//!
//! A character that moves the cursor, begins a line or reorders text is written like `\u001b`. This
//! is also JSON's notation, so escaping a JSON document does not change its value.

use std::borrow::Cow;
use std::fmt::{self, Write};

use roomcast_types::limits::ERROR_MESSAGE_BYTES_MAX;

/// Stands for omitted text.
pub(crate) const OMISSION: &str = "[…]";

/// A writer that escapes everything that passes through it, including line breaks.
pub(crate) struct Escaping<W>(pub(crate) W);

impl<W: Write> Write for Escaping<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|c| match needs_escape(c) {
            true => write!(self.0, "\\u{:04x}", u32::from(c)),
            false => self.0.write_char(c),
        })
    }
}

/// Control characters, Unicode's line separators, and bidirectional overrides and isolates.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes a value that must stay within one line.
#[must_use]
pub fn line(text: &str) -> String {
    let mut escaped = Escaping(String::new());
    escaped
        .write_str(text)
        .expect("writing to a String cannot fail");
    escaped.0
}

/// Escapes a whole output, but keeps its line feeds and tabs.
#[must_use]
pub fn lines(text: &str) -> String {
    let row = |row: &str| row.split('\t').map(line).collect::<Vec<_>>().join("\t");
    text.split('\n').map(row).collect::<Vec<_>>().join("\n")
}

/// Bounds an error's message, which may quote a request. It keeps both ends, because a message
/// begins with its subject and ends with the expected value.
#[must_use]
pub fn shortened(message: Cow<'_, str>) -> Cow<'_, str> {
    if message.len() <= ERROR_MESSAGE_BYTES_MAX {
        return message;
    }
    let half = (ERROR_MESSAGE_BYTES_MAX - OMISSION.len()) / 2;
    let is_boundary = |at: &usize| message.is_char_boundary(*at);
    let start = (0..=half).rfind(is_boundary).unwrap_or(0);
    let end = (message.len() - half..).find(is_boundary).unwrap_or(0);
    format!("{}{OMISSION}{}", &message[..start], &message[end..]).into()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_long_message_keeps_its_subject_and_its_advice() {
        for padding in ["", "a", "aa", "aaa"] {
            let message = format!("the room {padding}{} is too long", "🙂".repeat(10_000));
            let short = shortened(message.into());
            assert!(short.len() <= ERROR_MESSAGE_BYTES_MAX && short.contains(OMISSION));
            assert!(short.starts_with("the room ") && short.ends_with(" is too long"));
            assert_eq!(shortened(short.clone()), short);
        }
    }

    #[test]
    fn controls_are_escaped_and_json_keeps_its_value() {
        let name = "ü\x1b[2J\n\u{9b}\u{202e}";
        assert_eq!(line(name), r"ü\u001b[2J\u000a\u009b\u202e");
        let value = json!({ "identity": name });
        let shown = lines(&format!("{value:#}"));
        assert!(!shown.contains(['\u{9b}', '\u{202e}']));
        assert_eq!(serde_json::from_str::<Value>(&shown).unwrap(), value);
    }
}
