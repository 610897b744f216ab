//! Event payloads whose every byte a receiver can verify.
//!
//! The event `e` carries the publisher, the sequence number, the body length, and a body derived
//! from those values. The body is text or one binary attachment.

use roomcast_testkit::wire::{BINARY, hex};
use serde_json::{Value, json};

use crate::oracle::EventId;

/// The name of every event that the oracle checks.
pub const EVENT: &str = "e";

/// The body of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Body {
    /// This many ASCII characters.
    Text(usize),
    /// One attachment of this many bytes.
    Binary(usize),
}

/// Arguments of the event `id`.
#[must_use]
pub fn arguments(id: EventId, body: Body) -> Vec<Value> {
    let (length, body) = match body {
        Body::Text(length) => (length, json!(text(id, length))),
        Body::Binary(length) => (length, json!({ BINARY: hex(&bytes(id, length)) })),
    };
    vec![json!(id.publisher), json!(id.seq), json!(length), body]
}

/// Verifies the arguments and returns the event's id, or `None` if any byte is wrong.
#[must_use]
pub fn check(arguments: &[Value]) -> Option<EventId> {
    let [publisher, seq, length, body] = arguments else {
        return None;
    };
    let number = |value: &Value| u32::try_from(value.as_u64()?).ok();
    let id = EventId {
        publisher: number(publisher)?,
        seq: number(seq)?,
    };
    let length = usize::try_from(length.as_u64()?).ok()?;
    let intact = match body {
        Value::String(body) => *body == text(id, length),
        body => body.get(BINARY)?.as_str()? == hex(&bytes(id, length)),
    };
    intact.then_some(id)
}

fn letter(id: EventId) -> u8 {
    b'a' + u8::try_from((id.publisher * 7 + id.seq) % 26).unwrap_or(0)
}

fn text(id: EventId, length: usize) -> String {
    char::from(letter(id)).to_string().repeat(length)
}

/// A binary body. It contains all byte values, so that it cannot be mistaken for text.
fn bytes(id: EventId, length: usize) -> Vec<u8> {
    let mut byte = letter(id);
    let mut step = || {
        byte = byte.wrapping_mul(5).wrapping_add(131);
        byte
    };
    (0..length).map(|_| step()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_read_back_and_any_change_is_seen() {
        let id = EventId {
            publisher: 3,
            seq: 77,
        };
        for body in [
            Body::Text(0),
            Body::Text(40),
            Body::Binary(0),
            Body::Binary(300),
        ] {
            let good = arguments(id, body);
            assert_eq!(check(&good), Some(id), "{body:?}");
            let mut other = good.clone();
            other[1] = json!(78);
            assert_ne!(check(&other), Some(id), "{body:?}");
            assert_eq!(check(&good[..3]), None);
        }
        assert_eq!(check(&[json!(3), json!(77), json!(3), json!("zzx")]), None);
    }
}
