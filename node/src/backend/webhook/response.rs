//! Parses the body of a webhook response.
//!
//! Many frameworks respond with a bare receipt, such as `OK`, `null` or `{"ok":true}`. A receipt
//! counts as an empty response, so it never rejects a client.

use roomcast_proto::socketio::plain;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Some editors add this to a source file, and the application then prints it before its output.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The keys and values of an object that only confirms receipt.
const RECEIPT_NAMES: [&str; 6] = ["ok", "success", "received", "status", "message", "result"];
const RECEIPT_VALUES: [&str; 4] = ["ok", "success", "received", "accepted"];

/// A parsed response body.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ResponseBody<T> {
    /// The expected contents. An empty body yields the default.
    Contents(T),
    /// A body without contents, which only confirms that the request arrived.
    Receipt,
}

/// Parses a response body. Contents are always an object, so a body without a brace has none.
///
/// # Errors
/// The body seems to have contents but cannot be parsed. It is not ignored, because it might be a
/// rejection.
pub(super) fn read<T: DeserializeOwned + Default>(body: &[u8]) -> Result<ResponseBody<T>, String> {
    let body = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body);
    let body = body.trim_ascii();
    if body.is_empty() || body == b"null" {
        return Ok(ResponseBody::Contents(T::default()));
    }
    if body == b"false" {
        return Err("the response is false, which may mean a rejection".to_owned());
    }
    if !body.contains(&b'{') {
        return Ok(ResponseBody::Receipt);
    }
    match serde_json::from_slice(body).or_else(|_| plain::read(body)) {
        Ok(contents) => Ok(ResponseBody::Contents(contents)),
        Err(_) if is_receipt(body) => Ok(ResponseBody::Receipt),
        Err(error) => Err(error.to_string()),
    }
}

fn is_receipt(body: &[u8]) -> bool {
    let Ok(Value::Object(said)) = serde_json::from_slice(body) else {
        return false;
    };
    said.iter().all(|(name, value)| {
        let is_good = match value {
            Value::Bool(good) => *good,
            Value::String(text) => RECEIPT_VALUES.contains(&text.to_lowercase().as_str()),
            _ => value.is_null(),
        };
        is_good && RECEIPT_NAMES.contains(&name.as_str())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::webhook::message::{ConnectResponse, EventResponse};

    /// Frameworks send these bodies when a handler returns nothing or only reports success.
    #[test]
    fn an_empty_response_is_valid() {
        for nothing in ["", " \n", "null", "\u{feff}null", "{}", "\u{feff}{}"] {
            let said = read::<ConnectResponse>(nothing.as_bytes()).unwrap();
            assert!(matches!(said, ResponseBody::Contents(_)), "{nothing:?}");
        }
        for receipt in [
            "OK",
            "\"OK\"",
            "[]",
            "true",
            "1",
            "Créé",
            "<html><body>It works!</body></html>",
            r#"{"ok":true}"#,
            r#"{"received":true}"#,
            r#"{"status":"OK","message":null}"#,
        ] {
            for said in [
                read::<ConnectResponse>(receipt.as_bytes())
                    .map(|said| matches!(said, ResponseBody::Receipt)),
                read::<EventResponse>(receipt.as_bytes())
                    .map(|said| matches!(said, ResponseBody::Receipt)),
            ] {
                assert_eq!(said, Ok(true), "{receipt:?}");
            }
        }
    }

    #[test]
    fn what_may_be_a_refusal_is_not_taken_for_nothing() {
        for odd in [
            "false",
            r#"{"ok":false}"#,
            r#"{"success":true,"banned":true}"#,
            r#"{"status":"error"}"#,
            r#"{"rejekt":{"message":"no"}}"#,
            r#"{"reject":true}"#,
            r#"<b>Warning</b>: x in y.php {"reject":{"message":"no"}}"#,
            r#"{"reject":{"message":"no""#,
        ] {
            assert!(read::<ConnectResponse>(odd.as_bytes()).is_err(), "{odd}");
        }
    }
}
