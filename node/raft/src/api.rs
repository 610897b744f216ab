//! The interface to the layers above: configuration, traits, status and errors.

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use roomcast_types::ids::{Entropy, GroupId, NodeId};
use roomcast_wal::RECOVERY_ADVICE;

use crate::peers::PeerAddress;
use crate::timings::Timings;

/// The replicated state machine of one group. A higher layer implements it.
#[async_trait]
pub trait StateMachine: Send + Sync + 'static {
    /// Applies committed commands in log order, each exactly once in the lifetime of this object.
    /// Blank and membership entries are not passed. The call may wait for a full effects queue, but
    /// never fails.
    async fn apply(&self, entries: Vec<Committed>);
    /// Returns an immutable view of the current state. This is cheap and never blocks apply.
    /// Returns `None` while the state has no encoding, which postpones snapshots and comparisons.
    fn freeze(&self) -> Option<Box<dyn FrozenState>>;
    /// Replaces the state with a snapshot, which it loads only when it is ready for it. No effects
    /// are reported for its contents.
    async fn restore_from(
        &self,
        load: BoxFuture<'static, Result<Bytes, RestoreError>>,
    ) -> Result<(), RestoreError>;
    /// Whether the state may refer to entries that the log lacks, because a snapshot has replaced
    /// it. A running voter keeps its vote until half of the remaining voters lack none.
    fn lacks_entries(&self) -> bool;
    /// The epoch of the applied log; 0 if it has none.
    fn log_epoch(&self) -> u64;
    /// Applies a page of effects. A gateway calls only this method, and a member never calls it.
    async fn apply_effects(&self, page: Bytes) -> Result<EffectsApplied, RestoreError>;
}

/// The result of [`StateMachine::apply_effects`].
#[derive(Debug, Clone, Copy)]
pub struct EffectsApplied {
    /// The gateway has its effects through this entry.
    pub through: u64,
    /// Whether the page has replaced the state.
    pub is_start: bool,
}

/// One committed command.
#[derive(Debug, Clone)]
pub struct Committed {
    /// The index in the group's log.
    pub index: u64,
    /// The encoded `roomcast.command.v1.Command`.
    pub command: Bytes,
}

/// An immutable view of a state, which is encoded off the apply path.
pub trait FrozenState: Send {
    /// Encodes the state. Equal states must give equal bytes.
    fn encode(&self) -> Bytes;

    /// Returns the XXH3-64 of the encoding. A large state can override this to hash incrementally.
    fn seeded_hash(&self, seed: u64) -> u64 {
        xxhash_rust::xxh3::xxh3_64_with_seed(&self.encode(), seed)
    }
}

/// A snapshot could not be decoded.
#[derive(Debug, thiserror::Error)]
#[error("cannot decode the snapshot: {0}")]
pub struct RestoreError(pub String);

/// The status of a group, as seen by this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupStatus {
    /// The leader, if one is known. A partitioned follower keeps reporting the last one.
    pub leader: Option<NodeId>,
    /// The current term.
    pub term: u64,
    /// Whether this node is the leader, has applied all entries of earlier terms, and is in contact
    /// with a quorum.
    pub leading: bool,
    /// The last index that this node has applied.
    pub applied: u64,
    /// The first index that is still in this node's log.
    pub first: u64,
}

/// Called once, with the reason, when the node must stop: after a failed fsync or a panic in Raft.
pub type FatalHook = Arc<dyn Fn(&str) + Send + Sync>;

/// Returns the hook for a server process, which logs the reason and exits with 70 (`EX_SOFTWARE`).
/// Nothing in memory can be trusted at that point, so a supervisor must restart the node from disk.
#[must_use]
pub fn exit_process() -> FatalHook {
    Arc::new(|message: &str| {
        tracing::error!(reason = message, "consensus failed; exiting");
        roomcast_platform::edge::exit(70);
    })
}

/// The Raft configuration of a node.
#[derive(Clone)]
pub struct Config {
    /// This node's id. It must match the id in the data directory, if there is one.
    pub node_id: NodeId,
    /// The directory for all persistent data of this node.
    pub data_dir: PathBuf,
    /// The members that bootstrap the cluster; later, addresses to try. Each address, including
    /// this node's, is the one that the other nodes dial.
    pub initial_cluster: Vec<PeerAddress>,
    /// Whether this node only follows the groups, without a vote or files. A gateway ignores the
    /// data directory, the initial cluster and the number of groups.
    pub is_gateway: bool,
    /// Addresses at which to look for the cluster. With seeds, the cluster assigns the node's id,
    /// and a member ignores `node_id` and `initial_cluster`.
    pub seeds: Vec<String>,
    /// How many of the first `seeds` bootstrap a cluster if none exists.
    pub bootstrap_expect: usize,
    /// Whether an empty node may bootstrap a cluster without an operator's call to its peer port.
    pub creates: bool,
    /// The number of Raft groups. It is read only at bootstrap.
    pub groups: u32,
    /// Raft's timeouts.
    pub timings: Timings,
    /// Bytes to keep free on the data directory's disk. Below this, new events are rejected.
    pub disk_reserve_bytes: u64,
    /// The size of the in-memory entry cache, in bytes, for all groups together.
    pub log_cache_bytes_max: usize,
    /// The size of one log segment file, in bytes.
    pub log_segment_bytes: u32,
    /// The rate limit for sending snapshots and history, for all groups and peers together.
    pub transfer_bytes_per_second: u64,
    /// The source of random ids, such as the cluster id.
    pub entropy: Entropy,
    /// Called when the node must stop.
    pub on_fatal: FatalHook,
}

impl Config {
    /// Returns a configuration for tests and experiments: one group, small files and no disk
    /// reserve. Fatal errors are only logged.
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
            creates: true,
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

/// Why consensus did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error("invalid configuration: {0}")]
    Config(String),
    /// The data directory could not be read or written.
    #[error("data directory {dir}: {source}")]
    DataDir {
        /// The directory.
        dir: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The peer port cannot be served.
    #[error("peer port: {0}")]
    Port(#[source] std::io::Error),
    /// Another process has locked the data directory.
    #[error("data directory {0} is in use by another process")]
    Locked(PathBuf),
    /// A metadata file is invalid.
    #[error("{path} is damaged: {reason}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The problem.
        reason: String,
    },
    /// The directory belongs to another node.
    #[error("data directory {dir} belongs to node {stored}, not to node {configured}")]
    OtherNode {
        /// The directory.
        dir: PathBuf,
        /// The id in the directory.
        stored: NodeId,
        /// The id in the configuration.
        configured: NodeId,
    },
    /// The directory belongs to another cluster.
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
        /// The peer's address.
        address: String,
    },
    /// The node's disk was lost. Reusing its id could create two quorums.
    #[error(
        "cluster {cluster} knows node {node} (reported by {peer}), but data directory {dir} is \
         empty. A node that has lost its votes must not vote again, so it does not start. The \
         cluster continues with its other nodes. {RECOVERY_ADVICE}"
    )]
    KnownIdEmptyDir {
        /// The id.
        node: NodeId,
        /// The cluster.
        cluster: String,
        /// The peer that knows the id.
        peer: String,
        /// The directory.
        dir: PathBuf,
        /// This node's peer address.
        address: String,
    },
    /// The cluster has removed this node.
    #[error(
        "cluster {cluster} has removed node {node}, whose data is in {dir}. Ids are never reused: \
         to start a new node, choose another --node-id and another --data-dir, and add it with \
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
    /// The identity file exists, but the log is missing.
    #[error("{0} is missing: part of this node's data is lost. {RECOVERY_ADVICE}")]
    LogMissing(PathBuf),
    /// The log is damaged, incomplete, or belongs to another node.
    #[error("log in {dir}: {reason}")]
    Log {
        /// The log's directory.
        dir: PathBuf,
        /// The problem, its location, and the remedy.
        reason: String,
    },
    /// openraft failed to start a group.
    #[error("cannot start group {group}: {reason}")]
    Group {
        /// The group.
        group: GroupId,
        /// The error.
        reason: String,
    },
}

/// Why a proposal was rejected. In every case the entry was not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another node is the leader, or no leader is known.
    #[error("this node does not lead the group")]
    NotLeader(Option<NodeId>),
    /// The command is longer than [`crate::ENTRY_BYTES_MAX`].
    #[error("the command exceeds the maximum size of a log entry")]
    TooLarge,
    /// The node is shutting down, or the group has failed.
    #[error("the group is stopped")]
    Stopped,
}

/// Why entries could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// An entry is not in this node's log.
    #[error("the log begins at {first}")]
    Hole {
        /// The first index in the log.
        first: u64,
    },
    /// The entry is not a command, or this node has not applied it yet.
    #[error("entry {index} is not an applied command")]
    NotACommand {
        /// The entry's index.
        index: u64,
    },
    /// Reading from disk failed.
    #[error("cannot read the Raft log: {0}")]
    Io(#[from] std::io::Error),
}

/// Why no new snapshot was created.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// Creating the snapshot timed out.
    #[error("the snapshot was not ready in time")]
    Slow,
    /// The disk is full, or the process has no free file descriptor.
    #[error("the disk has no room for a snapshot")]
    NoRoom,
    /// See [`StateMachine::freeze`].
    #[error("the group has not been bootstrapped or upgraded yet")]
    TooEarly,
    /// The node is shutting down, or the group has failed.
    #[error("the group is stopped")]
    Stopped,
}

/// Whether a silent voter may be removed although no remaining voter has all retained events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingEvents {
    /// The removal is rejected, because the silent voter may have the only copy of some events.
    Reject,
    /// The events that no remaining member has are dropped, and their readers get a gap.
    Accept,
}

/// Why the membership did not change.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// This node is not the group's leader. Retry at the leader.
    #[error("this node does not lead group {group}")]
    NotLeader {
        /// The group.
        group: GroupId,
        /// The leader, if one is known.
        leader: Option<NodeId>,
    },
    /// The change is not allowed, or did not finish in time.
    #[error("group {group}: {reason}")]
    Refused {
        /// The group.
        group: GroupId,
        /// The reason.
        reason: String,
    },
}
