//! Balances group leadership across the nodes. (docs/design.md, "Leaders".)
//!
//! - `rule`: the pure balancing rule.
//! - `backoff`: how long a node declines leadership after it lost an election.
//!
//! A node transfers all its groups if its disk is low, stalled or possibly outdated, if its peers
//! cannot connect to it, or if it shuts down. Each node decides for the groups that it leads. It
//! learns about the other nodes from their lease renewals.

mod rule;
mod shyness;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use roomcast_proto::peer::RenewRequest;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use self::rule::{Move, Picture};
use self::shyness::Shyness;
use crate::adapter::adapter::Adapter;
use roomcast_core::ids::{GroupId, NodeId};
use roomcast_core::limits;
use roomcast_raft::ProposeError;

/// How often a node checks the distribution of leaders.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A node renews twice a second. After this long without a renewal, it counts as absent.
const SILENT_MAX: Duration = Duration::from_secs(2);

/// A follower that responds to the leader but sends no renewal for this long cannot connect to it.
const UNCALLED_MAX: Duration = Duration::from_secs(3);
/// The transfer reason of a leader that its peers cannot connect to.
const UNREACHABLE: &str = "unreachable";

/// Losing leadership more than this long after a transfer is not attributed to the transfer.
const GIVEN_MAX: Duration = Duration::from_secs(5);

/// The state that leader balancing needs in addition to Raft's.
#[derive(Debug, Default)]
pub(crate) struct Leaders {
    others: Mutex<BTreeMap<NodeId, Said>>,
    /// Balancing is paused until this time, because an operator moved a leader on this node.
    rest: Mutex<Option<Instant>>,
    /// Set after this node lost leadership involuntarily.
    shy: Mutex<Option<Shyness>>,
    /// When this node last transferred each group.
    given: Mutex<BTreeMap<GroupId, Instant>>,
    /// Whether this node is shutting down.
    leaves: AtomicBool,
}

/// What another node reported in its last lease renewal.
#[derive(Debug, Clone, Copy)]
struct Said {
    at: Instant,
    declines: bool,
    rest: Instant,
}

impl Leaders {
    /// Records another node's lease renewal.
    pub(crate) fn heard(&self, from: NodeId, request: &RenewRequest) {
        let at = Instant::now();
        let rest = Duration::from_millis(request.leaders_rest_ms.into());
        let said = Said {
            at,
            declines: request.declines_leadership,
            rest: at + rest.min(limits::LEADERS_REST),
        };
        self.others.lock().insert(from, said);
    }

    /// Whether this node currently declines to lead any group.
    pub(crate) fn declines(&self, adapter: &Adapter) -> bool {
        let is_shy = self.shy.lock().is_some_and(|shy| shy.lasts());
        is_shy || self.leaves.load(Relaxed) || adapter.ready().is_err()
    }

    /// How many milliseconds balancing stays paused because of an operator's transfer on this node.
    pub(crate) fn rest_ms(&self) -> u32 {
        let until = *self.rest.lock();
        let left = until.map(|until| until.saturating_duration_since(Instant::now()));
        left.map_or(0, |left| {
            u32::try_from(left.as_millis()).unwrap_or(u32::MAX)
        })
    }

    fn rests(&self) -> bool {
        let now = Instant::now();
        self.rest_ms() > 0 || self.others.lock().values().any(|said| now < said.rest)
    }

    /// This node's view of the leaders and eligible nodes, and whether any voter is absent.
    fn picture(&self, adapter: &Adapter) -> (Picture, bool) {
        let consensus = adapter.consensus();
        let groups = adapter.groups().iter().map(|group| group.id);
        let voters = groups.clone().map(|group| consensus.voters(group));
        let voters = voters.map(BTreeSet::<NodeId>::from_iter);
        let voters = voters.reduce(|all, of| &all & &of).unwrap_or_default();
        let others = self.others.lock().clone();
        let is_here = |node: &NodeId| {
            let said = others.get(node);
            *node == consensus.node_id() || said.is_some_and(|said| said.at.elapsed() < SILENT_MAX)
        };
        let is_fit = |node: &NodeId| match others.get(node) {
            Some(said) => is_here(node) && !said.declines,
            None => *node == consensus.node_id() && !self.declines(adapter),
        };
        let picture = Picture {
            leaders: groups.map(|group| consensus.leader(group)).collect(),
            fit: voters.iter().copied().filter(is_fit).collect(),
        };
        (picture, !voters.iter().all(is_here))
    }

    /// Transfers leadership of a group, and waits up to a deadline until another node leads it.
    async fn hand(
        &self,
        adapter: &Adapter,
        made: Move,
        reason: &'static str,
    ) -> Result<(), ProposeError> {
        let Move { group, to, .. } = made;
        let consensus = adapter.consensus();
        self.given.lock().insert(group, Instant::now());
        let (mut status, own) = (consensus.watch(group), consensus.node_id());
        consensus.transfer_leader(group, to).await?;
        roomcast_base::metrics::leaders_moved(reason).increment(1);
        let led = status.wait_for(|status| status.leader.is_some_and(|leader| leader != own));
        let is_led = matches!(timeout(limits::HAND_OVER_DEADLINE, led).await, Ok(Ok(_)));
        tracing::info!(group, to, reason, is_led, "leadership transfer requested");
        Ok(())
    }

    /// Transfers every group that this node leads. Prefers nodes that accept leadership. If this
    /// node is shutting down or unreachable, falls back to any node that responds.
    async fn relieve(&self, adapter: &Adapter, reason: &'static str) {
        let own = adapter.consensus().node_id();
        let (mut picture, _) = self.picture(adapter);
        picture.fit.remove(&own);
        let mut handing = Vec::new();
        for group in adapter.groups().iter().map(|group| group.id) {
            if !adapter.consensus().status(group).leading {
                continue;
            }
            let can = BTreeSet::from_iter(adapter.consensus().successors(group));
            let behind = BTreeSet::from_iter(adapter.consensus().behind(group));
            let mut choice = picture.clone();
            choice.fit = &(&picture.fit & &can) - &behind;
            // A node that cannot connect to this one cannot report whether it accepts leadership.
            let takes_any = self.leaves.load(Relaxed) || reason == UNREACHABLE;
            if choice.fit.is_empty() && takes_any {
                choice.fit = can;
            }
            let Some(to) = choice.least(own) else {
                continue;
            };
            let made = Move {
                group,
                from: own,
                to,
            };
            picture = picture.after(made);
            handing.push(self.hand(adapter, made, reason));
        }
        // Transfer concurrently, because a stalled disk can hide the completion of a transfer.
        for handed in join_all(handing).await {
            if let Err(error) = handed {
                tracing::warn!(%error, "leadership transfer failed");
            }
        }
    }

    /// Transfers all groups at shutdown, and declines leadership from then on.
    pub(crate) async fn leave(&self, adapter: &Adapter) {
        self.leaves.store(true, Relaxed);
        self.relieve(adapter, "end").await;
    }

    /// Whether this node should give up a group because its followers respond to it but cannot
    /// connect to it to renew their leases. `led` is how long this node has been a leader.
    fn is_unreachable(&self, adapter: &Adapter, group: GroupId, led: Duration) -> bool {
        let voters = adapter.consensus().voters(group).len();
        let answering = adapter.consensus().successors(group);
        let others = self.others.lock();
        let calls = |node: &&NodeId| {
            let said = others.get(node);
            said.is_some_and(|said| said.at.elapsed() < UNCALLED_MAX)
        };
        let calling = answering.iter().filter(calls).count();
        led >= UNCALLED_MAX && rule::is_cut_off(voters, answering.len(), calling)
    }

    /// Starts a backoff if this node lost a group that it had not transferred.
    fn note_lost(&self, adapter: &Adapter, led: &mut BTreeSet<GroupId>) {
        for group in adapter.groups().iter().map(|group| group.id) {
            let status = adapter.consensus().status(group);
            if status.leading {
                led.insert(group);
            } else if status.leader.is_some() && led.remove(&group) {
                let given = self.given.lock().remove(&group);
                if given.is_none_or(|at| at.elapsed() > GIVEN_MAX) {
                    let mut shy = self.shy.lock();
                    *shy = Some(Shyness::after(*shy));
                    tracing::info!(group, "this node lost leadership in an election");
                }
            }
        }
    }
}

impl Adapter {
    /// Transfers leadership of a group to `to` at an operator's request. Also pauses balancing,
    /// which would otherwise undo the transfer immediately.
    pub(crate) async fn place_leader(
        &self,
        group: GroupId,
        to: NodeId,
    ) -> Result<(), ProposeError> {
        let leaders = self.leaders();
        if !self.consensus().status(group).leading {
            return self.consensus().transfer_leader(group, to).await;
        }
        *leaders.rest.lock() = Some(Instant::now() + limits::LEADERS_REST);
        let from = self.consensus().node_id();
        leaders
            .hand(self, Move { group, from, to }, "operator")
            .await
    }
}

/// Runs until the node stops.
pub(crate) async fn run(adapter: Arc<Adapter>) {
    let leaders = adapter.leaders();
    let consensus = adapter.consensus();
    let own = consensus.node_id();
    let mut every = interval(LOOK_EVERY);
    every.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut seen = (Picture::default(), Instant::now());
    let mut led = BTreeSet::new();
    let mut since = Instant::now();
    loop {
        every.tick().await;
        leaders.note_lost(&adapter, &mut led);
        if led.is_empty() || leaders.leaves.load(Relaxed) {
            since = Instant::now();
            continue;
        }
        if consensus.disk_trouble().is_some() || consensus.doubt().is_some() {
            leaders.relieve(&adapter, "disk").await;
            continue;
        }
        let is_unreachable = |group| leaders.is_unreachable(&adapter, group, since.elapsed());
        if led.iter().copied().any(is_unreachable) {
            leaders.relieve(&adapter, UNREACHABLE).await;
            continue;
        }
        let (picture, is_somebody_away) = leaders.picture(&adapter);
        if picture != seen.0 {
            seen = (picture, Instant::now());
            continue;
        }
        let calm = match is_somebody_away {
            true => limits::LEADERS_CALM_WHILE_AWAY,
            false => limits::LEADERS_CALM,
        };
        let next = seen.0.spread().filter(|next| next.from == own);
        let Some(next) = next.filter(|_| seen.1.elapsed() >= calm && !leaders.rests()) else {
            continue;
        };
        let is_anybody_behind = led.iter().any(|group| !consensus.behind(*group).is_empty());
        if is_anybody_behind || consensus.transfer_obstacle(next.group, next.to).is_some() {
            continue;
        }
        if let Err(error) = leaders.hand(&adapter, next, "spread").await {
            tracing::debug!(%error, "cannot transfer leadership: the node is stopping");
        }
    }
}
