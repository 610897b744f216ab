//! Converts events. The API has a name and a JSON array of arguments. The server has one array that
//! starts with the name.

use bytes::Bytes;
use roomcast_proto::DecodeError;
use roomcast_proto::api;
use roomcast_proto::socketio::{Limits, args, binary, plain};

use super::target::check_name;
use crate::socketio::{Event, Refusal};

/// A JSON array and the attachments that its placeholders refer to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EventArguments {
    /// The array. For an event, the first element is the name.
    pub(crate) json: Bytes,
    /// Indexed by placeholder number.
    pub(crate) attachments: Vec<Bytes>,
}

/// Validates an event from an API client by the same rules as a Socket.IO client's event. A
/// reserved name or a placeholder without an attachment would make Socket.IO clients disconnect.
///
/// # Errors
/// `invalid`, with a message that names the invalid part.
pub(crate) fn payload(event: Option<api::Event>) -> Result<EventArguments, Refusal> {
    let event = event.ok_or_else(|| Refusal::invalid("the event is missing"))?;
    check_name("the event's name", &event.name)?;
    let json = args::with_name(
        &event.name,
        if is_absent(&event.args) {
            ""
        } else {
            &event.args
        },
        Limits::SERVER.json_depth_max,
    );
    let json = json.map_err(|error| match error {
        DecodeError::ReservedEventName(_) => Refusal::invalid(format!("the event's name: {error}")),
        error => Refusal::invalid(format!("the event's args: {error}")),
    })?;
    check_attachments("the event", &json, &event.attachments)?;
    Ok(EventArguments {
        json,
        attachments: event.attachments,
    })
}

/// Validates the JSON array of an acknowledgement. An empty string means no arguments.
///
/// # Errors
/// `invalid`, with a message that names the invalid part.
pub(crate) fn json(
    what: &str,
    array: String,
    attachments: Vec<Bytes>,
) -> Result<EventArguments, Refusal> {
    let array = if is_absent(&array) {
        Bytes::from_static(b"[]")
    } else {
        Bytes::from(array)
    };
    let json = args::check_array(&array, Limits::SERVER.json_depth_max)
        .map_err(|error| Refusal::invalid(format!("{what}'s args: {error}")))?;
    check_attachments(what, &json, &attachments)?;
    Ok(EventArguments { json, attachments })
}

/// Converts an event from the Raft log.
pub(crate) fn event_of(json: &Bytes, attachments: Vec<Bytes>) -> api::Event {
    // Logged events were validated on arrival.
    let (name, args) = args::named(json).unwrap_or_default();
    api::Event {
        name,
        args: text(&args),
        attachments,
    }
}

/// Converts an event that a handler received.
pub(crate) fn handled_event_of(event: Event) -> api::Event {
    api::Event {
        name: event.name,
        args: text(&args::join(&event.args)),
        attachments: event.attachments,
    }
}

/// Converts already validated JSON to text for an API client.
pub(crate) fn text(json: &Bytes) -> String {
    plain::without_undefined(&String::from_utf8_lossy(json)).into_owned()
}

/// Whether a text stands for no arguments. Go encodes an empty list as `null`.
fn is_absent(args: &str) -> bool {
    matches!(args.trim_ascii(), "" | "null")
}

fn check_attachments(what: &str, json: &Bytes, attachments: &[Bytes]) -> Result<(), Refusal> {
    let max = Limits::SERVER.attachments_max;
    if attachments.len() > max {
        let message = format!("{what}'s attachments: at most {max} are allowed");
        return Err(Refusal::invalid(message));
    }
    if attachments.is_empty() {
        return Ok(());
    }
    binary::check_placeholders(json, attachments.len())
        .map_err(|error| Refusal::invalid(format!("{what}'s args: {error}")))
}
