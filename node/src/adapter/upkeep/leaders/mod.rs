//! Spreads the groups' leaders over the nodes, and takes groups away from a node that is to lead
//! none: its disk is low, hangs or is in doubt, the others cannot call it, or it ends.
//! (docs/design.md, "Leaders".) Each node decides for the groups that it leads; what it knows of
//! the others they say when they renew their leases.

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

/// How often a node looks at who leads.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A node says something twice a second: one that was silent for so long is away.
const SILENT_MAX: Duration = Duration::from_secs(2);

/// Who answers a leader and has not called it for so long cannot.
const UNCALLED_MAX: Duration = Duration::from_secs(3);
/// Why a node gives its groups away that the others cannot call.
const UNREACHABLE: &str = "unreachable";

/// Who has lost a group so long after giving it away has lost it for another reason.
const GIVEN_MAX: Duration = Duration::from_secs(5);

/// What a node knows of who should lead, beside what Raft tells.
#[derive(Debug, Default)]
pub(crate) struct Leaders {
    others: Mutex<BTreeMap<NodeId, Said>>,
    /// An operator has placed a group by way of this node.
    rest: Mutex<Option<Instant>>,
    /// This node could not keep a group.
    shy: Mutex<Option<Shyness>>,
    /// When this node has given a group away last.
    given: Mutex<BTreeMap<GroupId, Instant>>,
    /// This node ends.
    leaves: AtomicBool,
}

/// What another node has said last.
#[derive(Debug, Clone, Copy)]
struct Said {
    at: Instant,
    declines: bool,
    rest: Instant,
}

impl Leaders {
    /// Another node renews its leases here.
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

    /// Whether this node is to lead no group at present.
    pub(crate) fn declines(&self, adapter: &Adapter) -> bool {
        let is_shy = self.shy.lock().is_some_and(|shy| shy.lasts());
        is_shy || self.leaves.load(Relaxed) || adapter.ready().is_err()
    }

    /// How long leaders are to stay where they are, for what an operator has done here.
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

    /// Who leads and who may, as this node sees it; and whether a voter is away.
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

    /// Hands a group over, and waits until another node leads it, within a bound.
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
        tracing::info!(group, to, reason, is_led, "a group gets another leader");
        Ok(())
    }

    /// Gives every group away that this node leads: the nodes that say they may lead come first,
    /// then any that answers.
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
            // Of who cannot say it here, nobody knows whether it may.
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
        // All at once: a disk that hangs may keep one from being seen to go.
        for handed in join_all(handing).await {
            if let Err(error) = handed {
                tracing::warn!(%error, "leadership was not handed over");
            }
        }
    }

    /// This node ends: it gives all groups away and takes none.
    pub(crate) async fn leave(&self, adapter: &Adapter) {
        self.leaves.store(true, Relaxed);
        self.relieve(adapter, "end").await;
    }

    /// Whether the others had better lead a group without this node, which has led something for
    /// `led`: they answer it, and cannot call it to renew their leases.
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

    /// Notes that groups were lost which this node had not given away.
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
                    tracing::info!(group, "others have elected another leader than this node");
                }
            }
        }
    }
}

impl Adapter {
    /// An operator wants this node to lead a group. The other leaders stay where they are for a
    /// while, too: else the nodes would undo at once what somebody has arranged.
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
            tracing::debug!(%error, "the node stops");
        }
    }
}
