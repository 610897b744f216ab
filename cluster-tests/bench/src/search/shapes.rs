//! Builds JSON values of a given size. Their shapes differ in what a parser makes of each byte.

use std::fmt::Write;

use super::client::Payload;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Shape {
    Text,
    Escapes,
    Objects,
    Numbers,
    /// One object with many keys.
    Keys,
    Deep,
    Binary,
}

pub(super) const SHAPES: [Shape; 7] = [
    Shape::Text,
    Shape::Escapes,
    Shape::Objects,
    Shape::Numbers,
    Shape::Keys,
    Shape::Deep,
    Shape::Binary,
];

/// The nesting of a deep value, which leaves room for its envelope within a client's limit of 60.
pub(super) const DEPTH: usize = 56;

impl Shape {
    /// A value of about `bytes` bytes and `depth` levels at most. Binary data becomes text.
    pub(super) fn json(self, bytes: u64, depth: usize) -> String {
        let bytes = bytes as usize;
        let list = |item: &str| format!("[{}0]", item.repeat(bytes / item.len()));
        match self {
            Self::Text | Self::Binary => format!("\"{}\"", "x".repeat(bytes)),
            Self::Escapes => format!("\"{}\"", "é\\n".repeat(bytes / 4)),
            Self::Objects => list("{\"a\":1},"),
            Self::Numbers => list("1,"),
            Self::Keys => {
                let mut object = "{".to_owned();
                for key in 0..bytes / 10 {
                    let _infallible = write!(object, "\"{key:05}\":0,");
                }
                object + "\"k\":0}"
            }
            Self::Deep => {
                let depth = (depth - 1).min(bytes / 3).max(1);
                list(&format!("{}{},", "[".repeat(depth), "]".repeat(depth)))
            }
        }
    }

    /// An argument of an event or of an acknowledgement.
    pub(super) fn payload(self, bytes: u64) -> Payload {
        match self {
            Self::Binary => Payload {
                json: r#"{"_placeholder":true,"num":0}"#.to_owned(),
                // Base64 makes an attachment a third larger.
                attachment: (bytes as usize * 3).div_ceil(4),
            },
            _ => Payload {
                json: self.json(bytes, DEPTH),
                attachment: 0,
            },
        }
    }
}
