//! Counts the work of an entry (docs/internals/design.md, "Bounded work").
//!
//! One [`WorkMeter`] per entry enforces two limits. A batch is suspended after the counted work has
//! reached [`ENTRY_WORK_MAX`]. The backlog stops after it has spent its [`Allowance`]. What a step
//! adds to each of them is part of the format, because it decides where all replicas stop.

use crate::old_rules::{FeatureLevel, OldRule};

/// The allowance of an entry that is not a batch. One unit is about the cost of ending one room
/// membership. Part of the format.
const SLICE_WORK: usize = 2_048;

/// The allowance of an empty batch. It is smaller, because clients wait for a batch. Part of the
/// format.
const BATCH_WORK: usize = 512;

/// What each operation adds to the allowance of its batch, so that expiry keeps up with the load.
/// Part of the format.
const OPERATION_WORK: usize = 4;

/// What each kind of backlog may do even if the work before it has used up the allowance. Part of
/// the format.
const RESERVED_WORK: usize = 128;

/// The most work that a namespace's timer does in one turn. It is small, because pinning the events
/// is charged only after the turn. Part of the format.
const TURN_WORK: usize = 32;

/// A namespace's turns are divided by one more for each so many durable subscribers, because each
/// event may be pinned for all of them. Part of the format.
const TURN_SUBSCRIBERS: usize = 1_024;

/// The work after which an entry starts no further operation. It is several times the work of an
/// ordinary full batch. Part of the format.
const ENTRY_WORK_MAX: usize = 32_768;

/// So many steps that change nothing count as one unit. Part of the format.
pub(crate) const LOOKUPS_PER_UNIT: usize = 8;

/// The work of the current entry. It has its default value between entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct WorkMeter {
    /// The work since the start of the entry, or of its batch.
    counted: usize,
    /// What timers and the backlog may still do.
    pub(crate) backlog: Allowance,
    /// [`OldRule::UnslicedBacklog`], if the entry began with it. It outlasts a raise in that entry.
    old_rule: Option<OldRule>,
}

impl WorkMeter {
    pub(crate) const UNLIMITED: Self = Self {
        counted: 0,
        backlog: Allowance::UNLIMITED,
        old_rule: None,
    };

    /// Returns the meter of an entry. `operations` is the size of its batch, if it is one.
    pub(crate) fn of_entry(level: FeatureLevel, operations: Option<usize>) -> Self {
        if let old_rule @ Some(_) = level.replayed(OldRule::UnslicedBacklog) {
            return Self {
                old_rule,
                ..Self::UNLIMITED
            };
        }
        let work = operations.map_or(SLICE_WORK, |count| BATCH_WORK + OPERATION_WORK * count);
        Self {
            backlog: Allowance::new(work.min(SLICE_WORK)),
            ..Self::default()
        }
    }

    pub(crate) fn replays(&self, rule: OldRule) -> bool {
        self.old_rule == Some(rule)
    }

    /// Discards the count, so that due timers cannot keep a batch from advancing.
    pub(crate) fn begin_batch(&mut self) {
        self.counted = 0;
    }

    pub(crate) fn count(&mut self, units: usize) {
        self.counted += units;
    }

    pub(crate) fn counted(&self) -> usize {
        self.counted
    }

    /// Counts pins that were added or removed. They use the backlog's allowance too.
    pub(crate) fn count_pins(&mut self, pins: usize) {
        self.counted += pins;
        if self.replays(OldRule::UnslicedBacklog) {
            return;
        }
        self.backlog.spend(pins);
    }

    /// Returns what operations may still do.
    pub(crate) fn for_operations(&self, level: FeatureLevel) -> Allowance {
        if level.replays(OldRule::UnboundedEntries) {
            return Allowance::UNLIMITED;
        }
        Allowance::new(ENTRY_WORK_MAX.saturating_sub(self.counted))
    }
}

/// The work that a loop may still do. A step may start while any work is left.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Allowance {
    units: usize,
    /// The work done. The last step may have taken more than was left.
    pub(crate) spent: usize,
}

impl Allowance {
    pub(crate) const UNLIMITED: Self = Self::new(usize::MAX);

    pub(crate) const fn new(units: usize) -> Self {
        Self { units, spent: 0 }
    }

    /// Starts the next kind of backlog, which the earlier kinds must not starve.
    pub(crate) fn top_up(&mut self) {
        self.units = self.units.max(RESERVED_WORK);
    }

    pub(crate) fn left(self) -> usize {
        self.units
    }

    pub(crate) fn is_available(self) -> bool {
        self.units > 0
    }

    pub(crate) fn spend(&mut self, work: usize) {
        self.units = self.units.saturating_sub(work);
        self.spent = self.spent.saturating_add(work);
    }

    /// Returns the allowance for one turn of a namespace with so many durable subscribers.
    pub(crate) fn of_turn(subscribers: usize) -> Self {
        Self::new(TURN_WORK.div_ceil(1 + subscribers / TURN_SUBSCRIBERS))
    }

    /// Takes out up to so many units for one namespace's turn. [`Self::refund`] puts the rest back.
    pub(crate) fn take_turn(&mut self, units: usize) -> Self {
        let work = self.units.min(units);
        self.spend(work);
        Self::new(work)
    }

    /// Ends a turn early, without counting the rest as spent.
    pub(crate) fn end_turn(&mut self) {
        self.units = 0;
    }

    pub(crate) fn refund(&mut self, turn: Self) {
        self.units += turn.units;
    }
}
