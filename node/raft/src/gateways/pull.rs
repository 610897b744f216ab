//! The task that keeps one group current on a gateway. It follows one replica at a time, and
//! switches to another one if that replica is silent or may be stale.
//!
//! A gateway leaves a replica that is cut off. Such a replica does not know that its data is stale,
//! but the leader's responses to lease renewals reveal it. If those responses have not confirmed
//! the gateway's position for 1.5 seconds, the gateway continues from its last entry at another
//! replica. This happens before the gateway would lose its lease. A replica with a slow disk is
//! left in the same way.

use std::sync::Arc;
use std::time::Duration;

use roomcast_proto::peer::follow_effects_response::Step;
use roomcast_types::ids::NodeId;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status};

use super::followed::{FollowedGroup, PageBuffer};
use super::reports::REPORT_EVERY;
use super::sources::Sources;
use super::subscription::Subscription;
use crate::peers::{Peers, QUERY_TIMEOUT};

/// A replica that is silent for this long is considered down.
const SILENT_MAX: Duration = Duration::from_millis(2500);
/// The timeout for the next piece of a large page. Another replica would send that page again.
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a replica is followed before the gateway leaves it for being stale or the leader.
const PATIENCE: Duration = Duration::from_millis(1500);
/// After a stream has lasted this long, replicas that failed earlier may be tried again.
const RESET_AFTER: Duration = Duration::from_secs(30);
/// The pause after all replicas have failed.
const PAUSE: Duration = Duration::from_millis(200);
/// A gateway that has heard from no replica for this long starts again. An operator may
/// have restored the cluster's disks, so the same indexes may now hold other entries. The gateway's
/// clients must then resume, even if a long lease has not expired yet.
const FORGET_AFTER: Duration = Duration::from_secs(5);

const _: () = assert!(SILENT_MAX.as_millis() > 2 * REPORT_EVERY.as_millis());

/// Runs until the task is dropped.
pub(super) async fn run(followed: Arc<FollowedGroup>, peers: Arc<Peers>) {
    let mut sources = Sources::new(peers.node_id(), followed.id);
    let mut pull = Pull {
        followed,
        peers,
        heard: Instant::now(),
        gap: Gap::None,
        epoch: 0,
        was_sent_back: false,
    };
    // The working replica that the gateway has just left, and the one that it now returns to.
    let (mut left, mut back): (Option<NodeId>, Option<NodeId>) = (None, None);
    // Set after leaving a stale replica, until another one accepts or all have been tried.
    let mut avoids_lag = false;
    loop {
        let leader = pull.followed.status().leader;
        let nodes = pull.followed.replicas(&pull.peers);
        let next = back
            .take()
            .or_else(|| sources.next(nodes.into_keys(), leader));
        let fallback = left.take().filter(|left| Some(*left) != next);
        let has_fallback = std::mem::take(&mut avoids_lag) || fallback.is_some();
        let Some(node) = next else {
            match pull.gap {
                Gap::Reported => pull.gap = Gap::Confirmed,
                Gap::None | Gap::Confirmed => sleep(PAUSE).await,
            }
            continue;
        };
        let began = Instant::now();
        let ended = pull.follow(node, &mut sources, has_fallback).await;
        if began.elapsed() > RESET_AFTER {
            sources.reset();
            pull.was_sent_back = false;
        }
        let group = pull.followed.id;
        match ended {
            Ok(Departure::ForBetter) => {
                tracing::debug!(group, node, "switching to a better stream");
                left = Some(node);
            }
            Ok(Departure::FromStale) => {
                tracing::debug!(
                    group,
                    node,
                    "leaving a replica that lags or may be partitioned"
                );
                roomcast_platform::metrics::follow_changes().increment(1);
                sources.failed(node);
                avoids_lag = true;
            }
            Err(status) => {
                tracing::debug!(group, node, %status, "switching to another replica");
                roomcast_platform::metrics::follow_changes().increment(1);
                if status.code() == Code::DataLoss && pull.gap == Gap::None {
                    pull.gap = Gap::Reported;
                    sources.reset();
                }
                sources.failed(node);
                let lags = has_fallback && status.code() == Code::ResourceExhausted;
                back = fallback.filter(|_| lags);
                pull.was_sent_back |= back.is_some();
                avoids_lag = lags && back.is_none();
            }
        }
    }
}

struct Pull {
    followed: Arc<FollowedGroup>,
    peers: Arc<Peers>,
    /// When any replica last sent a message.
    heard: Instant,
    gap: Gap,
    /// The last epoch that a replica has reported; 0 if none has.
    epoch: u64,
    /// Whether a replica with a lagging disk has rejected this gateway since the last reset.
    was_sent_back: bool,
}

/// Why the gateway has left a replica whose stream had not failed.
enum Departure {
    ForBetter,
    FromStale,
}

/// Whether replicas lack a gateway's next effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gap {
    None,
    /// One replica lacks them, and the others are being tried.
    Reported,
    /// The gateway must start again: no replica has supplied them, or its state may belong to a log
    /// that was rolled back.
    Confirmed,
}

impl Pull {
    /// Follows a replica until it fails, or the gateway leaves it.
    async fn follow(
        &mut self,
        node: NodeId,
        sources: &mut Sources,
        has_fallback: bool,
    ) -> Result<Departure, Status> {
        let mut stream = self.begin(node, has_fallback).await?;
        let (began, followed) = (Instant::now(), Arc::clone(&self.followed));
        followed.set_source(node);
        let mut buffer = PageBuffer::default();
        loop {
            let silent_max = match buffer.is_begun() {
                true => PIECE_TIMEOUT,
                false => SILENT_MAX,
            };
            let deadline = self.heard.max(began) + silent_max;
            let received = tokio::select! {
                biased;
                () = followed.hasten.notified() => {
                    stream.hasten();
                    continue;
                }
                received = timeout_at(deadline, stream.next()) => {
                    received.map_err(|_| Status::deadline_exceeded("the replica is silent"))??
                }
                () = followed.suspect_source.notified() => {
                    if began.elapsed() > PATIENCE && followed.has_caught_up() {
                        return Ok(Departure::FromStale);
                    }
                    continue;
                }
            };
            let mut has_better = false;
            match received {
                Step::Standing(standing) => {
                    self.check_epoch(standing.epoch)?;
                    for (member, address) in &standing.members {
                        self.peers.learn(*member, address);
                    }
                    let leads = standing.leader == node;
                    followed.set_status(standing);
                    let may_retry = self.was_sent_back && began.elapsed() > RESET_AFTER;
                    has_better = leads && (may_retry || self.has_better(node, sources));
                }
                Step::Page(piece) => {
                    let is_first = followed.status().applied == 0;
                    followed.apply(&mut buffer, piece).await?;
                    // The stream may break before the last piece of a start.
                    if !buffer.is_begun() {
                        self.gap = Gap::None;
                        // The leader of a new cluster serves first. The gateway would stay there
                        // if it remembered that the followers had failed.
                        if is_first {
                            sources.reset();
                        }
                    }
                }
            }
            if has_better && began.elapsed() > PATIENCE {
                return Ok(Departure::ForBetter);
            }
            self.heard = Instant::now();
        }
    }

    /// Requests the effects after the last applied entry, or a new start.
    async fn begin(&mut self, node: NodeId, has_fallback: bool) -> Result<Subscription, Status> {
        if self.heard.elapsed() > FORGET_AFTER {
            self.gap = Gap::Confirmed;
        }
        let applied = match self.gap == Gap::Confirmed {
            true => 0,
            false => self.followed.status().applied,
        };
        Subscription::open(&self.peers, (node, self.followed.id), applied, has_fallback).await
    }

    /// Starts again if the epoch has changed, because the applied entries may have been discarded.
    fn check_epoch(&mut self, epoch: u64) -> Result<(), Status> {
        if epoch == 0 {
            return Ok(());
        }
        let previous = std::mem::replace(&mut self.epoch, epoch);
        if previous == 0 || previous == epoch || self.gap == Gap::Confirmed {
            return Ok(());
        }
        self.gap = Gap::Confirmed;
        Err(Status::aborted("the Raft log has a new epoch"))
    }

    /// Whether a replica other than the leader responds and has not failed recently.
    fn has_better(&self, leader: NodeId, sources: &Sources) -> bool {
        let mut others = self.followed.members().into_keys();
        others.any(|node| node != leader && !sources.has_failed(node) && is_up(&self.peers, node))
    }
}

/// Whether a member of the gateway's cluster has responded recently.
pub(super) fn is_up(peers: &Peers, node: NodeId) -> bool {
    let contact = peers.contact(node);
    let is_recent = contact
        .silent
        .is_some_and(|silent| silent < 2 * QUERY_TIMEOUT);
    is_recent && contact.failure.is_none()
}

#[cfg(test)]
mod tests {
    use roomcast_proto::peer as pb;
    use roomcast_testkit::wait::until;

    use super::*;
    use crate::consensus::Role;
    use crate::tests::disks::hang_disk;
    use crate::tests::gateways::gateway;
    use crate::tests::{Cluster, GROUPS, Memory};

    #[tokio::test(flavor = "multi_thread")]
    async fn a_gateway_does_not_leave_the_leader_for_a_replica_whose_disk_lags() {
        passes_over_a_slow_replica(true).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_gateway_does_not_leave_a_stale_replica_for_one_whose_disk_lags() {
        passes_over_a_slow_replica(false).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_gateway_leaves_the_leader_although_no_follower_could_start_it() {
        let mut cluster = Cluster::with_long_timeouts(3).await;
        let (gateway, _) = gateway(&cluster).await;
        let Role::Gateway(role) = &*gateway.role else {
            panic!("the node is a member");
        };
        // The gateway tries the leader last, so both followers fail first.
        let [_, _, last] = order_of_attempts(role.peers.node_id());
        let leader = last as usize - 1;
        cluster.transfer_leader(0, leader).await;
        cluster.lasting_leader(0).await;
        cluster.propose(0, "command").await;
        cluster.applied(0, 1).await;
        for slot in 0..3 {
            *cluster.node(slot).states[0].rejects_starts.lock() = slot != leader;
        }

        let followed = followed_group(&cluster);
        let pull = tokio::spawn(run(Arc::clone(&followed), Arc::clone(&role.peers)));
        until("the gateway follows a follower", || {
            followed.source_node().is_some_and(|node| node != last)
        })
        .await;
        pull.abort();
        gateway.shutdown().await;
        cluster.kill_all().await;
    }

    /// The order in which a gateway that knows no leader tries three replicas of group 0.
    fn order_of_attempts(gateway: NodeId) -> [NodeId; 3] {
        let mut sources = Sources::new(gateway, 0);
        [(); 3].map(|()| {
            let node = sources.next(1..=3, None).unwrap();
            sources.failed(node);
            node
        })
    }

    /// Group 0 on a new gateway that knows the members, but not the leader.
    fn followed_group(cluster: &Cluster) -> Arc<FollowedGroup> {
        let followed = Arc::new(FollowedGroup::new(0, Arc::new(Memory::default()), 1 << 20));
        let members = cluster.members().into_iter();
        followed.set_status(pb::Standing {
            members: members.map(|it| (it.id, it.address)).collect(),
            ..pb::Standing::default()
        });
        followed
    }

    /// The gateway starts at the leader, or else at a follower that it then suspects.
    async fn passes_over_a_slow_replica(starts_at_leader: bool) {
        let mut cluster = Cluster::with_long_timeouts(3).await;
        let (gateway, _) = gateway(&cluster).await;
        let Role::Gateway(role) = &*gateway.role else {
            panic!("the node is a member");
        };
        let peers = Arc::clone(&role.peers);
        // The nodes get their roles in the order in which this gateway tries them.
        let [first, slow, healthy] = order_of_attempts(peers.node_id());
        let leader = if starts_at_leader { first } else { healthy };
        let slot = |node: NodeId| node as usize - 1;
        for group in 0..GROUPS {
            cluster.transfer_leader(group, slot(leader)).await;
            cluster.lasting_leader(group).await;
        }
        cluster.propose(0, "command").await;
        cluster.applied(0, 1).await;
        // Another group makes the disk lag, so the replica is not behind the gateway.
        let recover = hang_disk(&cluster, slot(slow)).await;
        cluster.propose(1, "never flushed").await;
        let lagging = &cluster.node(slot(slow)).consensus;
        until("the disk lags", || lagging.group(0).unwrap().wal.lags()).await;

        let followed = followed_group(&cluster);
        let pull = tokio::spawn(run(Arc::clone(&followed), Arc::clone(&peers)));
        until("the gateway follows the healthy replica", || {
            assert_ne!(followed.source_node(), Some(slow));
            if !starts_at_leader && followed.source_node() == Some(first) {
                followed.suspect_source();
            }
            followed.source_node() == Some(healthy)
        })
        .await;
        let is_served = Subscription::open(&peers, (slow, 0), 1, false)
            .await
            .is_ok();
        assert!(is_served, "a gateway without a fallback is served");

        pull.abort();
        drop(recover);
        gateway.shutdown().await;
        cluster.kill_all().await;
    }
}
