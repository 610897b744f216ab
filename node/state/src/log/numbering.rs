//! The numbers by which offsets name the entries of a log.
//!
//! A node cannot tell a restart from a start on a reverted volume. After a revert, new entries get
//! the indexes of discarded ones, and a reader with a discarded offset would skip them. An offset
//! therefore contains a *number* instead of the index, and the numbers *jump* after a restart.
//!
//! - A jump skips all numbers up to the wall clock's, so it passes every discarded offset. A
//!   skipped number names no entry, and its reader is told of a gap.
//! - An ordinary restart discards nothing, so every offset stays valid. The epoch stays too, and
//!   offsets keep their order, so clients notice nothing.
//! - If the clock is behind the numbers, the jump has a random length. A discarded offset is then
//!   very unlikely to name a new entry, but it can be higher than the new offsets.
//!
//! Until its first jump, a log numbers its entries by their indexes. The leader decides when a jump
//! is due (`node/cluster/src/propose/leadership.rs`).

use std::sync::Arc;

use roomcast_proto::offset::Offset;
use roomcast_types::ids::Position;

use crate::format::{Decoded, SnapshotError, ValueReader, ValueWriter, Wire, wire_struct};

/// The most jumps that a log remembers: four weeks of a crash loop on Kubernetes. Entries before
/// the oldest one are numbered by their indexes again, and their former offsets count as discarded.
/// Part of the format.
const JUMPS_MAX: usize = 8192;
/// No group commits so many entries, so the clock stays ahead of the numbers.
const NUMBERS_PER_MS: u64 = 128;
/// A later clock is wrong: this is the number of the year 2527.
const CLOCK_NUMBER_MAX: u64 = 1 << 51;
/// The longest random jump. The clock catches up with it in 35 minutes.
const RANDOM_JUMP_MAX: u64 = 1 << 28;
/// The SDKs read ten digits of a number, which also fit into a JavaScript number.
const NUMBER_MAX: u64 = 36_u64.pow(10) - (1 << 48);

/// From the entry `index` on, numbers count from `number`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Jump {
    index: u64,
    number: u64,
}

wire_struct! { Jump { index, number } }

impl Jump {
    fn number_of(self, index: u64) -> u64 {
        self.number.saturating_add(index - self.index)
    }

    fn may_follow(self, previous: Self) -> bool {
        self.index > previous.index
            && self.number > previous.number_of(self.index)
            && self.number <= NUMBER_MAX
    }
}

/// The jumps of a log, oldest first. Clones share them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Jumps(Arc<[Jump]>);

impl Jumps {
    /// The last of the first `count` jumps, or the start of the log.
    fn last_of(&self, count: usize) -> Jump {
        self.0[..count].last().copied().unwrap_or_default()
    }

    /// The number after the latest jump, or 0. It identifies that jump.
    pub(crate) fn latest(&self) -> u64 {
        self.last_of(self.0.len()).number
    }

    pub(crate) fn number_of(&self, index: u64) -> u64 {
        let count = self.0.partition_point(|jump| jump.index <= index);
        self.last_of(count).number_of(index)
    }

    /// Returns the index of a number. If a jump has skipped the number, the error is the first
    /// index after that jump.
    pub(crate) fn index_of(&self, number: u64) -> Result<u64, u64> {
        let count = self.0.partition_point(|jump| jump.number <= number);
        let jump = self.last_of(count);
        let index = jump.index + (number - jump.number);
        match self.0.get(count) {
            Some(next) if index >= next.index => Err(next.index),
            _ => Ok(index),
        }
    }

    /// Gives `number` to the entry `index`, unless the numbers would not increase.
    pub(crate) fn add(&mut self, index: u64, number: u64) {
        let jump = Jump { index, number };
        if jump.may_follow(self.last_of(self.0.len())) {
            let remembered = &self.0[self.0.len().saturating_sub(JUMPS_MAX - 1)..];
            self.0 = remembered.iter().copied().chain([jump]).collect();
        }
    }
}

impl Wire for Jumps {
    fn put(&self, out: &mut ValueWriter) {
        out.count(self.0.len());
        self.0.iter().for_each(|jump| jump.put(out));
    }

    fn get(from: &mut ValueReader<'_>) -> Decoded<Self> {
        let jumps = Self(from.list(Jump::get)?.into());
        let is_ordered = |at: usize| jumps.0[at].may_follow(jumps.last_of(at));
        match jumps.0.len() <= JUMPS_MAX && (0..jumps.0.len()).all(is_ordered) {
            true => Ok(jumps),
            false => Err(SnapshotError::Invalid("jumps")),
        }
    }
}

/// Converts between the positions and the offsets of a log. It is valid for the entries that were
/// applied when it was taken, and cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Numbering {
    pub(super) epoch: u64,
    pub(super) jumps: Jumps,
}

impl Numbering {
    /// The log's epoch; 0 before bootstrap.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the same numbers with another epoch.
    #[must_use]
    pub fn with_epoch(self, epoch: u64) -> Self {
        Self { epoch, ..self }
    }

    /// If two replicas have the same ID, each position names the same entry on both.
    #[must_use]
    pub fn log_id(&self) -> u64 {
        self.epoch ^ self.jumps.latest()
    }

    /// Converts a position to the offset that clients see.
    #[must_use]
    pub fn offset(&self, Position { index, op }: Position) -> Offset {
        let (epoch, index) = (self.epoch, self.jumps.number_of(index));
        Offset { epoch, index, op }
    }

    /// Returns the position of an offset, unless a jump has skipped it. The epoch is not checked.
    #[must_use]
    pub fn position(&self, offset: Offset) -> Option<Position> {
        let index = self.jumps.index_of(offset.index).ok()?;
        Some(Position::new(index, offset.op))
    }

    /// Chooses the number for a jump after the entry `index`.
    #[must_use]
    pub fn jump_target(&self, index: u64, unix_ms: u64, random: u64) -> u64 {
        let (next, clock) = (
            self.jumps.number_of(index + 1),
            unix_ms.saturating_mul(NUMBERS_PER_MS),
        );
        match next < clock && clock <= CLOCK_NUMBER_MAX {
            true => clock,
            false => next + 1 + random % RANDOM_JUMP_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn restarted(log: &Numbering, after: u64, unix_ms: u64, random: u64) -> Numbering {
        let mut log = log.clone();
        (log.jumps).add(after + 1, log.jump_target(after, unix_ms, random));
        log
    }

    fn offsets(log: &Numbering, indexes: std::ops::Range<u64>) -> Vec<Offset> {
        Vec::from_iter(indexes.map(|index| log.offset(Position::new(index, 3))))
    }

    #[test]
    fn a_crash_loop_keeps_every_offset_and_their_order() {
        let (mut log, mut given) = (Numbering::default(), Vec::new());
        for start in 0..JUMPS_MAX as u64 {
            given.extend(offsets(&log, start * 2..start * 2 + 2));
            // The clock jumps back and forth.
            let clock = [NOW_MS + start * 1000, 0, u64::MAX][start as usize % 3];
            log = restarted(&log, start * 2 + 1, clock, start * 7919);
        }
        assert_eq!(given, offsets(&log, 0..given.len() as u64));
        assert!(given.is_sorted_by(|a, b| a.index < b.index));
        for (index, offset) in (0..).zip(&given) {
            assert_eq!(log.position(*offset), Some(Position::new(index, 3)));
        }
        let log = restarted(&log, given.len() as u64 + 1, NOW_MS, 1);
        assert_eq!(log.jumps.0.len(), JUMPS_MAX);
        assert_eq!(log.position(given[2]), None, "its jump is forgotten");
        assert_eq!(log.position(given[4]), Some(Position::new(4, 3)));
    }

    #[test]
    fn no_offset_that_a_revert_has_discarded_names_a_new_entry() {
        let volume = restarted(&Numbering::default(), 9, NOW_MS, 0);
        let mut discarded = offsets(&volume, 21..500);
        discarded.extend(offsets(&restarted(&volume, 499, NOW_MS + 50, 0), 500..900));
        let reverted = restarted(&volume, 20, NOW_MS + 100, 0);
        assert!(discarded.iter().all(|it| reverted.position(*it).is_none()));
        assert_eq!(offsets(&reverted, 0..21), offsets(&volume, 0..21));
        assert_ne!(reverted.log_id(), volume.log_id());

        let without_clock = restarted(&volume, 20, 0, 123_456_789);
        let new = offsets(&without_clock, 21..900);
        assert!(discarded.iter().all(|it| !new.contains(it)));
    }

    #[test]
    fn a_jump_that_would_repeat_a_number_or_exceed_the_sdks_is_ignored() {
        let mut jumps = Jumps::default();
        jumps.add(5, 100);
        for (index, number) in [(7, 102), (7, 50), (5, 200), (7, NUMBER_MAX + 1)] {
            jumps.add(index, number);
        }
        assert_eq!((jumps.latest(), jumps.number_of(7)), (100, 102));
        assert_eq!(
            [4, 5, 99].map(|it| jumps.index_of(it)),
            [Ok(4), Err(5), Err(5)]
        );
    }
}
