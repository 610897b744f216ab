//! Escapes and bounds the message and the fields of every log line, so that a client can neither
//! forge a line nor fill the log.

use std::fmt::{self, Write};

use roomcast_types::limits::LOG_LINE_BYTES_MAX;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use crate::printable::{Escaping, OMISSION};

pub(super) struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let free = Some(LOG_LINE_BYTES_MAX);
        let mut writer = Escaping(ShortLine { writer, free });
        DefaultFields::new().format_fields(Writer::new(&mut writer), fields)
    }
}

/// A writer that omits everything from the first piece that does not fit.
struct ShortLine<'w> {
    writer: Writer<'w>,
    /// `None` after the omission.
    free: Option<usize>,
}

impl Write for ShortLine<'_> {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        let Some(free) = self.free else { return Ok(()) };
        self.free = free.checked_sub(piece.len());
        self.writer.write_str(self.free.map_or(OMISSION, |_| piece))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(name: &str) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().fmt_fields(EscapedFields);
        let log = log.with_ansi(false).with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(log.finish(), || {
            let _span = tracing::warn_span!("socket", %name).entered();
            tracing::warn!(%name, quoted = name, "rejected {name}");
        });
        std::fs::read_to_string(file.path()).unwrap()
    }

    #[test]
    fn a_long_name_cannot_fill_the_log() {
        let text = logged(&"é\n".repeat(100_000));
        assert!(text.len() < 2 * LOG_LINE_BYTES_MAX + 200, "{}", text.len());
        assert_eq!(text.matches(OMISSION).count(), 2, "the span and the event");
    }

    #[test]
    fn a_name_cannot_begin_a_line_or_control_the_terminal() {
        let text = logged("eve\r\nERROR \x1b[2J");
        assert_eq!(text.matches("eve").count(), 4, "{text}");
        assert!(!text.trim_end().contains(char::is_control), "{text:?}");
    }
}
