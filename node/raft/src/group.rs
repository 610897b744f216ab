//! One Raft group on this node: openraft's handle, the log and the status.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::raft::{AppendEntriesRequest, AppendError, WriteOption};
use openraft::storage::Snapshot;
use openraft::{Instant as _, Raft, ServerState};
use parking_lot::Mutex;
use roomcast_platform::files::DirectoryWrites;
use roomcast_platform::limiter::Limiter;
use roomcast_platform::{edge, probe};
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_wal::{Space, Wal};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::api::{
    Config, GroupStatus, ProposeError, ReadError, SnapshotError, StartError, StateMachine,
};
use crate::divergence::Divergence;
use crate::network::client::Network;
use crate::network::heartbeat::LaggingDisks;
use crate::peers::Peers;
use crate::progress;
use crate::safety::barrier::VoteBarrier;
use crate::safety::generation::Generations;
use crate::settings::{ENTRY_BYTES_MAX, raft_config, vote_timeout};
use crate::status::{StatusPublisher, lease_end};
use crate::storage::blocking::blocking;
use crate::storage::group_files::GroupFiles;
use crate::storage::log_store::LogStore;
use crate::storage::outgoing::OutgoingSnapshots;
use crate::storage::snapshot::{SnapshotFile, SnapshotStore};
use crate::storage::state_machine::Machine;
use crate::transfer::PartialSnapshot;
use crate::types::{LogEntry, LogId, Proposal, StoredMembership, TypeConfig, Vote};

/// How often a snapshot request is repeated while an older snapshot is being built.
const SNAPSHOT_RETRY: Duration = Duration::from_millis(500);

/// How many entries a voter may lack and still take over. It receives them within milliseconds, and
/// the group waits for that.
const TRANSFER_LAG_MAX: u64 = 512;

/// One Raft group on a member.
pub(crate) struct RaftGroup {
    pub(crate) id: GroupId,
    pub(crate) raft: Raft<TypeConfig, Machine>,
    pub(super) state: Arc<dyn StateMachine>,
    pub(super) log: LogStore,
    /// The node's threads for reads of events.
    disk_reads: Arc<Limiter<str>>,
    /// Detects that this node's state has diverged from the other nodes'.
    pub(crate) divergence: Arc<Divergence>,
    /// The log of all groups, used to check the free disk space.
    pub(crate) wal: Wal,
    pub(crate) writes: DirectoryWrites,
    /// When this node last heard from the group's leader.
    pub(crate) heard: Arc<LeaderContact>,
    lagging_disks: Arc<LaggingDisks>,
    /// Decides whether this node may lead.
    barrier: Arc<VoteBarrier>,
    /// Held during a membership change of this group.
    pub(super) change_lock: tokio::sync::Mutex<()>,
    /// The last applied index. It can be ahead of `status`.
    applied: Arc<AtomicU64>,
    /// Derived from openraft's metrics.
    status: watch::Receiver<GroupStatus>,
    /// Set when a deliberate shutdown begins.
    stopping: Arc<AtomicBool>,
    snapshot_timeout: Duration,
    /// A node that has not responded to the leader for this long cannot take over leadership.
    pub(super) lease: Duration,
    /// The snapshots that this node has created or received.
    pub(super) snapshots: Arc<SnapshotStore>,
    /// The last applied index, for tasks that wait for it to advance.
    pub(super) applied_watch: watch::Receiver<u64>,
    /// The snapshot that this node is receiving.
    pub(crate) partial_snapshot: PartialSnapshot,
    /// The snapshots that this node is sending.
    transfers: Arc<OutgoingSnapshots>,
    /// The highest purge that this node has requested as the leader; 0 after its next purge as a
    /// follower.
    purge_as_leader: AtomicU64,
}

pub(crate) fn start_error(group: GroupId, error: &dyn Display) -> StartError {
    let reason = error.to_string();
    StartError::Group { group, reason }
}

impl RaftGroup {
    /// Restores the newest snapshot, replays the log and starts.
    pub(crate) async fn start(
        files: GroupFiles,
        config: &Config,
        wal: &Wal,
        writes: DirectoryWrites,
        generations: Arc<Generations>,
        peers: Arc<Peers>,
        state: Arc<dyn StateMachine>,
    ) -> Result<Self, StartError> {
        let newest = files.snapshot_end();
        let (id, mut log, snapshots) = (files.id, files.log, files.snapshots);
        let failed = |error: &dyn Display| start_error(id, error);
        let divergence = log.divergence.clone();
        log.start_after(newest).await.map_err(|e| failed(&e))?;
        let transfers = Arc::new(OutgoingSnapshots::default());
        let machine = Machine::new(
            state.clone(),
            log.clone(),
            snapshots.clone(),
            writes.clone(),
            transfers.clone(),
            divergence.clone(),
        );
        let applied_watch = machine.applied_watch();
        let network = Network {
            peers: peers.clone(),
            group: id,
            vote_timeout: vote_timeout(&config.timings),
            transfers: transfers.clone(),
            generations: generations.clone(),
            lagging_disks: Arc::default(),
        };
        let lagging_disks = network.lagging_disks.clone();
        let raft_config = raft_config(&config.timings)?;
        let end = log.end().1.map_or(0, |last| last.index);
        let applied = || divergence.applied.load(Ordering::Relaxed);
        let replayed = || format!("group {id} to replay its log: entry {} of {end}", applied());
        let raft = Raft::new(config.node_id, raft_config, network, log.clone(), machine);
        let raft = progress::with_progress(&peers.waits, replayed, raft).await;
        let raft = raft.map_err(|e| failed(&e))?;
        // After this call the metrics have the membership of the log.
        raft.with_raft_state(|_| ()).await.map_err(|e| failed(&e))?;
        let (publish, status) = watch::channel(GroupStatus::default());
        let stopping = Arc::new(AtomicBool::new(false));
        let publisher = StatusPublisher {
            id,
            log: log.clone(),
            publish,
            lease: config.timings.election_max,
            stopping: stopping.clone(),
            on_fatal: config.on_fatal.clone(),
        };
        edge::spawn(publisher.run(raft.metrics()));
        Ok(Self {
            id,
            state,
            raft,
            partial_snapshot: PartialSnapshot::new(snapshots.clone()),
            snapshots,
            applied_watch,
            transfers,
            purge_as_leader: AtomicU64::new(0),
            log,
            disk_reads: peers.memory.disk_reads.clone(),
            applied: divergence.applied.clone(),
            divergence,
            wal: wal.clone(),
            writes,
            heard: Arc::default(),
            lagging_disks,
            barrier: generations.barrier.clone(),
            change_lock: tokio::sync::Mutex::default(),
            status,
            stopping,
            snapshot_timeout: config.timings.install_snapshot,
            lease: config.timings.election_max,
        })
    }

    /// Returns the current status, with an exact `applied`.
    pub(crate) fn status(&self) -> GroupStatus {
        let mut status = *self.status.borrow();
        status.applied = self.applied();
        status.first = self.log.first();
        if status.leading && !self.barrier.accepts_entries() {
            (status.leading, status.leader) = (false, None);
        }
        status
    }

    /// Whether a quorum has recently responded to this node as its leader.
    pub(crate) fn has_quorum(&self) -> bool {
        let end = lease_end(&self.raft.metrics().borrow_watched(), self.lease);
        end.is_none_or(|end| tokio::time::Instant::now() < end)
    }

    /// Subscribes to the status. `applied` and `first` may lag.
    pub(crate) fn watch(&self) -> watch::Receiver<GroupStatus> {
        self.status.clone()
    }

    /// Appends commands if this node is the leader, as consecutive entries that share one write and
    /// one message to each follower. Returns the last index as soon as it is assigned, so
    /// sequential calls keep their order.
    pub(crate) async fn propose(&self, commands: Vec<Bytes>) -> Result<u64, ProposeError> {
        assert!(!commands.is_empty(), "an append needs a command");
        if commands.iter().any(|it| it.len() > ENTRY_BYTES_MAX) {
            return Err(ProposeError::TooLarge);
        }
        if !self.barrier.accepts_entries() {
            return Err(ProposeError::NotLeader(None));
        }
        // openraft appends all of the commands or none.
        let (accepted, index) = oneshot::channel();
        let (count, mut accepted) = (commands.len(), Some(accepted));
        let proposals = (1..).zip(commands).map(|(number, command)| Proposal {
            command,
            accepted: accepted.take_if(|_| number == count),
        });
        let sent = (self.raft).client_write_many(proposals, WriteOption::default());
        let mut outcomes = sent.await.map_err(|_| ProposeError::Stopped)?;
        if let Ok(index) = index.await {
            return Ok(index);
        }
        match outcomes.next().await {
            Some(Ok(Err(ClientWriteError::ForwardToLeader(forward)))) => {
                Err(ProposeError::NotLeader(forward.leader_id))
            }
            _ => Err(ProposeError::Stopped),
        }
    }

    /// Reads commands from the local log, in the requested order.
    pub(crate) async fn read(&self, indexes: &[u64]) -> Result<Vec<(u64, Bytes)>, ReadError> {
        let applied = self.applied();
        // Another leader may still replace an entry that is not applied.
        if let Some(&index) = indexes.iter().find(|&&index| index > applied) {
            return Err(ReadError::NotACommand { index });
        }
        let settled = self.log.settled(applied);
        if indexes.iter().any(|&index| index > settled) {
            return Err(ReadError::Hole { first: applied + 1 });
        }
        let read = self.read_log(indexes.to_vec(), LogStore::commands);
        read.await?
    }

    /// Reads those of the commands that this node has; see [`LogStore::present_commands`].
    pub(crate) async fn read_some(
        &self,
        mut indexes: Vec<u64>,
        bytes_max: usize,
    ) -> io::Result<(Vec<LogEntry>, usize)> {
        // Another leader may still replace an entry that is not applied.
        let settled = self.log.settled(self.applied());
        let end = indexes.iter().position(|&index| index > settled);
        let (count, known) = (indexes.len(), end.unwrap_or(indexes.len()));
        indexes.truncate(known);
        let read = self.read_log(indexes, move |log, it| log.present_commands(it, bytes_max));
        let (found, looked_at) = read.await??;
        Ok((found, if looked_at == known { count } else { looked_at }))
    }

    /// Runs a read of these entries, on one of the node's few threads unless they are cached.
    async fn read_log<T: Send + 'static>(
        &self,
        indexes: Vec<u64>,
        read: impl FnOnce(&LogStore, &[u64]) -> T + Send + 'static,
    ) -> io::Result<T> {
        if self.log.are_cached(&indexes) {
            return Ok(read(&self.log, &indexes));
        }
        let (log, owner) = (self.log.clone(), format!("group {}", self.id));
        let threads = Arc::clone(&self.disk_reads);
        // A task waits for the permit, because a stream that is not polled would keep it.
        let reading = edge::spawn(async move {
            let thread = threads.reserve(&owner, 1).await;
            let read = move || {
                // The read goes on if its caller is cancelled, so the read holds the permit.
                let _thread = thread;
                Ok(read(&log, &indexes))
            };
            blocking(read).await
        });
        let reading = AbortOnDropHandle::new(reading);
        reading.await.map_err(io::Error::other)?
    }

    /// Returns the indexes whose entries are not in this node's log.
    pub(crate) async fn lacking(&self, indexes: Vec<u64>) -> io::Result<Vec<u64>> {
        let (log, applied) = (self.log.clone(), self.applied());
        blocking(move || Ok(log.lacking(&indexes, applied))).await
    }

    /// Creates a snapshot that covers at least the applied entries, and returns its last index.
    pub(crate) async fn snapshot(&self) -> Result<u64, SnapshotError> {
        if self.state.freeze().is_none() {
            return Err(SnapshotError::TooEarly);
        }
        let wanted = self.applied();
        let deadline = Instant::now() + self.snapshot_timeout;
        let skipped = self.snapshots.skipped();
        let mut metrics = self.raft.metrics();
        while Instant::now() < deadline {
            if self.snapshots.skipped() != skipped {
                return Err(SnapshotError::NoRoom);
            }
            // Copy the value, because openraft's core would block on the metrics' lock.
            let newest = metrics.borrow_watched().snapshot;
            let made = newest.map(|id| id.index);
            if let Some(made) = made
                && made >= wanted
            {
                let partial_snapshot = self.partial_snapshot.clone();
                let forgotten = self.writes.run(move || {
                    partial_snapshot.forget_upto(newest);
                    Ok(())
                });
                forgotten.await.map_err(|_| SnapshotError::Stopped)?;
                return Ok(made);
            }
            // openraft ignores the request while another snapshot is being built.
            self.raft
                .trigger()
                .snapshot()
                .await
                .map_err(|_| SnapshotError::Stopped)?;
            let retry = Instant::now() + SNAPSHOT_RETRY;
            while metrics.borrow_watched().snapshot.map(|id| id.index) == made {
                match tokio::time::timeout_at(retry, metrics.changed()).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) => return Err(SnapshotError::Stopped),
                    Err(_) => break,
                }
            }
        }
        Err(SnapshotError::Slow)
    }

    /// Installs a leader's snapshot and returns this node's vote. The install continues if the
    /// caller is cancelled.
    pub(crate) async fn install(
        self: &Arc<Self>,
        vote: Vote,
        snapshot: SnapshotFile,
    ) -> Result<Vote, String> {
        let group = Arc::clone(self);
        let installed = edge::spawn(async move {
            let meta = snapshot.meta.clone();
            // An install would skip the effects of entries that this node can still apply.
            if let Some(vote) = group.commit(vote, meta.last_log_id).await? {
                probe!("snapshot skipped because the log has its last entry");
                tracing::debug!("skipping a snapshot whose last entry is already in the log");
                return Ok(vote);
            }
            let snapshot = Snapshot { meta, snapshot };
            let response = group.raft.install_full_snapshot(vote, snapshot).await;
            Ok(response.map_err(|fatal| fatal.to_string())?.vote)
        });
        installed.await.map_err(|e| e.to_string())?
    }

    /// Commits the last entry of a leader's snapshot. Returns this node's vote, which may be for a
    /// newer leader, or `None` if the log does not have the entry.
    pub(crate) async fn commit(
        &self,
        vote: Vote,
        last: Option<LogId>,
    ) -> Result<Option<Vote>, String> {
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: last,
            entries: Vec::new(),
            leader_commit: last,
        };
        match self.raft.append_entries(request).await {
            Ok(Ok(_)) => Ok(Some(vote)),
            Ok(Err(AppendError::HigherVote(higher))) => Ok(Some(higher)),
            Ok(Err(AppendError::Conflict { .. })) => Ok(None),
            Err(fatal) => Err(fatal.to_string()),
        }
    }

    /// Purges the log up to an index.
    ///
    /// Entries that the receiver of a snapshot needs afterwards are retained while it makes
    /// progress, unless the disk is low on space. Otherwise a transfer that outlasts the log would
    /// be followed by another one, forever.
    pub(crate) async fn purge(&self, upto: u64) -> Result<(), SnapshotError> {
        // A former leader has no targets.
        let targets = self.raft.metrics().borrow_watched().replication.clone();
        let is_leader = targets.is_some();
        let targets = targets
            .filter(|_| self.wal.space() == Space::Enough)
            .unwrap_or_default();
        self.transfers.retain(|to| targets.contains_key(&to));
        let is_damaged = |index| self.log.unreadable.contains(index);
        self.transfers.forget_blocked(is_damaged);
        let upto = self.transfers.hold(upto, &self.matched());
        let upto = self.past_postponed_purge(upto, is_leader);
        let purge = self.raft.trigger().purge_log(upto).await;
        purge.map_err(|_| SnapshotError::Stopped)
    }

    /// A leader postpones a purge while it replicates those entries. If it then loses its
    /// leadership, openraft neither completes that purge nor accepts its index again. A higher one
    /// is accepted, and is lowered to that of the snapshot.
    fn past_postponed_purge(&self, upto: u64, is_leader: bool) -> u64 {
        if is_leader {
            self.purge_as_leader.fetch_max(upto, Ordering::Relaxed);
            return upto;
        }
        match self.purge_as_leader.swap(0, Ordering::Relaxed) {
            0 => upto,
            postponed => upto.max(postponed.saturating_add(1)),
        }
    }

    /// Starts to replace the newest snapshot if it is damaged. The state in memory is intact.
    pub(crate) async fn replace_damaged_snapshot(&self) {
        if self
            .snapshots
            .current()
            .is_some_and(|file| file.is_damaged())
        {
            // This fails only while the node stops.
            self.raft.trigger().snapshot().await.ok();
        }
    }

    /// The match index of each node, if this node is the leader.
    pub(super) fn matched(&self) -> BTreeMap<NodeId, u64> {
        let replication = self.raft.metrics().borrow_watched().replication.clone();
        let matched = replication.into_iter().flatten();
        let matched = matched.filter_map(|(node, id)| Some((node, id?.index)));
        matched.collect()
    }

    /// The exact last applied index.
    pub(crate) fn applied(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// Stops openraft. The log is closed after all groups have stopped.
    pub(crate) async fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        // Otherwise openraft's core could block for as long as the disk is full.
        self.wal.give_up_waiting();
        if let Err(e) = self.raft.shutdown().await {
            tracing::warn!(group = self.id, error = %e, "group did not stop cleanly");
        }
    }

    /// The members and their addresses, from the newest membership in the log.
    pub(crate) fn members(&self) -> Vec<(NodeId, String)> {
        let membership = self.stored_membership();
        let members = membership.nodes();
        members
            .map(|(id, node)| (*id, node.address.clone()))
            .collect()
    }

    /// The ids of the members, without copying their addresses.
    pub(crate) fn member_ids(&self) -> Vec<NodeId> {
        self.stored_membership()
            .nodes()
            .map(|(id, _)| *id)
            .collect()
    }

    /// The voters and their addresses.
    pub(crate) fn voters(&self) -> Vec<(NodeId, String)> {
        let membership = self.stored_membership();
        let configs = membership.get_joint_config();
        let mut members = self.members();
        members.retain(|(id, _)| configs.iter().any(|voters| voters.contains(id)));
        members
    }

    /// Whether this node is the group's only voter.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.raft.voter_ids().eq([*self.raft.node_id()])
    }

    /// The last index that the leader has reported as committed. This node may lack that entry.
    pub(crate) fn cluster_committed(&self) -> u64 {
        let committed = self.raft.metrics().borrow_watched().cluster_committed;
        committed.map_or(0, |id| id.index)
    }

    /// The newest membership in the log.
    pub(super) fn stored_membership(&self) -> Arc<StoredMembership> {
        let metrics = self.raft.metrics();
        metrics.borrow_watched().membership_config.clone()
    }

    /// Returns why a node cannot take over from this leader. The check matters because a leader
    /// accepts no entries from the start of a transfer until the next election ends.
    pub(crate) fn transfer_obstacle(&self, to: NodeId) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        let (own, group) = (metrics.id, self.id);
        if to == own {
            return Some(format!("node {to} already leads group {group}"));
        }
        if !metrics.membership_config.voter_ids().any(|id| id == to) {
            return Some(format!("node {to} is not a voter of group {group}"));
        }
        if self.lagging_disks.contains(to) {
            return Some(format!("the disk of node {to} does not keep up"));
        }
        let heard = metrics.heartbeat.as_ref().and_then(|all| all.get(&to));
        let heard = heard.and_then(|at| at.as_ref()).map(|at| at.elapsed());
        let is_alive = heard.is_some_and(|ago| ago < self.lease);
        (!is_alive).then(|| format!("node {to} does not respond to the leader of group {group}"))
    }

    /// The voters that respond to this leader but lag far behind.
    pub(crate) fn behind(&self) -> Vec<NodeId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or_default();
        let matched = metrics.replication.iter().flatten();
        let behind = matched.filter(|(_, has)| {
            let has = Option::as_ref(has).map_or(0, |id| id.index);
            has + TRANSFER_LAG_MAX < last
        });
        let mut behind: Vec<NodeId> = behind.map(|(id, _)| *id).collect();
        drop(metrics);
        behind.retain(|id| self.transfer_obstacle(*id).is_none());
        behind
    }

    /// The nodes that can take over leadership, starting with the next higher id.
    pub(crate) fn successors(&self) -> Vec<NodeId> {
        let own = self.raft.metrics().borrow_watched().id;
        let mut others: Vec<NodeId> = self.voters().into_iter().map(|(id, _)| id).collect();
        others.retain(|id| self.transfer_obstacle(*id).is_none());
        others.sort_unstable_by_key(|id| (*id < own, *id));
        others
    }

    /// Transfers leadership, if this node is the leader and the target can take over.
    pub(crate) async fn transfer_leader(&self, to: NodeId) -> Result<(), ProposeError> {
        if let Some(reason) = self.transfer_obstacle(to) {
            tracing::warn!(group = self.id, to, reason, "not transferring leadership");
            return Ok(());
        }
        let transfer = self.raft.trigger().transfer_leader(to).await;
        transfer.map_err(|_| ProposeError::Stopped)
    }

    /// The last entry in the log.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.log.end().1
    }

    /// Whether this node may follow a leader; see [`LogStore::may_follow`]. If not, it also stops
    /// standing for election, because it would overwrite entries that the others have acknowledged.
    pub(crate) fn may_follow(&self, vote: &Vote) -> bool {
        let may_follow = self.log.may_follow(vote);
        if !may_follow {
            self.raft.runtime_config().elect(false);
        }
        may_follow
    }

    /// This node's vote, which may not be on disk yet.
    pub(crate) async fn vote(&self) -> Result<Vote, String> {
        let vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        vote.map_err(|fatal| fatal.to_string())
    }

    /// The highest term in which this node has voted or followed.
    pub(crate) fn term(&self) -> u64 {
        self.log.end().0
    }
}

impl std::fmt::Debug for RaftGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftGroup")
            .field("id", &self.id)
            .field("status", &self.status())
            .finish()
    }
}

/// When this node last heard from the leader that it follows.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    last: Mutex<Option<Instant>>,
}

impl LeaderContact {
    /// Records that this node has just accepted a message from the leader.
    pub(crate) fn now(&self) {
        *self.last.lock() = Some(Instant::now());
    }

    pub(crate) fn is_within(&self, time: Duration) -> bool {
        self.last.lock().is_some_and(|heard| heard.elapsed() < time)
    }
}
