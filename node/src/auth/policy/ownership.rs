//! Decides whether a claim's value may have the rooms that it names.
//!
//! The patterns of a namespace may read one name in several ways: `acme-admin-chat` is
//! `{org}-admin-chat` for `acme`, and `{org}-chat` for `acme-admin`. One rule picks the owner: **at
//! the first difference between two readings, the reading that is inside a value loses.** Readings
//! that agree up to a `*` have the same values, so they share the room.
//!
//! A reading is valid only if no value begins or ends inside a UUID. A value that no text separates
//! from the next claim or from `*` must be a UUID, because nothing else shows where it ends.

use std::ops::Range;

use roomcast_types::ids::SocketId;

use super::pattern::{Expansion, Part, Pattern};
use super::rule::Rule;

const UUID_BYTES: usize = 36;
/// The number of characters of an ignored value that are shown to the operator.
const SHOWN_CHARS_MAX: usize = 64;

/// One way to read a room's name or a prefix: which of its bytes are values.
pub(super) struct Reading<'a> {
    name: &'a str,
    values: &'a [(&'a str, Range<usize>)],
    is_prefix: bool,
    /// The positions at which a UUID begins, in order.
    uuids: Vec<usize>,
}

impl<'a> Reading<'a> {
    pub(super) fn new(Expansion { name, values }: &'a Expansion<'a>, is_prefix: bool) -> Self {
        let uuids = (0..name.len())
            .filter(|at| has_uuid_at(name, *at))
            .collect();
        Self {
            name,
            values,
            is_prefix,
            uuids,
        }
    }

    /// Checks that this reading owns its rooms. The error names the ignored value and the reason.
    pub(super) fn check(&self, rules: &[&Rule]) -> Result<(), String> {
        let Some((_, first)) = self.values.first() else {
            return Ok(());
        };
        for (index, (claim, value)) in self.values.iter().enumerate() {
            let next = self.values.get(index + 1).map(|(_, next)| next.start);
            let next = next.or(self.is_prefix.then_some(self.name.len()));
            if next == Some(value.end) && !self.is_uuid(value) {
                return Err(format!(
                    "the claim `{claim}` where no separator follows it in a room's name: one value \
                     could be the beginning of another"
                ));
            }
            if !self.is_boundary(value.start) || !self.is_boundary(value.end) {
                return Err(self.describe(index, "another value, which is a UUID"));
            }
        }
        if !self.is_prefix && SocketId::parse(self.name).is_some_and(|id| id.is_generated()) {
            return Err(self.describe(0, "a socket"));
        }
        let has_separator =
            |(_, value): &(_, Range<usize>)| self.name[value.clone()].contains([':', '/']);
        let yields_to_names = first.start == 0 || self.values.iter().any(has_separator);
        for Rule {
            rooms, line, key, ..
        } in rules
        {
            // Next to `team:{teams}`, the line `team:red` is about the room of the team `red`.
            let competes = yields_to_names || rooms.claims().next().is_some();
            if competes
                && let Pattern::Rooms { parts, is_prefix } = rooms
                && let Some(index) = self.losing_value(parts, *is_prefix)
            {
                return Err(self.describe(index, &format!("line {line} ({key:?})")));
            }
        }
        Ok(())
    }

    fn describe(&self, index: usize, owner: &str) -> String {
        let (claim, value) = &self.values[index];
        let value: String = self.name[value.clone()]
            .chars()
            .take(SHOWN_CHARS_MAX)
            .collect();
        format!("{value:?} in the claim `{claim}`: the value could name other rooms of {owner}")
    }

    /// Follows another pattern while it agrees with this reading. Returns the index of the value in
    /// which the pattern can continue with text, or can end its own value earlier.
    fn losing_value(&self, parts: &[Part], has_star: bool) -> Option<usize> {
        let (mut at, mut index) = (0, 0);
        for (number, part) in parts.iter().enumerate() {
            let (_, value) = self.values.get(index)?;
            let rest = &parts[number + 1..];
            match part {
                Part::Text(text) if !self.agrees(at, text) => return None,
                Part::Text(text) => {
                    at += text.len();
                    if at > value.start {
                        return self.matches(vec![at], rest, has_star).then_some(index);
                    }
                }
                Part::Claim(_) if at < value.start => return None,
                // The common case needs no search.
                Part::Claim(_) if self.lacks_next_text(value, rest) => {
                    (at, index) = (value.end, index + 1);
                }
                Part::Claim(_) => {
                    let mut ends = self.value_ends(&[at], rest, has_star);
                    let can_agree = ends.contains(&value.end);
                    ends.retain(|end| *end < value.end);
                    if self.matches(ends, rest, has_star) {
                        return Some(index);
                    }
                    (at, index) = can_agree.then_some((value.end, index + 1))?;
                }
            }
        }
        None
    }

    /// Whether `rest` starts with text that cannot begin inside a value.
    fn lacks_next_text(&self, value: &Range<usize>, rest: &[Part]) -> bool {
        let lacks = |byte| !self.name.as_bytes()[value.clone()].contains(byte);
        matches!(rest, [Part::Text(text), ..] if text.as_bytes().first().is_some_and(lacks))
    }

    /// Whether the rest of a pattern matches one of this reading's rooms from one of the sorted
    /// positions. It advances all positions together, so a hostile value causes no backtracking.
    fn matches(&self, mut positions: Vec<usize>, parts: &[Part], has_star: bool) -> bool {
        for (number, part) in parts.iter().enumerate() {
            match part {
                Part::Text(text) => {
                    positions.retain(|at| self.agrees(*at, text));
                    positions.iter_mut().for_each(|at| *at += text.len());
                }
                // The value can extend beyond the prefix, where anything may follow.
                Part::Claim(_) if self.is_prefix => {
                    return positions.iter().any(|at| self.is_boundary(*at));
                }
                Part::Claim(_) => {
                    positions = self.value_ends(&positions, &parts[number + 1..], has_star);
                }
            }
        }
        positions
            .iter()
            .any(|at| has_star || *at >= self.name.len())
    }

    /// Returns where a value can end that begins at one of `starts` and is followed by `rest`.
    fn value_ends(&self, starts: &[usize], rest: &[Part], has_star: bool) -> Vec<usize> {
        let mut starts = starts.iter().copied().filter(|at| self.is_boundary(*at));
        let mut ends: Vec<_> = match (rest, has_star) {
            ([Part::Claim(_), ..], _) | ([], true) => {
                let uuids = starts.filter(|at| has_uuid_at(self.name, *at));
                uuids.map(|at| at + UUID_BYTES).collect()
            }
            _ => (starts.next().unwrap_or(self.name.len()) + 1..=self.name.len()).collect(),
        };
        ends.retain(|end| self.is_boundary(*end));
        ends
    }

    /// Whether one of this reading's rooms has `text` at a position.
    fn agrees(&self, at: usize, text: &str) -> bool {
        let rest = self.name.as_bytes().get(at..).unwrap_or_default();
        rest.starts_with(text.as_bytes()) || self.is_prefix && text.as_bytes().starts_with(rest)
    }

    fn is_uuid(&self, value: &Range<usize>) -> bool {
        value.len() == UUID_BYTES && has_uuid_at(self.name, value.start)
    }

    /// Whether a value can begin or end at a position.
    fn is_boundary(&self, at: usize) -> bool {
        let earlier = &self.uuids[..self.uuids.partition_point(|start| *start < at)];
        earlier.last().is_none_or(|start| start + UUID_BYTES <= at)
    }
}

/// Whether a position in a room's name is inside a UUID.
pub(super) fn splits_uuid(name: &str, at: usize) -> bool {
    (at.saturating_sub(UUID_BYTES - 1)..at).any(|start| has_uuid_at(name, start))
}

fn has_uuid_at(name: &str, at: usize) -> bool {
    name.as_bytes()
        .get(at..at + UUID_BYTES)
        .is_some_and(|bytes| {
            bytes.iter().enumerate().all(|(at, byte)| match at {
                8 | 13 | 18 | 23 => *byte == b'-',
                _ => byte.is_ascii_hexdigit(),
            })
        })
}
