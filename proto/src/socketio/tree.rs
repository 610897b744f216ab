//! Builds a [`Value`] from untrusted JSON. `Value`'s own `Deserialize` is unfit for two reasons.
//!
//! - A tree can take over a hundred times the memory of its text. [`read`] has a limit.
//! - After [`RESERVED_KEY`], serde_json parses a string as further JSON, which no check of size or
//!   depth has seen. It fails on any other value. This module reads the key as ordinary text.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::json::{self, Bracket, Token, Tokens};
use super::plain::plain;

/// The key with which serde_json marks a `RawValue` internally.
pub const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// The largest [`overhead`] of a tree: about 50,000 values, or 4,000 small objects. Any JSON of
/// 16 KiB fits, and therefore any token, stored `auth` or socket data.
pub const OVERHEAD_BYTES_MAX: usize = 4 << 20;

/// A key or a value has up to 32 bytes, in a container that may be more than half empty.
const ITEM_BYTES: usize = 80;
/// A `Vec` starts with four values.
const ARRAY_BYTES: usize = 128;
/// A `BTreeMap` starts with eleven entries.
const OBJECT_BYTES: usize = 640;

/// Returns an upper bound for the bytes that the tree of `text` takes in addition to its strings.
#[must_use]
pub fn overhead(text: &[u8]) -> usize {
    let bytes = |token| match token {
        Token::Open(Bracket::Object) => ITEM_BYTES + OBJECT_BYTES,
        Token::Open(Bracket::Array) => ITEM_BYTES + ARRAY_BYTES,
        Token::String(_) | Token::Scalar(_) => ITEM_BYTES,
        Token::Close | Token::Colon => 0,
    };
    Tokens::new(&String::from_utf8_lossy(text))
        .map(bytes)
        .fold(0, usize::saturating_add)
}

/// Checks the size of a tree before it is built.
///
/// # Errors
/// The tree would exceed [`OVERHEAD_BYTES_MAX`].
pub fn check_size<E: Error>(text: &[u8]) -> Result<(), E> {
    match overhead(text) <= OVERHEAD_BYTES_MAX {
        true => Ok(()),
        false => Err(E::custom(format_args!(
            "the JSON has too many values; expected: at most {} MiB after parsing",
            OVERHEAD_BYTES_MAX >> 20
        ))),
    }
}

/// Builds the tree of a client's JSON after normalizing it with [`plain`].
///
/// # Errors
/// The text is not valid JSON, or fails [`check_size`].
pub fn read(text: &[u8]) -> serde_json::Result<Value> {
    check_size::<serde_json::Error>(text)?;
    let text = std::str::from_utf8(text).map_err(serde_json::Error::custom)?;
    serde_json::from_str(&plain(text)).map(|Literal(value)| value)
}

/// The deepest JSON that a client accepts. A session's data can have the 128 levels that serde_json
/// reads by default, and a response wraps it in a few more.
pub const CLIENT_DEPTH_MAX: usize = 160;

/// Like [`read`], for a client, which must accept every event that a server delivers.
///
/// # Errors
/// The text is not valid JSON, or is deeper than any packet of a server.
pub fn read_unbounded(text: &[u8]) -> serde_json::Result<Value> {
    let text = plain(std::str::from_utf8(text).map_err(serde_json::Error::custom)?);
    let mut from = serde_json::Deserializer::from_str(&text);
    if !super::shape::is_deeper(text.as_bytes(), CLIENT_DEPTH_MAX) {
        from.disable_recursion_limit();
    }
    let value = literal(&mut from)?;
    from.end().map(|()| value)
}

/// Checks JSON before it is deserialized as a type that may contain a `Value`. No deserializer can
/// make such a `Value` read the reserved key as text.
///
/// # Errors
/// The text has a string under [`RESERVED_KEY`].
pub fn check_keys(text: &str) -> serde_json::Result<()> {
    // An escape could hide the key.
    if !text.contains(RESERVED_KEY) && !text.contains("\\u00") {
        return Ok(());
    }
    let mut before = [Token::Close; 2];
    for token in Tokens::new(text) {
        if let ([Token::String(key), Token::Colon], Token::String(_)) = (before, token)
            && json::string_text(key) == RESERVED_KEY
        {
            return Err(reserved_key_error());
        }
        before = [before[1], token];
    }
    Ok(())
}

/// Like [`check_keys`], for a tree.
///
/// # Errors
/// The tree has a string under [`RESERVED_KEY`].
pub fn check_value_keys(value: &Value) -> serde_json::Result<()> {
    match value {
        _ if value.get(RESERVED_KEY).is_some_and(Value::is_string) => Err(reserved_key_error()),
        Value::Object(members) => members.values().try_for_each(check_value_keys),
        Value::Array(items) => items.iter().try_for_each(check_value_keys),
        _ => Ok(()),
    }
}

fn reserved_key_error() -> serde_json::Error {
    Error::custom(format_args!(
        "the key {RESERVED_KEY} is reserved by serde_json"
    ))
}

/// A tree whose keys are all ordinary text. The caller bounds its size.
#[derive(Debug)]
pub struct Literal(pub Value);

impl<'de> Deserialize<'de> for Literal {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        literal(from).map(Self)
    }
}

/// Reads a field as a [`Literal`], for `#[serde(deserialize_with = "…")]`.
///
/// # Errors
/// Those of the deserializer.
pub fn literal<'de, D: Deserializer<'de>>(from: D) -> Result<Value, D::Error> {
    from.deserialize_any(Builder)
}

struct Builder;

impl<'de> Visitor<'de> for Builder {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        literal(from)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(Literal(item)) = from.next_element()? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut members = Map::new();
        while let Some((key, Literal(value))) = from.next_entry()? {
            members.insert(key, value);
        }
        Ok(Value::Object(members))
    }
}

#[cfg(test)]
mod tests {
    use allocation_counter::measure;
    use serde_json::json;

    use super::*;
    use crate::socketio::plain;

    /// Lists and objects with `count` items of each costly shape.
    fn shapes(count: usize) -> Vec<String> {
        let items = [
            "0",
            r#""a""#,
            "[0]",
            "[[[0]]]",
            r#"{"":0}"#,
            r#"{"":{"":{"":0}}}"#,
        ];
        let containers = |item| {
            let members: Vec<_> = (0..count)
                .map(|key| format!(r#""{key:06}":{item}"#))
                .collect();
            [
                format!("[{}]", vec![item; count].join(",")),
                format!("{{{}}}", members.join(",")),
            ]
        };
        items.into_iter().flat_map(containers).collect()
    }

    #[test]
    fn a_tree_takes_no_more_memory_than_its_estimate() {
        for text in [0, 1, 5, 12, 129, 1025].into_iter().flat_map(shapes) {
            let mut tree = Value::Null;
            let used = measure(|| tree = read(text.as_bytes()).unwrap()).bytes_current;
            assert!(
                used as usize <= text.len() + overhead(text.as_bytes()),
                "{used}: {text}"
            );
            assert_eq!(tree.to_string(), text);
        }
    }

    #[test]
    fn a_tree_above_the_limit_is_never_built() {
        for text in shapes(60_000) {
            let used = measure(|| assert!(read(text.as_bytes()).is_err())).bytes_max;
            assert!(used < 1024, "{used}");
        }
    }

    #[test]
    fn long_strings_and_the_costliest_16_kib_fit() {
        let nested = format!("{}0{}", r#"{"":"#.repeat(99), "}".repeat(99));
        let costliest = format!("[{}]", vec![nested; 34].join(","));
        assert!(costliest.len() > 16 * 1024);
        read(costliest.as_bytes()).unwrap();
        read(json!(["{[,".repeat(300_000)]).to_string().as_bytes()).unwrap();
    }

    #[test]
    fn the_reserved_key_is_text_and_its_string_is_never_parsed() {
        for inner in [json!(-1), json!(0.5), json!([null, true]), json!("[1]")] {
            let value = json!([{ "a": { RESERVED_KEY: inner } }]);
            assert_eq!(check_value_keys(&value).is_err(), inner.is_string());
            for text in [
                value.to_string(),
                format!("{value:#}").replace('$', "\\u0024"),
            ] {
                assert_ne!(
                    text.parse::<Value>().ok().as_ref(),
                    Some(&value),
                    "the control"
                );
                assert_eq!(read(text.as_bytes()).unwrap(), value);
                assert_eq!(check_keys(&text).is_err(), inner.is_string());
                assert!(plain::read::<Value>(text.as_bytes()).is_err());
            }
        }
        check_keys(&json!([RESERVED_KEY, "a", { "a": RESERVED_KEY }]).to_string()).unwrap();
    }
}
