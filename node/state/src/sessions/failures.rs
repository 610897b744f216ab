//! The events that a session's client has failed to receive.
//!
//! A client can fail on one event again and again, because its parser rejects the event or its link
//! is too slow. No node knows all such limits, so the node tests the event in a *trial*. It decides
//! how many of the event's attempts a failure costs (see `node/cluster/src/propose/trial.rs`). The
//! session stores the attempts left, because the next connection may reach another node. An event
//! without attempts is *undeliverable* to the session, until a node deletes its record.
//!
//! - A resume that makes no progress puts the events under suspicion that the previous connection
//!   had to replay.
//! - An ordinary session is not recovered before an undeliverable event, because `recovered` must
//!   not hide a gap. The client's next session inherits the event, so that history reads omit it.
//! - An event beyond the known limits of a parser is replaced by a notice in any session. Its
//!   failed trials prove that the client has those limits, so later events need none.
//! - A durable subscriber always gets the notice, and keeps its other events. A resume without the
//!   `pid` comes from a new process, and forgets all failures.

use roomcast_proto::command;
use roomcast_types::ids::Position;

use super::ReplayPoint;
use crate::footprint;
use crate::format::wire_struct;

/// The most events that a session remembers. A forgotten event needs another trial. Part of the
/// format.
const EVENTS_MAX: usize = 8;

/// What is known about the events that a client may be unable to receive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeliveryFailures {
    /// The previous connection had to replay the events and joins before this position.
    pub suspect_before: Position,
    /// Oldest trial first.
    events: Vec<TriedEvent>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct TriedEvent {
    position: Position,
    attempts_left: u32,
    exceeds_parser: bool,
    /// Where the latest trial was in the session's stream, so that the offset of the next resume
    /// shows its outcome. It is zero for a history page, and after that resume.
    sent_at: Position,
}

wire_struct! { DeliveryFailures { suspect_before, events } }
wire_struct! { TriedEvent { position, attempts_left, exceeds_parser, sent_at } }

impl DeliveryFailures {
    fn failed(&self) -> impl Iterator<Item = &TriedEvent> {
        self.events.iter().filter(|event| event.attempts_left == 0)
    }

    /// Iterates over all events that have a record.
    pub fn tried(&self) -> impl Iterator<Item = Position> {
        self.events.iter().map(|event| event.position)
    }

    /// Iterates over the events that have failed their last trial, oldest trial first.
    pub fn undeliverable(&self) -> impl Iterator<Item = Position> {
        self.failed().map(|event| event.position)
    }

    /// Whether an event has failed a trial, and has further ones.
    #[must_use]
    pub fn is_on_trial(&self, event: Position) -> bool {
        (self.events.iter()).any(|tried| tried.position == event && tried.attempts_left > 0)
    }

    /// Whether the client has failed on an event beyond the known limits of its parser.
    #[must_use]
    pub fn has_strict_parser(&self) -> bool {
        self.failed().any(|event| event.exceeds_parser)
    }

    /// Iterates over the undeliverable events that no notice replaces in an ordinary session.
    pub(crate) fn preventing_recovery(&self) -> impl Iterator<Item = Position> {
        let failed = self.failed().filter(|event| !event.exceeds_parser);
        failed.map(|event| event.position)
    }

    /// Records the start or the outcome of a trial.
    pub(crate) fn record(&mut self, position: Position, trial: &command::Trial) {
        let known = self.events.iter().position(|it| it.position == position);
        let known = known.map(|index| self.events.remove(index));
        if trial.attempts_max == 0 {
            return;
        }
        if self.events.len() >= EVENTS_MAX {
            // The knowledge about the parser concerns all later events, so it is forgotten last.
            let oldest = self.events.iter().position(|it| !it.exceeds_parser);
            self.events.remove(oldest.unwrap_or(0));
        }
        let attempts = known.map_or(trial.attempts_max, |event| event.attempts_left);
        self.events.push(TriedEvent {
            position,
            attempts_left: attempts.saturating_sub(trial.cost),
            exceeds_parser: trial.exceeds_parser,
            sent_at: (trial.sent_at).map_or(Position::ZERO, |at| Position::new(at.index, at.op)),
        });
    }

    /// Forgets the open trials after `start` that the ended connection has not repeated, for
    /// `OldRule::EveryBreakIsEvidence`.
    pub(crate) fn forget_untried(&mut self, start: Position) {
        self.events.retain(|tried| {
            tried.attempts_left == 0 || tried.sent_at != Position::ZERO || tried.position <= start
        });
    }

    /// Continues after a resume at `start`, which can prove a success whose report was lost.
    pub(crate) fn resume(
        &mut self,
        (start, replayed): (Position, ReplayPoint),
        suspect_before: Position,
    ) {
        self.suspect_before = suspect_before;
        self.events.retain_mut(|tried| {
            let (join, event) = (std::mem::take(&mut tried.sent_at), tried.position);
            join == Position::ZERO || start < join && replayed < ReplayPoint { join, event }
        });
    }

    /// Returns what the client's next session inherits.
    pub(crate) fn inherited(&self) -> Self {
        let settled = |event: &TriedEvent| TriedEvent {
            sent_at: Position::ZERO,
            ..*event
        };
        Self {
            suspect_before: Position::ZERO,
            events: self.failed().map(settled).collect(),
        }
    }

    /// Returns the value that a session stores, which is `None` if there is nothing to know.
    pub(crate) fn stored(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }

    pub(crate) fn footprint(&self) -> u64 {
        footprint::DETAIL + footprint::INDEXED * self.events.len() as u64
    }
}
