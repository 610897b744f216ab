//! Conversions for raw JSON text and base64 attachments.

use bytes::Bytes;
use roomcast_proto::engineio::base64;
use serde_json::value::RawValue;

use crate::socketio::Refusal;

/// JSON text, exactly as the sender wrote it.
pub(super) type Raw = Box<RawValue>;

/// Wraps JSON text that was validated on arrival.
pub(super) fn raw(json: String) -> Raw {
    RawValue::from_string(json).unwrap_or_else(|_| RawValue::NULL.to_owned())
}

/// Like [`raw`], but an empty string becomes `None`.
pub(super) fn optional(json: String) -> Option<Raw> {
    (!json.is_empty()).then(|| raw(json))
}

/// Returns the JSON text, or an empty string for `None`.
pub(super) fn into_text(raw: Option<Raw>) -> String {
    raw.map_or_else(String::new, |raw| raw.get().to_owned())
}

/// Decodes attachments from base64.
pub(super) fn decoded(attachments: &[String]) -> Result<Vec<Bytes>, Refusal> {
    let decode = |(index, text): (usize, &String)| {
        base64::decode(text.as_bytes())
            .map_err(|_| Refusal::invalid(format!("attachments[{index}] is not padded base64")))
    };
    attachments.iter().enumerate().map(decode).collect()
}

/// Encodes attachments as base64.
pub(super) fn encoded(attachments: &[Bytes]) -> Vec<String> {
    attachments
        .iter()
        .map(|bytes| base64::encode(bytes))
        .collect()
}

/// Maps an empty string to `None`.
pub(super) fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}
