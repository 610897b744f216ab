//! Parses the body of a webhook response.
//!
//! Many frameworks respond with a bare receipt, such as `OK`, `null` or `{"ok":true}`. A receipt
//! counts as an empty response. Neither admits a client, because an early return and a catch-all
//! route respond like that too.

use roomcast_platform::printable;
use roomcast_proto::socketio::{plain, tree};
use roomcast_types::limits;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::parse_limits;

/// Some editors add this to a source file, and the application then prints it before its output.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The texts that confirm receipt inside an object, where a number may be an error code.
const RECEIPT_VALUES: [&str; 4] = ["ok", "success", "received", "accepted"];
/// The longest text that can be a receipt.
const PHRASE_BYTES_MAX: usize = 64;

/// The contents of a kind of response.
pub(super) trait Contents: DeserializeOwned + Default {
    /// Checks that the response says everything that its request needs.
    fn check(&self) -> Result<(), &'static str> {
        Ok(())
    }
}

/// A parsed response body.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ResponseBody<T> {
    /// The expected contents. An empty body yields the default.
    Contents(T),
    /// A body without contents, which only confirms that the request arrived.
    Receipt,
}

/// Parses a response body. Contents are always an object.
///
/// # Errors
/// The body is neither valid contents nor a receipt, or it lacks a decision. It might be a
/// rejection or an error page.
pub(super) fn read<T: Contents>(body: &[u8]) -> Result<ResponseBody<T>, String> {
    let body = parse::<T>(body)?;
    match &body {
        ResponseBody::Contents(contents) => contents.check()?,
        ResponseBody::Receipt => T::default().check()?,
    }
    Ok(body)
}

fn parse<T: Contents>(body: &[u8]) -> Result<ResponseBody<T>, String> {
    let body = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body);
    let body = body.trim_ascii();
    if body.is_empty() || body == b"null" {
        return Ok(ResponseBody::Contents(T::default()));
    }
    if !body.starts_with(b"{") {
        return match is_phrase(body) || is_empty_array(body) {
            true => Ok(ResponseBody::Receipt),
            false => Err("the body is neither a JSON object nor a receipt such as OK".to_owned()),
        };
    }
    parse_limits::check_json(body, limits::REQUEST_ITEMS_MAX)?;
    match serde_json::from_slice(body).or_else(|_| plain::read(body)) {
        Ok(contents) => Ok(ResponseBody::Contents(contents)),
        Err(_) if is_receipt_object(body) => Ok(ResponseBody::Receipt),
        Err(error) => Err(printable::shortened(error.to_string().into()).into_owned()),
    }
}

/// PHP encodes an empty object as an empty array.
fn is_empty_array(body: &[u8]) -> bool {
    matches!(tree::read(body), Ok(Value::Array(items)) if items.is_empty())
}

/// Whether a body is one short line without markup, unlike an error page.
fn is_phrase(body: &[u8]) -> bool {
    body.len() <= PHRASE_BYTES_MAX
        && !body.eq_ignore_ascii_case(b"false")
        && !body
            .iter()
            .any(|byte| byte.is_ascii_control() || b"<[{".contains(byte))
}

/// An object that may only confirm receipt.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ReceiptObject {
    ok: Value,
    success: Value,
    received: Value,
    status: Value,
    message: Value,
    result: Value,
    #[serde(rename = "error")]
    _error: (),
}

impl ReceiptObject {
    /// Whether a field reports success, and no field reports anything else.
    fn confirms(self) -> bool {
        let all = [
            self.ok,
            self.success,
            self.received,
            self.status,
            self.message,
            self.result,
        ];
        let mut given = all.iter().filter(|value| !value.is_null()).peekable();
        given.peek().is_some()
            && given.all(|value| match value {
                Value::String(text) => RECEIPT_VALUES.contains(&text.to_lowercase().as_str()),
                _ => value.as_bool() == Some(true),
            })
    }
}

fn is_receipt_object(body: &[u8]) -> bool {
    tree::check_size::<serde_json::Error>(body).is_ok()
        && plain::read(body).is_ok_and(ReceiptObject::confirms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::webhook::message::{ConnectResponse, EventResponse};

    /// Frameworks send these bodies when a handler returns nothing or only reports success.
    #[test]
    fn an_empty_response_completes_an_event_but_admits_no_client() {
        for nothing in ["", " \n", "null", "\u{feff}null", "{}", "\u{feff}{}"] {
            assert!(read::<ConnectResponse>(nothing.as_bytes()).is_err());
            let said = read::<EventResponse>(nothing.as_bytes()).unwrap();
            assert!(matches!(said, ResponseBody::Contents(_)), "{nothing:?}");
        }
        for receipt in [
            "OK",
            "\"OK\"",
            "[]",
            "true",
            "1",
            "Created",
            "No Content",
            "[ ]",
            r#"{"ok":true,"error":null}"#,
            r#"{"ok":true}"#,
            r#"{"received":true}"#,
            r#"{"status":"OK","message":null}"#,
        ] {
            assert!(read::<ConnectResponse>(receipt.as_bytes()).is_err());
            let said = read::<EventResponse>(receipt.as_bytes()).unwrap();
            assert!(matches!(said, ResponseBody::Receipt), "{receipt:?}");
        }
    }

    #[test]
    fn a_possible_rejection_is_not_parsed_as_an_empty_response() {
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

    #[test]
    fn an_error_page_is_not_a_valid_response() {
        for page in [
            "<b>Fatal error</b>: timeout",
            "Traceback:\n  File hook.py",
            r#"["error",{"code":500}]"#,
            r#"["denied"]"#,
            r#"{"ok":null}"#,
            r#"{"ok":false,"ok":true}"#,
            r#"{"error":{}}"#,
            r#"{"error":"down"}"#,
            r#"{"identity":false}"#,
            r#"{"reject":{"message":"no"},"reject":null}"#,
            "False",
            "[",
        ] {
            assert!(read::<ConnectResponse>(page.as_bytes()).is_err(), "{page}");
            assert!(read::<EventResponse>(page.as_bytes()).is_err(), "{page}");
        }
    }

    #[test]
    fn all_lists_of_a_response_share_one_budget() {
        let list = |item: &str, count| format!("[{}]", vec![item; count].join(","));
        let read = |operation: &str, count| {
            let body = format!(r#"{{"operations":{}}}"#, list(operation, count));
            assert!(body.len() < limits::WEBHOOK_ANSWER_BYTES_MAX);
            read::<EventResponse>(body.as_bytes()).map(drop)
        };
        let join = format!(r#"{{"join":{}}}"#, list("1", 1000));
        for (operation, fitting, excess) in [("{}", 10_000, 300_000), (&join, 200, 300)] {
            read(operation, fitting).unwrap();
            assert!(read(operation, excess).unwrap_err().contains("items"));
        }
        let emit = |args| format!(r#"{{"emit":{{"event":"e","args":{args}}}}}"#);
        read(&emit(list(&list("1", 400_000), 1)), 1).unwrap();
        let error = read(&emit(list("1", 400_000)), 1).unwrap_err();
        assert!(error.contains("4096 arguments"), "{error}");
        let error = read(&format!("{:?}", "x".repeat(100_000)), 1).unwrap_err();
        assert!(error.len() <= limits::ERROR_MESSAGE_BYTES_MAX);
    }

    #[test]
    fn only_an_identity_or_accept_admits_a_client() {
        for text in [r#"{"identity":"ann"}"#, r#"{"accept":true}"#] {
            assert!(read::<ConnectResponse>(text.as_bytes()).is_ok(), "{text}");
        }
        for text in [
            "Unauthorized",
            r#"{"identity":""}"#,
            r#"{"identity":null,"data":{"name":"Ann"}}"#,
            r#"{"recovery":"off"}"#,
            r#"{"accept":false}"#,
            r#"{"accept":false,"identity":"ann"}"#,
        ] {
            assert!(read::<ConnectResponse>(text.as_bytes()).is_err(), "{text}");
        }
    }
}
