//! This node's identity and shared state, which exist before the node has a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::files::{DirectoryWrites, SmallFiles};
use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_types::limits::{CALLER_REMEMBERED, STARTING_NODES_WAIT};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::api::Config;
use crate::convert::{log_id_to_wire, membership_to_wire};
use crate::group::RaftGroup;
use crate::peers::{PeerAddress, Peers};
use crate::rules::Listened;
use crate::rules::bootstrap::canonical;
use crate::rules::rejoin::DiskState;
use crate::safety::generation::Generations;
use crate::storage::group_files::GroupFiles;
use crate::storage::identity::{Identity, Stage};
use crate::timings::Timings;

/// The state that the start-up code, the peer service and the `Consensus` handle share.
pub(crate) struct LocalNode {
    /// The other nodes, and our cluster's id.
    pub(crate) peers: Arc<Peers>,
    /// `--initial-cluster`, or the founders if the node has seeds.
    pub(super) configured: Vec<PeerAddress>,
    /// The same in canonical form.
    pub(crate) initial_cluster: String,
    /// `--seeds`.
    pub(super) seeds: Vec<String>,
    /// Where other nodes can reach this one, best first.
    pub(super) advertised: Vec<String>,
    pub(super) data_dir: PathBuf,
    /// Runs the writes to the data directory after start-up, except those of the log's own thread.
    pub(crate) writes: DirectoryWrites,
    /// Writes and repairs the JSON files of the data directory.
    pub(crate) files: SmallFiles,
    /// The files that were repaired at start-up, until they are reported.
    pub(crate) repaired_at_start: Mutex<Vec<String>>,
    /// The content of `node.json`; `None` while the data directory is empty.
    identity: Mutex<Option<Identity>>,
    /// The number of groups that this node would bootstrap a cluster with.
    pub(super) bootstrap_groups: u32,
    timings: Timings,
    /// When the peer port was opened.
    listens_since: Instant,
    /// Set before the groups start, so that damaged nodes can repair each other.
    pub(crate) group_files: OnceLock<Vec<GroupFiles>>,
    /// The groups that have loaded their state. Each can create a snapshot for a damaged node.
    pub(crate) loaded: Mutex<BTreeMap<GroupId, Weak<RaftGroup>>>,
    /// Set once all groups have started.
    pub(crate) groups: OnceLock<Vec<Arc<RaftGroup>>>,
    /// Detects that this node runs on an old disk.
    pub(crate) generations: Arc<Generations>,
    /// Another cluster that this node has met recently.
    pub(super) meeting: Mutex<Option<Meeting>>,
    /// The nodes that this one is removing, as long as it leads group 0.
    pub(crate) leaving: Mutex<BTreeSet<NodeId>>,
    /// What a node without a vote waits for before it is ready.
    pub(super) awaited_vote: Mutex<Option<String>>,
    /// Whether this node has all retained events and holds its leases.
    pub(crate) is_complete: AtomicBool,
    /// Cancelled when the cluster has removed this node.
    pub(crate) removed: CancellationToken,
}

/// The last time that this node met another cluster.
#[derive(Debug, Clone)]
pub(crate) struct Meeting {
    pub(crate) other: pb::OtherCluster,
    pub(crate) at: Instant,
}

impl LocalNode {
    /// Creates the state of a node without an identity; see [`Self::set_identity`].
    pub(super) fn new(
        config: &Config,
        advertised: &[String],
        peers: Arc<Peers>,
        generations: Arc<Generations>,
        files: SmallFiles,
    ) -> Self {
        let mut advertised = advertised.to_vec();
        if advertised.is_empty() {
            let own = config.initial_cluster.iter();
            let own = own.filter(|member| member.id == config.node_id);
            advertised.extend(own.map(|member| member.address.clone()));
        }
        Self {
            peers,
            configured: config.initial_cluster.clone(),
            initial_cluster: canonical(&config.initial_cluster),
            seeds: config.seeds.clone(),
            advertised,
            data_dir: config.data_dir.clone(),
            writes: DirectoryWrites::default(),
            files,
            repaired_at_start: Mutex::default(),
            identity: Mutex::default(),
            bootstrap_groups: config.groups,
            timings: config.timings,
            listens_since: Instant::now(),
            group_files: OnceLock::new(),
            loaded: Mutex::default(),
            groups: OnceLock::new(),
            generations,
            meeting: Mutex::default(),
            leaving: Mutex::default(),
            awaited_vote: Mutex::new(Some("its vote in every group".to_owned())),
            is_complete: AtomicBool::default(),
            removed: CancellationToken::new(),
        }
    }

    /// Adopts the identity in the data directory. A member then accepts its cluster's messages.
    pub(super) fn set_identity(&self, identity: &Identity) {
        if identity.stage == Stage::Member {
            self.peers.set_cluster_id(identity.cluster_id.clone());
        }
        *self.identity.lock() = Some(identity.clone());
    }

    /// The content of `node.json`; `None` while the data directory is empty.
    pub(super) fn identity(&self) -> Option<Identity> {
        self.identity.lock().clone()
    }

    /// Whether a node bootstrapped the cluster, as far as this one knows.
    pub(super) fn is_founder(&self, node: NodeId) -> bool {
        let identity = self.identity.lock();
        let member = identity.iter().filter(|it| it.stage == Stage::Member);
        let mut founders = member.flat_map(|it| &it.founders);
        founders.any(|founder| founder.id == node)
    }

    /// A started group.
    pub(crate) fn group(&self, id: GroupId) -> Result<&Arc<RaftGroup>, Status> {
        let groups = self
            .groups
            .get()
            .ok_or_else(|| Status::unavailable("starting"))?;
        let unknown = || Status::invalid_argument(format!("there is no group {id}"));
        groups.get(id as usize).ok_or_else(unknown)
    }

    /// All groups once they have started, none before.
    pub(crate) fn started(&self) -> &[Arc<RaftGroup>] {
        self.groups.get().map_or(&[], Vec::as_slice)
    }

    /// The other voters of group 0, at the addresses that this node would dial.
    pub(super) fn other_voters(&self) -> Vec<PeerAddress> {
        self.dialed(self.started().first().map(|group| group.voters()))
    }

    /// The other voters and learners of group 0, at the addresses that this node would dial.
    pub(super) fn other_members(&self) -> Vec<PeerAddress> {
        self.dialed(self.started().first().map(|group| group.members()))
    }

    fn dialed(&self, members: Option<Vec<(NodeId, String)>>) -> Vec<PeerAddress> {
        let members = members.into_iter().flatten();
        let others = members.filter(|(id, _)| *id != self.peers.node_id());
        let address = |(id, address)| PeerAddress {
            id,
            address: self.peers.address(id).unwrap_or(address),
        };
        others.map(address).collect()
    }

    /// How long this node has listened for calls. A leader calls with every heartbeat, and a voter
    /// without a leader at least once per election timeout.
    pub(super) fn listened(&self) -> Listened {
        let (elapsed, running) = (self.listens_since.elapsed(), self.timings.election_max * 2);
        if elapsed < running {
            Listened::NotEnough
        } else if elapsed < running + STARTING_NODES_WAIT {
            Listened::ForRunningNodes
        } else {
            Listened::ForStartingNodes
        }
    }

    /// The members that have called recently.
    pub(super) fn called_by(&self) -> Vec<NodeId> {
        let callers = self.peers.contacts.callers(CALLER_REMEMBERED).into_iter();
        callers.map(|(id, _)| id).collect()
    }

    /// Where this node's log ends in each group.
    pub(super) fn log_ends(&self) -> Vec<pb::LogEnd> {
        self.started().iter().map(|group| log_end(group)).collect()
    }

    /// The input of [`crate::rules::rejoin`].
    pub(super) fn disk<'a>(&'a self, logs: &'a [pb::LogEnd]) -> DiskState<'a> {
        DiskState {
            node_id: self.peers.node_id(),
            cluster_id: self.peers.cluster_id(),
            logs,
        }
    }

    /// This node's cluster, if it has one.
    pub(super) fn cluster(&self) -> Option<pb::ClusterInfo> {
        let origin = self
            .identity()
            .filter(|it| it.stage == Stage::Member)?
            .origin;
        let first = self.started().first();
        let voters = first.map(|first| first.voters()).unwrap_or_default();
        // A disk in doubt, or a newcomer that replays the first entries, has an old membership.
        let is_old = self.generations.barrier.is_in_doubt()
            || matches!(voters[..], [(only, _)] if only != self.peers.node_id());
        let voters = if is_old { 0 } else { voters.len() };
        let recently: Duration = self.timings.election_max * 2;
        let is_led =
            |first: &Arc<RaftGroup>| first.status().leading || first.heard.is_within(recently);
        Some(pb::ClusterInfo {
            created_ms: origin.created_ms,
            founder_tokens: origin.founder_tokens,
            voters: u32::try_from(voters).unwrap_or(u32::MAX),
            has_quorum: first.is_some_and(is_led),
            superseded_by: self.generations.barrier.superseded_by.get().cloned(),
        })
    }

    /// Whether this node has everything that a voter needs. A snapshot that was installed after the
    /// application's last report outdates that report.
    pub(super) fn can_become_voter(&self) -> bool {
        self.is_complete.load(Ordering::Relaxed) && !self.lacks_events()
    }

    /// Whether this node still has to fetch retained events, after a snapshot install or damage.
    pub(super) fn lacks_events(&self) -> bool {
        let mut groups = self.started().iter();
        groups.any(|group| group.wal.needs_repair() || group.state.lacks_entries())
    }
}

/// What this node reports about its log of one group.
pub(super) fn log_end(group: &RaftGroup) -> pb::LogEnd {
    let membership = group.stored_membership();
    pb::LogEnd {
        term: group.term(),
        last: group.last().as_ref().map(log_id_to_wire),
        hashes: group.divergence.hashes(),
        applied: group.applied(),
        membership: Some(membership_to_wire(membership.membership())),
        membership_log_id: membership.log_id().as_ref().map(log_id_to_wire),
    }
}
