//! Balances group leadership across the nodes.
//!
//! - `rule`: the pure balancing rule.
//! - `backoff`: how long a node declines leadership after it lost an election.
//!
//! A node transfers all its groups if its disk is low, slow, stalled or possibly outdated, if its
//! peers cannot connect to it, or if it shuts down. Each node decides for the groups that it leads.
//! It learns about the other nodes from their lease renewals.
//!
//! A leader does more work than a follower, and a group whose leader dies is unavailable for about
//! a second. The nodes therefore balance the groups' leaders among themselves.
//!
//! - **No group moves shortly after a change.** Balancing also pauses while a node is catching up,
//!   and while an unreachable node may only be restarting. Each transfer pauses its group for a few
//!   milliseconds.
//! - **A leader that its peers cannot connect to transfers leadership**, provided that they form a
//!   quorum without it. The peers would continue to receive its entries but would still lose their
//!   leases, because a renewal is a call to the leader. With the leaders spread over all nodes, no
//!   node would be ready.
//! - **A leader that an operator has chosen stays for ten minutes**, and so do all other leaders.
//!   During that time, only a node that cannot lead transfers its groups.
//!
//! A node that shuts down first transfers its groups, and waits until they have new leaders.
//! Publishes wait during the transfer; none is rejected.

mod backoff;
mod rule;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use roomcast_proto::peer::RenewRequest;
use roomcast_raft::ProposeError;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_types::limits;
use tokio::time::{Instant, timeout};

use self::backoff::LeadershipBackoff;
use self::rule::{LeaderView, Transfer};
use crate::local::LocalGroups;

/// How often a node checks the distribution of leaders.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A node renews about twice a second. After this long without a renewal, it counts as absent.
const ABSENT_AFTER: Duration = Duration::from_secs(2);

/// A follower that responds to the leader but sends no renewal for this long cannot connect to it.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);
/// The transfer reason of a leader that its peers cannot connect to.
const UNREACHABLE: &str = "unreachable";

/// Leaders are not spread at this lag. A transfer that waits for busy disks ends in an election.
const BUSY_DISK_LAG: Duration = Duration::from_millis(150);
/// At this lag, a vote would barely reach the disk before it times out. The queue need not be full
/// then, because its size depends on the node's memory limit.
const DECLINING_DISK_LAG: Duration = Duration::from_millis(250);
/// A disk whose queue stays full for this long is slower than the majority's.
const SLOW_DISK_AFTER: Duration = Duration::from_secs(3);

/// Losing leadership more than this long after a transfer is not attributed to the transfer.
const TRANSFER_GRACE: Duration = Duration::from_secs(5);

/// The state that leader balancing needs in addition to Raft's.
#[derive(Debug, Default)]
pub(crate) struct LeaderBalancer {
    others: Mutex<BTreeMap<NodeId, PeerReport>>,
    /// Balancing is paused until this time, because an operator moved a leader on this node.
    paused_until: Mutex<Option<Instant>>,
    /// Set after this node lost leadership involuntarily.
    backoff: Mutex<Option<LeadershipBackoff>>,
    /// When this node last transferred each group.
    transferred: Mutex<BTreeMap<GroupId, Instant>>,
    /// Whether this node is shutting down.
    is_leaving: AtomicBool,
}

/// What another node reported in its last lease renewal.
#[derive(Debug, Clone, Copy)]
struct PeerReport {
    at: Instant,
    declines: bool,
    paused_until: Instant,
}

impl LeaderBalancer {
    /// Records another node's lease renewal.
    pub(crate) fn record_renewal(&self, from: NodeId, request: &RenewRequest) {
        let at = Instant::now();
        let pause = Duration::from_millis(request.leaders_rest_ms.into());
        let report = PeerReport {
            at,
            declines: request.declines_leadership,
            paused_until: at + pause.min(limits::LEADERS_REST),
        };
        let mut others = self.others.lock();
        if others.insert(from, report).is_none() {
            // Forget the gateways that have left. A report has no effect after the longest pause.
            let is_recent = |report: &PeerReport| report.at.elapsed() < limits::LEADERS_REST;
            others.retain(|node, report| *node <= limits::NODE_ID_MAX || is_recent(report));
        }
    }

    /// Whether this node currently declines to lead any group.
    pub(crate) fn declines(&self, local: &LocalGroups) -> bool {
        let is_backing_off = self
            .backoff
            .lock()
            .is_some_and(|backoff| backoff.is_active());
        is_backing_off
            || self.is_leaving.load(Relaxed)
            || local.ready().is_err()
            || !local.consensus.has_space()
            || local.consensus.is_disk_queue_full()
            || local.consensus.disk_lag() >= DECLINING_DISK_LAG
    }

    /// How many milliseconds balancing stays paused because of an operator's transfer on this node.
    pub(crate) fn pause_ms(&self) -> u32 {
        let until = *self.paused_until.lock();
        let left = until.map(|until| until.saturating_duration_since(Instant::now()));
        left.map_or(0, |left| {
            u32::try_from(left.as_millis()).unwrap_or(u32::MAX)
        })
    }

    fn is_paused(&self) -> bool {
        let now = Instant::now();
        self.pause_ms() > 0
            || self
                .others
                .lock()
                .values()
                .any(|report| now < report.paused_until)
    }

    /// This node's view of the leaders and eligible nodes, and whether any voter is absent.
    fn view(&self, local: &LocalGroups) -> (LeaderView, bool) {
        let consensus = &local.consensus;
        let groups = local.groups.iter().map(|group| group.id);
        let voters = groups.clone().map(|group| consensus.voters(group));
        let voters = voters.map(BTreeSet::<NodeId>::from_iter);
        let voters = voters.reduce(|all, of| &all & &of).unwrap_or_default();
        let others = self.others.lock().clone();
        let is_here = |node: &NodeId| {
            let report = others.get(node);
            *node == consensus.node_id()
                || report.is_some_and(|report| report.at.elapsed() < ABSENT_AFTER)
        };
        let is_eligible = |node: &NodeId| match others.get(node) {
            Some(report) => is_here(node) && !report.declines,
            None => *node == consensus.node_id() && !self.declines(local),
        };
        let view = LeaderView {
            leaders: groups.map(|group| consensus.leader(group)).collect(),
            eligible: voters.iter().copied().filter(is_eligible).collect(),
        };
        (view, !voters.iter().all(is_here))
    }

    /// Transfers leadership of a group, and waits up to a deadline until another node leads it.
    async fn transfer_group(
        &self,
        local: &LocalGroups,
        transfer: Transfer,
        reason: &'static str,
    ) -> Result<(), ProposeError> {
        let Transfer { group, to, .. } = transfer;
        let consensus = &local.consensus;
        self.transferred.lock().insert(group, Instant::now());
        let (mut status, own) = (consensus.watch(group), consensus.node_id());
        consensus.transfer_leader(group, to).await?;
        roomcast_platform::metrics::leaders_moved(reason).increment(1);
        let led = status.wait_for(|status| status.leader.is_some_and(|leader| leader != own));
        let is_led = matches!(timeout(limits::HAND_OVER_DEADLINE, led).await, Ok(Ok(_)));
        tracing::info!(group, to, reason, is_led, "leadership transfer requested");
        Ok(())
    }

    /// Transfers every group that this node leads. Prefers nodes that accept leadership. If this
    /// node is shutting down or unreachable, falls back to any node that responds.
    async fn transfer_all(&self, local: &LocalGroups, reason: &'static str) {
        let own = local.consensus.node_id();
        let (mut view, _) = self.view(local);
        view.eligible.remove(&own);
        let mut transfers = Vec::new();
        for group in local.groups.iter().map(|group| group.id) {
            if !local.consensus.status(group).leading {
                continue;
            }
            let successors = BTreeSet::from_iter(local.consensus.successors(group));
            let behind = BTreeSet::from_iter(local.consensus.behind(group));
            let mut choice = view.clone();
            choice.eligible = &(&view.eligible & &successors) - &behind;
            // A node that cannot connect to this one cannot report whether it accepts leadership.
            let takes_any = self.is_leaving.load(Relaxed) || reason == UNREACHABLE;
            if choice.eligible.is_empty() && takes_any {
                choice.eligible = successors;
            }
            let Some(to) = choice.least_loaded(own) else {
                continue;
            };
            let transfer = Transfer {
                group,
                from: own,
                to,
            };
            view = view.after(transfer);
            transfers.push(self.transfer_group(local, transfer, reason));
        }
        // Transfer concurrently, because a stalled disk can hide the completion of a transfer.
        for result in join_all(transfers).await {
            if let Err(error) = result {
                tracing::warn!(%error, "leadership transfer failed");
            }
        }
    }

    /// Transfers a group at an operator's request. Also pauses balancing, which would otherwise
    /// undo the transfer immediately.
    pub(crate) async fn transfer_manually(
        &self,
        local: &LocalGroups,
        group: GroupId,
        to: NodeId,
    ) -> Result<(), ProposeError> {
        let consensus = &local.consensus;
        if !consensus.status(group).leading {
            return consensus.transfer_leader(group, to).await;
        }
        *self.paused_until.lock() = Some(Instant::now() + limits::LEADERS_REST);
        let from = consensus.node_id();
        self.transfer_group(local, Transfer { group, from, to }, "operator")
            .await
    }

    /// Transfers all groups at shutdown, and declines leadership from then on.
    pub(crate) async fn leave(&self, local: &LocalGroups) {
        self.is_leaving.store(true, Relaxed);
        self.transfer_all(local, "end").await;
    }

    /// Whether this node should give up a group because its followers respond to it but cannot
    /// connect to it to renew their leases. `led` is how long this node has been a leader.
    fn is_unreachable(&self, local: &LocalGroups, group: GroupId, led: Duration) -> bool {
        let voters = local.consensus.voters(group).len();
        let answering = local.consensus.successors(group);
        let others = self.others.lock();
        let calls = |node: &&NodeId| {
            let report = others.get(node);
            report.is_some_and(|report| report.at.elapsed() < UNREACHABLE_AFTER)
        };
        let calling = answering.iter().filter(calls).count();
        led >= UNREACHABLE_AFTER && rule::is_cut_off(voters, answering.len(), calling)
    }

    /// Starts a backoff if this node lost a group that it had not transferred.
    fn note_lost(&self, local: &LocalGroups, led: &mut BTreeSet<GroupId>) {
        for group in local.groups.iter().map(|group| group.id) {
            let status = local.consensus.status(group);
            if status.leading {
                led.insert(group);
            } else if status.leader.is_some() && led.remove(&group) {
                let transferred = self.transferred.lock().remove(&group);
                if transferred.is_none_or(|at| at.elapsed() > TRANSFER_GRACE) {
                    let mut backoff = self.backoff.lock();
                    *backoff = Some(LeadershipBackoff::after(*backoff));
                    tracing::info!(group, "this node lost leadership in an election");
                }
            }
        }
    }
}

/// Runs until the node stops.
pub(crate) async fn run(local: Arc<LocalGroups>, leaders: Arc<LeaderBalancer>) {
    let consensus = &local.consensus;
    let own = consensus.node_id();
    let mut seen = (LeaderView::default(), Instant::now());
    let mut led = BTreeSet::new();
    let (mut since, mut kept_up) = (Instant::now(), Instant::now());
    loop {
        consensus.cadence().sleep(CHECK_INTERVAL).await;
        leaders.note_lost(&local, &mut led);
        let voters = || consensus.voters(0).len();
        if !consensus.is_disk_queue_full() || !leaders.view(&local).0.majority_keeps_up(voters()) {
            kept_up = Instant::now();
        }
        if led.is_empty() || leaders.is_leaving.load(Relaxed) {
            since = Instant::now();
            continue;
        }
        let is_slow = kept_up.elapsed() >= SLOW_DISK_AFTER;
        if is_slow || consensus.disk_trouble().is_some() || consensus.doubt().is_some() {
            leaders.transfer_all(&local, "disk").await;
            continue;
        }
        let is_unreachable = |group| leaders.is_unreachable(&local, group, since.elapsed());
        if led.iter().copied().any(is_unreachable) {
            leaders.transfer_all(&local, UNREACHABLE).await;
            continue;
        }
        let (view, is_voter_absent) = leaders.view(&local);
        if view != seen.0 || consensus.disk_lag() >= BUSY_DISK_LAG {
            seen = (view, Instant::now());
            continue;
        }
        let stable_for = match is_voter_absent {
            true => limits::LEADERS_CALM_WHILE_AWAY,
            false => limits::LEADERS_CALM,
        };
        let next = seen.0.spread().filter(|next| next.from == own);
        let Some(next) = next.filter(|_| seen.1.elapsed() >= stable_for && !leaders.is_paused())
        else {
            continue;
        };
        let is_voter_behind = led.iter().any(|group| !consensus.behind(*group).is_empty());
        if is_voter_behind || consensus.transfer_obstacle(next.group, next.to).is_some() {
            continue;
        }
        if let Err(error) = leaders.transfer_group(&local, next, "spread").await {
            tracing::debug!(%error, "cannot transfer leadership: the node is stopping");
        }
    }
}
