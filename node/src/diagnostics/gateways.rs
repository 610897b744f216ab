//! Gateways that stopped responding without shutting down.
//!
//! The Raft log drops a gateway when its lease ends, whether it hangs or has shut down. To tell the
//! two apart, a gateway announces its shutdown to the other nodes, and each member remembers the
//! gateways that left the log without an announcement. All of this is kept in memory only.
//!
//! A gateway that starts after a loss replaces one lost gateway, whatever its address. It can
//! register before the lost gateway's lease ends, so a member then checks which gateways respond.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use roomcast_cluster::{ApiRequestHandler, Cluster, NodeRequestError};
use roomcast_proto::peer::AskResponse;
use roomcast_raft::peers::PeerAddress;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;

use super::hosts::{NodeHost, NodeName};
use super::profiles::{self, Profile};
use super::remote;

/// A request between nodes. The request and the response are JSON lists of gateways that have shut
/// down. API clients cannot send it, because every request that a node forwards has a query.
const DEPARTED_PATH: &str = "/peer/departed-gateways";
/// How often a member checks the registered gateways.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Gateways that appear within this time have started together, so neither replaces the other. It
/// exceeds the time in which a member notices a new gateway and queries the others.
const STARTED_TOGETHER: Duration = Duration::from_secs(3);

/// Watches the gateways of the cluster.
#[derive(Debug, Default)]
pub(super) struct GatewayWatch(Mutex<Gateways>);

#[derive(Debug, Default)]
struct Gateways {
    watched: BTreeMap<NodeId, Watched>,
    /// Gateways that have announced their shutdown, oldest first.
    departed: VecDeque<NodeId>,
}

#[derive(Debug)]
struct Watched {
    address: String,
    host: Option<String>,
    /// Whether it has responded to the query for its host name.
    has_responded: bool,
    /// When this node first saw it in the Raft log.
    seen_at: Instant,
    /// When it left the Raft log.
    lost_at: Option<Instant>,
    /// Whether it is new, and may still replace a gateway at another address.
    may_replace: bool,
    /// Whether a new gateway has replaced it. A response from it undoes that.
    is_replaced: bool,
}

impl Gateways {
    /// Starts to watch gateways that are registered now.
    fn watch(&mut self, registered: &[PeerAddress], now: Instant) {
        for gateway in registered {
            if self.watched.len() >= limits::GATEWAYS_WATCHED_MAX
                || self.watched.contains_key(&gateway.id)
            {
                continue;
            }
            let is_restart = self
                .watched
                .values()
                .any(|of| of.address == gateway.address);
            let watched = Watched {
                address: gateway.address.clone(),
                host: None,
                has_responded: false,
                seen_at: now,
                lost_at: None,
                may_replace: !is_restart,
                is_replaced: false,
            };
            self.watched.insert(gateway.id, watched);
        }
    }

    fn ids(&self, is_wanted: impl Fn(&Watched) -> bool) -> Vec<NodeId> {
        let wanted = self.watched.iter().filter(|(_, of)| is_wanted(of));
        wanted.map(|(id, _)| *id).collect()
    }

    /// Lets each `new` gateway replace one that was lost before it appeared, or else one that does
    /// not respond. `responds` has the gateways that were queried after the new ones had appeared.
    fn replace(&mut self, new: &[NodeId], responds: &BTreeMap<NodeId, bool>) {
        let mut addresses = BTreeMap::<String, usize>::new();
        for (id, watched) in &mut self.watched {
            watched.is_replaced &= responds.get(id) != Some(&true);
            *addresses.entry(watched.address.clone()).or_default() += 1;
        }
        for id in new {
            let Some(replacement) = self.watched.get_mut(id) else {
                continue;
            };
            replacement.may_replace = false;
            let appeared = replacement.seen_at;
            let candidates = self.watched.iter_mut().filter(|(id, of)| {
                let was_lost = of.lost_at.is_some_and(|at| at <= appeared);
                let is_silent = responds.get(*id).map_or(of.lost_at.is_some(), |it| !it);
                let is_older = of.seen_at + STARTED_TOGETHER <= appeared;
                // A gateway that was restarted at its address has its replacement already.
                let is_open = !of.is_replaced && addresses[&of.address] == 1;
                is_open && (was_lost || (is_silent && is_older))
            });
            if let Some((_, replaced)) = candidates.max_by_key(|(_, of)| of.lost_at) {
                replaced.is_replaced = true;
            }
        }
    }

    /// Marks the gateways that are no longer registered, and forgets those that need no report.
    fn update(&mut self, registered: &[PeerAddress], now: Instant) {
        let departed = &self.departed;
        self.watched.retain(|id, watched| {
            if departed.contains(id) {
                return false;
            }
            if registered.iter().any(|gateway| gateway.id == *id) {
                watched.lost_at = None;
                return true;
            }
            // A restarted gateway has a new id.
            let is_restarted = registered.iter().any(|new| new.address == watched.address);
            let lost_for = now.duration_since(*watched.lost_at.get_or_insert(now));
            let is_recent = lost_for < limits::LOST_GATEWAY_REPORTED_FOR;
            is_recent && !is_restarted && !watched.is_replaced
        });
    }

    fn depart(&mut self, ids: Vec<NodeId>) {
        for id in ids.into_iter().take(limits::GATEWAYS_WATCHED_MAX) {
            if !self.departed.contains(&id) {
                self.departed.push_back(id);
            }
        }
        let excess = self.departed.len();
        let excess = excess.saturating_sub(limits::GATEWAYS_WATCHED_MAX);
        self.departed.drain(..excess);
    }

    fn lost(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let lost = self.watched.iter().filter(|(_, of)| of.lost_at.is_some());
        lost.map(|(id, watched)| (*id, watched.address.as_str()))
    }
}

impl GatewayWatch {
    /// Brings the list of lost gateways and its metric up to date. Only members keep the list.
    pub(super) fn observe(&self, cluster: &Cluster) {
        if cluster.consensus().is_gateway() {
            return;
        }
        let registered = cluster.consensus().peers().gateways();
        // A node that replays its log sees gateways that left long ago.
        let is_current = cluster.has_lease();
        let (mut gateways, now) = (self.0.lock(), Instant::now());
        if is_current {
            gateways.watch(&registered, now);
        }
        gateways.update(&registered, now);
        roomcast_platform::metrics::gateways_lost().set(gateways.lost().count() as f64);
    }

    /// One sentence for each lost gateway.
    pub(super) fn lost(&self) -> Vec<String> {
        let gateways = self.0.lock();
        let sentence = |(id, address): (NodeId, &str)| {
            let gateway_host = gateways.watched[&id].host.as_deref();
            let name = NodeName { id, gateway_host };
            format!("gateway {name} at {address} lost its lease without shutting down")
        };
        gateways.lost().map(sentence).collect()
    }

    /// The host names of the watched gateways, including those that no longer respond.
    pub(super) fn hosts(&self) -> Vec<NodeHost> {
        let gateways = self.0.lock();
        let known = |(id, watched): (&NodeId, &Watched)| {
            Some(NodeHost {
                node: *id,
                host: watched.host.clone()?,
                gateway: true,
            })
        };
        gateways.watched.iter().filter_map(known).collect()
    }

    /// Whether a node is a gateway that has announced its shutdown.
    pub(super) fn has_departed(&self, node: NodeId) -> bool {
        self.0.lock().departed.contains(&node)
    }

    /// Runs until the node stops.
    pub(super) async fn run(&self, cluster: &Cluster) {
        let observe = async {
            loop {
                self.observe(cluster);
                cluster.consensus().cadence().sleep(CHECK_INTERVAL).await;
            }
        };
        let poll = async {
            loop {
                tokio::join!(self.query_hosts(cluster), self.find_replaced(cluster));
                self.poll_members(cluster).await;
                cluster.consensus().cadence().sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::join!(observe, poll);
    }

    /// Asks new gateways for their host names, which a lost gateway can no longer report.
    async fn query_hosts(&self, cluster: &Cluster) {
        let new = self
            .0
            .lock()
            .ids(|of| !of.has_responded && of.lost_at.is_none());
        let query = |id: &NodeId| remote::query_one::<Profile>(cluster, *id, profiles::PATH);
        let responses = join_all(new.iter().map(query)).await;
        let mut gateways = self.0.lock();
        for (id, response) in new.iter().zip(responses) {
            if let (Some(watched), Ok(profile)) = (gateways.watched.get_mut(id), response) {
                (watched.has_responded, watched.host) = (true, profile.host);
            }
        }
    }

    /// Queries all registered gateways after a new one has appeared, and otherwise only the
    /// replaced ones.
    async fn find_replaced(&self, cluster: &Cluster) {
        let new = self.0.lock().ids(|of| of.may_replace);
        let is_due = |of: &Watched| of.lost_at.is_none() && (of.is_replaced || !new.is_empty());
        let queried = self.0.lock().ids(is_due);
        let responses = join_all(queried.iter().map(|id| exchange(cluster, *id, &[]))).await;
        let responds = queried.into_iter().zip(responses.iter().map(Result::is_ok));
        self.0.lock().replace(&new, &responds.collect());
    }

    /// Another member may have received an announcement that this node has missed.
    async fn poll_members(&self, cluster: &Cluster) {
        if self.0.lock().lost().next().is_none() {
            return;
        }
        let own = cluster.consensus().node_id();
        let members = cluster.consensus().members().into_iter();
        let others = members.filter(|member| member.id != own);
        let responses = join_all(others.map(|member| exchange(cluster, member.id, &[]))).await;
        for response in responses.into_iter().flatten() {
            self.0.lock().depart(ids(&response.body));
        }
    }
}

/// Tells the other nodes that this node shuts down gracefully, if it is a gateway.
pub(crate) async fn announce_shutdown(cluster: &Cluster) {
    if cluster.consensus().is_gateway() {
        let own = [cluster.consensus().node_id()];
        let others = cluster.other_nodes().into_iter();
        join_all(others.map(|node| exchange(cluster, node, &own))).await;
    }
}

async fn exchange(
    cluster: &Cluster,
    node: NodeId,
    departed: &[NodeId],
) -> Result<AskResponse, NodeRequestError> {
    let (path, body) = (DEPARTED_PATH.to_owned(), Some(json(departed)));
    roomcast_cluster::request_node(
        cluster.consensus(),
        node,
        path,
        body,
        limits::ASK_ALL_TIMEOUT,
    )
    .await
}

fn json(ids: &[NodeId]) -> Bytes {
    Bytes::from(serde_json::to_vec(ids).expect("a list of node ids serializes to JSON"))
}

/// An error response counts as an empty list.
fn ids(json: &[u8]) -> Vec<NodeId> {
    serde_json::from_slice(json).unwrap_or_default()
}

/// Handles the requests about departed gateways, and passes all other requests on.
pub(super) struct Responder<Next> {
    pub(super) watch: Arc<GatewayWatch>,
    pub(super) next: Next,
}

#[async_trait]
impl<Next: ApiRequestHandler> ApiRequestHandler for Responder<Next> {
    async fn respond(&self, path: String, body: Option<Bytes>) -> AskResponse {
        if path != DEPARTED_PATH {
            return self.next.respond(path, body).await;
        }
        let mut gateways = self.watch.0.lock();
        gateways.depart(ids(&body.unwrap_or_default()));
        AskResponse {
            status: 200,
            content_type: "application/json".to_owned(),
            body: json(gateways.departed.make_contiguous()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(id: NodeId, address: &str) -> [PeerAddress; 1] {
        let address = address.to_owned();
        [PeerAddress { id, address }]
    }

    /// Gateway 7 has left the log without an announcement.
    fn with_lost_gateway(now: Instant) -> Gateways {
        let mut gateways = Gateways::default();
        gateways.watch(&at(7, "a:1"), now);
        gateways.update(&[], now);
        assert_eq!(gateways.lost().collect::<Vec<_>>(), [(7, "a:1")]);
        gateways
    }

    #[test]
    fn a_gateway_is_lost_until_it_returns_or_is_restarted_or_the_report_expires() {
        let now = Instant::now();
        let expired = now + limits::LOST_GATEWAY_REPORTED_FOR;
        for (registered, when, lost) in [
            (at(8, "b:1"), expired - CHECK_INTERVAL, 1),
            (at(8, "b:1"), expired, 0),
            (at(7, "a:1"), now, 0),
            (at(8, "a:1"), now, 0),
        ] {
            let mut gateways = with_lost_gateway(now);
            gateways.update(&registered, when);
            assert_eq!(gateways.lost().count(), lost, "{registered:?}");
        }
    }

    /// Runs steps such as `+7a` (gateway 7 registers at address a), `!7` (it hangs), `=7` (it
    /// responds again) and `-7` (its lease ends). A member's round follows each step, and `.` lets
    /// time pass. Returns the number of lost gateways.
    fn lost_after(steps: &str) -> usize {
        let (mut gateways, mut now) = (Gateways::default(), Instant::now());
        let (mut registered, mut responds) = (Vec::new(), BTreeMap::new());
        for step in steps.split(' ') {
            let id = step.get(1..2).map_or(0, |id| id.parse().unwrap());
            match &step[..1] {
                "+" => registered.extend(at(id, &step[2..])),
                "-" => registered.retain(|gateway| gateway.id != id),
                "." => now += STARTED_TOGETHER,
                _ => {}
            }
            responds.insert(id, step.starts_with(['+', '=']));
            responds.retain(|id, _| registered.iter().any(|gateway| gateway.id == *id));
            gateways.watch(&registered, now);
            gateways.update(&registered, now);
            gateways.replace(&gateways.ids(|of| of.may_replace), &responds);
        }
        gateways.update(&registered, now);
        gateways.lost().count()
    }

    #[test]
    fn a_gateway_that_starts_after_a_loss_replaces_one_lost_gateway() {
        for (steps, lost, case) in [
            ("+1a . -1 +2b", 0, "after the lease has ended"),
            ("+1a . !1 +2b -1", 0, "before the lease has ended"),
            ("+1a +2b . -1 -2 +3c", 1, "one of two"),
            ("+1a +2b . !1 !2 +3c +4d -1 -2", 0, "both"),
            (
                "+1a +2b . -1 -2 +3a",
                1,
                "a restart replaces no other gateway",
            ),
            (
                "+1a +2b . !1 !2 +3b +4c -1 -2",
                0,
                "a restart and a replacement",
            ),
            ("+1a . +2b !1 -1", 1, "a start before the loss"),
            ("+1a !1 +2b . -1", 1, "gateways that start together"),
            ("+1a . !1 +2b =1 !1 -1", 1, "a gateway that was only slow"),
            ("+1a . -1 +2b . -2", 1, "the replacement is lost too"),
        ] {
            assert_eq!(lost_after(steps), lost, "{case}");
        }
    }

    #[test]
    fn a_late_announcement_ends_the_report() {
        let now = Instant::now();
        let mut gateways = with_lost_gateway(now);
        gateways.depart(vec![7]);
        gateways.update(&[], now);
        assert_eq!(gateways.lost().count(), 0);
    }

    #[test]
    fn the_oldest_announcements_are_forgotten() {
        let mut gateways = Gateways::default();
        let max = limits::GATEWAYS_WATCHED_MAX as NodeId;
        gateways.depart((0..max).collect());
        gateways.depart(vec![max, max]);
        assert!(gateways.departed.iter().copied().eq(1..=max));
    }
}
