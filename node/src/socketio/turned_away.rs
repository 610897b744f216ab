//! What a client is told that is not let in for good: in words, and for its program.

use serde_json::json;

use super::handler::Rejection;
use roomcast_core::limits;

/// The connection has reached its limit of namespaces.
pub(super) fn connection_full() -> Rejection {
    let limit = limits::NAMESPACES_PER_SESSION_MAX;
    Rejection {
        message: format!("too many namespaces on one connection: at most {limit}"),
        data: Some(json!({ "code": "connection_full", "namespaces_per_connection": limit })),
    }
}

/// A cluster limit has been reached. The operator must raise it, or the client must use an existing
/// name.
pub(super) fn full(what: &str, limit_name: &str, limit: u32) -> Rejection {
    Rejection {
        message: format!("too many {what}: {limit_name} is {limit}"),
        data: Some(json!({ "code": format!("{what}_full"), limit_name: limit })),
    }
}

/// The identity must end another session first.
pub(super) fn too_many_sessions(limit: u32) -> Rejection {
    Rejection {
        message: format!("this identity already has {limit} sessions, which is the limit"),
        data: Some(json!({ "code": "too_many_sessions", "sessions_per_identity_max": limit })),
    }
}

/// The policy or the provider's claims must change.
pub(super) fn too_many_rooms(limit: u32) -> Rejection {
    Rejection {
        message: format!(
            "this token joins more rooms than a socket may be in, or a room whose name is too \
             long: rooms_per_socket_max is {limit}"
        ),
        data: Some(json!({ "code": "token_invalid", "rooms_per_socket_max": limit })),
    }
}

/// The client needs a fresh token.
pub(super) fn token_revoked() -> Rejection {
    Rejection {
        message: "the token was revoked: sign in again".to_owned(),
        data: Some(json!({ "code": "token_revoked" })),
    }
}

/// Returns the reason why a client cannot be a durable subscriber, if there is one.
pub(super) fn lacks(recoverable: bool, is_guest: bool) -> Option<&'static str> {
    match (recoverable, is_guest) {
        (false, _) => Some("a durable subscriber needs recovery, which is off"),
        // Any other guest could take the subscriber over by using the same name.
        (true, true) => Some("a durable subscriber needs a token"),
        (true, false) => None,
    }
}

/// The client's code must change. The subscriber's pending events are kept.
pub(super) fn invalid_subscriber(message: String) -> Rejection {
    Rejection {
        message,
        data: Some(json!({ "code": "invalid" })),
    }
}
