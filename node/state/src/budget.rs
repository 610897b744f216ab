//! How much work one entry may do (docs/internals/design.md, "Bounded work").

/// The budget of an entry that is not a batch. One unit is about the cost of ending one room
/// membership. Part of the format.
const SLICE_WORK: usize = 2_048;

/// The budget of an empty batch. It is smaller, because clients wait for a batch. Part of the
/// format.
const BATCH_WORK: usize = 512;

/// What each operation adds to the budget of its batch, so that expiry keeps up with the load. Part
/// of the format.
const OPERATION_WORK: usize = 4;

/// What each kind of backlog may do even if the work before it has used up the budget. Part of the
/// format.
const RESERVED_WORK: usize = 128;

/// The most work that a namespace's timer does in one turn. It is small, because pinning the events
/// is charged only after the turn. Part of the format.
const TURN_WORK: usize = 32;

/// A namespace's turns are divided by one more for each so many durable subscribers, because each
/// event may be pinned for all of them. Part of the format.
const TURN_SUBSCRIBERS: usize = 1_024;

/// The work after which an entry starts no further operation. It is several times the work of an
/// ordinary full batch. Part of the format.
pub(super) const ENTRY_WORK_MAX: usize = 32_768;

/// So many steps that change nothing count as one unit. Part of the format.
pub(super) const LOOKUPS_PER_UNIT: usize = 8;

/// The work that the current entry may still do. A step may start while any work is left.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Budget {
    work: usize,
    /// The work done. The last step may have taken more than was left.
    pub(super) spent: usize,
    /// False below the feature level of slices.
    pub(super) is_sliced: bool,
}

impl Budget {
    pub(super) const UNLIMITED: Self = Self {
        work: usize::MAX,
        spent: 0,
        is_sliced: false,
    };

    /// Returns the budget of an entry. `operations` is the size of its batch, if it is one.
    pub(super) fn of_entry(operations: Option<usize>) -> Self {
        let work = operations.map_or(SLICE_WORK, |count| BATCH_WORK + OPERATION_WORK * count);
        Self {
            work: work.min(SLICE_WORK),
            spent: 0,
            is_sliced: true,
        }
    }

    /// Returns a separate budget under the same rules.
    pub(super) fn with_work(self, work: usize) -> Self {
        Self {
            work,
            spent: 0,
            ..self
        }
    }

    /// Starts the next kind of backlog, which the earlier kinds must not starve.
    pub(super) fn reserve(&mut self) {
        self.work = self.work.max(RESERVED_WORK);
    }

    pub(super) fn left(self) -> usize {
        self.work
    }

    pub(super) fn has_work(self) -> bool {
        self.work > 0
    }

    pub(super) fn spend(&mut self, work: usize) {
        self.work = self.work.saturating_sub(work);
        self.spent = self.spent.saturating_add(work);
    }

    /// Returns the budget for one turn of a namespace with so many durable subscribers.
    pub(super) fn of_turn(subscribers: usize) -> Self {
        Self::of_entry(None).with_work(TURN_WORK.div_ceil(1 + subscribers / TURN_SUBSCRIBERS))
    }

    /// Takes out the budget for one namespace's turn. [`Self::refund`] puts the rest back.
    pub(super) fn take_turn(&mut self, subscribers: usize) -> Self {
        let work = match self.is_sliced {
            true => self.work.min(Self::of_turn(subscribers).work),
            false => self.work,
        };
        self.spend(work);
        self.with_work(work)
    }

    /// Ends a turn early, without counting the rest as spent.
    pub(super) fn end_turn(&mut self) {
        self.work = 0;
    }

    pub(super) fn refund(&mut self, turn: Self) {
        self.work += turn.work;
    }
}
