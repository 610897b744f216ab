//! What a client is told that is not let in for good: in words, and for its program.

use serde_json::json;

use super::handler::Rejection;
use roomcast_core::limits;

/// One namespace more than a connection may have.
pub(super) fn connection_full() -> Rejection {
    let limit = limits::NAMESPACES_PER_SESSION_MAX;
    Rejection {
        message: format!("too many namespaces on one connection: at most {limit}"),
        data: Some(json!({ "code": "connection_full", "namespaces_per_connection": limit })),
    }
}

/// Only the operator or the client's own choice of names can cure it.
pub(super) fn full(what: &str, limit_name: &str, limit: u32) -> Rejection {
    Rejection {
        message: format!("too many {what}: {limit_name} is {limit}"),
        data: Some(json!({ "code": format!("{what}_full"), limit_name: limit })),
    }
}

/// Whoever it is has to end another session first.
pub(super) fn too_many_sessions(limit: u32) -> Rejection {
    Rejection {
        message: format!("you are connected {limit} times already, which is the limit"),
        data: Some(json!({ "code": "too_many_sessions", "sessions_per_identity_max": limit })),
    }
}

/// The rules or the provider's claims have to change.
pub(super) fn too_many_rooms(limit: u32) -> Rejection {
    Rejection {
        message: format!(
            "this token puts you into more rooms than a socket may be in, or into one with too \
             long a name: rooms_per_socket_max is {limit}"
        ),
        data: Some(json!({ "code": "token_invalid", "rooms_per_socket_max": limit })),
    }
}

/// A fresh token cures it.
pub(super) fn token_revoked() -> Rejection {
    Rejection {
        message: "the token was revoked: sign in again".to_owned(),
        data: Some(json!({ "code": "token_revoked" })),
    }
}

/// What a client lacks to be a durable subscriber.
pub(super) fn lacks(recoverable: bool, is_guest: bool) -> Option<&'static str> {
    match (recoverable, is_guest) {
        (false, _) => Some("a durable subscriber needs recovery, which is off"),
        // Another guest with the same name would take it over.
        (true, true) => Some("a durable subscriber needs a token"),
        (true, false) => None,
    }
}

/// Only who wrote the client can cure it; what it is owed stays.
pub(super) fn invalid_subscriber(message: String) -> Rejection {
    Rejection {
        message,
        data: Some(json!({ "code": "invalid" })),
    }
}
