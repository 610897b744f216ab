//! Validates request fields. Every function returns an `invalid` error that names the field.

use std::time::Duration;

use roomcast_proto::Offset;
use roomcast_proto::api;
use roomcast_proto::offset::ResumeOffset;
use roomcast_proto::socketio::{Limits, args};
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use serde_json::value::RawValue;

use super::refusal::not_found;
use crate::socketio::rooms::boundary;
use crate::socketio::{Audience, EventClass, Refusal, Target, UnloggedClass};
use crate::{parse_limits, spelling};

/// Validates a namespace name. An empty name means `/`.
pub(crate) fn namespace(name: String) -> Result<String, Refusal> {
    let name = spelling::namespace(name);
    let wrong = if name.len() > limits::NAMESPACE_NAME_BYTES_MAX {
        format!(
            "must have at most {} bytes",
            limits::NAMESPACE_NAME_BYTES_MAX
        )
    } else if name.contains(|c: char| c == ',' || c.is_control()) {
        "must not contain commas or control characters".to_owned()
    } else {
        return Ok(name);
    };
    Err(Refusal::invalid(format!("namespace {wrong}")))
}

/// Validates a selection of sockets. Protobuf cannot tell an empty list from an absent one, so both
/// are errors.
pub(crate) fn audience(all: bool, rooms: Vec<String>) -> Result<Audience, Refusal> {
    match (all, rooms.is_empty()) {
        (true, true) => Ok(Audience::Everyone),
        (false, false) => Ok(Audience::Rooms(rooms)),
        (false, true) => Err(Refusal::invalid(
            "the request names no room; expected: a room, or `all` for the whole namespace",
        )),
        (true, false) => Err(Refusal::invalid(
            "the request has both `all` and rooms; expected: one of them",
        )),
    }
}

/// Validates a target.
pub(crate) fn target(target: Option<api::Target>) -> Result<Target, Refusal> {
    let api::Target { rooms, except, all } = target.unwrap_or_default();
    check_names("rooms", &rooms)?;
    check_names("except", &except)?;
    if rooms.len() + except.len() > limits::TARGET_NAMES_MAX {
        let message = format!(
            "rooms and except must have at most {} names together",
            limits::TARGET_NAMES_MAX
        );
        return Err(Refusal::invalid(message));
    }
    let rooms = audience(all, rooms)?;
    Ok(Target { rooms, except })
}

/// Validates the rooms of a join or leave. At least one is required.
pub(crate) fn names(rooms: Vec<String>) -> Result<Vec<String>, Refusal> {
    if rooms.is_empty() {
        return Err(Refusal::invalid("the rooms to join or leave are missing"));
    }
    check_names("rooms", &rooms)?;
    Ok(rooms)
}

/// Validates a required room name.
pub(crate) fn room(room: String) -> Result<String, Refusal> {
    if room.is_empty() {
        return Err(Refusal::invalid("room is missing"));
    }
    Ok(room)
}

/// Checks the length of a name that has no lower limit.
pub(crate) fn check_name(field: &str, name: &str) -> Result<(), Refusal> {
    parse_limits::check_name(field, name, limits::NAME_BYTES_MAX).map_err(Refusal::invalid)
}

/// Checks the length of an idempotency key.
pub(crate) fn check_key(key: Option<&str>) -> Result<(), Refusal> {
    parse_limits::check_name("key", key.unwrap_or_default(), limits::KEY_BYTES_MAX)
        .map_err(Refusal::invalid)
}

/// Converts a delivery class from its protobuf number.
pub(crate) fn class(number: i32) -> Result<EventClass, Refusal> {
    match api::Class::try_from(number) {
        Ok(api::Class::Logged) => Ok(EventClass::Logged),
        Ok(api::Class::Volatile) => Ok(EventClass::Unlogged(UnloggedClass::Volatile)),
        Ok(api::Class::Transient) => Ok(EventClass::Unlogged(UnloggedClass::Transient)),
        Err(_) => Err(Refusal::invalid("class is unknown")),
    }
}

/// Parses a socket ID.
pub(crate) fn socket_id(field: &str, text: &str) -> Result<SocketId, Refusal> {
    SocketId::parse(text)
        .ok_or_else(|| Refusal::invalid(format!("{field} is not a valid socket ID")))
}

/// Parses an offset.
pub(crate) fn offset(field: &str, text: &str) -> Result<Offset, Refusal> {
    resume_offset(field, text).map(ResumeOffset::event)
}

/// Like [`offset`], but keeps the join that has replayed the event.
pub(crate) fn resume_offset(field: &str, text: &str) -> Result<ResumeOffset, Refusal> {
    text.parse()
        .map_err(|_| Refusal::invalid(format!("{field} is not a valid offset")))
}

/// Parses the offset of one event. An offset between two events is `not_found`.
pub(crate) fn event_offset(field: &str, text: &str) -> Result<Offset, Refusal> {
    let offset = resume_offset(field, text)?;
    match boundary::preceding(offset) {
        Some(_) => Err(not_found("this offset names no stored event")),
        None => Ok(offset.event()),
    }
}

/// Validates a socket's data, which is JSON or empty.
pub(crate) fn data(text: String) -> Result<String, Refusal> {
    if text.len() > limits::MEMBER_DATA_BYTES_MAX {
        let max = limits::MEMBER_DATA_BYTES_MAX;
        return Err(Refusal::invalid(format!(
            "data must have at most {max} bytes"
        )));
    }
    if text.is_empty() {
        return Ok(text);
    }
    // The data must be one complete JSON value, nested no deeper than an event argument.
    let whole = serde_json::from_str::<&RawValue>(&text);
    let whole = whole.map_err(|_| Refusal::invalid("data is not valid JSON"))?;
    let array = args::join(&[whole.get().to_owned().into()]);
    args::check_array(&array, Limits::SERVER.json_depth_max)
        .map_err(|error| Refusal::invalid(format!("data: {error}")))?;
    Ok(text)
}

/// Validates a page size. 0 means `max`.
pub(crate) fn limit(limit: u32, max: usize) -> Result<usize, Refusal> {
    match limit as usize {
        0 => Ok(max),
        limit if limit <= max => Ok(limit),
        _ => Err(Refusal::invalid(format!("limit must be at most {max}"))),
    }
}

/// Validates an acknowledgement timeout. 0 means the server's default.
pub(crate) fn timeout(timeout_ms: u32) -> Result<Duration, Refusal> {
    match Duration::from_millis(timeout_ms.into()) {
        Duration::ZERO => Ok(limits::ANSWER_DEADLINE),
        timeout if timeout <= limits::ANSWER_WAIT_MAX => Ok(timeout),
        _ => {
            let max = limits::ANSWER_WAIT_MAX.as_millis();
            Err(Refusal::invalid(format!(
                "timeout_ms must be at most {max}"
            )))
        }
    }
}

fn check_names(list: &str, names: &[String]) -> Result<(), Refusal> {
    if names.len() > limits::TARGET_NAMES_MAX {
        let max = limits::TARGET_NAMES_MAX;
        return Err(Refusal::invalid(format!(
            "{list} must have at most {max} names"
        )));
    }
    match names.iter().position(String::is_empty) {
        Some(index) => Err(Refusal::invalid(format!("{list}[{index}] is empty"))),
        None => Ok(()),
    }
}
