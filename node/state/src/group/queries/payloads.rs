//! The payloads that the log must keep.

use std::ops::RangeInclusive;

use roomcast_types::ids::Position;

use crate::group::StateView;

/// The location and size of a replayable event in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Payload {
    /// The event's position.
    pub position: Position,
    /// The approximate size of its operation in the log.
    pub bytes: u64,
}

impl StateView {
    /// Returns the first entry that holds a replayable payload, if any. The log may purge earlier
    /// entries.
    #[must_use]
    pub fn first_needed_index(&self) -> Option<u64> {
        let oldest = self
            .namespaces
            .iter()
            .filter_map(|namespace| namespace.events.readable().next());
        oldest.map(|event| event.position.index).min()
    }

    /// Returns the replayable events in a range of entries, in log order.
    #[must_use]
    pub fn payloads(&self, indexes: RangeInclusive<u64>) -> Vec<Payload> {
        let first = Position::new(*indexes.start(), 0);
        let last = Position::new(*indexes.end(), u32::MAX);
        let mut payloads = Vec::new();
        for namespace in self.namespaces.iter() {
            let events = namespace.events.readable_between(first, last);
            payloads.extend(events.map(|event| Payload {
                position: event.position,
                bytes: event.logged_bytes(&namespace.name),
            }));
        }
        payloads.sort_unstable_by_key(|payload| payload.position);
        payloads
    }

    /// Returns the approximate memory of a retained event after it was read from the log. A short
    /// room name then takes ten times its size in the log.
    #[must_use]
    pub fn decoded_bytes(&self, namespace: &str, position: Position) -> Option<u64> {
        let event = self.namespaces.get(namespace)?.events.get(position)?;
        Some(u64::from(event.bytes) + namespace.len() as u64)
    }

    /// Returns the entries that hold a replayable payload, in ascending order.
    #[must_use]
    pub fn needed_entries(&self) -> Vec<u64> {
        let events = self.namespaces.iter().flat_map(|it| it.events.readable());
        let mut needed: Vec<u64> = events.map(|event| event.position.index).collect();
        needed.sort_unstable();
        needed.dedup();
        needed
    }
}
