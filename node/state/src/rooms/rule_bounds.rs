//! For each room rule, an upper bound on what its forgotten rooms have dropped.
//!
//! A bound outlives a deleted namespace, and only rooms of the same rule raise it.

use std::sync::Arc;

use roomcast_types::ids::Position;

use crate::format::{SnapshotError, ValueReader, ValueWriter};
use crate::settings::{RoomRules, shadows};

/// The bounds of a group or of one namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RuleBounds {
    rules: RoomRules,
    /// One position for each rule.
    bounds: Arc<[Position]>,
}

impl RuleBounds {
    /// Adopts changed rules. A new rule may get any room, so it starts at `highest`, the bound of
    /// all rooms. An existing rule can get only the rooms of removed rules that shadowed it.
    pub(crate) fn adopt(&mut self, rules: &RoomRules, highest: Position) {
        if self.rules == *rules {
            return;
        }
        let old = self.rules.all().iter().zip(self.bounds.iter());
        let removed = Vec::from_iter(old.filter(|(rule, _)| rules.number_of(rule).is_none()));
        let bounds = rules.all().iter().map(|rule| {
            let own = self
                .rules
                .number_of(rule)
                .map_or(highest, |it| self.bounds[it]);
            let inherited = removed.iter().filter(|(other, _)| shadows(other, rule));
            inherited.fold(own, |bound, (_, other)| bound.max(**other))
        });
        self.bounds = bounds.collect();
        self.rules = rules.clone();
    }

    /// Returns the bound of a room in a namespace's bounds, if the room has a rule.
    pub(crate) fn of_room(&self, room: &str) -> Option<Position> {
        Some(self.bounds[self.rules.number_of_room(room)?])
    }

    /// Includes a room's last dropped position in a namespace's bounds.
    pub(super) fn add_room(&mut self, room: &str, last_dropped: Position) {
        self.raise(self.rules.number_of_room(room), last_dropped);
    }

    /// Returns the part of a group's bounds for a namespace that dropped nothing after `highest`.
    pub(crate) fn of_namespace(&self, namespace: &str, highest: Position) -> Self {
        let rules = self.rules.of_namespace(namespace);
        let numbers = rules.all().iter().filter_map(|it| self.rules.number_of(it));
        let bounds = numbers.map(|it| self.bounds[it].min(highest)).collect();
        Self { rules, bounds }
    }

    /// Includes a namespace's bounds in those of its group.
    pub(crate) fn add_namespace(&mut self, namespace: &Self) {
        for (rule, bound) in namespace.rules.all().iter().zip(namespace.bounds.iter()) {
            self.raise(self.rules.number_of(rule), *bound);
        }
    }

    fn raise(&mut self, number: Option<usize>, position: Position) {
        if let Some(number) = number.filter(|it| self.bounds[*it] < position) {
            Arc::make_mut(&mut self.bounds)[number] = position;
        }
    }

    pub(crate) fn write(&self, out: &mut ValueWriter) {
        self.bounds.iter().for_each(|bound| out.position(*bound));
    }

    pub(crate) fn read(
        from: &mut ValueReader<'_>,
        rules: &RoomRules,
    ) -> Result<Self, SnapshotError> {
        let bounds = rules.all().iter().map(|_| from.position());
        Ok(Self {
            bounds: bounds.collect::<Result<_, _>>()?,
            rules: rules.clone(),
        })
    }
}
