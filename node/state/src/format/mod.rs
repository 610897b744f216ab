//! The building blocks of snapshots and of the messages to gateways. Each component encodes
//! its own data with them, and `group::snapshot` lists the parts of a snapshot.
//!
//! - `codec`: [`ValueWriter`] and [`ValueReader`], for integers, bytes and lists.
//! - `wire`: the trait [`Wire`], for values that are encoded field by field.

mod codec;
mod wire;

pub use self::codec::SnapshotError;
pub(crate) use self::codec::{ValueReader, ValueWriter};
pub(crate) use self::wire::{Decoded, Wire, wire_enum, wire_struct};
use crate::features::SERVED_LEVEL_MIN;

/// The layout of a snapshot. It follows from the feature level, so that old and new nodes can
/// exchange and compare their snapshots until the level is raised. The formats of the levels that
/// are only replayed are read, but never written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Format(pub(crate) u8);

impl Format {
    /// The oldest format that a release has written.
    pub(crate) const FIRST: Self = Self::of_level(0);

    /// The first format with a lineage. A restored log has at least this format.
    pub(crate) const WITH_LINEAGE: Self = Self(8);

    /// The layout of sessions and settings in the messages to gateways.
    pub(crate) const OF_MESSAGES: Self = Self::of_level(SERVED_LEVEL_MIN);

    /// Returns the format that has the state of a level. From level 10 on, each level has a number
    /// reserved, which is used only if the level adds a part; see `group::snapshot`.
    pub(crate) const fn of_level(level: u32) -> Self {
        Self(match level {
            0 | 1 => 5,
            2 => 6,
            3..=5 => 7,
            6 => 9,
            7 => 10,
            8 => 11,
            9 => 12,
            10.. => level as u8 + 3,
        })
    }

    /// Whether this format has the state that a level has added.
    pub(crate) fn has_level(self, level: u32) -> bool {
        self >= Self::of_level(level)
    }
}
