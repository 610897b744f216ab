//! Encodes an event in two steps, so that recipients with different packets share its arguments.
//!
//! A recipient's first message consists of the head of its [`Envelope`], the first message of the
//! [`EventBody`], and the envelope's tail. The result equals that of [`Parser::event`].

use bytes::{BufMut, Bytes, BytesMut};

use super::binary::without_false_placeholders;
use super::parser::{Parser, for_json};
use super::{encode, msgpack};
use crate::engineio::Messages;

/// The part of an event's packet that is equal for all recipients.
#[derive(Debug)]
pub struct EventBody {
    /// The middle of the first message, and all further messages.
    pub messages: Messages,
    /// What an envelope must know about this body.
    pub shape: BodyShape,
}

/// The properties of an [`EventBody`] that its envelopes depend on.
#[derive(Debug, Clone, Copy)]
pub struct BodyShape {
    parser: Parser,
    attachment_count: usize,
    /// The name and the arguments. Only msgpack counts them.
    element_count: usize,
}

/// The part of an event's packet that differs between recipients.
#[derive(Debug, Clone, Copy)]
pub struct Envelope<'a> {
    /// The namespace.
    pub namespace: &'a str,
    /// Set if an acknowledgement is requested.
    pub id: Option<u64>,
    /// A JSON value that follows the event's arguments. It cannot refer to an attachment.
    pub argument: Option<&'a str>,
    /// Becomes the last argument; see [`encode::event`].
    pub offset: Option<&'a str>,
}

impl EventBody {
    /// Encodes a checked JSON array. Returns `None` for a damaged event, which has no end or no
    /// name.
    #[must_use]
    pub fn new(parser: Parser, data: &[u8], attachments: &[Bytes]) -> Option<Self> {
        let (messages, element_count) = match parser {
            Parser::Json => {
                let data = for_json(data);
                let data = without_false_placeholders(&data, attachments.len());
                let open = encode::split_last_bracket(&data)?;
                let has_name = open.trim_ascii().len() > 1;
                let text = has_name.then(|| Bytes::copy_from_slice(open))?;
                let binary = attachments.to_vec();
                (Messages { text, binary }, 0)
            }
            Parser::Msgpack => {
                let (elements, count) = msgpack::encode::elements(data, attachments)?;
                let (text, binary) = (Bytes::new(), vec![elements]);
                (Messages { text, binary }, count)
            }
        };
        let shape = BodyShape {
            parser,
            attachment_count: attachments.len(),
            element_count,
        };
        Some(Self { messages, shape })
    }
}

impl Envelope<'_> {
    /// Returns the head and the tail for a body of this shape.
    #[must_use]
    pub fn encode(&self, body: BodyShape) -> (Bytes, Bytes) {
        let attachments = body.attachment_count;
        if body.parser == Parser::Msgpack {
            return msgpack::encode::envelope(self, body.element_count, attachments);
        }
        let mut tail = BytesMut::new();
        if let Some(argument) = self.argument {
            let argument = for_json(argument.as_bytes());
            tail.put_u8(b',');
            tail.put_slice(&without_false_placeholders(&argument, attachments));
        }
        if let Some(offset) = self.offset {
            tail.put_u8(b',');
            encode::write_string(&mut tail, offset);
        }
        tail.put_u8(b']');
        let head = encode::event(self.namespace, b"", None, self.id, attachments);
        (head, tail.freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::socketio::Outgoing;

    fn assert_equals_whole(
        parser: Parser,
        open: &str,
        attachments: &[Bytes],
        around: Envelope<'_>,
    ) {
        let argument = around.argument.map(|argument| format!(",{argument}"));
        let whole = parser.event(&Outgoing {
            namespace: around.namespace,
            data: format!("{open}{}]", argument.unwrap_or_default()).as_bytes(),
            offset: around.offset,
            id: around.id,
            attachments,
        });
        let body = EventBody::new(parser, format!("{open}]").as_bytes(), attachments).unwrap();
        let ((head, tail), mut joined) = (around.encode(body.shape), body.messages);
        let first = match parser {
            Parser::Json => &mut joined.text,
            Parser::Msgpack => &mut joined.binary[0],
        };
        *first = [&head[..], &first[..], &tail[..]].concat().into();
        assert_eq!(joined, whole, "{open} {around:?}");
    }

    #[test]
    fn a_body_in_its_envelope_equals_the_whole_packet() {
        let placeholders = r#"{"_placeholder":true,"num":0},{"_placeholder":true,"num":9}"#;
        let attachments = [Bytes::from_static(b"\x00\xff")];
        // The header of a msgpack array grows at 16 and at 65,536 elements.
        for count in [0, 11, 12, 13, 65_531, 65_533] {
            let open = format!(r#" ["e",{placeholders}{}"#, ",1".repeat(count));
            for variant in 0..64 {
                let has = |bit: u32| variant >> bit & 1 == 1;
                let argument = format!(r#"{{"at":1800000000001,"data":[{placeholders}]}}"#);
                let envelope = Envelope {
                    namespace: if has(0) { "/" } else { "/chat" },
                    id: has(1).then_some(300),
                    argument: has(2).then_some(&argument),
                    offset: has(3).then_some("z.10.1"),
                };
                let parser = Parser::ALL[usize::from(has(4))];
                if count < 100 || variant % 16 == 15 {
                    let attachments = &attachments[..usize::from(has(5))];
                    assert_equals_whole(parser, &open, attachments, envelope);
                }
            }
        }
    }

    #[test]
    fn a_damaged_event_has_no_body() {
        for parser in Parser::ALL {
            for data in ["", "[]", "[ ]", "7", "{}"] {
                assert!(
                    EventBody::new(parser, data.as_bytes(), &[]).is_none(),
                    "{data}"
                );
            }
        }
    }
}
