//! Translates the packets in which Socket.IO 2 differs from later versions: a client's CONNECT and
//! the server's response to it. Events and acknowledgements are the same.

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::engineio::handshake::{QUERY_PARAMETERS_MAX, unescape};
use crate::error::DecodeError;
use crate::socketio::{Limits, Packet, decode, encode, tree};

/// Translates a client's text message. The query of a CONNECT becomes its `auth`, so `0/chat?a=b,`
/// becomes `0/chat,{"a":"b"}`. Other messages are returned unchanged.
///
/// Values are strings, except that `1` and `0` are booleans for Roomcast's own switches.
///
/// # Errors
/// The query has more than [`QUERY_PARAMETERS_MAX`] parameters.
pub fn request(message: Bytes) -> Result<Bytes, DecodeError> {
    let Some((head, query)) = split_query(&message) else {
        return Ok(message);
    };
    let mut auth = Map::new();
    for (index, pair) in query.split('&').filter(|pair| !pair.is_empty()).enumerate() {
        if index >= QUERY_PARAMETERS_MAX {
            return Err(DecodeError::TooManyArguments {
                max: QUERY_PARAMETERS_MAX,
            });
        }
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        auth.insert(unescape(key), unescape(value).into());
    }
    let end = auth.contains_key("subscriber").then_some("end");
    for switch in ["meta", "recovery"].into_iter().chain(end) {
        if let Some(value) = auth.get_mut(switch)
            && let Some(digit @ ("0" | "1")) = value.as_str()
        {
            *value = Value::Bool(digit == "1");
        }
    }
    Ok(format!("{head},{}", Value::Object(auth)).into())
}

fn split_query(message: &[u8]) -> Option<(&str, &str)> {
    if !message.starts_with(b"0/") {
        return None;
    }
    let (head, query) = std::str::from_utf8(message).ok()?.split_once('?')?;
    (!head.contains(',')).then(|| (head, query.strip_suffix(',').unwrap_or(query)))
}

/// Translates the server's response to a CONNECT, given as an Engine.IO packet. A CONNECT loses its
/// payload. A CONNECT_ERROR carries `data || message`, as in the Node.js server.
#[must_use]
pub fn response(text: Bytes) -> Bytes {
    match decode(text.slice(text.len().min(1)..), &Limits::CLIENT) {
        Ok(Packet::Connect { namespace, .. }) => encode::connect_request(&namespace, None),
        Ok(Packet::ConnectError { namespace, data }) => {
            let data = error_payload(&data).unwrap_or(data);
            encode::packet(&Packet::ConnectError { namespace, data })
        }
        _ => text,
    }
}

/// The client's parser throws on a number or a boolean, so the message replaces those too.
fn error_payload(error: &[u8]) -> Option<Bytes> {
    let error = tree::read(error).ok()?;
    let payload = match error.get("data") {
        Some(data @ (Value::Object(_) | Value::Array(_))) => data,
        Some(data @ Value::String(text)) if !text.is_empty() => data,
        _ => error.get("message")?,
    };
    Some(payload.to_string().into())
}
