//! What the supported client libraries reject or misread, according to their source.
//!
//! An event reaches clients of every library, directly or inside a page of history. A client may
//! therefore publish only what all of them accept, or it could disconnect or block other users.

use std::borrow::Cow;

use crate::socketio::binary;
use crate::socketio::json::{self, Token, Tokens};

/// The most elements in the array of an event, including its name. socket.io-parser 4.2.8 closes
/// the connection at more (`MAX_PAYLOAD_ELEMENTS`).
pub const ELEMENTS_MAX: usize = 100;
/// The most levels of nesting in a packet with attachments. socket.io-parser 4.2.8 closes the
/// connection at more (`MAX_BINARY_DEPTH`).
pub const BINARY_DEPTH_MAX: usize = 100;
/// The most levels of nesting in any packet. SocketIOClient for .NET parses with the default
/// `MaxDepth` of System.Text.Json or Json.NET.
const DEPTH_MAX: usize = 64;
/// The most characters of an integer. python-engineio discards a packet with more (`_safe_int`).
pub(crate) const INTEGER_BYTES_MAX: usize = 100;

/// The names under which libraries report their own events, each with its origin. They are
/// reserved in addition to `args::RESERVED_EVENT_NAMES`, which the Java and Dart clients share.
const RESERVED_NAMES: [(&str, &[&str]); 3] = [
    // `BaseClient.reserved_events`. An event named `*` can pose as any other in a catch-all.
    ("python-socketio", &["__disconnect_final", "*"]),
    // `events` in lib/socket.js. The Dart client has kept `pong` (lib/src/darty.dart).
    (
        "socket.io-client 2",
        &[
            "connect_timeout",
            "connecting",
            "error",
            "ping",
            "pong",
            "reconnect",
            "reconnect_attempt",
            "reconnect_error",
            "reconnect_failed",
            "reconnecting",
        ],
    ),
    // `SocketClientEvent`, which also has `error`, `ping`, `pong` and `reconnect`.
    (
        "the Swift client",
        &["reconnectAttempt", "statusChange", "websocketUpgrade"],
    ),
];
/// The names that rust_socketio reserves in upper and lower case (`Event::from`).
const RESERVED_IN_ANY_CASE: [&str; 3] = ["close", "error", "open"];

/// The elements of an event that are not arguments: the name, the metadata and the offset.
const OTHER_ELEMENTS: usize = 3;
/// The levels of a history page around an event's array.
pub const LEVELS_AROUND_EVENT: usize = 4;
/// The levels of a history page around a sender's data. Member lists have no more.
pub const LEVELS_AROUND_DATA: usize = 5;

/// Why a library could not receive a client's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unportable {
    /// The library would take the event for one of its own.
    #[error("its name is reserved by {0}; choose another name")]
    ReservedName(&'static str),
    /// See [`ELEMENTS_MAX`].
    #[error(
        "it has more than {} arguments, which the JavaScript client rejects; send one array",
        ELEMENTS_MAX - OTHER_ELEMENTS
    )]
    TooManyArguments,
    /// The value has more than this many levels.
    #[error("it is nested more than {0} levels deep, which the .NET client rejects")]
    TooDeep(usize),
    /// python-engineio limits integers. RapidJSON (C++) and `serde_json` reject an overflow.
    #[error(
        "it has an integer of more than {INTEGER_BYTES_MAX} characters or a number beyond 1e308, \
         which the Python or C++ client rejects; send a string"
    )]
    LargeNumber,
    /// org.json throws "Duplicate key" (`JSONObject.putOnce`).
    #[error("it has an object with a repeated key, which the Java client rejects")]
    RepeatedKey,
    /// The C++ client reads `num` without a check, even in a text packet (`from_json`).
    #[error("it has the key _placeholder, which libraries reserve for binary data")]
    Placeholder,
}

/// Checks a well-formed event that has this many attachments.
///
/// # Errors
/// A library could not receive the event.
pub fn check_event(name: &str, event: &[u8], attachments: usize) -> Result<(), Unportable> {
    if let Some(library) = reserved_by(name) {
        return Err(Unportable::ReservedName(library));
    }
    let elements = check_json(event, DEPTH_MAX - LEVELS_AROUND_EVENT, attachments)?;
    match elements.saturating_sub(1) > ELEMENTS_MAX - OTHER_ELEMENTS {
        true => Err(Unportable::TooManyArguments),
        false => Ok(()),
    }
}

/// Checks the well-formed data or status of a room member.
///
/// # Errors
/// A library could not receive a page or an event that has the value.
pub fn check_member_data(data: &[u8]) -> Result<(), Unportable> {
    check_json(data, DEPTH_MAX - LEVELS_AROUND_DATA, 0).map(drop)
}

fn reserved_by(name: &str) -> Option<&'static str> {
    let is_same = |reserved: &&str| reserved.eq_ignore_ascii_case(name);
    match RESERVED_NAMES.iter().find(|it| it.1.contains(&name)) {
        Some((library, _)) => Some(library),
        None => (RESERVED_IN_ANY_CASE.iter().any(is_same)).then_some("rust_socketio"),
    }
}

/// Returns the number of elements, if the value is an array.
fn check_json(value: &[u8], depth_max: usize, attachments: usize) -> Result<usize, Unportable> {
    let text = std::str::from_utf8(value).unwrap_or_default();
    // The keys of the open objects, and where those of each open container begin.
    let (mut keys, mut starts) = (Vec::<Cow<'_, str>>::new(), [0_usize; DEPTH_MAX]);
    let (mut depth, mut elements, mut string) = (0_usize, 0, "");
    let (mut tokens, mut has_placeholder) = (Tokens::new(text), false);
    while let Some(token) = tokens.next() {
        elements += usize::from(depth == 1 && token != Token::Close);
        match token {
            Token::Open(_) => {
                let start = starts.get_mut(depth).filter(|_| depth < depth_max);
                *start.ok_or(Unportable::TooDeep(depth_max))? = keys.len();
                depth += 1;
            }
            Token::Close => {
                depth = depth.saturating_sub(1);
                let start = starts.get(depth).copied().unwrap_or_default();
                let own = keys.get_mut(start..).unwrap_or_default();
                own.sort_unstable();
                if own.windows(2).any(|pair| pair.first() == pair.last()) {
                    return Err(Unportable::RepeatedKey);
                }
                keys.truncate(start);
            }
            Token::Colon => {
                let key = json::string_text(string);
                if key == "_placeholder" {
                    has_placeholder = true;
                    if tokens.clone().next() != Some(Token::Scalar("true")) {
                        return Err(Unportable::Placeholder);
                    }
                }
                keys.push(key);
            }
            Token::String(token) => string = token,
            Token::Scalar(scalar) if is_large_number(scalar) => {
                return Err(Unportable::LargeNumber);
            }
            Token::Scalar(_) => {}
        }
    }
    match has_placeholder && binary::has_false_placeholder(value, attachments) {
        true => Err(Unportable::Placeholder),
        false => Ok(elements),
    }
}

fn is_large_number(scalar: &str) -> bool {
    let is_long = scalar.len() > INTEGER_BYTES_MAX;
    let has_exponent = scalar.contains(['e', 'E']);
    is_long && !has_exponent && !scalar.contains('.')
        || (is_long || has_exponent) && scalar.parse().is_ok_and(f64::is_infinite)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(arguments: &str, attachments: usize) -> Option<Unportable> {
        let event = format!(r#"["e",{arguments}]"#);
        check_event("e", event.as_bytes(), attachments).err()
    }

    #[test]
    fn each_limit_accepts_its_last_value_and_rejects_the_next() {
        let wide = |count| vec!["[0,0]"; count].join(",");
        let deep = |levels| "[".repeat(levels) + &"]".repeat(levels);
        for (last, next, error) in [
            (wide(97), wide(98), Unportable::TooManyArguments),
            (deep(59), deep(60), Unportable::TooDeep(60)),
            ("9".repeat(100), "9".repeat(101), Unportable::LargeNumber),
            ("1e308".into(), "-1E309".into(), Unportable::LargeNumber),
            (
                "9".repeat(308) + ".5",
                "9".repeat(309) + ".5",
                Unportable::LargeNumber,
            ),
        ] {
            assert_eq!([check(&last, 0), check(&next, 0)], [None, Some(error)]);
        }
        assert_eq!(check_member_data(deep(59).as_bytes()), Ok(()));
        let error = Unportable::TooDeep(59);
        assert_eq!(check_member_data(deep(60).as_bytes()), Err(error));
    }

    #[test]
    fn a_key_may_repeat_only_in_different_objects() {
        let valid = r#"{"a":{"a":"a","b":true},"b":[{"a":1},{"a":false}]},{"a":1}"#;
        assert_eq!(check(valid, 0), None);
        for invalid in [r#"{"a":1,"b":{"c":1},"a":2}"#, r#"[{"a":1,"\u0061":1}]"#] {
            assert_eq!(check(invalid, 0), Some(Unportable::RepeatedKey));
        }
    }

    #[test]
    fn the_key_of_placeholders_must_name_an_attachment() {
        let real = r#"{"_placeholder":true,"num":0}"#;
        assert_eq!(check(real, 1), None);
        assert_eq!(check(r#"{"a":"_placeholder"}"#, 0), None);
        for (invalid, attachments) in [
            (real, 0),
            (r#"{"_placeholder":true}"#, 1),
            (r#"{"_placeholder":true,"num":1}"#, 1),
            (r#"{"\u005fplaceholder":"Name"}"#, 0),
        ] {
            let error = check(invalid, attachments);
            assert_eq!(error, Some(Unportable::Placeholder), "{invalid}");
        }
    }

    #[test]
    fn the_names_of_library_events_are_reserved() {
        for name in ["__disconnect_final", "*", "ping", "statusChange", "Close"] {
            assert!(reserved_by(name).is_some(), "{name}");
        }
        for name in ["message", "Ping", "closed"] {
            assert_eq!(reserved_by(name), None);
        }
    }
}
