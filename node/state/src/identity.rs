//! The identity of a group.

use std::sync::Arc;

use roomcast_types::ids::GroupId;

/// The values that are fixed when a group is bootstrapped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GroupIdentity {
    /// Part of every offset of this log.
    pub(super) epoch: u64,
    /// This group's id.
    pub(super) group: GroupId,
    /// The group of each bucket.
    pub(super) table: Arc<[GroupId]>,
}
