//! Decides whether a socket is sent an event, is sent it on trial, or is told of a gap instead (see
//! `node/state/src/sessions/failures.rs`).
//!
//! A socket learns its session's failures when it is attached. A trial can fail only with its
//! connection, so no further ones are added.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use roomcast_engine::Frames;
use roomcast_platform::logging::LogThrottle;
use roomcast_proto::offset::{Offset, ResumeOffset};
use roomcast_state::{DeliveryFailures, Event};
use roomcast_types::ids::Position;
use serde_json::json;

use super::LocalSocket;
use super::parser_limits::Place;
use super::payloads::payload_bytes;

/// A smaller amount takes less than the default heartbeat on a link of 12 kbit/s. A larger event
/// may therefore be the reason why a connection fails.
pub(crate) const SLOW_LINK_BYTES: usize = 64 * 1024;

static UNDELIVERABLE: LogThrottle = LogThrottle::new();

/// What is done with an event that is due for a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Treatment {
    Send,
    /// It is sent on trial (see `propose::trial`).
    Try(Suspect),
    /// The client cannot receive it.
    Skip,
}

/// An event that may break a client's connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Suspect {
    pub(crate) event: Position,
    /// The event's own position, or that of the join which replays it. A history page has none.
    pub(crate) sent_at: Option<Position>,
    pub(crate) exceeds_parser: bool,
    pub(crate) is_large: bool,
}

impl LocalSocket {
    /// Returns the treatment of an event. `shows_sender` says whether its metadata has the sender.
    /// An event beyond the known limits of the client's parser is always suspect.
    pub fn treatment(
        &self,
        event: &Event,
        place: Place,
        shows_sender: bool,
        is_suspect: bool,
    ) -> Treatment {
        let exceeds_parser = self.exceeds_parser(event, place, shows_sender);
        if self.known_failures().is_some_and(|failures| {
            failures.undeliverable().any(|at| at == event.position)
                || exceeds_parser && failures.has_strict_parser()
        }) {
            return Treatment::Skip;
        }
        let exceeds_parser = exceeds_parser && self.may_reject_suspect();
        // Only a resumed session can use the outcome, and an Engine.IO 3 client sends no PONG.
        let is_useful = self.resumable && !self.session.sid().is_eio3();
        if !is_useful || !exceeds_parser && !is_suspect {
            return Treatment::Send;
        }
        Treatment::Try(Suspect {
            event: event.position,
            sent_at: match place {
                Place::InOrder => Some(event.position),
                Place::Join(join) => Some(join),
                Place::History => None,
            },
            exceeds_parser,
            is_large: is_large(event),
        })
    }

    fn known_failures(&self) -> Option<&DeliveryFailures> {
        (self.failures.as_deref()).filter(|_| !self.has_forgotten_failures.load(Relaxed))
    }

    /// Whether an earlier connection has ended in a trial.
    #[must_use]
    pub fn has_failed_trials(&self) -> bool {
        (self.known_failures()).is_some_and(|failures| failures.tried().next().is_some())
    }

    /// Whether an earlier connection has ended in a trial of this event, which has further ones.
    #[must_use]
    pub fn is_on_trial(&self, event: &Event) -> bool {
        (self.known_failures()).is_some_and(|failures| failures.is_on_trial(event.position))
    }

    /// Treats all events as untried from now on, and returns those that had a record.
    pub(crate) fn forget_failures(&self) -> impl Iterator<Item = Position> {
        self.has_forgotten_failures.store(true, Relaxed);
        self.failures.iter().flat_map(|failures| failures.tried())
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
pub(crate) fn is_large(event: &Event) -> bool {
    payload_bytes(event) > SLOW_LINK_BYTES
}
