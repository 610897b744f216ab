//! The `status` event, with which a client sets its own unverified entry in member lists.

use bytes::Bytes;
use roomcast_proto::socketio::{args, plain};
use roomcast_types::limits::{STATUS_BYTES_MAX, STATUS_DEPTH_MAX};

use super::reply::{Code, Refusal};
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
    if text.contains(r#""_placeholder":"#) {
        return Err(Refusal::invalid(
            "the status must not contain binary data or the key _placeholder",
        ));
    }
    Ok(text.to_owned().into())
}

fn too_deep() -> Refusal {
    Refusal::invalid(format!(
        "the status is nested more than {STATUS_DEPTH_MAX} levels deep"
    ))
}
