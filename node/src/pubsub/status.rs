//! The `status` event, with which a client sets its own unverified entry in member lists.

use bytes::Bytes;
use roomcast_core::limits::{STATUS_BYTES_MAX, STATUS_DEPTH_MAX};
use serde_json::Value;

use super::reply::{Code, Refusal};
use super::request::argument;
use crate::socketio::{Event, Operation, Socket};

/// Validates a `status` request, and returns the operation that applies it.
pub(super) fn operation(socket: &Socket, event: &Event) -> Result<Operation, Refusal> {
    socket.set_status(read(event)?).ok_or_else(|| {
        let message = "status needs feature level 6; finish the cluster's upgrade";
        Refusal::new(Code::Unavailable, message)
    })
}

/// Returns the status as compact JSON, or nothing for `null`.
fn read(event: &Event) -> Result<Bytes, Refusal> {
    if event.args.len() > 1 {
        return Err(Refusal::invalid(
            "status takes one argument, which applies to all rooms",
        ));
    }
    let Some(status) = argument::<Value>(event, 0, "the status")? else {
        return Ok(Bytes::new());
    };
    let text = status.to_string();
    if text.len() > STATUS_BYTES_MAX {
        let message = format!("the status is larger than {STATUS_BYTES_MAX} bytes of JSON");
        return Err(Refusal::new(Code::TooLarge, message));
    }
    check(&status, 0)?;
    Ok(text.into())
}

/// Rejects a value that could break the parser of a client that lists the members.
fn check(value: &Value, depth: usize) -> Result<(), Refusal> {
    match value {
        _ if depth > STATUS_DEPTH_MAX => Err(Refusal::invalid(format!(
            "the status is nested more than {STATUS_DEPTH_MAX} levels deep"
        ))),
        Value::Object(fields) if fields.contains_key("_placeholder") => Err(Refusal::invalid(
            "the status must not contain binary data or the key _placeholder",
        )),
        Value::Object(fields) => fields.values().try_for_each(|it| check(it, depth + 1)),
        Value::Array(items) => items.iter().try_for_each(|it| check(it, depth + 1)),
        _ => Ok(()),
    }
}
