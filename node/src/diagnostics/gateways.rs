//! Gateways that stopped responding without shutting down.
//!
//! The Raft log drops a gateway when its lease ends, whether it hangs or has shut down. To tell the
//! two apart, a gateway announces its shutdown to the other nodes, and each member remembers the
//! gateways that left the log without an announcement. All of this is kept in memory only.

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
    /// Whether its version announces a shutdown; `None` until it has responded once.
    announces: Option<bool>,
    /// When it left the Raft log.
    lost_at: Option<Instant>,
}

impl Gateways {
    /// Starts to watch gateways that are registered now.
    fn watch(&mut self, registered: &[PeerAddress]) {
        for gateway in registered {
            if self.watched.len() >= limits::GATEWAYS_WATCHED_MAX {
                return;
            }
            self.watched.entry(gateway.id).or_insert_with(|| Watched {
                address: gateway.address.clone(),
                host: None,
                announces: None,
                lost_at: None,
            });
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
            let is_replaced = registered.iter().any(|new| new.address == watched.address);
            let lost_for = now.duration_since(*watched.lost_at.get_or_insert(now));
            let is_recent = lost_for < limits::LOST_GATEWAY_REPORTED_FOR;
            is_recent && !is_replaced && watched.announces != Some(false)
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
        let mut gateways = self.0.lock();
        if is_current {
            gateways.watch(&registered);
        }
        gateways.update(&registered, Instant::now());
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
                self.probe_new_gateways(cluster).await;
                self.poll_members(cluster).await;
                cluster.consensus().cadence().sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::join!(observe, poll);
    }

    /// A gateway of an earlier version never announces its shutdown, and must not count as lost.
    async fn probe_new_gateways(&self, cluster: &Cluster) {
        let new: Vec<NodeId> = {
            let gateways = self.0.lock();
            let watched = gateways.watched.iter();
            let new = watched.filter(|(_, of)| of.announces.is_none() && of.lost_at.is_none());
            new.map(|(id, _)| *id).collect()
        };
        let responses = join_all(new.iter().map(|id| probe(cluster, *id))).await;
        let mut gateways = self.0.lock();
        for (id, response) in new.iter().zip(responses) {
            if let (Some(watched), Some((announces, host))) =
                (gateways.watched.get_mut(id), response)
            {
                watched.announces = Some(announces);
                watched.host = host;
            }
        }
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

/// Returns whether a gateway announces its shutdown, and its host name.
async fn probe(cluster: &Cluster, node: NodeId) -> Option<(bool, Option<String>)> {
    let announces = exchange(cluster, node, &[]).await.ok()?.status == 200;
    let profile = remote::query_one::<Profile>(cluster, node, profiles::PATH).await;
    Some((announces, profile.ok().and_then(|it| it.host)))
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

/// The error response of an earlier version counts as an empty list.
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
        gateways.watch(&at(7, "a:1"));
        gateways.update(&[], now);
        assert_eq!(gateways.lost().collect::<Vec<_>>(), [(7, "a:1")]);
        gateways
    }

    #[test]
    fn a_gateway_is_lost_until_it_returns_or_is_replaced_or_the_report_expires() {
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

    #[test]
    fn a_late_announcement_ends_the_report() {
        let now = Instant::now();
        let mut gateways = with_lost_gateway(now);
        gateways.depart(vec![7]);
        gateways.update(&[], now);
        assert_eq!(gateways.lost().count(), 0);
    }

    #[test]
    fn a_gateway_of_an_earlier_version_is_never_lost() {
        let mut gateways = Gateways::default();
        gateways.watch(&at(7, "a:1"));
        gateways.watched.get_mut(&7).unwrap().announces = Some(false);
        gateways.update(&[], Instant::now());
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
