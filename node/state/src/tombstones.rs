//! Remembers the last dropped position of deleted rooms and namespaces, for the `complete` flag of
//! a history page.
//!
//! The position is exact for the newest [`TOMBSTONES_MAX`] names. Older names share one position,
//! so a complete page may be reported as incomplete, but never the reverse.

use std::sync::Arc;

use roomcast_types::ids::Position;

use crate::age_map::AgeMap;
use crate::footprint;

/// The most names that are remembered individually. Part of the format: every replica must evict
/// the same names.
const TOMBSTONES_MAX: usize = 10_000;

/// The rooms of a namespace, or the namespaces of a group, that were deleted because they were
/// empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Tombstones {
    /// Last dropped position by name.
    by_name: AgeMap<Arc<str>>,
    /// The latest position among all evicted names.
    fallback: Position,
    footprint: u64,
}

impl Tombstones {
    /// Creates an empty set in which every name has the position `fallback`.
    pub(super) fn starting_at(fallback: Position) -> Self {
        Self {
            fallback,
            ..Self::default()
        }
    }

    /// Records the last dropped position of a room or namespace that is being deleted.
    pub(super) fn remember(&mut self, name: Arc<str>, last_dropped: Position) {
        if last_dropped <= self.fallback {
            return;
        }
        self.restore(name, last_dropped);
        if self.by_name.len() > TOMBSTONES_MAX {
            self.fold_oldest();
        }
    }

    /// Lets the oldest name share the common position.
    pub(super) fn fold_oldest(&mut self) {
        if let Some((position, name)) = self.by_name.remove_oldest() {
            self.footprint -= footprint::tombstone(&name);
            self.fallback = self.fallback.max(position);
        }
    }

    /// Restores an entry from a snapshot.
    pub(super) fn restore(&mut self, name: Arc<str>, last_dropped: Position) {
        let (count, bytes) = (self.len(), footprint::tombstone(&name));
        self.by_name.insert(name, last_dropped);
        self.footprint += bytes * (self.len() - count) as u64;
    }

    /// Returns an upper bound on the last dropped position of a name.
    pub(super) fn last_dropped(&self, name: &str) -> Position {
        self.by_name.get(name).unwrap_or(self.fallback)
    }

    /// Like [`Self::last_dropped`], but removes the entry because the name is being created again.
    pub(super) fn take(&mut self, name: &str) -> Position {
        let known = self.by_name.remove(name);
        self.footprint -= known.map_or(0, |_| footprint::tombstone(name));
        known.unwrap_or(self.fallback)
    }

    /// Returns the position shared by all unlisted names.
    pub(super) fn fallback(&self) -> Position {
        self.fallback
    }

    /// Iterates over the listed names, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &(Position, Arc<str>)> {
        self.by_name.iter()
    }

    pub(super) fn footprint(&self) -> u64 {
        self.footprint
    }

    pub(super) fn len(&self) -> usize {
        self.by_name.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_names_are_folded_and_never_look_complete() {
        let mut tombstones = Tombstones::default();
        for i in 0..=TOMBSTONES_MAX as u64 {
            tombstones.remember(format!("r{i}").into(), Position::new(i + 1, 0));
        }
        assert_eq!(tombstones.len(), TOMBSTONES_MAX);
        assert_eq!(
            tombstones.last_dropped("r0"),
            Position::new(1, 0),
            "folded into the rest"
        );
        assert_eq!(tombstones.last_dropped("never seen"), Position::new(1, 0));
        assert_eq!(tombstones.take("r7"), Position::new(8, 0));
        assert_eq!(tombstones.last_dropped("r7"), Position::new(1, 0));
        assert_eq!(tombstones.len(), TOMBSTONES_MAX - 1);
    }
}
