//! Parses and validates the arguments of clients' events.

use bytes::Bytes;
use roomcast_proto::offset::ResumeOffset;
use roomcast_proto::socketio::{args, libraries, plain};
use roomcast_state::{AFTER_KEYS_MAX, KEY_BYTES_MAX, TARGETS_MAX};
use roomcast_types::limits;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Error as _};

use super::reply::{Code, Refusal};
use crate::parse_limits;
use crate::socketio::{Audience, Event, EventClass, Socket, Target, UnloggedClass};
use crate::spelling::{self, Name, Names};

fn parse<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    parse_limits::check_json(json, limits::CLIENT_REQUEST_ITEMS_MAX)
        .map_err(serde_json::Error::custom)?;
    plain::read(json)
}

/// Reads argument `index`. An absent argument and `null` are equivalent.
pub(crate) fn argument<T: DeserializeOwned>(
    event: &Event,
    index: usize,
    what: &str,
) -> Result<Option<T>, Refusal> {
    let Some(raw) = event.args.get(index) else {
        return Ok(None);
    };
    parse(raw).map_err(|error| Refusal::invalid(format!("{what}: {error}")))
}

/// Reads a required argument.
pub(crate) fn required<T: DeserializeOwned>(
    event: &Event,
    index: usize,
    what: &str,
) -> Result<T, Refusal> {
    argument(event, index, what)?.ok_or_else(|| Refusal::invalid(format!("{what} is missing")))
}

/// Reads the second argument, which is absent or an object of options.
pub(super) fn options<T: DeserializeOwned + Default>(event: &Event) -> Result<T, Refusal> {
    match event.args.get(1).map(|raw| raw.trim_ascii()) {
        None | Some(b"null") => Ok(T::default()),
        Some(raw) if raw == spelling::EMPTY.as_bytes() => Ok(T::default()),
        Some([b'{', ..]) => required(event, 1, "the options"),
        Some(_) => Err(Refusal::invalid(
            "the options must be an object, such as { after: offset }",
        )),
    }
}

/// Reads the first argument as one room or as a list of rooms.
pub(super) fn room_list(event: &Event) -> Result<Vec<String>, Refusal> {
    let Names(rooms) = required(event, 0, "the room")?;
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
    let Name(room) = required(event, 0, "the room")?;
    if room.is_empty() {
        return Err(Refusal::invalid("the room's name is empty"));
    }
    Ok(room)
}

/// Returns the rooms that a `join` or `publish` names, or none if the argument is invalid.
pub(crate) fn rooms_named(event: &Event) -> Vec<String> {
    let target = event
        .args
        .first()
        .and_then(|raw| WireTarget::read(raw).ok());
    target.unwrap_or_default().rooms.0
}

/// Rejects a room name that apply would reject, with a message that names the limit.
pub(super) fn check_lengths<'a>(
    socket: &Socket,
    rooms: impl IntoIterator<Item = &'a String>,
) -> Result<(), Refusal> {
    let max = socket
        .group
        .with_settings(|settings| settings.room_name_bytes_max);
    match rooms.into_iter().any(|room| room.len() > max as usize) {
        true => Err(Refusal::invalid(format!(
            "a room's name must have at most {max} bytes (room_name_bytes_max)"
        ))),
        false => Ok(()),
    }
}

pub(crate) fn parse_offset(text: &str) -> Result<ResumeOffset, Refusal> {
    text.parse()
        .map_err(|error| Refusal::invalid(format!("the offset {text:?}: {error}")))
}

/// A parsed `publish` event.
#[derive(Debug)]
pub(crate) struct Publish {
    pub(crate) target: Target,
    pub(crate) key: Option<String>,
    /// The keys of the publishes that must have been applied first.
    pub(crate) after_keys: Vec<String>,
    pub(crate) class: EventClass,
    pub(crate) name: String,
    /// A JSON array that starts with the event name.
    pub(crate) event: Bytes,
    pub(crate) attachments: Vec<Bytes>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct WireTarget {
    rooms: Names,
    #[serde(default, deserialize_with = "spelling::optional")]
    except: Names,
    #[serde(default, deserialize_with = "spelling::name")]
    key: Option<String>,
    #[serde(default, deserialize_with = "spelling::optional")]
    after_keys: Names,
    #[serde(default, deserialize_with = "spelling::switch")]
    volatile: bool,
}

impl WireTarget {
    fn read(json: &[u8]) -> serde_json::Result<Self> {
        if json.trim_ascii_start().starts_with(b"{") {
            return parse(json);
        }
        Ok(Self {
            rooms: parse(json)?,
            ..Self::default()
        })
    }
}

impl Publish {
    /// Checks the limits that apply has for logged events. They hold for volatile events too.
    pub(super) fn check_limits(&self, socket: &Socket) -> Result<(), Refusal> {
        let (rooms, except) = (self.target.rooms.names(), &self.target.except);
        if rooms.len() + except.len() > TARGETS_MAX {
            let message =
                format!("rooms and except must have at most {TARGETS_MAX} names in total");
            return Err(Refusal::invalid(message));
        }
        let mut keys = self.key.iter().chain(&self.after_keys);
        if keys.any(|key| key.len() > KEY_BYTES_MAX) {
            return Err(Refusal::invalid(format!(
                "the key must have at most {KEY_BYTES_MAX} bytes"
            )));
        }
        self.check_after_keys()?;
        check_lengths(socket, rooms.iter().chain(except))
    }

    fn check_after_keys(&self) -> Result<(), Refusal> {
        match self.after_keys.len() {
            0 => Ok(()),
            _ if self.class != EventClass::Logged => {
                Err(Refusal::invalid("a volatile event cannot have after_keys"))
            }
            count if count > AFTER_KEYS_MAX => Err(Refusal::invalid(format!(
                "after_keys must have at most {AFTER_KEYS_MAX} keys"
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) fn read(event: Event) -> Result<Self, Refusal> {
        const FORM: &str = "the target must be a room, a list of rooms, or \
            {rooms, except?, key?, after_keys?, volatile?}";
        let Some(target) = event.args.first() else {
            return Err(Refusal::invalid("the target is missing"));
        };
        let target = WireTarget::read(target)
            .map_err(|error| Refusal::invalid(format!("{FORM}: {error}")))?;
        let (Names(rooms), Names(except)) = (target.rooms, target.except);
        if rooms.is_empty() || rooms.iter().any(String::is_empty) {
            return Err(Refusal::invalid("a target room is missing or empty"));
        }
        let Name(named) = required(&event, 1, "the event's name")?;
        parse_limits::check_name("the event's name", &named, limits::NAME_BYTES_MAX)
            .map_err(Refusal::invalid)?;
        let invalid = |error: &dyn std::fmt::Display| {
            Refusal::invalid(format!("the event {named:?}: {error}"))
        };
        let event_json = args::check_event(&args::join(&event.args[1..]), usize::MAX)
            .map(plain::without_lone_surrogates)
            .map_err(|error| invalid(&error))?;
        libraries::check_event(&named, &event_json, event.attachments.len())
            .map_err(|error| invalid(&error))?;
        Ok(Self {
            target: Target {
                rooms: Audience::Rooms(rooms),
                except,
            },
            key: target.key,
            after_keys: target.after_keys.0,
            class: match target.volatile {
                true => EventClass::Unlogged(UnloggedClass::Volatile),
                false => EventClass::Logged,
            },
            name: named,
            event: event_json,
            attachments: event.attachments,
        })
    }
}
