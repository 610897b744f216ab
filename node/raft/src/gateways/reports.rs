//! The status reports that a replica sends to a gateway, between the pages of effects.

use std::sync::Arc;
use std::time::Duration;

use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

use crate::api::GroupStatus;
use crate::group::RaftGroup;
use crate::peers::Peers;

/// The maximum interval between status messages. A gateway that hears nothing switches to another
/// replica.
pub(super) const REPORT_EVERY: Duration = Duration::from_secs(1);
/// How long this replica may take to catch up with a gateway that comes from a faster one.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
/// A replica lags if it needs longer to apply the entries that it knows to be committed.
const APPLY_LAG_MAX: Duration = Duration::from_millis(500);

/// The disk's queue alone can understate the lag, because the backlog stays in the leader's log.
async fn lags(group: &RaftGroup) -> bool {
    let (committed, mut applied) = (group.cluster_committed(), group.applied_watch.clone());
    let caught_up = applied.wait_for(|applied| *applied >= committed);
    group.wal.lags() || timeout(APPLY_LAG_MAX, caught_up).await.is_err()
}

/// The status reports of one group for one gateway.
pub struct StatusReports {
    group: Arc<RaftGroup>,
    peers: Arc<Peers>,
    status: watch::Receiver<GroupStatus>,
    /// The leader and term that were reported last, and when.
    reported: Option<(Option<NodeId>, u64)>,
    reported_at: Instant,
    reported_epoch: u64,
}

impl std::fmt::Debug for StatusReports {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StatusReports").finish_non_exhaustive()
    }
}

impl StatusReports {
    pub(crate) async fn begin(
        group: &Arc<RaftGroup>,
        peers: &Arc<Peers>,
        has: u64,
        has_fallback: bool,
    ) -> Result<Self, Status> {
        group.divergence.check()?;
        // Any other gateway is served: all disks may lag, or only this replica has its effects.
        if has_fallback && lags(group).await {
            return Err(Status::resource_exhausted("this replica's disk lags"));
        }
        let mut applied = group.applied_watch.clone();
        let reached = applied.wait_for(|applied| *applied >= has.max(1));
        if !matches!(timeout(CATCH_UP_MAX, reached).await, Ok(Ok(_))) {
            return Err(Status::out_of_range("this replica is behind the gateway"));
        }
        Ok(Self {
            group: Arc::clone(group),
            peers: Arc::clone(peers),
            status: group.watch(),
            reported: None,
            reported_at: Instant::now(),
            reported_epoch: 0,
        })
    }

    /// Subscribes to the last applied index, which includes Raft's own entries.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.group.applied_watch.clone()
    }

    /// Returns the group's status if it has changed or a report is due.
    ///
    /// # Errors
    /// If this replica has diverged, so that the gateway must follow another one.
    pub fn due(&mut self) -> Result<Option<pb::Standing>, Status> {
        self.group.divergence.check()?;
        let status = *self.status.borrow_and_update();
        let now = Some((status.leader, status.term));
        let epoch = self.group.state.log_epoch();
        let is_reported = self.reported == now && self.reported_epoch == epoch;
        if is_reported && self.reported_at.elapsed() < REPORT_EVERY {
            return Ok(None);
        }
        (self.reported, self.reported_epoch, self.reported_at) = (now, epoch, Instant::now());
        let peers = &self.peers;
        let members = self.group.members().into_iter();
        Ok(Some(pb::Standing {
            without_vote: self.group.without_vote(),
            leader: status.leader.filter(|id| peers.may_lead(*id)).unwrap_or(0),
            term: status.term,
            epoch,
            applied: self.group.applied(),
            members: members
                .map(|(id, address)| (id, peers.address(id).unwrap_or(address)))
                .collect(),
        }))
    }

    /// Waits until a report is due. Returns false if the group has stopped.
    pub async fn wait(&mut self) -> bool {
        let reported = self.reported;
        let other = |status: &GroupStatus| Some((status.leader, status.term)) != reported;
        tokio::select! {
            changed = self.status.wait_for(other) => changed.is_ok(),
            () = sleep_until(self.reported_at + REPORT_EVERY) => true,
        }
    }
}
