//! Withholds clients' events that a Socket.IO 2 client would take for those of its own library.

use roomcast_proto::socketio::args;
use roomcast_state::Event;

use super::LocalSocket;

/// No library event has a longer name.
const NAME_BYTES_MAX: usize = "reconnect_attempt".len();

/// Whether a client has published the event under a name of socket.io-client 2. The server may use
/// these names, as it may in Socket.IO.
pub(crate) fn imitates_library(event: &Event) -> bool {
    if event.source.by_server || event.request.is_some() {
        return false;
    }
    let elements = event.event.trim_ascii_start().get(1..).unwrap_or_default();
    let [b'"', text @ ..] = elements.trim_ascii_start() else {
        return false;
    };
    let mut start = text.iter().take(NAME_BYTES_MAX + 1);
    match start.position(|byte| matches!(byte, b'"' | b'\\')) {
        Some(end) if text[end] == b'"' => is_library_name(&text[..end]),
        Some(_) => args::event_name(&event.event).is_ok_and(|it| is_library_name(it.as_bytes())),
        None => false,
    }
}

/// The library's other names are reserved in every version.
fn is_library_name(name: &[u8]) -> bool {
    matches!(
        name,
        b"connect_timeout"
            | b"connecting"
            | b"error"
            | b"ping"
            | b"pong"
            | b"reconnect"
            | b"reconnect_attempt"
            | b"reconnect_error"
            | b"reconnect_failed"
            | b"reconnecting"
    )
}

impl LocalSocket {
    /// Whether the event must be withheld from this socket.
    pub(crate) fn would_mistake(&self, event: &Event) -> bool {
        self.session.sid().is_eio3() && imitates_library(event)
    }
}

#[cfg(test)]
mod tests {
    use roomcast_types::ids::Position;

    use super::*;

    #[test]
    fn a_library_name_from_a_client_is_recognised_in_every_spelling() {
        for (payload, expected) in [
            (r#"["error",{}]"#, true),
            (r#" [ "reconnect_attempt"]"#, true),
            (r#"["reconnect_attemp\u0074"]"#, true),
            (r#"["reconnect_attempts"]"#, false),
            (r#"["error\""]"#, false),
            (r#"[1,"error"]"#, false),
            ("", false),
        ] {
            let mut event = crate::testing::event(Position::ZERO, &[], &[]);
            event.event = payload.into();
            assert!(!imitates_library(&event), "{payload}");
            event.source.by_server = false;
            assert_eq!(imitates_library(&event), expected, "{payload}");
        }
    }
}
