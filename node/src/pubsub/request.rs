//! Parses and validates the arguments of clients' events.

use bytes::Bytes;
use roomcast_proto::offset::{Offset, ResumeOffset};
use roomcast_proto::socketio::{args, plain};
use roomcast_state::{KEY_BYTES_MAX, TARGETS_MAX};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::name::Name;
use super::reply::{Code, Refusal};
use crate::socketio::{Class, Event, Socket, Target, UnloggedClass};

/// The maximum JSON depth of a published event.
const EVENT_DEPTH_MAX: usize = 100;

/// Reads argument `index`. An absent argument and `null` are equivalent.
pub(crate) fn argument<T: DeserializeOwned>(
    event: &Event,
    index: usize,
    what: &str,
) -> Result<Option<T>, Refusal> {
    let Some(raw) = event.args.get(index) else {
        return Ok(None);
    };
    plain::read::<Option<T>>(raw).map_err(|error| Refusal::invalid(format!("{what}: {error}")))
}

/// Reads a required argument.
pub(crate) fn required<T: DeserializeOwned>(
    event: &Event,
    index: usize,
    what: &str,
) -> Result<T, Refusal> {
    argument(event, index, what)?.ok_or_else(|| Refusal::invalid(format!("{what} is missing")))
}

/// Reads the options of a `join` or `leave`. Released clients may send any value there, so a value
/// that is not an object is ignored, unless it is meant as a starting point.
pub(super) fn options<T: DeserializeOwned + Default>(event: &Event) -> Result<T, Refusal> {
    match argument(event, 1, "the options") {
        Ok(Some(Value::Object(_))) => required(event, 1, "the options"),
        Ok(Some(other)) if is_starting_point(&other) => Err(Refusal::invalid(
            "the options must be an object, such as { after: offset }",
        )),
        _ => Ok(T::default()),
    }
}

fn is_starting_point(value: &Value) -> bool {
    match value {
        Value::String(text) => parse_offset(text).is_ok() || text.contains(r#""after""#),
        other => other.pointer("/0/after").is_some(),
    }
}

/// Reads the first argument as one room or as a list of rooms.
pub(super) fn room_list(event: &Event) -> Result<Vec<String>, Refusal> {
    if !event
        .args
        .first()
        .is_some_and(|first| first.trim_ascii_start().starts_with(b"["))
    {
        return Ok(vec![room_name(event)?]);
    }
    let rooms: Vec<Name> = required(event, 0, "the rooms")?;
    let rooms: Vec<String> = rooms.into_iter().map(String::from).collect();
    if !(1..=TARGETS_MAX).contains(&rooms.len()) || rooms.iter().any(String::is_empty) {
        let message = format!("the rooms must be 1 to {TARGETS_MAX} names that are not empty");
        return Err(Refusal::invalid(message));
    }
    Ok(rooms)
}

/// Rejects the private room of a socket, which no client can join or leave.
pub(super) fn check_not_private(socket: &Socket, room: &str) -> Result<(), Refusal> {
    match socket.is_private_room(room) {
        true => Err(Refusal::new(
            Code::Forbidden,
            "this room belongs to a socket",
        )),
        false => Ok(()),
    }
}

/// Reads the first argument as a room name.
pub(crate) fn room_name(event: &Event) -> Result<String, Refusal> {
    let room = String::from(required::<Name>(event, 0, "the room")?);
    if room.is_empty() {
        return Err(Refusal::invalid("the room's name is empty"));
    }
    Ok(room)
}

/// Returns the rooms that a `join` or `publish` names, or none if the argument is invalid.
pub(crate) fn rooms_named(event: &Event) -> Vec<String> {
    let rooms = match argument(event, 0, "the rooms") {
        Ok(Some(WireTarget::Room(room))) => vec![room],
        Ok(Some(WireTarget::Rooms(of))) => of.rooms,
        Ok(None) | Err(_) => return room_list(event).unwrap_or_default(),
    };
    rooms.into_iter().map(String::from).collect()
}

/// Rejects a room name that apply would reject, with a message that names the limit.
pub(super) fn check_lengths<'a>(
    socket: &Socket,
    rooms: impl IntoIterator<Item = &'a String>,
) -> Result<(), Refusal> {
    let max = socket
        .group
        .with_state(|state| state.settings().room_name_bytes_max);
    match rooms.into_iter().any(|room| room.len() > max as usize) {
        true => Err(Refusal::invalid(format!(
            "a room's name must have at most {max} bytes (room_name_bytes_max)"
        ))),
        false => Ok(()),
    }
}

pub(crate) fn parse_offset(text: &str) -> Result<Offset, Refusal> {
    text.parse()
        .map(ResumeOffset::event)
        .map_err(|error| Refusal::invalid(format!("the offset {text:?}: {error}")))
}

/// A parsed `publish` event.
#[derive(Debug)]
pub(crate) struct Publish {
    pub(crate) target: Target,
    pub(crate) key: Option<String>,
    pub(crate) class: Class,
    pub(crate) name: String,
    /// A JSON array that starts with the event name.
    pub(crate) event: Bytes,
    pub(crate) attachments: Vec<Bytes>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum WireTarget {
    Room(Name),
    Rooms(WireRooms),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WireRooms {
    rooms: Vec<Name>,
    #[serde(default)]
    except: Vec<Name>,
    key: Option<String>,
    #[serde(default)]
    volatile: bool,
}

impl Publish {
    /// Checks the limits that apply has for logged events. They hold for volatile events too.
    pub(super) fn check_limits(&self, socket: &Socket) -> Result<(), Refusal> {
        let Target { rooms, except } = &self.target;
        if rooms.len() + except.len() > TARGETS_MAX {
            let message =
                format!("rooms and except must have at most {TARGETS_MAX} names in total");
            return Err(Refusal::invalid(message));
        }
        if self
            .key
            .as_ref()
            .is_some_and(|key| key.len() > KEY_BYTES_MAX)
        {
            return Err(Refusal::invalid(format!(
                "the key must have at most {KEY_BYTES_MAX} bytes"
            )));
        }
        check_lengths(socket, rooms.iter().chain(except))
    }

    pub(crate) fn read(event: Event) -> Result<Self, Refusal> {
        const FORM: &str = "the target must be a room, or {rooms, except?, key?, volatile?}";
        let Some(target) = event.args.first() else {
            return Err(Refusal::invalid("the target is missing"));
        };
        let target: WireTarget = plain::read(target).map_err(|_| Refusal::invalid(FORM))?;
        let target = match target {
            WireTarget::Room(room) => WireRooms {
                rooms: vec![room],
                except: Vec::new(),
                key: None,
                volatile: false,
            },
            WireTarget::Rooms(rooms) => rooms,
        };
        let names = |names: Vec<Name>| names.into_iter().map(String::from).collect::<Vec<_>>();
        let (rooms, except) = (names(target.rooms), names(target.except));
        if rooms.is_empty() || rooms.iter().any(String::is_empty) {
            return Err(Refusal::invalid("a target room is missing or empty"));
        }
        let named = String::from(required::<Name>(&event, 1, "the event's name")?);
        let event_json = args::check_event(&args::join(&event.args[1..]), EVENT_DEPTH_MAX)
            .map_err(|error| Refusal::invalid(format!("the event {named:?}: {error}")))?;
        Ok(Self {
            target: Target { rooms, except },
            key: target.key,
            class: match target.volatile {
                true => Class::Unlogged(UnloggedClass::Volatile),
                false => Class::Logged,
            },
            name: named,
            event: event_json,
            attachments: event.attachments,
        })
    }
}
