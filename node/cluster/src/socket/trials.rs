//! Decides whether a socket is sent an event, is sent it on trial, or is told of a gap instead (see
//! `node/state/src/sessions/failures.rs`).
//!
//! A socket learns its session's failures when it is attached. A trial can fail only with its
//! connection, so they do not change afterwards.

use std::sync::Arc;

use roomcast_engine::Frames;
use roomcast_platform::logging::LogThrottle;
use roomcast_proto::command;
use roomcast_proto::offset::{Offset, ResumeOffset};
use roomcast_state::Event;
use roomcast_types::ids::Position;
use serde_json::json;

use super::LocalSocket;
use super::parser_limits::Place;
use super::payloads::payload_bytes;

/// A smaller amount takes less than the default heartbeat on a link of 12 kbit/s. A larger event
/// may therefore be the reason why a connection fails.
pub(crate) const SLOW_LINK_BYTES: usize = 64 * 1024;

/// The trials of an event that a parser may reject. Only the offset of a resume shows that one has
/// succeeded, and that offset can also lack an event that the client has just received.
const PARSER_ATTEMPTS_MAX: u32 = 2;

static UNDELIVERABLE: LogThrottle = LogThrottle::new();

/// What is done with an event that is due for a socket.
#[derive(Debug, Clone, PartialEq)]
pub enum Treatment {
    Send,
    /// It is sent alone, and this operation is submitted for its socket.
    Try(command::Trial),
    /// The client cannot receive it.
    Skip,
}

impl LocalSocket {
    /// Returns the treatment of an event. `shows_sender` says whether its metadata has the sender.
    /// A suspect event gets `attempts_max` trials, and 0 stands for one that is not suspect.
    pub fn treatment(
        &self,
        event: &Event,
        place: Place,
        shows_sender: bool,
        attempts_max: u32,
    ) -> Treatment {
        let exceeds_parser = self.exceeds_parser(event, place, shows_sender);
        let mut failed = self.failures.iter().flat_map(|it| it.undeliverable());
        if failed.any(|at| at == event.position) || exceeds_parser && self.has_strict_parser() {
            return Treatment::Skip;
        }
        let exceeds_parser = exceeds_parser && self.may_reject_suspect();
        // Only a resumed session can use the outcome, and an Engine.IO 3 client sends no PONG.
        let is_useful = self.resumable && !self.session.sid().is_eio3();
        if !is_useful || !exceeds_parser && attempts_max == 0 {
            return Treatment::Send;
        }
        let encoded = |Position { index, op }| command::Position { index, op };
        Treatment::Try(command::Trial {
            socket: None,
            event: Some(encoded(event.position)),
            attempts_max: match place {
                _ if !exceeds_parser => attempts_max,
                Place::History => 1,
                Place::InOrder | Place::Join(_) => PARSER_ATTEMPTS_MAX,
            },
            exceeds_parser,
            sent_at: match place {
                Place::InOrder => Some(encoded(event.position)),
                Place::Join(join) => Some(encoded(join)),
                Place::History => None,
            },
        })
    }

    /// Whether an earlier connection has ended in a trial of this event, which has further ones.
    #[must_use]
    pub fn is_on_trial(&self, event: &Event) -> bool {
        (self.failures.as_ref()).is_some_and(|failures| failures.is_on_trial(event.position))
    }

    /// Whether the client has failed on an event beyond the known limits of its parser.
    pub(crate) fn has_strict_parser(&self) -> bool {
        let failures = self.failures.as_ref();
        failures.is_some_and(|failures| failures.has_strict_parser())
    }

    /// Builds the notice that stands for a skipped event of these rooms. A gap always names its
    /// rooms, so the private room stands for the whole namespace.
    pub(crate) fn gap_notice(
        &self,
        mut rooms: Vec<Arc<str>>,
        event: Offset,
        stamp: ResumeOffset,
    ) -> Arc<Frames> {
        rooms = self.shown_rooms(&rooms).map(Arc::from).collect();
        if rooms.is_empty() {
            rooms.push(Arc::clone(&self.id_text));
        }
        let rooms = Vec::from_iter(rooms.iter().map(|room| &**room));
        let gap = json!({ "rooms": rooms, "reason": "undeliverable", "offset": event.to_string() });
        self.notice("roomcast:gap", &gap, stamp)
    }

    /// Counts and logs that the client was told of a gap in place of an event.
    pub fn report_undeliverable(&self, event: Offset) {
        roomcast_platform::metrics::events_undeliverable().increment(1);
        let subject = format!("{event} in {}", self.namespace);
        UNDELIVERABLE.count(&subject, |event, count| {
            tracing::warn!(
                event,
                count,
                "clients cannot receive an event, and were told of a gap; see `roomcast explain`"
            );
        });
    }
}

/// Whether an event can be too large for a slow link.
#[must_use]
pub fn is_large(event: &Event) -> bool {
    payload_bytes(event) > SLOW_LINK_BYTES
}
