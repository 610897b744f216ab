//! Encodes and parses Socket.IO packets and their attachments.

use bytes::Bytes;
use serde_json::{Value, json};

/// The key that holds a binary argument in a [`Value`], as hexadecimal text.
pub const BINARY: &str = "$binary";

/// A Socket.IO packet without its attachments.
#[derive(Debug, Clone, PartialEq)]
pub struct Packet {
    /// The type digit.
    pub kind: char,
    /// The namespace, with its leading slash.
    pub namespace: String,
    /// Acknowledgement id.
    pub id: Option<u64>,
    /// The payload; null when there is none.
    pub data: Value,
    /// Attachments that follow.
    pub attachment_count: usize,
}

/// The namespace prefix of a packet, which is empty for the main namespace.
pub fn prefix(namespace: &str) -> String {
    match namespace {
        "/" => String::new(),
        other => format!("{other},"),
    }
}

/// Encodes an EVENT as text and attachments. It is a binary event if any argument is binary.
#[must_use]
pub fn event(
    namespace: &str,
    id: Option<u64>,
    name: &str,
    args: &[Value],
) -> (String, Vec<Vec<u8>>) {
    let mut attachments = Vec::new();
    let mut data = vec![json!(name)];
    data.extend(
        args.iter()
            .map(|arg| take_attachment(arg, &mut attachments)),
    );
    let id = id.map(|id| id.to_string()).unwrap_or_default();
    let kind = match attachments.len() {
        0 => "2".to_owned(),
        count => format!("5{count}-"),
    };
    (
        format!("4{kind}{}{id}{}", prefix(namespace), Value::Array(data)),
        attachments,
    )
}

fn take_attachment(arg: &Value, attachments: &mut Vec<Vec<u8>>) -> Value {
    let Some(bytes) = arg.get(BINARY).and_then(Value::as_str).and_then(unhex) else {
        return arg.clone();
    };
    attachments.push(bytes);
    json!({ "_placeholder": true, "num": attachments.len() - 1 })
}

/// Replaces the placeholders in `data` with the attachments, as [`BINARY`] values.
pub fn put_attachments(data: &mut Value, attachments: &[Bytes]) {
    match data {
        Value::Object(map) if map.contains_key("_placeholder") => {
            let num = map
                .get("num")
                .and_then(Value::as_u64)
                .and_then(|num| usize::try_from(num).ok());
            if let Some(bytes) = num.and_then(|num| attachments.get(num)) {
                *data = json!({ BINARY: hex(bytes) });
            }
        }
        Value::Object(map) => map
            .values_mut()
            .for_each(|value| put_attachments(value, attachments)),
        Value::Array(items) => items
            .iter_mut()
            .for_each(|value| put_attachments(value, attachments)),
        _ => {}
    }
}

impl Packet {
    /// Reads the text of an Engine.IO message packet; `None` when it is not Socket.IO.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let rest = text.strip_prefix('4')?;
        let kind = rest
            .chars()
            .next()
            .filter(|kind| ('0'..='6').contains(kind))?;
        let mut rest = rest.get(1..)?;
        let mut attachment_count = 0;
        if matches!(kind, '5' | '6') {
            let (count, after) = rest.split_once('-')?;
            attachment_count = count.parse().ok()?;
            rest = after;
        }
        let mut namespace = "/";
        if rest.starts_with('/') {
            (namespace, rest) = rest.split_once(',').unwrap_or((rest, ""));
        }
        let digits = rest.len() - rest.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let (id, rest) = rest.split_at(digits);
        let id = if id.is_empty() {
            None
        } else {
            Some(id.parse().ok()?)
        };
        let data = if rest.is_empty() {
            Value::Null
        } else {
            serde_json::from_str(rest).ok()?
        };
        Some(Self {
            kind,
            namespace: namespace.to_owned(),
            id,
            data,
            attachment_count,
        })
    }

    /// A string field of an object payload.
    #[must_use]
    pub fn text(&self, pointer: &str) -> Option<&str> {
        self.data.pointer(pointer).and_then(Value::as_str)
    }
}

/// Hexadecimal text of bytes.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    let digit = |nibble: u8| char::from_digit(u32::from(nibble), 16).unwrap_or('0');
    bytes
        .iter()
        .flat_map(|byte| [digit(byte >> 4), digit(byte & 15)])
        .collect()
}

/// Bytes of hexadecimal text.
#[must_use]
pub fn unhex(text: &str) -> Option<Vec<u8>> {
    let digits: Option<Vec<u8>> = text
        .chars()
        .map(|c| c.to_digit(16).and_then(|digit| u8::try_from(digit).ok()))
        .collect();
    let digits = digits.filter(|digits| digits.len() % 2 == 0)?;
    Some(
        digits
            .chunks(2)
            .map(|pair| pair[0] << 4 | pair[1])
            .collect(),
    )
}
