//! Splits, checks and builds the JSON array of an event or ack, without parsing its values.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::error::DecodeError;
use crate::socketio::json::{self, Bracket, Token, Tokens};
use crate::socketio::mark::Mark;

/// The most elements that [`split`] returns, so that one megabyte of `1,1,1` cannot take forty
/// megabytes of memory.
pub const ARGUMENTS_MAX: usize = 4096;

/// Names that neither side may emit. (Socket.IO v5; socket.io-parser, `RESERVED_EVENTS`.)
pub const RESERVED_EVENT_NAMES: [&str; 6] = [
    "connect",
    "connect_error",
    "disconnect",
    "disconnecting",
    "newListener",
    "removeListener",
];

/// Splits a JSON array into its top-level elements. Each shares the memory of `array` and keeps the
/// mark that records its original JavaScript type.
///
/// # Errors
/// [`DecodeError::NotUtf8`], [`DecodeError::Json`] (also for JSON that is not an array),
/// [`DecodeError::TooManyArguments`].
pub fn split(array: &Bytes) -> Result<Vec<Bytes>, DecodeError> {
    let text = std::str::from_utf8(array).map_err(|_| DecodeError::NotUtf8)?;
    let mut elements = Elements {
        array,
        text,
        found: Vec::new(),
        overflow: false,
    };
    let mut json = serde_json::Deserializer::from_str(text);
    let outcome = json
        .deserialize_seq(&mut elements)
        .and_then(|()| json.end());
    match outcome {
        Ok(()) => Ok(elements.found),
        Err(_) if elements.overflow => Err(DecodeError::TooManyArguments { max: ARGUMENTS_MAX }),
        Err(error) => Err(json::malformed(&error)),
    }
}

/// Returns the event's name: the first element's text, or its digits if it is a number. `array`
/// must be well formed, as a decoded packet's data is.
///
/// # Errors
/// [`DecodeError::EventName`], [`DecodeError::ReservedEventName`], [`DecodeError::NotUtf8`].
pub fn event_name(array: &Bytes) -> Result<String, DecodeError> {
    let text = std::str::from_utf8(array).map_err(|_| DecodeError::NotUtf8)?;
    name_of(text).map(|name| name.into_owned())
}

/// Splits an event into its name, as [`event_name`] reads it, and a JSON array of its arguments.
/// `array` must be well formed, as a decoded packet's data is.
///
/// # Errors
/// Those of [`event_name`].
pub fn named(array: &Bytes) -> Result<(String, Bytes), DecodeError> {
    let text = std::str::from_utf8(array).map_err(|_| DecodeError::NotUtf8)?;
    let name = name_of(text)?.into_owned();
    let mut tokens = Tokens::new(text);
    // Skip the bracket and the name.
    tokens.by_ref().take(2).for_each(drop);
    Ok((name, after_name(tokens.rest())))
}

/// Checks an event and splits it into the raw JSON of its name and a JSON array of its arguments.
/// The number of arguments is not limited.
///
/// # Errors
/// Those of [`check_array`], and [`DecodeError::EventName`].
pub fn apart(array: &Bytes) -> Result<(Bytes, Bytes), DecodeError> {
    let array = check_array(array, usize::MAX)?;
    let text = std::str::from_utf8(&array).map_err(|_| DecodeError::NotUtf8)?;
    let mut tokens = Tokens::new(text);
    match tokens.by_ref().nth(1) {
        Some(Token::String(name) | Token::Scalar(name)) => {
            let name = array.slice_ref(name.as_bytes());
            Ok((name, after_name(tokens.rest())))
        }
        _ => Err(DecodeError::EventName),
    }
}

/// Builds a JSON array from the text that follows an event's name.
fn after_name(rest: &str) -> Bytes {
    let rest = rest.trim_start_matches(json::SPACES);
    let rest = rest.strip_prefix(',').unwrap_or(rest);
    let mut arguments = BytesMut::with_capacity(rest.len() + 1);
    arguments.put_u8(b'[');
    arguments.put_slice(rest.as_bytes());
    arguments.freeze()
}

/// Builds an event from a name and an unchecked JSON array of arguments. An empty string means no
/// arguments.
///
/// # Errors
/// Those of [`check_event`].
pub fn with_name(name: &str, arguments: &str, json_depth_max: usize) -> Result<Bytes, DecodeError> {
    let arguments = arguments.trim_matches(json::SPACES);
    let inner = match arguments {
        "" => "]",
        _ => arguments
            .strip_prefix('[')
            .ok_or(DecodeError::PayloadKind {
                expected: "an array",
            })?
            .trim_start_matches(json::SPACES),
    };
    let comma = if inner == "]" { "" } else { "," };
    // If the event is well formed, so are the arguments on their own.
    let event = format!("[{}{comma}{inner}", serde_json::Value::from(name));
    check_event(&event.into(), json_depth_max)
}

/// Checks an event that did not come through [`crate::socketio::decode()`]: a JSON array, first a
/// name that is not reserved. Returns it without whitespace around it.
///
/// # Errors
/// Those of [`crate::socketio::decode()`] for an event's payload.
pub fn check_event(array: &Bytes, json_depth_max: usize) -> Result<Bytes, DecodeError> {
    let array = check_array(array, json_depth_max)?;
    event_name(&array)?;
    Ok(array)
}

/// Checks that the input is a JSON array, and returns it without surrounding whitespace.
///
/// # Errors
/// Those of [`crate::socketio::decode()`] for an ack's payload.
pub fn check_array(array: &Bytes, json_depth_max: usize) -> Result<Bytes, DecodeError> {
    let text = std::str::from_utf8(array).map_err(|_| DecodeError::NotUtf8)?;
    let text = json::check(text.trim_start_matches(json::SPACES), json_depth_max)?;
    if !text.starts_with('[') {
        return Err(DecodeError::PayloadKind {
            expected: "an array",
        });
    }
    Ok(array.slice_ref(text.as_bytes()))
}

/// Joins JSON values into a JSON array.
#[must_use]
pub fn join(elements: &[Bytes]) -> Bytes {
    let length: usize = elements.iter().map(|element| element.len() + 1).sum();
    let mut array = BytesMut::with_capacity(length + 2);
    array.put_u8(b'[');
    for (index, element) in elements.iter().enumerate() {
        if index > 0 {
            array.put_u8(b',');
        }
        array.put_slice(element);
    }
    array.put_u8(b']');
    array.freeze()
}

/// Checks the name in an event's array, which is well formed.
pub(crate) fn check_name(array: &str) -> Result<(), DecodeError> {
    name_of(array).map(|_| ())
}

fn name_of(array: &str) -> Result<std::borrow::Cow<'_, str>, DecodeError> {
    let mut tokens = Tokens::new(array);
    if tokens.next() != Some(Token::Open(Bracket::Array)) {
        return Err(DecodeError::PayloadKind {
            expected: "an array",
        });
    }
    match tokens.next() {
        Some(Token::String(token)) => {
            let name = json::string_text(token);
            match RESERVED_EVENT_NAMES
                .into_iter()
                .find(|reserved| *reserved == name)
            {
                Some(reserved) => Err(DecodeError::ReservedEventName(reserved)),
                None => Ok(name),
            }
        }
        Some(Token::Scalar(number)) if number.starts_with(is_number_start) => Ok(number.into()),
        _ => Err(DecodeError::EventName),
    }
}

fn is_number_start(first: char) -> bool {
    first == '-' || first.is_ascii_digit()
}

/// Collects elements, and stops as soon as the limit is exceeded.
struct Elements<'a> {
    array: &'a Bytes,
    /// `array` as text.
    text: &'a str,
    found: Vec<Bytes>,
    overflow: bool,
}

impl Elements<'_> {
    fn marked(&self, element: &str) -> Bytes {
        let start = element.as_ptr() as usize - self.text.as_ptr() as usize;
        let end = start + element.len();
        let mark = Mark::after(self.text.get(end..).unwrap_or_default());
        self.array
            .slice(start..end + mark.map_or(0, |mark| mark.text().len()))
    }
}

impl<'de> Visitor<'de> for &mut Elements<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<&'de RawValue>()? {
            if self.found.len() == ARGUMENTS_MAX {
                self.overflow = true;
                return Err(serde::de::Error::custom("too many elements"));
            }
            self.found.push(self.marked(element.get()));
        }
        Ok(())
    }
}
