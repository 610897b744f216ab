//! Encodes packets as msgpack messages, with one allocation each if their strings have no escapes.

use bytes::Bytes;

use super::insert;
use super::writer::Writer;
use crate::socketio::envelope::Envelope;
use crate::socketio::packet::Outgoing;

/// Capacity for a packet's map, excluding namespace and data.
const HEAD_BYTES: usize = 64;

/// See [`crate::socketio::encode::event`].
pub(crate) fn event(event: &Outgoing<'_>) -> Bytes {
    let binary: usize = event.attachments.iter().map(Bytes::len).sum();
    let mut writer = Packet {
        kind: 2,
        namespace: event.namespace,
        id: event.id,
    }
    .with_data(event.data.len() + binary);
    match event.offset {
        Some(offset) => insert::array_and(&mut writer, event.data, event.attachments, offset),
        None => insert::json(&mut writer, event.data, event.attachments),
    }
    writer.finish()
}

/// Encodes the elements of an array, and counts them. Returns `None` if there are none.
pub(crate) fn elements(data: &[u8], attachments: &[Bytes]) -> Option<(Bytes, usize)> {
    let binary: usize = attachments.iter().map(Bytes::len).sum();
    let mut writer = Writer::with_capacity(HEAD_BYTES + data.len() + binary);
    insert::json(&mut writer, data, attachments);
    let array = writer.finish();
    let (count, elements) = match &array[..] {
        [short @ 0x91..=0x9f, rest @ ..] => (usize::from(short & 0x0f), rest),
        [0xdc, a, b, rest @ ..] => (usize::from(u16::from_be_bytes([*a, *b])), rest),
        [0xdd, a, b, c, d, rest @ ..] => (u32::from_be_bytes([*a, *b, *c, *d]) as usize, rest),
        _ => return None,
    };
    // The array's capacity can far exceed its length.
    (!elements.is_empty()).then(|| (Bytes::copy_from_slice(elements), count))
}

/// Encodes what precedes and what follows the [`elements`] of an event.
pub(crate) fn envelope(
    envelope: &Envelope<'_>,
    element_count: usize,
    attachment_count: usize,
) -> (Bytes, Bytes) {
    let Envelope {
        namespace,
        id,
        argument,
        offset,
    } = *envelope;
    let mut head = Packet {
        kind: 2,
        namespace,
        id,
    }
    .with_data(0);
    head.array(element_count + usize::from(argument.is_some()) + usize::from(offset.is_some()));
    let mut tail = Writer::with_capacity(HEAD_BYTES + argument.map_or(0, str::len));
    if let Some(argument) = argument {
        insert::after_attachments(&mut tail, argument.as_bytes(), attachment_count);
    }
    if let Some(offset) = offset {
        tail.string(offset);
    }
    (head.finish(), tail.finish())
}

/// See [`crate::socketio::encode::ack`].
pub(crate) fn ack(namespace: &str, id: u64, data: &[u8], attachments: &[Bytes]) -> Bytes {
    let binary: usize = attachments.iter().map(Bytes::len).sum();
    let mut writer = Packet {
        kind: 3,
        namespace,
        id: Some(id),
    }
    .with_data(data.len() + binary);
    insert::json(&mut writer, data, attachments);
    writer.finish()
}

/// See [`crate::socketio::encode::connect`].
pub(crate) fn connect(
    namespace: &str,
    sid: &str,
    pid: Option<&str>,
    resume_json: Option<&[u8]>,
) -> Bytes {
    let mut writer = Packet::new(0, namespace).with_data(HEAD_BYTES);
    writer.map(1 + usize::from(pid.is_some()) + usize::from(resume_json.is_some()));
    writer.string("sid");
    writer.string(sid);
    if let Some(pid) = pid {
        writer.string("pid");
        writer.string(pid);
    }
    if let Some(resume) = resume_json {
        writer.string("resume");
        insert::json(&mut writer, resume, &[]);
    }
    writer.finish()
}

/// See [`crate::socketio::encode::connect_error`].
pub(crate) fn connect_error(namespace: &str, message: &str, data_json: Option<&[u8]>) -> Bytes {
    let mut writer = Packet::new(4, namespace).with_data(HEAD_BYTES);
    writer.map(1 + usize::from(data_json.is_some()));
    writer.string("message");
    writer.string(message);
    if let Some(data) = data_json {
        writer.string("data");
        insert::json(&mut writer, data, &[]);
    }
    writer.finish()
}

/// See [`crate::socketio::encode::disconnect`].
pub(crate) fn disconnect(namespace: &str) -> Bytes {
    let packet = Packet::new(1, namespace);
    let mut writer = Writer::with_capacity(HEAD_BYTES + namespace.len());
    packet.head(&mut writer, 0);
    writer.finish()
}

/// The fields that precede `data`.
struct Packet<'a> {
    kind: u64,
    namespace: &'a str,
    id: Option<u64>,
}

impl<'a> Packet<'a> {
    fn new(kind: u64, namespace: &'a str) -> Self {
        Self {
            kind,
            namespace,
            id: None,
        }
    }

    /// Writes everything except the value of `data`, which comes last.
    fn with_data(&self, length: usize) -> Writer {
        let mut writer = Writer::with_capacity(HEAD_BYTES + self.namespace.len() + length);
        self.head(&mut writer, 1);
        writer.string("data");
        writer
    }

    /// Writes the map header and these fields. `after` more fields will follow.
    fn head(&self, writer: &mut Writer, after: usize) {
        writer.map(2 + usize::from(self.id.is_some()) + after);
        writer.string("type");
        writer.unsigned(self.kind);
        writer.string("nsp");
        writer.string(self.namespace);
        if let Some(id) = self.id {
            writer.string("id");
            writer.unsigned(id);
        }
    }
}
