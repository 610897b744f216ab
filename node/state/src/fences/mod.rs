//! The namespaces for which a group accepts no operations, and the rules for changing that.
//!
//! - `patterns`: the names that a change selects.
//! - `table`: the status of every name.
//!
//! Each group has a table that gives every name a flag `closed` and a location: `here`, `leaving`,
//! `arriving` or `elsewhere`. Apply accepts a namespace's operations only if it is `here` and open.
//! A check on the receiving node would miss the operations in flight. The table has prefixes as
//! well as names, so that a wrong route cannot create a namespace in a second cell.
//!
//! A fence disconnects its sessions in slices, and they stay resumable. A purge also runs in
//! slices. It leaves the low-water mark, so that readers are told of a gap. Unlogged events need no
//! check, because they have no recipients left.
//!
//! # Splits
//!
//! A split is a restore that discards nothing, so even a client without an offset is recovered. It
//! has four steps:
//!
//! 1. The begin marks the names as `leaving` in the old cell.
//! 2. A backup and `restore --split` create the new cell, where the names are `arriving`. All other
//!    names are purged there, and are `elsewhere`.
//! 3. The release, with the new cell's *ticket*, marks the names as `elsewhere` in the old cell.
//! 4. The accept, with the old cell's *receipt*, marks them as `here` in the new cell.
//!
//! These rules keep a namespace in one cell:
//!
//! - **The ticket names the backup's positions and the new cell's epochs.** The old cell releases
//!   to one cell, and only if the backup has the last begin or abandon and the last disconnect. An
//!   older backup could lack an event, or a client's offset.
//! - **A change reaches the groups in order**, so group 0 decides between a release and an abandon.
//!   An interrupted step can be repeated. A repeated release changes nothing, because it would
//!   otherwise give away the namespaces of a later split.
//! - **A change names the last entry that its node had applied.** Apply rejects it if the fences
//!   have changed since, so a delayed entry cannot undo a newer one.
//! - **Sessions, events and keys do not expire** until one resume window after the accept or
//!   abandon. A slow split would otherwise lose them.
//! - **History and streams fail unless the namespace is `here`.** The new cell would not know their
//!   offsets.
//! - **`roomcast split finish` repeats the missing revocations** after the release, which proves
//!   that the new cell is the right one, and before the accept, so that no revoked session resumes.
//!   A repeated revocation of an identity also covers the tokens that were issued in between. A
//!   revocation that was lifted after the backup stays in effect in the new cell.
//!
//! Cells do not communicate, so a forced open or a restore can still give a namespace to two of
//! them. After a forced open, a session from before the split is not recovered with the other
//! cell's offset. Its replay would repeat old events, and omit the lost ones.

mod patterns;
mod table;

use std::collections::BTreeSet;

use roomcast_proto::command::ChangeFences;
use roomcast_proto::command::change_fences::Action;

pub use self::patterns::FENCE_PATTERNS_MAX;
use self::patterns::Pattern;
pub(crate) use self::patterns::Patterns;
use self::table::Table;
use crate::features::SERVED_LEVEL_MIN;
use crate::format::{wire_enum, wire_struct};
use crate::old_rules::{FeatureLevel, OldRule};

/// The most memory for a group's rules, which is enough for 40,000 short names. A change that would
/// grow them beyond it is rejected. Part of the format.
const FENCE_BYTES_MAX: u64 = 4 << 20;

/// Why a namespace accepts no operations. The numbers are part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fence {
    /// An operator has closed it.
    Closed = 0,
    /// A split has begun to move it out of this cell.
    Leaving = 1,
    /// A split has copied it into this cell, and is not finished.
    Arriving = 2,
    /// It belongs to another cell.
    Elsewhere = 3,
}

impl Fence {
    /// Returns the reason that clients receive.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Closed => "namespace_closed",
            _ => "namespace_moving",
        }
    }
}

/// Which cell a namespace belongs to; see [`Fence`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Location {
    #[default]
    Here,
    Leaving,
    Arriving,
    Elsewhere,
}

/// The two parts are independent, so that a closed namespace is still closed after a split.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NamespaceStatus {
    /// Whether an operator has closed the namespace.
    pub is_closed: bool,
    location: Location,
}

impl NamespaceStatus {
    /// Returns `None` if the namespace accepts operations.
    #[must_use]
    pub fn fence(self) -> Option<Fence> {
        match self.location {
            Location::Here => self.is_closed.then_some(Fence::Closed),
            Location::Leaving => Some(Fence::Leaving),
            Location::Arriving => Some(Fence::Arriving),
            Location::Elsewhere => Some(Fence::Elsewhere),
        }
    }

    fn is_in_transit(self) -> bool {
        matches!(self.location, Location::Leaving | Location::Arriving)
    }

    fn after(mut self, action: Action) -> Self {
        use Location::{Arriving, Elsewhere, Here, Leaving};
        match (action, self.location) {
            (Action::Close, _) => self.is_closed = true,
            (Action::Open, _) => self.is_closed = false,
            (Action::ForceOpen, _) => self = Self::default(),
            (Action::BeginSplit, Here) => self.location = Leaving,
            (Action::Release, Leaving) => self.location = Elsewhere,
            (Action::AbandonSplit, Leaving) | (Action::Accept, Arriving) => self.location = Here,
            _ => {}
        }
        self
    }
}

/// The log that a split has copied this group from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SplitOrigin {
    /// That log's epoch.
    pub epoch: u64,
    /// The last entry that was copied.
    pub index: u64,
    /// The entry that the restore added.
    pub(crate) restored_at: u64,
    /// See `StateView::uncertain_before`, which had this value in that log.
    pub(crate) uncertain_before: u64,
}

/// Why the fences cannot be changed as requested.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FenceConflict {
    /// The change has an unknown action or a malformed pattern.
    #[error("the change is malformed")]
    Malformed,
    /// The rules would exceed `FENCE_BYTES_MAX`.
    #[error("there are too many fences: open namespaces that were purged, or use prefixes")]
    Full,
    /// The change would reach only one of the two cells.
    #[error("{0} is part of a split: finish or abandon the split first")]
    InTransit(String),
    /// A purge selects an open namespace.
    #[error("{0} is open: close it before you purge it")]
    Open(String),
    /// The new cell may already accept writes.
    #[error("this cell has already released its namespaces: finish the split with that new cell")]
    Released,
    /// The new cell may lack writes.
    #[error(
        "the new cell's backup is older than the last step of the split in this cell: begin the \
         split, wait until nothing is pending, and restore the new cell from a new backup"
    )]
    OutdatedCopy,
}

/// The fences of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fences {
    table: Table,
    /// The last entry that applied a change; 0 if there was none.
    pub(crate) changed_at: u64,
    /// A copy has everything about the leaving namespaces if it includes this entry.
    pub(crate) settled_at: u64,
    /// The new cell of the latest release.
    successor: Option<u64>,
    /// Whether no split has begun since that release.
    is_released: bool,
    /// Set if a split has created this cell.
    pub origin: Option<SplitOrigin>,
}

wire_enum! { Fence { 0 => Closed, 1 => Leaving, 2 => Arriving, 3 => Elsewhere } }
wire_enum! { Location { 0 => Here, 1 => Leaving, 2 => Arriving, 3 => Elsewhere } }
wire_struct! { SplitOrigin { epoch, index, restored_at, uncertain_before } }
wire_struct! { Fences { table, changed_at, settled_at, successor, is_released, origin } }

impl Fences {
    /// Returns a namespace's fence.
    #[must_use]
    pub fn of(&self, namespace: &str) -> Option<Fence> {
        if self.is_empty() {
            return None;
        }
        let name = Pattern {
            text: namespace,
            is_name: true,
        };
        self.table.get(name).fence()
    }

    /// Returns the status of a pattern's names, apart from those with a more specific rule.
    #[must_use]
    pub fn status(&self, pattern: &str) -> NamespaceStatus {
        self.table.get(Pattern::new(pattern))
    }

    /// Whether the fence of some name that a pattern covers meets a condition.
    pub fn any(&self, pattern: &str, condition: impl Fn(Option<Fence>) -> bool) -> bool {
        self.statuses(Pattern::new(pattern))
            .any(|it| condition(it.fence()))
    }

    /// Iterates over the patterns that have a rule.
    pub fn patterns(&self) -> impl Iterator<Item = String> {
        self.table.within(Pattern::ALL).map(|(it, _)| it.written())
    }

    /// Whether some namespace is leaving or arriving.
    #[must_use]
    pub fn is_splitting(&self) -> bool {
        self.statuses(Pattern::ALL)
            .any(NamespaceStatus::is_in_transit)
    }

    /// Whether the latest split has reached its release.
    #[must_use]
    pub fn is_released(&self) -> bool {
        self.is_released
    }

    /// Returns the memory of the rules.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.table.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.table.bytes == 0
    }

    /// Tries a change on a copy.
    ///
    /// # Errors
    /// If these fences forbid the change.
    pub fn check(&self, change: &ChangeFences) -> Result<(), FenceConflict> {
        self.clone()
            .apply(change, 0, FeatureLevel(SERVED_LEVEL_MIN))
            .map(drop)
    }

    /// Applies a change in an entry, and returns the selected names and the work done. After an
    /// error, the fences must be discarded.
    pub(crate) fn apply<'a>(
        &mut self,
        change: &'a ChangeFences,
        index: u64,
        level: FeatureLevel,
    ) -> Result<(Patterns<'a>, usize), FenceConflict> {
        let action = change.action();
        let patterns = match action {
            Action::Unspecified => None,
            // A repeated release must not include the namespaces of a later split.
            Action::Release if self.successor == Some(change.successor) => {
                return Ok((Patterns(Vec::new()), 0));
            }
            Action::AbandonSplit | Action::Release | Action::Accept => Some(Patterns::all()),
            _ => Patterns::parse(&change.namespaces),
        };
        let patterns = patterns.ok_or(FenceConflict::Malformed)?;
        self.advance_split(change, index)?;
        let (bytes_max, mut work) = (FENCE_BYTES_MAX.max(self.bytes()), 0);
        let keeps_specific = !level.replays(OldRule::PrefixesOverwritePatterns)
            && matches!(action, Action::Close | Action::Open | Action::ForceOpen);
        for &pattern in &patterns.0 {
            let is_in_transit = self.statuses(pattern).any(NamespaceStatus::is_in_transit);
            match action {
                Action::Close | Action::Open | Action::Purge if is_in_transit => {
                    return Err(FenceConflict::InTransit(pattern.written()));
                }
                Action::Purge if self.table.get(pattern).fence().is_none() => {
                    return Err(FenceConflict::Open(pattern.written()));
                }
                Action::ForceOpen if is_in_transit => self.settled_at = index,
                _ => {}
            }
            if !keeps_specific {
                work += self.table.update(pattern, |it| it.after(action));
            }
        }
        if keeps_specific {
            // A pattern within another one of the change is named in its own right.
            for pattern in BTreeSet::from_iter(change.namespaces.iter().map(|it| Pattern::new(it)))
            {
                work += self.table.close_or_open(pattern, |it| it.after(action));
            }
        }
        self.changed_at = index;
        match self.bytes() <= bytes_max {
            true => Ok((patterns, work)),
            false => Err(FenceConflict::Full),
        }
    }

    fn advance_split(&mut self, change: &ChangeFences, index: u64) -> Result<(), FenceConflict> {
        match change.action() {
            Action::Release | Action::AbandonSplit if self.is_released => {
                return Err(FenceConflict::Released);
            }
            Action::Release if change.copied.is_none_or(|it| it.index < self.settled_at) => {
                return Err(FenceConflict::OutdatedCopy);
            }
            Action::Release => (self.successor, self.is_released) = (Some(change.successor), true),
            Action::BeginSplit | Action::AbandonSplit => self.is_released = false,
            _ => return Ok(()),
        }
        self.settled_at = index;
        Ok(())
    }

    /// Turns a copy of the old cell's fences into those of the new cell.
    pub(crate) fn split_off(&mut self, origin: SplitOrigin) {
        self.table.update(Pattern::ALL, |it| match it.location {
            Location::Leaving => NamespaceStatus {
                location: Location::Arriving,
                ..it
            },
            _ => NamespaceStatus {
                location: Location::Elsewhere,
                is_closed: false,
            },
        });
        (self.changed_at, self.settled_at) = (origin.restored_at, origin.restored_at);
        (self.successor, self.is_released, self.origin) = (None, false, Some(origin));
    }

    fn statuses<'a>(&'a self, pattern: Pattern<'a>) -> impl Iterator<Item = NamespaceStatus> {
        let specific = self.table.within(pattern).map(|(_, status)| status);
        specific.chain([self.table.get(pattern)])
    }
}
