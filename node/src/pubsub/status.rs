//! The `status` event, with which a client sets its own unverified entry in member lists.

use bytes::Bytes;
use roomcast_proto::socketio::{args, libraries, plain};
use roomcast_types::limits::{STATUS_BYTES_MAX, STATUS_DEPTH_MAX};
use serde::Deserialize;

use super::reply::{Code, Refusal};
use super::request;
use crate::socketio::{Event, Operation, Socket};

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Options {
    /// How long ago the user chose the status.
    age_ms: Option<u64>,
}

/// Validates a `status` request, and returns the operation that applies it.
pub(super) fn operation(socket: &Socket, event: &Event) -> Result<Operation, Refusal> {
    let age_ms = read_age(event)?;
    Ok(socket.set_status(read(event)?, age_ms))
}

/// A second argument of any other form is rejected, because it suggests a status per room.
fn read_age(event: &Event) -> Result<u64, Refusal> {
    let options = match event.args.len() {
        0 | 1 => return Ok(0),
        2 => request::options::<Options>(event).ok(),
        _ => None,
    };
    options.and_then(|options| options.age_ms).ok_or_else(|| {
        Refusal::invalid("status takes one value for all rooms, and optionally { age_ms }")
    })
}

/// Returns the status as compact JSON, or nothing for `null`.
fn read(event: &Event) -> Result<Bytes, Refusal> {
    let Some(status) = event.args.first() else {
        return Ok(Bytes::new());
    };
    let status = plain::compact(status).ok_or_else(too_deep)?;
    let text = status.get();
    if text == "null" {
        return Ok(Bytes::new());
    }
    if text.len() > STATUS_BYTES_MAX {
        let message = format!("the status is larger than {STATUS_BYTES_MAX} bytes of JSON");
        return Err(Refusal::new(Code::TooLarge, message));
    }
    // These values could break the parser of a client that lists the members.
    args::check_array(&format!("[{text}]").into(), STATUS_DEPTH_MAX + 1).map_err(|_| too_deep())?;
    libraries::check_member_data(text.as_bytes())
        .map_err(|error| Refusal::invalid(format!("the status: {error}")))?;
    Ok(text.to_owned().into())
}

fn too_deep() -> Refusal {
    Refusal::invalid(format!(
        "the status is nested more than {STATUS_DEPTH_MAX} levels deep"
    ))
}
