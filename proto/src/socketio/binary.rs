//! Binary attachments: putting a packet and the binary messages after it together, and the
//! placeholders that mark their places. (Socket.IO v5, "Binary".)

use std::borrow::Cow;

use bytes::Bytes;
use serde_json::{Value, json};

use crate::error::DecodeError;
use crate::socketio::json::{self, Token, Tokens};
use crate::socketio::packet::Packet;

/// Puts packets of one connection together; namespaces share it, since attachments follow their
/// packet at once. Buffers at most `event_bytes_max`.
#[derive(Debug)]
pub struct Assembler {
    /// Payload and attachments of one packet together, in bytes.
    event_bytes_max: usize,
    /// The packet whose attachments are due.
    pending: Option<Box<Pending>>,
}

/// What an [`Assembler`] yields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Assembled {
    /// A packet with all its attachments.
    Whole {
        /// The packet.
        packet: Packet,
        /// Its attachments, in the order of their numbers.
        attachments: Vec<Bytes>,
    },
    /// An event or ack that was received to its end but not kept: the sender is told `too_large`
    /// and the connection goes on. (docs/design.md, "P11: bounded".)
    TooLarge {
        /// The packet, without its attachments.
        packet: Packet,
        /// What payload and attachments came to, in bytes.
        bytes: usize,
    },
    /// An event or ack that is well formed and not taken: the sender is told why, and the
    /// connection goes on.
    Refused {
        /// The packet, without payload and attachments.
        packet: Packet,
        /// Why.
        error: DecodeError,
    },
}

#[derive(Debug)]
struct Pending {
    /// The packet that announced attachments.
    packet: Packet,
    /// Those that came; empty again once they are too large together.
    attachments: Vec<Bytes>,
    /// How many came.
    received: usize,
    /// Payload and attachments so far, in bytes.
    bytes: usize,
    /// Why it is not taken, if it is not.
    refused: Option<DecodeError>,
}

impl Assembler {
    /// For one connection. `event_bytes_max` bounds payload and attachments of a packet together.
    #[must_use]
    pub fn new(event_bytes_max: usize) -> Self {
        Self {
            event_bytes_max,
            pending: None,
        }
    }

    /// Takes a decoded packet; yields it at once when it has no attachments.
    ///
    /// # Errors
    /// [`DecodeError::TextAmidAttachments`], [`DecodeError::Placeholder`].
    pub fn text(&mut self, packet: Packet) -> Result<Option<Assembled>, DecodeError> {
        if self.pending.is_some() {
            return Err(DecodeError::TextAmidAttachments);
        }
        let bytes = match &packet {
            Packet::Event {
                data, attachments, ..
            }
            | Packet::Ack {
                data, attachments, ..
            } => {
                if *attachments > 0 {
                    check_placeholders(data, *attachments)?;
                }
                data.len()
            }
            Packet::Connect { .. } | Packet::Disconnect { .. } | Packet::ConnectError { .. } => 0,
        };
        let pending = Pending {
            packet,
            attachments: Vec::new(),
            received: 0,
            bytes,
            refused: None,
        };
        Ok(self.advance(pending))
    }

    /// Takes a packet that is refused; yields it once its attachments have come, which are not
    /// kept.
    ///
    /// # Errors
    /// [`DecodeError::TextAmidAttachments`].
    pub(crate) fn refuse(
        &mut self,
        packet: Packet,
        error: DecodeError,
    ) -> Result<Option<Assembled>, DecodeError> {
        if self.pending.is_some() {
            return Err(DecodeError::TextAmidAttachments);
        }
        let pending = Pending {
            packet,
            attachments: Vec::new(),
            received: 0,
            bytes: 0,
            refused: Some(error),
        };
        Ok(self.advance(pending))
    }

    /// Takes a binary message; yields the packet when it was the last one due.
    ///
    /// # Errors
    /// [`DecodeError::BinaryUnexpected`].
    pub fn binary(&mut self, message: Bytes) -> Result<Option<Assembled>, DecodeError> {
        let mut pending = *self.pending.take().ok_or(DecodeError::BinaryUnexpected)?;
        pending.received += 1;
        pending.bytes = pending.bytes.saturating_add(message.len());
        if pending.bytes > self.event_bytes_max || pending.refused.is_some() {
            pending.attachments = Vec::new();
        } else {
            pending.attachments.push(message);
        }
        Ok(self.advance(pending))
    }

    /// True while attachments are due.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// The packet whose attachments are due and those that came, to go on elsewhere: given to an
    /// empty assembler in the same order they make the same state. `None` when there is none, or
    /// when what came is not kept.
    #[must_use]
    pub fn partial(&self) -> Option<(&Packet, &[Bytes])> {
        let pending = self.pending.as_ref()?;
        let kept = pending.attachments.len() == pending.received && pending.refused.is_none();
        kept.then_some((&pending.packet, &*pending.attachments))
    }

    fn advance(&mut self, pending: Pending) -> Option<Assembled> {
        if pending.received < pending.packet.attachments() {
            self.pending = Some(Box::new(pending));
            return None;
        }
        let Pending {
            packet,
            attachments,
            bytes,
            refused,
            ..
        } = pending;
        if let Some(error) = refused {
            return Some(Assembled::Refused { packet, error });
        }
        if bytes > self.event_bytes_max {
            return Some(Assembled::TooLarge { packet, bytes });
        }
        Some(Assembled::Whole {
            packet,
            attachments,
        })
    }
}

/// The value that stands for attachment `number`, for those who build an event.
#[must_use]
pub fn placeholder(number: usize) -> Value {
    json!({ "_placeholder": true, "num": number })
}

/// Which attachment `value` stands for, if it is a placeholder.
#[must_use]
pub fn placeholder_number(value: &Value) -> Option<usize> {
    if value.get("_placeholder") != Some(&Value::Bool(true)) {
        return None;
    }
    value
        .get("num")?
        .as_u64()
        .and_then(|number| usize::try_from(number).ok())
}

/// Every placeholder in `data` names one of `count` attachments. `data` is well-formed JSON.
///
/// # Errors
/// [`DecodeError::Placeholder`], [`DecodeError::NotUtf8`].
pub fn check_placeholders(data: &Bytes, count: usize) -> Result<(), DecodeError> {
    let text = std::str::from_utf8(data).map_err(|_| DecodeError::NotUtf8)?;
    let mut levels = Levels::default();
    for token in Tokens::new(text) {
        if let Some(closed) = levels.take(token)
            && closed.is_placeholder
            && closed.attachment(count).is_none()
        {
            return Err(DecodeError::Placeholder);
        }
    }
    Ok(())
}

/// The same JSON among other attachments: placeholders of its own `count` count on from `first`.
#[must_use]
pub fn renumbered(json: &Bytes, count: usize, first: usize) -> Bytes {
    let text = std::str::from_utf8(json).unwrap_or_default();
    if count == 0 || first == 0 {
        return json.clone();
    }
    let renumber = |container: Container| {
        let number = container.stands_for?;
        Some(placeholder(number + first).to_string())
    };
    replaced(text, measure(text, count), renumber).into()
}

/// Whether `json` has an object that some client would read as a placeholder in a binary packet,
/// but that does not name one of `count` attachments. Such a client drops its connection.
#[must_use]
pub fn has_false_placeholder(json: &[u8], count: usize) -> bool {
    let mut levels = Levels::default();
    Tokens::new(std::str::from_utf8(json).unwrap_or_default())
        .filter_map(|token| levels.take(token))
        .any(|closed| closed.is_false_placeholder(count))
}

/// `json` as it is safe to send with `count` attachments: each false placeholder becomes `null`.
/// Without attachments clients do not look for placeholders, and nothing changes.
#[must_use]
pub fn without_false_placeholders(json: &[u8], count: usize) -> Cow<'_, [u8]> {
    if count == 0 || !has_false_placeholder(json, count) {
        return json.into();
    }
    let text = std::str::from_utf8(json).unwrap_or_default();
    let null = |container: Container| container.is_false_placeholder.then(|| "null".to_owned());
    replaced(text, measure(text, count), null)
        .into_bytes()
        .into()
}

/// `text` with some of its `containers` replaced.
fn replaced(
    text: &str,
    containers: Vec<Container>,
    replacement: impl Fn(Container) -> Option<String>,
) -> String {
    let (mut written, mut copied) = (String::with_capacity(text.len() + 16), 0);
    let mut containers = containers.into_iter();
    let mut tokens = Tokens::new(text);
    while let Some(token) = tokens.next() {
        let Token::Open(_) = token else { continue };
        let start = text.len() - tokens.rest().len() - 1;
        if let Some(new) = replacement(containers.next().unwrap_or_default()) {
            skip(&mut tokens, &mut containers);
            written.push_str(text.get(copied..start).unwrap_or_default());
            written.push_str(&new);
            copied = text.len() - tokens.rest().len();
        }
    }
    written.push_str(text.get(copied..).unwrap_or_default());
    written
}

/// What the closing bracket of an array or object tells and msgpack wants at the opening one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Container {
    /// Values, and names of members.
    pub(crate) item_count: usize,
    /// The attachment whose placeholder it is.
    pub(crate) stands_for: Option<usize>,
    /// See [`has_false_placeholder`].
    is_false_placeholder: bool,
}

/// Every array and object of `text`, in the order in which they open.
pub(crate) fn measure(text: &str, attachment_count: usize) -> Vec<Container> {
    let mut containers: Vec<Container> = Vec::new();
    let mut open = Vec::new();
    let mut levels = Levels::default();
    for token in Tokens::new(text) {
        if let Token::Open(_) = token {
            open.push(containers.len());
            containers.push(Container::default());
        }
        let Some(closed) = levels.take(token) else {
            continue;
        };
        let place = open.pop().unwrap_or_default();
        if let Some(container) = containers.get_mut(place) {
            container.item_count = closed.item_count;
            container.stands_for = closed.attachment(attachment_count);
            container.is_false_placeholder = closed.is_false_placeholder(attachment_count);
        }
    }
    containers
}

/// Goes past the rest of a container, and past the measures of those in it.
pub(crate) fn skip(tokens: &mut Tokens<'_>, containers: &mut impl Iterator<Item = Container>) {
    let mut depth = 1_usize;
    while depth > 0 {
        match tokens.next() {
            Some(Token::Open(_)) => {
                containers.next();
                depth += 1;
            }
            Some(Token::Close) => depth -= 1,
            Some(_) => {}
            None => return,
        }
    }
}

/// The arrays and objects around a place in JSON. As in `JSON.parse`, the last of equal names
/// counts.
#[derive(Debug, Default)]
pub(crate) struct Levels<'a> {
    open: Vec<Level>,
    before: Option<Token<'a>>,
}

impl<'a> Levels<'a> {
    /// Goes past a token; at a closing bracket, what it closes.
    pub(crate) fn take(&mut self, token: Token<'a>) -> Option<Level> {
        let mut closed = None;
        match token {
            Token::Open(_) => {
                self.note(None);
                self.open.push(Level::default());
            }
            Token::Close => closed = Some(self.open.pop().unwrap_or_default()),
            Token::Colon => {
                if let (Some(Token::String(name)), Some(level)) =
                    (self.before, self.open.last_mut())
                {
                    level.member = Member::named(name);
                }
            }
            Token::String(_) => self.note(None),
            Token::Scalar(scalar) => self.note(Some(scalar)),
        }
        self.before = Some(token);
        closed
    }

    /// A value begins: `Some` for numbers and words, `None` for strings, arrays and objects. A
    /// member's name passes too, while no member is set, and is only counted.
    fn note(&mut self, scalar: Option<&str>) {
        let Some(level) = self.open.last_mut() else {
            return;
        };
        level.item_count += 1;
        match std::mem::take(&mut level.member) {
            Member::Placeholder => {
                level.is_placeholder = scalar == Some("true");
                level.is_truthy = !matches!(scalar, Some("false" | "null" | "0"));
            }
            Member::Number => {
                level.number = scalar.and_then(|number| number.parse().ok());
                level.is_index = Some(scalar.is_some_and(|text| text.parse::<usize>().is_ok()));
            }
            Member::Other => {}
        }
    }
}

/// An array or object, as far as it was read.
#[derive(Debug, Default)]
pub(crate) struct Level {
    /// The member whose value comes next.
    member: Member,
    /// Values, and names of members.
    pub(crate) item_count: usize,
    /// `_placeholder` is `true`.
    is_placeholder: bool,
    /// `num`, when it is a number.
    number: Option<f64>,
    /// `_placeholder` has a value that the Python client and older JavaScript clients take as true.
    is_truthy: bool,
    /// Whether `num` is written as an integer, as the Python client requires; `None` without `num`.
    is_index: Option<bool>,
}

impl Level {
    fn is_false_placeholder(&self, count: usize) -> bool {
        let is_read_as_one = self.is_placeholder || (self.is_truthy && self.is_index.is_some());
        let is_valid = self.is_index == Some(true) && self.attachment(count).is_some();
        is_read_as_one && !is_valid
    }

    /// Which of `count` attachments it stands for, if it is a placeholder of one.
    pub(crate) fn attachment(&self, count: usize) -> Option<usize> {
        let number = self.number.filter(|_| self.is_placeholder)?;
        let names_one = number.fract() == 0.0 && number >= 0.0 && number < count as f64;
        names_one.then_some(number as usize)
    }
}

#[derive(Debug, Default, Clone, Copy)]
enum Member {
    #[default]
    Other,
    Placeholder,
    Number,
}

impl Member {
    fn named(token: &str) -> Self {
        match &*json::string_text(token) {
            "_placeholder" => Self::Placeholder,
            "num" => Self::Number,
            _ => Self::Other,
        }
    }
}
