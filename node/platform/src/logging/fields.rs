//! Escapes the message and the fields of every log line, so that a client cannot forge a line.

use std::fmt;

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use crate::printable::Escaping;

pub(super) struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaping(writer)), fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_begin_a_line_or_control_the_terminal() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().fmt_fields(EscapedFields);
        let log = log.with_ansi(false).with_writer(file.reopen().unwrap());
        let name = "eve\r\nERROR \x1b[2J";
        tracing::subscriber::with_default(log.finish(), || {
            let _span = tracing::warn_span!("socket", %name).entered();
            tracing::warn!(%name, quoted = name, "rejected {name}");
        });
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(text.matches("eve").count(), 4, "{text}");
        assert!(!text.trim_end().contains(char::is_control), "{text:?}");
    }
}
