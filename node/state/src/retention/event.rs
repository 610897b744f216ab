//! What the state stores of an event.

use std::sync::Arc;

use roomcast_types::ids::Position;

use super::targets::Targets;
use crate::collections::Keyed;
use crate::eviction::{Item, Publisher};

/// An event's part in a deletion. Only room rules retain the kinds differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventKind {
    Ordinary,
    /// It announces a deletion. Readers see it, but it does not count toward a rule's `last`.
    Notice,
    /// No reader sees it.
    Deleted,
    /// It is deleted, and has had its notice.
    Announced,
}

/// The metadata of a replayable event. The payload stays in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EventMeta {
    /// The event's position in the log.
    pub(crate) position: Position,
    /// Log time, in microseconds.
    pub(crate) at_us: u64,
    /// The bytes that retention charges: payload, attachments, names and overhead.
    pub(crate) bytes: u32,
    /// The target rooms, without duplicates. Empty for the whole namespace. The event is charged to
    /// the first one.
    pub(crate) rooms: Targets,
    /// The publisher. Events from before the group had shares count as the server's.
    pub(crate) owner: Publisher,
    pub(crate) kind: EventKind,
    /// The memory that was set aside for extending or pinning the event; see `footprint::deposit`.
    pub(crate) deposit: u16,
    /// Whether a room rule protects the event from eviction.
    pub(super) is_protected: bool,
    /// The log time at which an extended event is reviewed; 0 for other events.
    pub(super) review_us: u64,
}

impl Keyed for EventMeta {
    type Key = Position;

    fn key(&self) -> &Position {
        &self.position
    }
}

impl Item for EventMeta {
    fn bytes(&self) -> u64 {
        u64::from(self.bytes)
    }

    fn owner(&self) -> Publisher {
        self.owner.clone()
    }

    fn room(&self) -> Option<&Arc<str>> {
        self.rooms.first()
    }

    fn is_protected(&self) -> bool {
        self.is_protected
    }
}

impl EventMeta {
    pub(crate) fn new(
        position: Position,
        at_us: u64,
        bytes: u32,
        rooms: Targets,
        owner: Publisher,
        deposit: u16,
    ) -> Self {
        Self {
            position,
            at_us,
            bytes,
            rooms,
            owner,
            kind: EventKind::Ordinary,
            deposit,
            is_protected: false,
            review_us: 0,
        }
    }

    pub(crate) fn is_deleted(&self) -> bool {
        matches!(self.kind, EventKind::Deleted | EventKind::Announced)
    }

    /// Whether the event counts toward a rule's `last`.
    pub(super) fn is_counted(&self) -> bool {
        self.kind == EventKind::Ordinary
    }

    /// Returns the cost of dropping the event; see [`crate::work`]. Part of the format.
    pub(crate) fn work(&self) -> usize {
        1 + self.rooms.len()
    }
}
