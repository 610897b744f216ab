//! Converts msgpack to JSON text. Binary values become attachments with placeholders. Other values
//! that JSON lacks become what `JSON.stringify` would write, followed by a [`Mark`].

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use serde::Serialize;

use super::date::iso_8601;
use super::reader::{Item, Reader};
use crate::error::DecodeError;
use crate::socketio::decode::Limits;
use crate::socketio::mark::Mark;

/// The key that identifies a placeholder.
const PLACEHOLDER: &str = "_placeholder";

/// Converts one value of a message.
#[derive(Debug)]
pub(super) struct Extract<'a> {
    /// The message; attachments share its memory.
    message: &'a Bytes,
    limits: &'a Limits,
    /// JSON so far.
    text: Bounded,
    /// Binary found so far.
    attachments: Vec<Bytes>,
    /// The number of attachments, including discarded ones.
    attachment_count: usize,
    /// Whether a map was found that a JSON client would mistake for a placeholder.
    has_false_placeholder: bool,
}

/// A converted value.
#[derive(Debug)]
pub(super) struct Extracted {
    /// JSON; empty when it is too large.
    pub(super) json: Bytes,
    /// The attachments, indexed by placeholder number.
    pub(super) attachments: Vec<Bytes>,
    /// The size of the JSON and the attachments together.
    pub(super) bytes: usize,
    /// Whether the value exceeded the limit and was discarded.
    pub(super) is_too_large: bool,
}

impl<'a> Extract<'a> {
    /// Keeps at most `bytes_max` of JSON and attachments together.
    pub(super) fn new(message: &'a Bytes, limits: &'a Limits, bytes_max: usize) -> Self {
        Self {
            message,
            limits,
            text: Bounded {
                kept: BytesMut::new(),
                bytes: 0,
                bytes_max,
            },
            attachments: Vec::new(),
            attachment_count: 0,
            has_false_placeholder: false,
        }
    }

    /// Converts the value that starts with `item`, which is nested in `depth` containers.
    pub(super) fn value(
        &mut self,
        item: Item<'a>,
        reader: &mut Reader<'a>,
        depth: usize,
    ) -> Result<(), DecodeError> {
        match item {
            Item::Nil => self.scalar(&()),
            Item::Undefined => self.marked(&(), Some(Mark::Undefined)),
            Item::Bool(value) => self.scalar(&value),
            Item::Unsigned(value) => self.scalar(&value),
            Item::Negative(value) => self.scalar(&value),
            // serde_json writes a non-finite number as null, as `JSON.stringify` does.
            Item::Float(value) => self.marked(&value, Mark::of_number(value)),
            Item::String(value) => self.scalar(value),
            Item::Date(milliseconds) => {
                let date = iso_8601(milliseconds);
                self.marked(&date, date.is_some().then_some(Mark::Date));
            }
            Item::Binary(bytes) => return self.attachment(bytes),
            Item::ArrayBuffer(bytes) => {
                self.attachment(bytes)?;
                self.text.put(Mark::ArrayBuffer.text().as_bytes());
            }
            // `notepack.io` reads an unknown extension as this pair.
            Item::Extension(kind, bytes) => {
                self.deeper(depth)?;
                self.text.put(format!("[{kind},").as_bytes());
                self.attachment(bytes)?;
                self.text.put(b"]");
            }
            Item::Array(count) => return self.array(count, reader, self.deeper(depth)?),
            Item::Map(count) => return self.map(count, reader, self.deeper(depth)?),
        }
        Ok(())
    }

    /// Returns the converted value.
    ///
    /// # Errors
    /// [`DecodeError::Placeholder`] if there are attachments and a map looks like a placeholder. It
    /// could name a missing attachment, which would make every JSON client disconnect.
    pub(super) fn finish(self) -> Result<Extracted, DecodeError> {
        if self.has_false_placeholder && self.attachment_count > 0 {
            return Err(DecodeError::Placeholder);
        }
        let is_too_large = self.text.is_full();
        Ok(Extracted {
            bytes: self.text.bytes,
            json: self.text.kept.freeze(),
            attachments: self.attachments,
            is_too_large,
        })
    }

    fn deeper(&self, depth: usize) -> Result<usize, DecodeError> {
        let max = self.limits.json_depth_max;
        if depth >= max {
            return Err(DecodeError::TooDeep { max });
        }
        Ok(depth + 1)
    }

    fn array(
        &mut self,
        count: usize,
        reader: &mut Reader<'a>,
        depth: usize,
    ) -> Result<(), DecodeError> {
        self.text.put(b"[");
        for index in 0..count {
            if index > 0 {
                self.text.put(b",");
            }
            let item = reader.next()?;
            self.value(item, reader, depth)?;
        }
        self.text.put(b"]");
        Ok(())
    }

    fn map(
        &mut self,
        count: usize,
        reader: &mut Reader<'a>,
        depth: usize,
    ) -> Result<(), DecodeError> {
        self.text.put(b"{");
        for index in 0..count {
            let name = reader.next()?;
            let item = reader.next()?;
            if index > 0 {
                self.text.put(b",");
            }
            match name {
                Item::String(name) => self.scalar(name),
                // JavaScript and Python convert integer keys to strings in JSON.
                Item::Unsigned(number) => self.scalar(&number.to_string()),
                Item::Negative(number) => self.scalar(&number.to_string()),
                _ => return Err(DecodeError::MsgpackValue),
            }
            self.text.put(b":");
            self.has_false_placeholder |=
                name == Item::String(PLACEHOLDER) && item == Item::Bool(true);
            self.value(item, reader, depth)?;
        }
        self.text.put(b"}");
        Ok(())
    }

    fn attachment(&mut self, bytes: &'a [u8]) -> Result<(), DecodeError> {
        let max = self.limits.attachments_max;
        let number = self.attachment_count;
        if number == max {
            return Err(DecodeError::TooManyAttachments { max });
        }
        self.attachment_count += 1;
        self.text
            .put(format!(r#"{{"{PLACEHOLDER}":true,"num":{number}}}"#).as_bytes());
        self.text.count(bytes.len());
        if self.text.is_full() {
            self.attachments = Vec::new();
        } else {
            self.attachments.push(self.message.slice_ref(bytes));
        }
        Ok(())
    }

    fn scalar<T: Serialize + ?Sized>(&mut self, value: &T) {
        serde_json::to_writer(&mut self.text, value).expect("a scalar always serializes");
    }

    fn marked<T: Serialize + ?Sized>(&mut self, value: &T, mark: Option<Mark>) {
        self.scalar(value);
        if let Some(mark) = mark {
            self.text.put(mark.text().as_bytes());
        }
    }
}

/// A buffer with a size limit. Above the limit it discards its contents and only counts.
#[derive(Debug)]
struct Bounded {
    kept: BytesMut,
    /// The bytes written or counted.
    bytes: usize,
    bytes_max: usize,
}

impl Bounded {
    fn put(&mut self, piece: &[u8]) {
        self.count(piece.len());
        if !self.is_full() {
            self.kept.put_slice(piece);
        }
    }

    fn count(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.is_full() {
            self.kept = BytesMut::new();
        }
    }

    fn is_full(&self) -> bool {
        self.bytes > self.bytes_max
    }
}

impl io::Write for Bounded {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        self.put(piece);
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
