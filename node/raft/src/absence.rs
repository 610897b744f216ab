//! Establishes that no member has an entry any more.
//!
//! If no member has an entry any more, its readers would fail until its events expire. A node that
//! cannot backfill an entry therefore asks all voters and learners whether they lack it too.
//! Dropping an event is permanent, so the evidence must be complete:
//!
//! - **Every member must confirm that it has purged the entry and has it in no file.** Silence, an
//!   error or a failed read confirms nothing. An unreachable member therefore delays the decision
//!   until it returns or is removed.
//! - **A member confirms nothing while it lags behind the asking node**, installs a snapshot,
//!   doubts its disk, or knows other members.
//! - **The same members must confirm again at least 10 seconds later**, because a copy may have
//!   been in transit.
//!
//! The node then proposes one operation for each event, so the limit of a batch bounds the work.
//! Apply drops the event as an eviction would, and every reader that needs it is told of a gap.
//! That includes a durable subscriber, whose resume fails with `dropped`. The event's idempotency
//! key remains. A restore drops the events that its backup lacks in the same way.

use std::collections::BTreeSet;

use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};
use tokio::time::timeout;

use crate::consensus::Consensus;
use crate::group::RaftGroup;
use crate::peers::Class;
use crate::settings::{BACKFILL_ENTRY_COUNT_MAX, READ_TIMEOUT};

/// The result of one round of asking all members for entries.
#[derive(Debug, Default)]
pub struct Absence {
    members: Vec<NodeId>,
    entries: BTreeSet<u64>,
}

impl Absence {
    /// Returns the entries that the same members have lacked in both rounds. One round proves
    /// nothing, because a copy can move to a member that has already responded.
    #[must_use]
    pub fn confirmed_by(&self, later: &Self) -> BTreeSet<u64> {
        match self.members == later.members {
            true => &self.entries & &later.entries,
            false => BTreeSet::new(),
        }
    }
}

impl Consensus {
    /// Asks every voter and learner, including this node, which of these entries it lacks. An entry
    /// is absent only if all of them say so. `indexes` must be ascending.
    pub async fn absence(&self, group: GroupId, indexes: &[u64]) -> Absence {
        let Some(group) = self.group(group) else {
            return Absence::default();
        };
        let query = pb::AbsenceQuery {
            applied: group.applied(),
            members: group.member_ids(),
        };
        if !query.members.contains(&self.node_id()) {
            return Absence::default();
        }
        let mut entries = indexes.to_vec();
        for &member in &query.members {
            for some in std::mem::take(&mut entries).chunks(BACKFILL_ENTRY_COUNT_MAX) {
                let Some(absent) = self.absent_at(member, group, &query, some).await else {
                    return Absence::default();
                };
                entries.extend(some.iter().filter(|it| absent.binary_search(it).is_ok()));
            }
        }
        Absence {
            members: query.members,
            entries: BTreeSet::from_iter(entries),
        }
    }

    /// Returns `None` if the member is silent or fails.
    async fn absent_at(
        &self,
        member: NodeId,
        group: &RaftGroup,
        query: &pb::AbsenceQuery,
        indexes: &[u64],
    ) -> Option<Vec<u64>> {
        let indexes = indexes.to_vec();
        if member == self.node_id() {
            let local = &self.member_state()?.local;
            return local.absent(group, query, indexes).await.ok();
        }
        let mut client = self.peers().client(member, Class::Read)?;
        let call = client.read_entries(pb::ReadEntriesRequest {
            header: Some(self.peers().header(member)),
            group: group.id,
            indexes,
            background: true,
            absence: Some(query.clone()),
        });
        let response = timeout(READ_TIMEOUT, call).await.ok()?.ok()?;
        Some(response.into_inner().absent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_needs_two_rounds_with_the_same_members() {
        let round = |members: &[NodeId], entries: [u64; 2]| Absence {
            members: members.to_vec(),
            entries: entries.into(),
        };
        let first = round(&[1, 2], [7, 8]);
        assert!(Absence::default().confirmed_by(&first).is_empty());
        assert_eq!(first.confirmed_by(&round(&[1, 2], [8, 9])), [8].into());
        assert!(first.confirmed_by(&round(&[1, 2, 3], [7, 8])).is_empty());
    }
}
