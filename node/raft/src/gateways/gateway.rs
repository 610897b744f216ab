//! The start of a gateway, and its responses to Raft requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use roomcast_platform::edge::{self, TcpListener};
use roomcast_platform::memory::Memory;
use roomcast_proto::peer as pb;
use roomcast_types::ids::{Entropy, GroupId, NodeId};
use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming};

use super::followed::FollowedGroup;
use super::pull;
use super::replaced;
use crate::api::{Config, StartError, StateMachine};
use crate::identify::survey::identify_one;
use crate::peers::{
    AppendStream, Class, CopyStream, Outside, PeerAddress, PeerHandler, PeerPort, Peers,
    PortHandle, Prober, QUERY_TIMEOUT, RaftHandler, SnapshotStream,
};
use crate::progress::{self, ROUND};
use crate::rules::bootstrap::canonical;

/// A node that follows every group and stores no log.
pub(crate) struct Gateway {
    pub(crate) peers: Arc<Peers>,
    /// The groups, indexed by id.
    pub(crate) groups: Vec<Arc<FollowedGroup>>,
    port: PortHandle,
}

impl Gateway {
    /// Finds the cluster, and returns after every group has nearly caught up.
    pub(crate) async fn start(
        memory: Arc<Memory>,
        config: Config,
        outside: Outside,
        listener: TcpListener,
        machine: impl Fn(GroupId) -> Arc<dyn StateMachine> + Send,
        handler: Arc<dyn PeerHandler>,
    ) -> Result<Self, StartError> {
        if config.seeds.is_empty() {
            return Err(StartError::Config("a gateway needs seeds".to_owned()));
        }
        let peers = Peers::new(
            config.node_id,
            &[],
            config.transfer_bytes_per_second,
            memory,
            outside.tls,
        );
        let peers = Arc::new(peers.with_waits(outside.waits));
        let groups = Arc::new(Mutex::new(Vec::new()));
        let raft_handler = GatewayHandler {
            peers: Arc::clone(&peers),
            groups: Arc::clone(&groups),
        };
        let port = PeerPort {
            peers: Arc::clone(&peers),
            raft: Arc::new(raft_handler),
            handler,
        };
        let port = port.start(listener);

        let count = find(&config.seeds, &peers, &outside.advertised).await;
        let recent = config.log_cache_bytes_max / count as usize;
        let followed = (0..count).map(|id| Arc::new(FollowedGroup::new(id, machine(id), recent)));
        let followed: Vec<_> = followed.collect();
        groups.lock().clone_from(&followed);
        for group in &followed {
            let pull = pull::run(Arc::clone(group), Arc::clone(&peers));
            edge::spawn(port.stop.clone().run_until_cancelled_owned(pull));
        }
        let replaced = replaced::watch(
            config.seeds,
            Arc::clone(&peers),
            followed.clone(),
            config.on_fatal,
        );
        edge::spawn(port.stop.clone().run_until_cancelled_owned(replaced));
        let (first, known) = (Arc::clone(&followed[0]), Arc::clone(&peers));
        let prober = Prober {
            peers: Arc::clone(&peers),
            members: move || first.replicas(&known).into_iter().collect(),
            advertised: outside.advertised,
            data_dir: None,
        };
        edge::spawn(prober.run(port.stop.clone()));
        for group in &followed {
            let what = || {
                let (id, has, all) = (group.id, group.status().applied, group.source().applied);
                format!("group {id} to catch up: entry {has} of {all}")
            };
            progress::with_progress(&peers.waits, what, group.caught_up()).await;
        }
        Ok(Self {
            peers,
            groups: followed,
            port,
        })
    }

    pub(crate) fn group(&self, group: GroupId) -> &Arc<FollowedGroup> {
        let group = self.groups.get(group as usize);
        group.expect("the group id is below group_count()")
    }

    /// Ends all streams, including those of the peer port.
    pub(crate) async fn shutdown(&self) {
        self.port.stop.cancel();
        self.peers.disconnect();
        self.port.end().await;
    }
}

/// Returns a random id for a new gateway.
///
/// A client acknowledgement id has 24 bits for the node id. Gateways use the upper half of that
/// range, and members use low ids.
#[must_use]
pub fn gateway_id(entropy: &Entropy) -> NodeId {
    const UPPER_HALF: NodeId = 1 << 23;
    UPPER_HALF | (entropy.bits64() % UPPER_HALF)
}

/// Polls the seeds until one has a cluster, joins that cluster, and returns its number of groups.
async fn find(seeds: &[String], peers: &Peers, advertised: &[String]) -> u32 {
    let mut logged = String::new();
    loop {
        let mut missing = Vec::new();
        for seed in seeds {
            let request = pb::IdentifyRequest {
                from: peers.node_id(),
                ..pb::IdentifyRequest::default()
            };
            match identify_one(seed, peers, request, QUERY_TIMEOUT).await {
                Ok(response) if response.stage() == pb::Stage::Member && response.groups > 0 => {
                    peers.set_cluster_id(response.cluster_id);
                    let node = response.node_id;
                    peers.learn(node, seed);
                    peers.contacts.record_advertised(node, response.addresses);
                    learn_others(node, peers, advertised).await;
                    return response.groups;
                }
                Ok(_) => missing.push(format!("{seed} has no cluster yet")),
                Err(error) => missing.push(format!("{seed}: {error}")),
            }
        }
        let what = format!(
            "one of the seeds to have a cluster ({})",
            missing.join("; ")
        );
        if what != logged {
            tracing::info!(what, "waiting for");
            peers.waits.set(&what);
            logged = what;
        }
        sleep(ROUND).await;
    }
}

/// Asks a node for the addresses of the others. If that fails, the gateway follows this node first
/// and learns the addresses from its status reports.
async fn learn_others(node: NodeId, peers: &Peers, advertised: &[String]) {
    let Some(mut client) = peers.client(node, Class::Control) else {
        return;
    };
    let request = pb::ContactRequest {
        header: Some(peers.header(node)),
        addresses: advertised.to_vec(),
        ..pb::ContactRequest::default()
    };
    if let Ok(Ok(response)) = timeout(QUERY_TIMEOUT, client.contact(request)).await {
        for (node, address) in response.into_inner().addresses {
            peers.learn(node, &address);
        }
    }
}

/// Handles Raft requests on a gateway: responds to `Identify` and rejects all others.
struct GatewayHandler {
    peers: Arc<Peers>,
    groups: Arc<Mutex<Vec<Arc<FollowedGroup>>>>,
}

fn no_log() -> Status {
    Status::unimplemented("this node is a gateway: it has no log")
}

#[async_trait]
impl RaftHandler for GatewayHandler {
    async fn on_identify(
        &self,
        _question: pb::IdentifyRequest,
    ) -> Result<pb::IdentifyResponse, Status> {
        let groups = self.groups.lock().clone();
        let members = groups.first().map_or(BTreeMap::new(), |g| g.members());
        let members = members.into_iter();
        let members: Vec<_> = members
            .map(|(id, address)| PeerAddress { id, address })
            .collect();
        let stage = match self.peers.cluster_id().is_empty() {
            true => pb::Stage::Empty,
            false => pb::Stage::Member,
        };
        Ok(pb::IdentifyResponse {
            node_id: self.peers.node_id(),
            cluster_id: self.peers.cluster_id().to_owned(),
            initial_cluster: canonical(&members),
            stage: stage.into(),
            groups: u32::try_from(groups.len()).unwrap_or(0),
            ..pb::IdentifyResponse::default()
        })
    }

    async fn on_append(
        &self,
        _first: pb::AppendRequest,
        _rest: Streaming<pb::AppendRequest>,
    ) -> Result<AppendStream, Status> {
        Err(no_log())
    }

    async fn on_heartbeat(&self, _: pb::AppendRequest) -> Result<pb::AppendResponse, Status> {
        Err(no_log())
    }

    async fn on_vote(
        &self,
        _from: NodeId,
        _request: pb::VoteRequest,
    ) -> Result<pb::VoteResponse, Status> {
        Err(no_log())
    }

    async fn on_snapshot(
        &self,
        _from: NodeId,
        _offer: pb::SnapshotOffer,
        _chunks: Streaming<pb::SnapshotRequest>,
    ) -> Result<SnapshotStream, Status> {
        Err(no_log())
    }

    async fn on_transfer_leader(
        &self,
        _request: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, Status> {
        Err(no_log())
    }

    async fn on_read_entries(
        &self,
        _request: pb::ReadEntriesRequest,
    ) -> Result<pb::ReadEntriesResponse, Status> {
        Err(no_log())
    }

    async fn on_copy_entries(
        &self,
        _request: pb::CopyEntriesRequest,
    ) -> Result<pb::CopyEntriesResponse, Status> {
        Err(no_log())
    }

    async fn on_copy_snapshot(
        &self,
        _request: pb::CopySnapshotRequest,
    ) -> Result<CopyStream, Status> {
        Err(no_log())
    }
}
