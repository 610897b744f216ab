//! Normalizes a client's JSON for strict readers. Payloads are carried unchanged and may contain
//! values that `serde_json` rejects. This module converts them as JavaScript would, instead of
//! failing.

use std::borrow::Cow;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::json::{self, Token, Tokens};
use super::libraries::INTEGER_BYTES_MAX;
use super::mark::Mark;
use super::tree;

/// Deserializes a client's JSON after normalizing it with [`plain`]. `T` must bound its own size.
/// For a `Value`, use [`tree::read`].
///
/// # Errors
/// If the text is not valid JSON, fails [`tree::check_keys`] or does not match `T`.
pub fn read<T: DeserializeOwned>(text: &[u8]) -> serde_json::Result<T> {
    tree::check_keys(&String::from_utf8_lossy(text))?;
    match std::str::from_utf8(text) {
        Ok(text) => serde_json::from_str(&plain(text)),
        // Let serde_json report the position of the error.
        Err(_) => serde_json::from_slice(text),
    }
}

/// Normalizes well-formed JSON so that any reader accepts it.
///
/// A lone surrogate, as in text cut in the middle of an emoji, becomes U+FFFD. A number too large
/// for JavaScript becomes `null`. A member that was `undefined` is removed.
#[must_use]
pub fn plain(text: &str) -> Cow<'_, str> {
    match without_undefined(text) {
        Cow::Borrowed(text) => rewritten(text, readable),
        Cow::Owned(text) => rewritten(&text, readable).into_owned().into(),
    }
}

/// Rewrites JSON as [`plain`] does, and without whitespace and needless escapes. Unlike a
/// `serde_json::Value`, the result keeps every digit of its numbers. Returns `None` if the text is
/// not JSON, or is nested too deeply for `serde_json`.
#[must_use]
pub fn compact(text: &[u8]) -> Option<Box<RawValue>> {
    const DEPTH_MAX: usize = 127;

    let text = std::str::from_utf8(text).ok()?;
    json::check(text, DEPTH_MAX).ok()?;
    let text = plain(text);
    let (mut written, mut tokens) = (String::with_capacity(text.len()), Tokens::new(&text));
    let mut rest = tokens.rest();
    while let Some(token) = tokens.next() {
        let read = rest
            .get(..rest.len() - tokens.rest().len())?
            .trim_ascii_start();
        rest = tokens.rest();
        if read.starts_with(',') {
            written.push(',');
        }
        let read = read.trim_start_matches(',').trim_ascii_start();
        let is_kept = match token {
            Token::String(string) => !string.contains('\\'),
            _ => read.len() <= INTEGER_BYTES_MAX,
        };
        match is_kept {
            true => written.push_str(read),
            false => written.push_str(&read.parse::<serde_json::Value>().ok()?.to_string()),
        }
    }
    RawValue::from_string(written).ok()
}

/// Replaces each lone surrogate with U+FFFD. JavaScript writes one for a text that was cut within
/// an emoji, and the C++ and Rust clients discard the whole packet.
#[must_use]
pub fn without_lone_surrogates(json: Bytes) -> Bytes {
    let text = std::str::from_utf8(&json).unwrap_or_default();
    if !text.contains("\\u") {
        return json;
    }
    let in_strings = |token: Token<'_>| match token {
        Token::String(_) => readable(token),
        _ => None,
    };
    match rewritten(text, in_strings) {
        Cow::Owned(text) => text.into(),
        Cow::Borrowed(_) => json,
    }
}

/// Removes the members that were `undefined`, as `JSON.stringify` does.
#[must_use]
pub fn without_undefined(text: &str) -> Cow<'_, str> {
    if !text.contains(Mark::Undefined.text()) {
        return text.into();
    }
    let (mut kept, mut copied) = (String::with_capacity(text.len()), 0);
    let (mut name_start, mut is_member) = (0, false);
    let mut tokens = Tokens::new(text);
    while let Some(token) = tokens.next() {
        let end = text.len() - tokens.rest().len();
        match token {
            Token::String(string) if !is_member => name_start = end - string.len(),
            Token::Scalar("null")
                if is_member && Mark::after(tokens.rest()) == Some(Mark::Undefined) =>
            {
                kept.push_str(text.get(copied..name_start).unwrap_or_default());
                copied = end + Mark::Undefined.text().len();
                // Also remove one comma: the preceding one, or the following one for a first
                // member.
                let rest = text.get(copied..).unwrap_or_default();
                let after = rest.trim_start_matches(json::SPACES);
                let before = kept.trim_end_matches(json::SPACES).strip_suffix(',');
                if let Some(before) = before.map(str::len) {
                    kept.truncate(before);
                } else if let Some(after) = after.strip_prefix(',') {
                    copied = text.len() - after.len();
                }
            }
            _ => {}
        }
        is_member = token == Token::Colon;
    }
    kept.push_str(text.get(copied..).unwrap_or_default());
    kept.into()
}

/// Replaces Python's `NaN` and `Infinity` with `null`, as JavaScript writes them. Returns `None` if
/// the text has none, even if it is otherwise malformed.
pub(crate) fn without_nan(text: &str) -> Option<String> {
    match rewritten(text, finite) {
        Cow::Borrowed(_) => None,
        Cow::Owned(text) => Some(text),
    }
}

/// Returns the text with some of its tokens replaced.
fn rewritten(text: &str, replace: impl Fn(Token<'_>) -> Option<Cow<'static, str>>) -> Cow<'_, str> {
    let (mut written, mut copied) = (String::new(), 0);
    let mut tokens = Tokens::new(text);
    while let Some(token) = tokens.next() {
        if let (Some(new), Token::String(old) | Token::Scalar(old)) = (replace(token), token) {
            let end = text.len() - tokens.rest().len();
            written.push_str(text.get(copied..end - old.len()).unwrap_or_default());
            written.push_str(&new);
            copied = end;
        }
    }
    if copied == 0 {
        return text.into();
    }
    written.push_str(text.get(copied..).unwrap_or_default());
    written.into()
}

/// Returns the replacement for a token that `serde_json` rejects.
fn readable(token: Token<'_>) -> Option<Cow<'static, str>> {
    match token {
        Token::String(string) if json::has_lone_surrogate(string) => {
            let text = serde_json::Value::from(json::string_text(string));
            Some(text.to_string().into())
        }
        _ => finite(token),
    }
}

/// Returns the replacement for a number that is not finite or overflows.
fn finite(token: Token<'_>) -> Option<Cow<'static, str>> {
    let Token::Scalar(scalar) = token else {
        return None;
    };
    let is_none = match scalar {
        "NaN" | "Infinity" | "-Infinity" => true,
        number if number.ends_with(|last: char| last.is_ascii_digit()) => {
            number.parse().is_ok_and(f64::is_infinite)
        }
        _ => false,
    };
    is_none.then_some("null".into())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn json_that_strict_parsers_reject_is_read_as_in_javascript() {
        for (text, expected) in [
            (
                r#"{"name":"Ada \ud83c"}"#,
                json!({ "name": "Ada \u{fffd}" }),
            ),
            (
                r#"{"\udf89":"\ud83c\udf89\n"}"#,
                json!({ "\u{fffd}": "🎉\n" }),
            ),
            (r#"["\ud83c\ud83c\udf89"]"#, json!(["\u{fffd}🎉"])),
            (r#"["\\ud83c"]"#, json!(["\\ud83c"])),
            (r#"[1e999,-1e999,1e3]"#, json!([null, null, 1000.0])),
            (r#" {"a": [1, "x"]} "#, json!({ "a": [1, "x"] })),
        ] {
            assert_eq!(read::<Value>(text.as_bytes()).unwrap(), expected, "{text}");
        }
        let long = format!("[{}]", "9".repeat(400));
        assert_eq!(read::<Value>(long.as_bytes()).unwrap(), json!([null]));
        assert!(read::<Value>(b"{\"a\":1").is_err());
        assert!(read::<Value>(b"\"\xff\"").is_err());
    }

    #[test]
    fn compact_text_keeps_its_digits() {
        let long = format!("1{}", "0".repeat(100));
        let deep = format!("{}{}", "[".repeat(128), "]".repeat(128));
        for (text, expected) in [
            (
                " [ 25000000000000000001 ,\n1.10 ] ",
                Some("[25000000000000000001,1.10]"),
            ),
            (
                r#"{ "\u0061" : ", \"" , "b": [{}, 1e999] }"#,
                Some(r#"{"a":", \"","b":[{},null]}"#),
            ),
            (r#""\ud83c""#, Some("\"\u{fffd}\"")),
            (&long, Some("1e+100")),
            (&deep, None),
            ("1 2", None),
            ("", None),
        ] {
            assert_eq!(
                compact(text.as_bytes()).as_deref().map(RawValue::get),
                expected
            );
        }
    }

    #[test]
    fn members_that_were_undefined_are_left_out_and_elements_are_null() {
        let mark = Mark::Undefined.text();
        for (text, expected) in [
            ("{\"a\":null?}", "{}"),
            ("{\"a\":null?,\"b\":1}", "{\"b\":1}"),
            ("{\"a\":1,\"b\":null?}", "{\"a\":1}"),
            ("{\"a\":1,\"b\":null?,\"c\":2}", "{\"a\":1,\"c\":2}"),
            ("{\"a\":null?,\"b\":null?,\"c\":null}", "{\"c\":null}"),
            (
                "{\"a\":{\"b\":null?},\"c\":[{\"d\":null?}]}",
                "{\"a\":{},\"c\":[{}]}",
            ),
        ] {
            assert_eq!(without_undefined(&text.replace('?', mark)), expected);
        }
        let element = format!("[null{mark},\"a:\",null{mark}]");
        assert_eq!(
            read::<Value>(element.as_bytes()).unwrap(),
            json!([null, "a:", null])
        );
    }

    #[test]
    fn nan_and_infinity_become_null_except_in_strings() {
        let mended = without_nan(r#"["NaN",NaN,{"a":-Infinity,"b":Infinity},1.50,"\ud83c"]"#);
        let expected = r#"["NaN",null,{"a":null,"b":null},1.50,"\ud83c"]"#;
        assert_eq!(mended.as_deref(), Some(expected));
        assert_eq!(without_nan(r#"["NaN", true, 1"#), None);
    }
}
