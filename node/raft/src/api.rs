//! What consensus offers to the floors above, and what it asks of them: configuration, traits,
//! status and errors. No logic.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use crate::peers::PeerAddress;
use roomcast_core::ids::{Entropy, GroupId, NodeId};
use roomcast_core::limits::REGIONAL_ROUND_TRIP;

/// What consensus drives: one per group. Implemented above this floor.
#[async_trait]
pub trait StateMachine: Send + Sync + 'static {
    /// Applies committed commands, in log order, exactly once each in the life of this object.
    /// Blank and membership entries are not passed. May wait (a full effects queue), never fails.
    async fn apply(&self, entries: Vec<Committed>);
    /// Freezes the present state; cheap, never stops apply.
    fn freeze(&self) -> Box<dyn FrozenState>;
    /// Replaces the state by a snapshot's. Nothing is reported for what it contains.
    async fn restore(&self, snapshot: Bytes) -> Result<(), RestoreError>;
    /// A command that was applied, without what a gateway does not need of it to come to the same
    /// state; `None`: all of it.
    fn for_gateway(&self, gateway: NodeId, command: &Bytes) -> Option<Bytes> {
        let _ = (gateway, command);
        None
    }
}

/// One committed command.
#[derive(Debug, Clone)]
pub struct Committed {
    /// Its index in the group's log.
    pub index: u64,
    /// Encoded `roomcast.command.v1.Command`.
    pub command: Bytes,
}

/// A state that no longer changes, to be encoded off the apply path.
pub trait FrozenState: Send {
    /// Deterministic: equal states give equal bytes.
    fn encode(&self) -> Bytes;

    /// XXH3-64 of those bytes. A large state need not hold them all for it.
    fn seeded_hash(&self, seed: u64) -> u64 {
        xxhash_rust::xxh3::xxh3_64_with_seed(&self.encode(), seed)
    }
}

/// A snapshot that does not decode.
#[derive(Debug, thiserror::Error)]
#[error("snapshot does not decode: {0}")]
pub struct RestoreError(pub String);

/// Where a group stands, as this node knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupStatus {
    /// The leader, when one is known. A follower that is cut off goes on to name the last one.
    pub leader: Option<NodeId>,
    /// Term.
    pub term: u64,
    /// True when this node leads, has applied everything of earlier terms, and a quorum answers it.
    pub leading: bool,
    /// Last applied index here.
    pub applied: u64,
    /// First index still in this node's log.
    pub first: u64,
}

/// Raft's clocks. All nodes of a cluster should have the same, but safety does not depend on it.
#[derive(Debug, Clone, Copy)]
pub struct Timings {
    /// A leader is heard at least this often.
    pub heartbeat: Duration,
    /// Shortest wait of a follower before it stands for election, beyond the leader's lease. Also
    /// how long a candidate waits for a vote, so it must exceed the round trip.
    pub election_min: Duration,
    /// Longest such wait; also the leader's lease.
    pub election_max: Duration,
    /// A snapshot must be made within this, and, once it is received, installed.
    pub install_snapshot: Duration,
}

impl Timings {
    /// For nodes in one region: a failover takes about 1 to 1.2 s.
    #[must_use]
    pub const fn regional() -> Self {
        Self {
            heartbeat: Duration::from_millis(150),
            election_min: Duration::from_millis(360),
            election_max: Duration::from_millis(600),
            install_snapshot: Duration::from_secs(120),
        }
    }

    /// For nodes whose round trip is at most `round_trip`. Never faster than [`Self::regional`],
    /// whose timeouts also allow for slow disks and busy hosts. The timeouts grow only as much as a
    /// vote needs, because a failover waits for them and for several round trips.
    #[must_use]
    pub fn for_round_trip(round_trip: Duration) -> Self {
        let regional = Self::regional();
        let excess = round_trip.saturating_sub(REGIONAL_ROUND_TRIP);
        let election_max = regional.election_max + excess * 3 / 2;
        Self {
            heartbeat: election_max / 4,
            election_min: election_max * 3 / 5,
            election_max,
            ..regional
        }
    }
}

/// Called once with a message when this node must not go on: a failed fsync, a panic of consensus.
pub type FatalHook = Arc<dyn Fn(&str) + Send + Sync>;

/// The hook for a server process: says why and exits with 70 (`EX_SOFTWARE`), so that a supervisor
/// restarts it from the disk. Nothing in memory can be trusted then.
#[must_use]
pub fn exit_process() -> FatalHook {
    Arc::new(|message: &str| {
        tracing::error!(reason = message, "consensus failed, the process ends");
        std::process::exit(70);
    })
}

/// How a node's consensus is set up.
#[derive(Clone)]
pub struct Config {
    /// This node's id; must be the one in the data directory, if that holds one.
    pub node_id: NodeId,
    /// Everything of this node that survives it.
    pub data_dir: PathBuf,
    /// Founding members, and later addresses to try. The address of each member is what the others
    /// dial, this node's own included.
    pub initial_cluster: Vec<PeerAddress>,
    /// Whether this node only follows the groups, without a vote and without files. Then the data
    /// directory, the initial cluster and the number of groups are not looked at.
    pub is_gateway: bool,
    /// Addresses at which nodes of the cluster may be found. With them, a member has no id before
    /// it is in a cluster: `node_id` and `initial_cluster` are not looked at.
    pub seeds: Vec<String>,
    /// So many of the first `seeds` found a cluster, if there is none.
    pub bootstrap_expect: usize,
    /// Number of Raft groups; read at founding only.
    pub groups: u32,
    /// Raft's clocks.
    pub timings: Timings,
    /// Bytes of the data directory's disk that are left free: below, nothing new is written.
    pub disk_reserve_bytes: u64,
    /// Entries kept in memory, over all groups, bytes.
    pub log_cache_bytes_max: usize,
    /// Size of one file of the log, bytes.
    pub log_segment_bytes: u32,
    /// Bytes of snapshots and of history that this node sends per second, over all groups and
    /// peers.
    pub transfer_bytes_per_second: u64,
    /// Makes the cluster's id.
    pub entropy: Entropy,
    /// What to do when this node must not go on.
    pub on_fatal: FatalHook,
}

impl Config {
    /// One group in small files, on a disk that may be filled, for tests and first steps. When the
    /// node must not go on, that is only logged. Whoever wants something else sets it.
    #[must_use]
    pub fn small(
        node_id: NodeId,
        data_dir: impl Into<PathBuf>,
        initial_cluster: Vec<PeerAddress>,
    ) -> Self {
        Self {
            node_id,
            data_dir: data_dir.into(),
            initial_cluster,
            is_gateway: false,
            seeds: Vec::new(),
            bootstrap_expect: 0,
            groups: 1,
            timings: Timings::regional(),
            disk_reserve_bytes: 0,
            log_cache_bytes_max: 1 << 20,
            log_segment_bytes: 1 << 20,
            transfer_bytes_per_second: 1 << 30,
            entropy: Entropy::from_os(),
            on_fatal: Arc::new(|reason: &str| tracing::error!(reason, "consensus failed")),
        }
    }
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config")
            .field("node_id", &self.node_id)
            .field("data_dir", &self.data_dir)
            .field("initial_cluster", &self.initial_cluster)
            .field("is_gateway", &self.is_gateway)
            .field("seeds", &self.seeds)
            .field("bootstrap_expect", &self.bootstrap_expect)
            .field("groups", &self.groups)
            .field("timings", &self.timings)
            .field("disk_reserve_bytes", &self.disk_reserve_bytes)
            .field("log_cache_bytes_max", &self.log_cache_bytes_max)
            .field("log_segment_bytes", &self.log_segment_bytes)
            .field("transfer_bytes_per_second", &self.transfer_bytes_per_second)
            .finish_non_exhaustive()
    }
}

/// What can be done about a disk that is lost or damaged.
pub(crate) use crate::wal::RESTORE_OR_WAIT;

/// Why consensus did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting that cannot work.
    #[error("wrong configuration: {0}")]
    Config(String),
    /// The data directory could not be read or written.
    #[error("data directory {dir}: {source}")]
    DataDir {
        /// The directory.
        dir: PathBuf,
        /// What went wrong.
        source: std::io::Error,
    },
    /// The peer port cannot be served.
    #[error("peer port: {0}")]
    Port(#[source] std::io::Error),
    /// Another process has it.
    #[error("data directory {0} is in use by another process")]
    Locked(PathBuf),
    /// The identity file is not one.
    #[error("{path} is damaged: {reason}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What was wrong.
        reason: String,
    },
    /// The directory is another node's.
    #[error("data directory {dir} belongs to node {stored}, not to node {configured}")]
    OtherNode {
        /// The directory.
        dir: PathBuf,
        /// Whose it is.
        stored: NodeId,
        /// Who we were told to be.
        configured: NodeId,
    },
    /// The directory is another cluster's.
    #[error(
        "data directory {dir} belongs to cluster {ours}, but node {node} at {address} belongs to \
         cluster {theirs}"
    )]
    OtherCluster {
        /// The directory.
        dir: PathBuf,
        /// The cluster of the directory.
        ours: String,
        /// The cluster of the peer.
        theirs: String,
        /// The peer.
        node: NodeId,
        /// Its address.
        address: String,
    },
    /// A disk was lost: the id must not be used again, two quorums could form.
    #[error(
        "cluster {cluster} knows node {node} (says {peer}), but data directory {dir} is empty. A \
         node that has forgotten its votes must not vote, so it does not start. The cluster goes \
         on with its other nodes. {RESTORE_OR_WAIT}"
    )]
    KnownIdEmptyDir {
        /// The id.
        node: NodeId,
        /// The cluster.
        cluster: String,
        /// Who says so.
        peer: String,
        /// The directory.
        dir: PathBuf,
        /// Our own peer address.
        address: String,
    },
    /// The cluster has let this node go, and knows it no more.
    #[error(
        "cluster {cluster} has removed node {node}, whose data is in {dir}. Its id is never used \
         again: for a new node, give it another --node-id and another --data-dir, and add it by \
         roomcast add-node"
    )]
    Removed {
        /// The directory.
        dir: PathBuf,
        /// The id.
        node: NodeId,
        /// The cluster.
        cluster: String,
    },
    /// The identity is there, a group's log is not.
    #[error("{0} is missing: part of this node's data is gone. {RESTORE_OR_WAIT}")]
    LogMissing(PathBuf),
    /// The log is damaged, incomplete, or another node's.
    #[error("log in {dir}: {reason}")]
    Log {
        /// Its directory.
        dir: PathBuf,
        /// What was found, where, and what to do.
        reason: String,
    },
    /// openraft refused to start.
    #[error("group {group} does not start: {reason}")]
    Group {
        /// The group.
        group: GroupId,
        /// Why.
        reason: String,
    },
}

/// Why a proposal did not enter the log here (it was surely not appended).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another node leads, or none is known.
    #[error("this node does not lead the group")]
    NotLeader(Option<NodeId>),
    /// Longer than [`super::ENTRY_BYTES_MAX`].
    #[error("the command is larger than an entry may be")]
    TooLarge,
    /// Shutting down, or the group has failed.
    #[error("the group is stopped")]
    Stopped,
}

/// Why entries could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// This node's log begins later.
    #[error("the log begins at {first}")]
    Hole {
        /// First index that is there.
        first: u64,
    },
    /// Not applied here yet, or not a command.
    #[error("entry {index} is not an applied command")]
    NotACommand {
        /// Which one.
        index: u64,
    },
    /// The disk.
    #[error("log: {0}")]
    Io(#[from] std::io::Error),
}

/// Why there is no newer snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// It takes longer than a snapshot may.
    #[error("the snapshot was not ready in time")]
    Slow,
    /// The disk has no room for it, or the process no open file.
    #[error("the disk has no room for a snapshot")]
    NoRoom,
    /// Shutting down, or the group has failed.
    #[error("the group is stopped")]
    Stopped,
}

/// Why the membership did not change.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// Another node leads a group, or none does; ask it.
    #[error("this node does not lead group {group}")]
    NotLeader {
        /// Which one.
        group: GroupId,
        /// Who does.
        leader: Option<NodeId>,
    },
    /// Not allowed, or not finished.
    #[error("group {group}: {reason}")]
    Refused {
        /// Which one.
        group: GroupId,
        /// Why.
        reason: String,
    },
}
