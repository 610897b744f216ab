//! How much of the backlog one entry may work off (docs/internals/design.md, "Bounded work").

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

/// The work that the current entry may still do. A step may start while any work is left.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Budget {
    work: usize,
    /// False below the feature level of slices.
    pub(super) is_sliced: bool,
}

impl Budget {
    pub(super) const UNLIMITED: Self = Self {
        work: usize::MAX,
        is_sliced: false,
    };

    /// Returns the budget of an entry. `operations` is the size of its batch, if it is one.
    pub(super) fn of_entry(operations: Option<usize>) -> Self {
        let work = operations.map_or(SLICE_WORK, |count| BATCH_WORK + OPERATION_WORK * count);
        Self {
            work: work.min(SLICE_WORK),
            is_sliced: true,
        }
    }

    /// Returns a separate budget under the same rules.
    pub(super) fn with_work(self, work: usize) -> Self {
        Self { work, ..self }
    }

    /// Starts the next kind of backlog, which the earlier kinds must not starve.
    pub(super) fn reserve(&mut self) {
        self.work = self.work.max(RESERVED_WORK);
    }

    pub(super) fn has_work(self) -> bool {
        self.work > 0
    }

    pub(super) fn spend(&mut self, work: usize) {
        self.work = self.work.saturating_sub(work);
    }

    /// Takes out the budget for one namespace's turn. [`Self::refund`] puts the rest back.
    pub(super) fn take_turn(&mut self) -> Self {
        let work = match self.is_sliced {
            true => self.work.min(TURN_WORK),
            false => self.work,
        };
        self.spend(work);
        self.with_work(work)
    }

    pub(super) fn refund(&mut self, turn: Self) {
        self.work += turn.work;
    }
}
