//! This node's groups, and whether they accept work.

use std::sync::Arc;

use roomcast_raft::Consensus;
use roomcast_types::ids::GroupId;
use roomcast_types::limits;

use crate::group::Group;

/// What the background tasks and the membership changes know of this node.
#[derive(Debug)]
pub(crate) struct LocalGroups {
    pub(crate) consensus: Consensus,
    /// Indexed by group id.
    pub(crate) groups: Vec<Arc<Group>>,
    /// The highest feature level that this node agrees to.
    pub(crate) supported_level: u32,
}

impl LocalGroups {
    /// The group with this id, if it exists.
    pub(crate) fn group(&self, id: GroupId) -> Option<&Arc<Group>> {
        self.groups.get(id as usize)
    }

    /// Checks that this node accepts work. Unlike [`Self::ready`], it ignores disk space.
    pub(crate) fn serves(&self) -> Result<(), String> {
        if let Some(doubt) = self.consensus.doubt() {
            return Err(doubt);
        }
        for group in &self.groups {
            let is_leaderless = self.consensus.status(group.id).leader.is_none();
            if is_leaderless && !group.lease.is_fresh(limits::READY_WITHOUT_LEADER) {
                return Err(format!("group {} has no known leader", group.id));
            }
            if !group.lease.holds() {
                return Err(format!("this node has no lease in group {}", group.id));
            }
        }
        Ok(())
    }

    /// Returns the reason if the node is not ready.
    pub(crate) fn ready(&self) -> Result<(), String> {
        match self.consensus.disk_trouble() {
            Some(trouble) => return Err(trouble),
            None => self.serves()?,
        }
        match self.consensus.awaited_vote() {
            Some(what) => Err(format!("this node is waiting for {what}")),
            None => Ok(()),
        }
    }
}
