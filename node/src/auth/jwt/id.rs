//! Reads the names and IDs in a token or a key. Unlike `spelling`, it gets parsed numbers, which
//! may have been rounded.

use roomcast_proto::socketio::tree::Literal;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// 2^53. From here on, parsing rounds a floating-point number, so two IDs could become one.
const EXACT_END: f64 = 9_007_199_254_740_992.0;

/// Returns a string or a number as text: `"42"`, `42` and `42.0` are the same name.
pub(crate) fn name(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if number.is_f64() => {
            let exact = number.as_f64().filter(|number| number.abs() < EXACT_END);
            exact.map(|number| number.to_string())
        }
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// Like [`name`], but a number must be whole.
pub(crate) fn read(value: &Value) -> Option<String> {
    name(value).filter(|text| value.is_string() || !text.contains('.'))
}

/// Deserializes an ID. `null` counts as absent.
pub(crate) fn optional<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let value = Option::<Literal>::deserialize(from)?;
    let invalid = || D::Error::custom("expected a string or a 64-bit integer");
    value
        .map(|Literal(value)| read(&value).ok_or_else(invalid))
        .transpose()
}
