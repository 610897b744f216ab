//! The parsers, which define how packets are laid out in messages (Socket.IO documentation, "Custom
//! parser"). Both sides of a connection must use the same parser; nothing on the wire identifies
//! it.

use std::borrow::Cow;

use bytes::Bytes;

use crate::engineio::Messages;
use crate::error::DecodeError;
use crate::socketio::binary::{Assembled, Assembler, without_false_placeholders};
use crate::socketio::decode::{Limits, decode_lenient, without_payload};
use crate::socketio::encode;
use crate::socketio::msgpack;
pub use crate::socketio::packet::Outgoing;
use crate::socketio::plain::without_undefined;

/// The supported parsers. Both carry the same data: JSON with placeholders, plus attachments.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Parser {
    /// The default: a text message, and one binary message per attachment.
    #[default]
    Json,
    /// `socket.io-msgpack-parser`: one binary message, which holds the attachments.
    Msgpack,
}

impl Parser {
    /// All parsers.
    pub const ALL: [Self; 2] = [Self::Json, Self::Msgpack];

    /// Returns the parser's name in the configuration.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Msgpack => "msgpack",
        }
    }

    /// Encodes an event.
    #[must_use]
    pub fn event(self, event: &Outgoing<'_>) -> Messages {
        match self {
            Self::Json => Messages {
                text: encode::event(
                    event.namespace,
                    &without_false_placeholders(&for_json(event.data), event.attachments.len()),
                    event.offset,
                    event.id,
                    event.attachments.len(),
                ),
                binary: event.attachments.to_vec(),
            },
            Self::Msgpack => binary(msgpack::encode::event(event)),
        }
    }

    /// Encodes the acknowledgement of event `id`. `data` must be a checked JSON array.
    #[must_use]
    pub fn ack(self, namespace: &str, id: u64, data: &[u8], attachments: &[Bytes]) -> Messages {
        match self {
            Self::Json => Messages {
                text: encode::ack(
                    namespace,
                    id,
                    &without_false_placeholders(&for_json(data), attachments.len()),
                    attachments.len(),
                ),
                binary: attachments.to_vec(),
            },
            Self::Msgpack => binary(msgpack::encode::ack(namespace, id, data, attachments)),
        }
    }

    /// The server's CONNECT; see [`encode::connect`].
    #[must_use]
    pub fn connect(
        self,
        namespace: &str,
        sid: &str,
        pid: Option<&str>,
        resume_json: Option<&[u8]>,
    ) -> Messages {
        match self {
            Self::Json => encode::connect(namespace, sid, pid, resume_json).into(),
            Self::Msgpack => binary(msgpack::encode::connect(namespace, sid, pid, resume_json)),
        }
    }

    /// CONNECT_ERROR; see [`encode::connect_error`].
    #[must_use]
    pub fn connect_error(
        self,
        namespace: &str,
        message: &str,
        data_json: Option<&[u8]>,
    ) -> Messages {
        match self {
            Self::Json => encode::connect_error(namespace, message, data_json).into(),
            Self::Msgpack => binary(msgpack::encode::connect_error(
                namespace, message, data_json,
            )),
        }
    }

    /// DISCONNECT; see [`encode::disconnect`].
    #[must_use]
    pub fn disconnect(self, namespace: &str) -> Messages {
        match self {
            Self::Json => encode::disconnect(namespace).into(),
            Self::Msgpack => binary(msgpack::encode::disconnect(namespace)),
        }
    }
}

/// Removes the members that a msgpack client sent as `undefined`, which a JSON client must not see.
pub(super) fn for_json(data: &[u8]) -> Cow<'_, [u8]> {
    match std::str::from_utf8(data).map(without_undefined) {
        Ok(Cow::Owned(text)) => text.into_bytes().into(),
        Ok(Cow::Borrowed(_)) | Err(_) => data.into(),
    }
}

fn binary(message: Bytes) -> Messages {
    Messages {
        text: Bytes::new(),
        binary: vec![message],
    }
}

/// Decodes the messages of one connection into packets.
#[derive(Debug)]
pub struct Decoder {
    parser: Parser,
    limits: Limits,
    event_bytes_max: usize,
    /// Where a text packet waits for its attachments.
    assembler: Assembler,
    /// Packets in which non-finite numbers were replaced.
    mended_count: u64,
}

impl Decoder {
    /// The parser of the connection.
    #[must_use]
    pub const fn parser(&self) -> Parser {
        self.parser
    }

    /// Returns the incomplete packet and its attachments so far. Feeding them to another decoder in
    /// order reproduces this state. Returns `None` if there is no such packet, or if it is being
    /// discarded.
    #[must_use]
    pub fn partial(&self) -> Option<Messages> {
        let (packet, attachments) = self.assembler.partial()?;
        let packet = encode::packet(packet);
        Some(Messages {
            // Strip the Engine.IO packet type.
            text: packet.slice(packet.len().min(1)..),
            binary: attachments.to_vec(),
        })
    }

    /// Creates a decoder. `event_bytes_max` limits a packet's payload and attachments together.
    #[must_use]
    pub fn new(parser: Parser, limits: Limits, event_bytes_max: usize) -> Self {
        Self {
            parser,
            limits,
            event_bytes_max,
            assembler: Assembler::new(event_bytes_max),
            mended_count: 0,
        }
    }

    /// Returns and resets the number of packets whose JSON contained `NaN` or `Infinity`, as Python
    /// writes them. Those values were read as `null`.
    pub fn take_mended_count(&mut self) -> u64 {
        std::mem::take(&mut self.mended_count)
    }

    /// Takes the content of a text message, and yields a packet unless it waits for attachments.
    ///
    /// As in the Node.js server, an event or ack without a payload and an ack without an id are
    /// ignored. JSON that is nested too deeply yields [`Assembled::Refused`].
    ///
    /// # Errors
    /// Any Socket.IO variant of [`DecodeError`]. The Node.js server closes the connection on all of
    /// them.
    pub fn text(&mut self, message: Bytes) -> Result<Option<Assembled>, DecodeError> {
        if self.parser == Parser::Msgpack {
            return Err(DecodeError::TextUnexpected);
        }
        match decode_lenient(message.clone(), &self.limits) {
            Err(DecodeError::PayloadMissing | DecodeError::IdMissing)
                if !self.is_pending() && !announces_attachments(&message) =>
            {
                Ok(None)
            }
            Err(DecodeError::TooDeep { max }) => {
                let packet = without_payload(&message, &self.limits)?;
                self.assembler.refuse(packet, DecodeError::TooDeep { max })
            }
            decoded => {
                let (packet, is_mended) = decoded?;
                self.mended_count += u64::from(is_mended);
                self.assembler.text(packet)
            }
        }
    }

    /// Takes a binary message, and yields a packet unless it waits for more attachments.
    ///
    /// # Errors
    /// As [`Decoder::text`].
    pub fn binary(&mut self, message: Bytes) -> Result<Option<Assembled>, DecodeError> {
        match self.parser {
            Parser::Json => self.assembler.binary(message),
            Parser::Msgpack => {
                msgpack::decode::decode(&message, &self.limits, self.event_bytes_max).map(Some)
            }
        }
    }

    /// Returns the buffered bytes of the incomplete packet, and its number of missing attachments.
    #[must_use]
    pub fn progress(&self) -> Option<(usize, usize)> {
        self.assembler.progress()
    }

    /// Whether a packet is waiting for attachments.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.assembler.is_pending()
    }
}

/// Whether the packet announces attachments, in which case it cannot be ignored.
fn announces_attachments(message: &[u8]) -> bool {
    matches!(message.first(), Some(b'5' | b'6'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::socketio::Packet;

    /// Nodes of one cluster may speak either parser.
    #[test]
    fn undefined_fields_are_kept_in_msgpack_and_omitted_in_json() {
        // `notepack.io`: ["e", { a: undefined, b: 1 }]
        let sent = b"\x83\xa4type\x02\xa3nsp\xa1/\xa4data\x92\xa1e\x82\xa1a\xd4\0\0\xa1b\x01";
        let mut decoder = Decoder::new(Parser::Msgpack, Limits::SERVER, 1000);
        let assembled = decoder.binary(Bytes::from_static(sent)).unwrap();
        let Some(Assembled::Whole { packet, .. }) = assembled else {
            panic!("{assembled:?}");
        };
        let Packet::Event { data, .. } = packet else {
            panic!("{packet:?}");
        };
        let event = |parser: Parser| {
            parser.event(&Outgoing {
                namespace: "/",
                data: &data,
                offset: None,
                id: None,
                attachments: &[],
            })
        };
        assert_eq!(event(Parser::Json).text, r#"42["e",{"b":1}]"#);
        assert_eq!(event(Parser::Msgpack).binary, [&sent[..]]);
        let answer = Parser::Json.ack("/", 7, &data, &[]);
        assert_eq!(answer.text, r#"437["e",{"b":1}]"#);
    }
}
