//! Formats acknowledgements: `{"ok":true,…}`, or an error with one of the fixed codes.

use std::fmt::Display;

use roomcast_proto::offset::Offset;

use crate::socketio::{Ack, OperationError, Socket};
pub(crate) use crate::socketio::{Code, Refusal};

/// Formats `[{"ok":true,"offset":"…"}]`, with `"duplicate":true` if the idempotency key was already
/// used.
pub(crate) fn ok_offset(offset: &Offset, duplicate: bool) -> String {
    ok_with(offset, duplicate, "")
}

/// Like [`ok_offset`], with further fields that each follow a comma.
pub(super) fn ok_with(offset: &Offset, duplicate: bool, fields: impl Display) -> String {
    let duplicate = if duplicate {
        r#","duplicate":true"#
    } else {
        ""
    };
    format!(r#"[{{"ok":true,"offset":"{offset}"{duplicate}{fields}}}]"#)
}

/// Formats `[{"ok":false,"error":{…}}]`.
pub(crate) fn error_ack(refusal: &Refusal) -> String {
    let response = refusal.to_answer();
    String::from_utf8_lossy(&response.data).into_owned()
}

/// Sends the acknowledgement, if the client requested one.
pub(crate) fn reply(ack: Option<Ack>, response: Result<String, Refusal>) {
    let args = response.unwrap_or_else(|refusal| error_ack(&refusal));
    if let Some(ack) = ack {
        ack.send_raw(args.as_bytes(), Vec::new());
    }
}

/// Replies to a request that failed its checks. A node without a lease may have checked it against
/// an outdated policy, so its client must retry instead.
pub(super) fn reject(socket: &Socket, ack: Option<Ack>, refusal: Refusal) {
    match socket.group.holds_lease() {
        true => reply(ack, Err(refusal)),
        false => reply(ack, Err(OperationError::Unavailable.into())),
    }
}
