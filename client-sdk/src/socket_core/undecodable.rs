//! Notices that every resume replays an event that the client cannot decode.
//!
//! The client cannot skip the event, because its offset is unreadable too. A node sends a ping
//! before it tries such an event again, and then reports a gap in its place. With any other server,
//! the socket stops.

use std::sync::Arc;

use crate::state::DisconnectReason;
use crate::transport::TOO_LARGE;

/// One failure can be damage in transit, and the next connection may take the same path.
const ATTEMPTS_MAX: u8 = 3;

/// The equal failures in a row.
#[derive(Default)]
pub(super) struct DecodeFailures {
    /// The offset of the last decoded event.
    position: Option<Arc<str>>,
    /// The position and the error of the last failure.
    last: Option<(Option<Arc<str>>, String)>,
    count: u8,
}

impl DecodeFailures {
    pub(super) fn on_event(&mut self, offset: &Arc<str>) {
        self.position = Some(Arc::clone(offset));
    }

    /// Forgets the failures, because a connection has lasted until a ping.
    pub(super) fn on_ping(&mut self) {
        self.last = None;
    }

    /// Records a lost connection. Returns the final reason if the socket must stop.
    pub(super) fn on_lost(&mut self, reason: &DisconnectReason) -> Option<DisconnectReason> {
        let error = match reason {
            DisconnectReason::ParseError(error) => error,
            DisconnectReason::TransportError(error) if error == TOO_LARGE => error,
            _ => return None,
        };
        let failure = Some((self.position.clone(), error.clone()));
        self.count = if failure == self.last {
            self.count + 1
        } else {
            1
        };
        self.last = failure;
        let (_, error) = self.last.take_if(|_| self.count == ATTEMPTS_MAX)?;
        Some(DisconnectReason::Undecodable(error))
    }
}
