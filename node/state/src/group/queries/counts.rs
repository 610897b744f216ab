//! The sizes of the state and of its namespaces.

use std::sync::Arc;

use crate::format::wire_struct;
use crate::group::StateView;

/// The size of a group's state, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Connected sessions.
    pub connected: usize,
    /// Away sessions.
    pub away: usize,
    /// Namespaces.
    pub namespaces: usize,
    /// Rooms, including the sockets' private rooms.
    pub rooms: usize,
    /// Replayable events.
    pub events: usize,
    /// The bytes that retention charges for those events.
    pub event_bytes: u64,
    /// Idempotency keys.
    pub keys: usize,
    /// Durable subscribers.
    pub subscribers: usize,
    /// Replayable events that have left retention and are pinned for durable subscribers.
    pub spared: usize,
}

/// The size of one namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamespaceCounts {
    /// The namespace's name.
    pub name: Arc<str>,
    /// Connected sessions.
    pub connected: usize,
    /// Sessions that are away and can still resume.
    pub away: usize,
    /// Rooms, excluding the sockets' private rooms.
    pub rooms: usize,
    /// Events that can be replayed.
    pub events: usize,
    /// The bytes that retention charges for those events.
    pub event_bytes: u64,
}

wire_struct! { NamespaceCounts { name, connected, away, rooms, events, event_bytes } }

/// Lists each namespace's size, its memory in bytes and its number of durable subscribers.
#[derive(Debug, Clone, Copy)]
pub struct NamespaceUsage;

impl NamespaceUsage {
    pub(super) fn read(self, state: &StateView) -> Vec<(NamespaceCounts, u64, usize)> {
        let all = state.namespace_counts().zip(state.namespaces.iter());
        all.map(|(counts, it)| {
            (
                counts,
                it.counted().total(),
                it.sessions.subscribers().len(),
            )
        })
        .collect()
    }
}

impl StateView {
    /// Returns the size of the state.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let mut counts = Counts {
            connected: self.connected_count(),
            away: self.away_count(),
            namespaces: self.namespaces.len(),
            ..Counts::default()
        };
        for namespace in self.namespaces.iter() {
            counts.rooms += namespace.rooms.len();
            counts.events += namespace.events.readable_count();
            counts.event_bytes += namespace.events.bytes();
            counts.spared += namespace.events.pinned_count();
            counts.subscribers += namespace.sessions.subscribers().len();
            counts.keys += namespace.keys.len();
        }
        counts
    }

    /// Returns the size of each namespace.
    pub fn namespace_counts(&self) -> impl Iterator<Item = NamespaceCounts> {
        self.namespaces.iter().map(|namespace| {
            let sessions = namespace.sessions.len();
            let connected = self.count_connected(&namespace.name, None);
            NamespaceCounts {
                name: Arc::clone(&namespace.name),
                connected,
                away: sessions - connected,
                rooms: namespace.rooms.len().saturating_sub(sessions),
                events: namespace.events.readable_count(),
                event_bytes: namespace.events.bytes(),
            }
        })
    }

    /// Counts the connected sessions.
    #[must_use]
    pub fn connected_count(&self) -> usize {
        self.producers
            .iter()
            .map(|producer| producer.sessions.len())
            .sum()
    }

    /// Counts the sessions that are away.
    #[must_use]
    pub fn away_count(&self) -> usize {
        self.sessions.len() - self.connected_count()
    }

    /// Counts a namespace's rooms, excluding the sockets' private rooms.
    #[must_use]
    pub fn room_count(&self, namespace: &str) -> usize {
        let namespace = self.namespaces.get(namespace);
        namespace.map_or(0, |of| of.rooms.len().saturating_sub(of.sessions.len()))
    }

    /// Counts the retained lifecycle records.
    #[must_use]
    pub fn record_count(&self) -> usize {
        self.records.retained().len()
    }

    /// Counts the revocations in effect.
    #[must_use]
    pub fn revocation_count(&self) -> usize {
        self.access.revocations().len()
    }
}
