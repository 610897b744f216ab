//! Remembers the last dropped position of deleted rooms and namespaces, for the `complete` flag of
//! a history page.
//!
//! The position is exact for [`TOMBSTONES_MAX`] names. Older names share one position, so a
//! complete page may be reported as incomplete, but never the reverse. A room with a rule shares
//! its position only with the other rooms of that rule.

use std::sync::Arc;

use roomcast_types::ids::Position;

use super::rule_bounds::RuleBounds;
use crate::collections::AgeMap;
use crate::footprint;
use crate::format::{SnapshotError, ValueReader, ValueWriter};
use crate::settings::RoomRules;

/// The most names that are remembered individually. Part of the format: every replica must evict
/// the same names.
const TOMBSTONES_MAX: usize = 10_000;

/// The rooms of a namespace, or the namespaces of a group, that were deleted because they were
/// empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tombstones {
    /// Last dropped position by name.
    plain: AgeMap<Arc<str>>,
    /// The same for rooms that had a rule. In a common list, they would always be the oldest.
    ruled: AgeMap<Arc<str>>,
    /// The latest position among all evicted names.
    fallback: Position,
    by_rule: RuleBounds,
    footprint: u64,
}

impl Tombstones {
    /// Creates a set without individual names.
    pub(crate) fn starting_at(fallback: Position, by_rule: RuleBounds) -> Self {
        Self {
            fallback,
            by_rule,
            ..Self::default()
        }
    }

    pub(crate) fn adopt_rules(&mut self, rules: &RoomRules) {
        self.by_rule.adopt(rules, self.fallback);
    }

    /// Records the last dropped position of a room or namespace that is being deleted.
    pub(crate) fn remember(&mut self, name: Arc<str>, last_dropped: Position) {
        let of_rule = self.by_rule.of_room(&name);
        if last_dropped <= of_rule.unwrap_or(self.fallback) {
            return;
        }
        self.insert(name, last_dropped, of_rule.is_some());
        if self.len() > TOMBSTONES_MAX {
            self.fold_oldest();
        }
    }

    /// Lets the oldest name of the longer list share a common position.
    pub(crate) fn fold_oldest(&mut self) {
        let list = self.list_mut(self.ruled.len() > self.plain.len());
        if let Some((position, name)) = list.remove_oldest() {
            self.footprint -= footprint::tombstone(&name);
            self.fallback = self.fallback.max(position);
            self.by_rule.add_room(&name, position);
        }
    }

    /// Returns an upper bound on the last dropped position of a name.
    pub(crate) fn last_dropped(&self, name: &str) -> Position {
        let known = self.plain.get(name).or_else(|| self.ruled.get(name));
        known.unwrap_or_else(|| self.shared_bound(name))
    }

    /// Like [`Self::last_dropped`], but removes the entry because the name is being created again.
    pub(crate) fn take(&mut self, name: &str) -> Position {
        let known = self.plain.remove(name).or_else(|| self.ruled.remove(name));
        self.footprint -= known.map_or(0, |_| footprint::tombstone(name));
        known.unwrap_or_else(|| self.shared_bound(name))
    }

    /// Returns an upper bound for all names.
    pub(crate) fn highest(&self) -> Position {
        let newest = self.plain.newest().max(self.ruled.newest());
        self.fallback.max(newest.unwrap_or_default())
    }

    /// Returns an upper bound for all rooms of each rule. It visits every name.
    pub(crate) fn highest_by_rule(&self) -> RuleBounds {
        let mut bounds = self.by_rule.clone();
        for (position, name) in self.plain.iter().chain(self.ruled.iter()) {
            bounds.add_room(name, *position);
        }
        bounds
    }

    pub(crate) fn footprint(&self) -> u64 {
        self.footprint
    }

    pub(crate) fn len(&self) -> usize {
        self.plain.len() + self.ruled.len()
    }

    /// Writes the part that every snapshot format has.
    pub(crate) fn write(&self, out: &mut ValueWriter) {
        out.position(self.fallback);
        write_list(out, &self.plain);
    }

    pub(crate) fn read(from: &mut ValueReader<'_>) -> Result<Self, SnapshotError> {
        let mut tombstones = Self::starting_at(from.position()?, RuleBounds::default());
        tombstones.read_list(from, false)?;
        Ok(tombstones)
    }

    /// Writes the part for rooms with a rule.
    pub(crate) fn write_ruled(&self, out: &mut ValueWriter) {
        self.by_rule.write(out);
        write_list(out, &self.ruled);
    }

    pub(crate) fn read_ruled(
        &mut self,
        from: &mut ValueReader<'_>,
        rules: &RoomRules,
    ) -> Result<(), SnapshotError> {
        self.by_rule = RuleBounds::read(from, rules)?;
        self.read_list(from, true)
    }

    fn read_list(
        &mut self,
        from: &mut ValueReader<'_>,
        has_rule: bool,
    ) -> Result<(), SnapshotError> {
        for _ in 0..from.count()? {
            let position = from.position()?;
            self.insert(from.text()?, position, has_rule);
        }
        Ok(())
    }

    fn insert(&mut self, name: Arc<str>, last_dropped: Position, has_rule: bool) {
        let (count, bytes) = (self.len(), footprint::tombstone(&name));
        self.list_mut(has_rule).insert(name, last_dropped);
        self.footprint += bytes * (self.len() - count) as u64;
    }

    fn shared_bound(&self, name: &str) -> Position {
        self.by_rule.of_room(name).unwrap_or(self.fallback)
    }

    fn list_mut(&mut self, has_rule: bool) -> &mut AgeMap<Arc<str>> {
        match has_rule {
            true => &mut self.ruled,
            false => &mut self.plain,
        }
    }
}

fn write_list(out: &mut ValueWriter, list: &AgeMap<Arc<str>>) {
    out.count(list.len());
    for (position, name) in list.iter() {
        out.position(*position);
        out.text(name);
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
