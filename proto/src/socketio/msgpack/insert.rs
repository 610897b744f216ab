//! Converts JSON text to msgpack, replacing placeholders with their attachments. The text was
//! checked on input. The conversion builds no values and does not recurse.

use bytes::Bytes;

use super::date::from_iso_8601;
use super::writer::Writer;
use crate::socketio::binary::{measure, skip};
use crate::socketio::json::{self, Bracket, Token, Tokens};
use crate::socketio::mark::Mark;

/// Writes `text` as msgpack. Only the first placeholder of an attachment is replaced with it;
/// repeats and unknown placeholders become nil. Otherwise a few bytes of JSON could expand to many
/// megabytes.
pub(super) fn json(writer: &mut Writer, text: &[u8], attachments: &[Bytes]) {
    write(writer, text, attachments.iter().map(Some).collect(), None);
}

/// Writes a value that follows all attachments, so that its placeholders are repeats.
pub(super) fn after_attachments(writer: &mut Writer, text: &[u8], attachment_count: usize) {
    write(writer, text, vec![None; attachment_count], None);
}

/// Writes an array with one more element at its end.
pub(super) fn array_and(writer: &mut Writer, text: &[u8], attachments: &[Bytes], last: &str) {
    write(
        writer,
        text,
        attachments.iter().map(Some).collect(),
        Some(last),
    );
}

/// `attachments` has `None` for those that are written already.
fn write(
    writer: &mut Writer,
    text: &[u8],
    mut attachments: Vec<Option<&Bytes>>,
    last: Option<&str>,
) {
    let text = std::str::from_utf8(text).unwrap_or_default();
    let containers = measure(text, attachments.len());
    let mut containers = containers.into_iter();
    let mut tokens = Tokens::new(text);
    let mut more = usize::from(last.is_some());
    while let Some(token) = tokens.next() {
        match token {
            Token::Open(bracket) => {
                let container = containers.next().unwrap_or_default();
                if let Some(number) = container.stands_for {
                    skip(&mut tokens, &mut containers);
                    let bytes = attachments.get_mut(number).and_then(Option::take);
                    match (bytes, Mark::after(tokens.rest())) {
                        (Some(bytes), Some(Mark::ArrayBuffer)) => writer.array_buffer(bytes),
                        (Some(bytes), _) => writer.binary(bytes),
                        (None, _) => writer.nil(),
                    }
                } else if bracket == Bracket::Array {
                    writer.array(container.item_count + more);
                } else {
                    writer.map(container.item_count / 2);
                }
                more = 0;
            }
            Token::Close | Token::Colon => {}
            Token::String(token) => {
                let text = json::string_text(token);
                let is_date = Mark::after(tokens.rest()) == Some(Mark::Date);
                match from_iso_8601(&text).filter(|_| is_date) {
                    Some(milliseconds) => writer.date(milliseconds),
                    None => writer.string(&text),
                }
            }
            Token::Scalar("null") => write_null(writer, Mark::after(tokens.rest())),
            Token::Scalar("true") => writer.boolean(true),
            Token::Scalar("false") => writer.boolean(false),
            Token::Scalar(number) => write_number(writer, number),
        }
    }
    if let Some(last) = last {
        writer.string(last);
    }
}

/// Writes the original value of a `null`.
fn write_null(writer: &mut Writer, mark: Option<Mark>) {
    match mark {
        Some(Mark::Undefined) => writer.undefined(),
        Some(Mark::NotANumber) => writer.float(f64::NAN),
        Some(Mark::Infinity) => writer.float(f64::INFINITY),
        Some(Mark::NegativeInfinity) => writer.float(f64::NEG_INFINITY),
        Some(Mark::Date | Mark::ArrayBuffer) | None => writer.nil(),
    }
}

/// Writes a number, as an integer if msgpack can represent it as one.
fn write_number(writer: &mut Writer, number: &str) {
    if let Ok(value) = number.parse::<u64>() {
        writer.unsigned(value);
    } else if let (Ok(value), true) = (number.parse::<i64>(), number != "-0") {
        writer.integer(value);
    } else {
        // A number that is too large becomes infinite, as in `JSON.parse`.
        writer.float(number.parse().unwrap_or(f64::NAN));
    }
}
