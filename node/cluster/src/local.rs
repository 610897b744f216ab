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
            if let Some(step) = group.replica.migration.awaited() {
                return Err(format!(
                    "group {} is upgrading its stored data, and waits for {step}",
                    group.id
                ));
            }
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

    /// Whether this node serves its clients as well as any member could, despite its disk. Leaders
    /// move to voters with free space, so no voter has any if all leaders reject events.
    fn is_as_good_as_others(&self) -> bool {
        let is_in_step = |group: &Arc<Group>| group.refuses_new_events() && group.holds_lease();
        self.groups.iter().all(is_in_step) && self.serves().is_ok()
    }

    /// Returns the reason if the node is not ready.
    pub(crate) fn ready(&self) -> Result<(), String> {
        match self.consensus.disk_trouble() {
            None => self.serves()?,
            Some(_) if self.is_as_good_as_others() => {}
            Some(trouble) => return Err(trouble),
        }
        match self.consensus.awaited_vote() {
            Some(what) => Err(format!("this node is waiting for {what}")),
            None => Ok(()),
        }
    }
}
