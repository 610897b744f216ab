//! The setting `retention_by_room`: rules that retain the events of some rooms for longer.

use std::sync::Arc;

use roomcast_proto::command;
use roomcast_types::ids::SocketId;
use roomcast_types::limits;

use super::overrides::{RETENTION_MS, is_namespace_pattern, specificity};
use crate::format::{SnapshotError, ValueReader, ValueWriter};

/// A list of valid rules, sorted by their patterns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RoomRules(Option<Arc<[command::RoomRetention]>>);

impl RoomRules {
    pub(crate) const NONE: Self = Self(None);

    /// Returns `None` if a rule is invalid, two have the same patterns, or there are too many.
    pub(crate) fn of(mut rules: Vec<command::RoomRetention>) -> Option<Self> {
        rules.sort_by(|one, other| patterns(one).cmp(&patterns(other)));
        let is_valid = rules.len() <= limits::RETENTION_OVERRIDES_MAX
            && rules.iter().all(is_valid)
            && rules.is_sorted_by(|one, other| patterns(one) < patterns(other));
        is_valid.then(|| Self::of_valid(rules))
    }

    fn of_valid(rules: Vec<command::RoomRetention>) -> Self {
        Self((!rules.is_empty()).then(|| rules.into()))
    }

    pub(crate) fn all(&self) -> &[command::RoomRetention] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Returns the rules for one namespace, the most specific first.
    pub(crate) fn of_namespace(&self, namespace: &str) -> Self {
        let mut rules = self.all().to_vec();
        rules.retain(|rule| specificity(&rule.namespaces, namespace).is_some());
        rules.sort_by_key(|rule| std::cmp::Reverse(precedence(rule)));
        Self::of_valid(rules)
    }

    /// Returns a room's rule from the result of [`Self::of_namespace`]. A private room has none,
    /// because only its own session can read it.
    pub(crate) fn of_room(&self, room: &str) -> Option<&command::RoomRetention> {
        Some(&self.all()[self.number_of_room(room)?])
    }

    /// Like [`Self::of_room`], but returns the rule's index.
    pub(crate) fn number_of_room(&self, room: &str) -> Option<usize> {
        let mut rules = self.0.as_deref()?.iter();
        let number = rules.position(|rule| specificity(&rule.rooms, room).is_some());
        number.filter(|_| !SocketId::parse(room).is_some_and(SocketId::is_generated))
    }

    /// Returns the index of the rule with the same patterns.
    pub(crate) fn number_of(&self, rule: &command::RoomRetention) -> Option<usize> {
        self.all()
            .iter()
            .position(|it| patterns(it) == patterns(rule))
    }

    pub(crate) fn write(&self, out: &mut ValueWriter) {
        out.count(self.all().len());
        for rule in self.all() {
            out.text(&rule.namespaces);
            out.text(&rule.rooms);
            out.int(rule.retention_ms);
            out.int(u64::from(rule.last));
        }
    }

    pub(crate) fn read(from: &mut ValueReader<'_>) -> Result<Self, SnapshotError> {
        let rules = from.list(|from| {
            Ok(command::RoomRetention {
                namespaces: from.text()?.to_string(),
                rooms: from.text()?.to_string(),
                retention_ms: from.int()?,
                last: from.int32()?,
            })
        })?;
        Self::of(rules).ok_or(SnapshotError::Invalid("room retention rule"))
    }
}

/// Whether a room may match both rules, and then gets the first.
pub(crate) fn shadows(one: &command::RoomRetention, other: &command::RoomRetention) -> bool {
    let meet = |one: &str, other: &str| {
        specificity(one, other)
            .or(specificity(other, one))
            .is_some()
    };
    precedence(one) > precedence(other)
        && meet(&one.namespaces, &other.namespaces)
        && meet(&one.rooms, &other.rooms)
}

/// A room gets the matching rule with the highest precedence.
fn precedence(rule: &command::RoomRetention) -> (usize, usize) {
    let of = |pattern: &str| pattern.strip_suffix('*').map_or(usize::MAX, str::len);
    (of(&rule.namespaces), of(&rule.rooms))
}

fn patterns(rule: &command::RoomRetention) -> (&str, &str) {
    (&rule.namespaces, &rule.rooms)
}

fn is_valid(rule: &command::RoomRetention) -> bool {
    let has_limit = match rule.retention_ms {
        0 => rule.last > 0,
        ms => RETENTION_MS.contains(&ms),
    };
    has_limit
        && is_namespace_pattern(&rule.namespaces)
        && (1..=limits::ROOM_PATTERN_BYTES_MAX).contains(&rule.rooms.len())
}
