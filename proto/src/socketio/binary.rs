//! Binary attachments: assembles a packet with the binary messages that follow it, and handles
//! their placeholders (Socket.IO v5, "Binary").

use std::borrow::Cow;

use bytes::Bytes;
use serde_json::{Value, json};

use crate::error::DecodeError;
use crate::socketio::json::{self, Token, Tokens};
use crate::socketio::packet::Packet;

/// Assembles the packets of one connection, buffering at most `event_bytes_max`. All namespaces
/// share one assembler, because attachments follow their packet immediately.
#[derive(Debug)]
pub struct Assembler {
    /// The limit on a packet's payload and attachments together, in bytes.
    event_bytes_max: usize,
    /// The packet that is waiting for attachments.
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
    /// An event or ack that was received completely but discarded. The sender gets `too_large`, and
    /// the connection stays open (docs/internals/design.md, "P11: bounded").
    TooLarge {
        /// The packet, without its attachments.
        packet: Packet,
        /// The size of payload and attachments, in bytes.
        bytes: usize,
    },
    /// A well-formed event or ack that was rejected. The sender gets the reason, and the connection
    /// stays open.
    Refused {
        /// The packet, without payload and attachments.
        packet: Packet,
        /// The reason.
        error: DecodeError,
    },
}

#[derive(Debug)]
struct Pending {
    /// The packet that announced attachments.
    packet: Packet,
    /// The attachments received so far. Cleared once the packet is too large.
    attachments: Vec<Bytes>,
    /// The number of attachments received.
    received: usize,
    /// Payload and attachments so far, in bytes.
    bytes: usize,
    /// Set if the packet is rejected.
    refused: Option<DecodeError>,
}

impl Assembler {
    /// Creates an assembler. `event_bytes_max` limits a packet's payload and attachments together.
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

    /// Takes a rejected packet, and yields it after its attachments have been received and
    /// discarded.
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

    /// Takes a binary message, and yields the packet if this was its last attachment.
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

    /// Returns the buffered bytes of the incomplete packet, and its number of missing attachments.
    #[must_use]
    pub fn progress(&self) -> Option<(usize, usize)> {
        let pending = self.pending.as_ref()?;
        let missing = pending.packet.attachments() - pending.received;
        Some((pending.bytes.min(self.event_bytes_max), missing))
    }

    /// Whether a packet is waiting for attachments.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Returns the incomplete packet and its attachments so far. Feeding them to an empty assembler
    /// in order reproduces this state. Returns `None` if there is no such packet, or if it is being
    /// discarded.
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

/// Returns the placeholder for attachment `number`.
#[must_use]
pub fn placeholder(number: usize) -> Value {
    json!({ "_placeholder": true, "num": number })
}

/// Returns the attachment number of `value`, if it is a placeholder.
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

/// Checks that every placeholder in `data` names one of `count` attachments. `data` must be
/// well-formed JSON.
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

/// Renumbers the placeholders of `count` attachments to start at `first`, so that the JSON can be
/// embedded in a packet with other attachments.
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
    let text = std::str::from_utf8(json).unwrap_or_default();
    !has_only_usual_placeholders(text, count) && finds_false_placeholder(text, count)
}

/// Whether each `_placeholder` is part of a valid placeholder in the spelling of client libraries.
/// That needs no parser.
fn has_only_usual_placeholders(text: &str, count: usize) -> bool {
    let is_usual = |at: usize| {
        let (before, after) = text.split_at_checked(at)?;
        let Some(rest) = after.strip_prefix("_placeholder") else {
            return Some(true);
        };
        let (number, _) = rest.strip_prefix(r#"":true,"num":"#)?.split_once('}')?;
        Some(before.ends_with("{\"") && number.parse::<usize>().ok()? < count)
    };
    // An escape could hide the name.
    !(text.contains('\\') && text.contains("\\u00"))
        && text
            .match_indices('_')
            .all(|(at, _)| is_usual(at) == Some(true))
}

fn finds_false_placeholder(text: &str, count: usize) -> bool {
    let mut levels = Levels::default();
    Tokens::new(text)
        .filter_map(|token| levels.take(token))
        .any(|closed| closed.is_false_placeholder(count))
}

/// Makes `json` safe to send with `count` attachments by replacing each false placeholder with
/// `null`. Without attachments nothing changes, because clients then ignore placeholders.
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

/// Returns `text` with some of its `containers` replaced.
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

/// Facts about an array or object that are known only at its closing bracket, but that msgpack
/// needs at the opening one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Container {
    /// The number of values and keys.
    pub(crate) item_count: usize,
    /// The attachment number, if the object is a placeholder.
    pub(crate) stands_for: Option<usize>,
    /// See [`has_false_placeholder`].
    is_false_placeholder: bool,
}

/// Describes every array and object of `text`, in the order in which they open.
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
        let index = open.pop().unwrap_or_default();
        if let Some(container) = containers.get_mut(index) {
            container.item_count = closed.item_count;
            container.stands_for = closed.attachment(attachment_count);
            container.is_false_placeholder = closed.is_false_placeholder(attachment_count);
        }
    }
    containers
}

/// Skips the rest of a container, and the descriptions of the containers nested in it.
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

/// The stack of open arrays and objects during a scan of JSON. As in `JSON.parse`, the last
/// duplicate key wins.
#[derive(Debug, Default)]
pub(crate) struct Levels<'a> {
    open: Vec<Level>,
    before: Option<Token<'a>>,
}

impl<'a> Levels<'a> {
    /// Consumes a token. At a closing bracket, returns the container that it closes.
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

    /// Records the start of a value. `scalar` is `Some` for numbers and literals, and `None` for
    /// strings, arrays and objects. A key also passes through here, but is only counted.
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

/// What is known so far about an open array or object.
#[derive(Debug, Default)]
pub(crate) struct Level {
    /// The member whose value comes next.
    member: Member,
    /// The number of values and keys.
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

    /// Returns the attachment number, if this is a placeholder for one of `count` attachments.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quick_check_for_false_placeholders_agrees_with_the_parser() {
        let members = [
            "",
            r#""_placeholder":true,"#,
            r#""_placeholder":1,"#,
            r#""\u005fplaceholder":true,"#,
            r#""num":0,"#,
            r#""num":1,"#,
            r#""num":0.0,"#,
            r#""a_b":"{\"_placeholder","#,
            r#""a":{"_placeholder":true,"num":0},"#,
        ];
        let mut quick = 0;
        for case in 0..members.len().pow(4) {
            let member = |at| members.get(case / members.len().pow(at) % members.len());
            let object: String = (0..4).filter_map(member).copied().collect();
            let text = format!("[{{{}}}]", object.trim_end_matches(','));
            let expected = finds_false_placeholder(&text, 1);
            assert_eq!(
                has_false_placeholder(text.as_bytes(), 1),
                expected,
                "{text}"
            );
            quick += usize::from(text.contains('_') && has_only_usual_placeholders(&text, 1));
        }
        assert!(quick > 100);
    }
}
