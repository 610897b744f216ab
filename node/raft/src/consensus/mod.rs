//! [`Consensus`], the handle through which the layers above use a node's Raft groups.
//!
//! - `membership`: the requests that add and remove nodes.
//! - `damage`: reports damaged files, and starts to replace them.
//!
//! A member starts in this order: it locks the data directory, serves the peer port, finds its
//! cluster, and starts the groups.

mod damage;
mod membership;

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use roomcast_platform::edge::{self, TcpListener};
use roomcast_platform::files::{DirectoryWrites, SmallFiles};
use roomcast_platform::memory::Memory;
use roomcast_platform::opaque::Opaque;
use roomcast_proto::command::NewEpoch;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_wal::{Reclaimed, RetainedHistory, Space, Wal};
use tokio::sync::watch;
use tokio::time::timeout_at;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::api::{
    Config, GroupStatus, ProposeError, ReadError, SnapshotError, StartError, StateMachine,
};
use crate::catch_up;
use crate::gateways::{Gateway, StatusReports};
use crate::group::RaftGroup;
use crate::identify::{other_cluster, search};
use crate::local::LocalNode;
use crate::members;
use crate::peers::{
    Outside, PeerAddress, PeerContact, PeerHandler, PeerPort, Peers, PortHandle, Prober,
};
use crate::progress;
use crate::repair::{self, small_files};
use crate::startup::seeds::{Seeds, set_aside};
use crate::startup::{self, bootstrap};
use crate::storage::identity::{self, Identity};
use crate::storage::space;
use crate::ticker;

/// How long a shutdown waits for unfinished writes. A hanging disk must not keep the process alive.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates the state machine of a group.
type NewMachine<'a> = &'a (dyn Fn(GroupId) -> Arc<dyn StateMachine> + Sync);

/// A handle to a node's Raft groups. Clones share the groups.
#[derive(Clone)]
pub struct Consensus {
    pub(super) role: Opaque<Role>,
}

/// How a node takes part in the groups.
pub(super) enum Role {
    /// A voter or learner, which stores the logs.
    Member(Arc<MemberState>),
    /// A gateway, which has only its own part of each state.
    Gateway(Arc<Gateway>),
}

/// The groups, log and peer port of a voter or learner.
pub(super) struct MemberState {
    pub(super) local: Arc<LocalNode>,
    /// The groups, indexed by id.
    pub(super) groups: Vec<Arc<RaftGroup>>,
    /// The log that all groups share.
    pub(super) wal: Wal,
    port: PortHandle,
    /// Keeps other processes out of the data directory.
    lock: Mutex<Option<File>>,
}

impl MemberState {
    pub(super) fn group(&self, group: GroupId) -> &Arc<RaftGroup> {
        let group = self.groups.get(group as usize);
        group.expect("the group id is below group_count()")
    }
}

impl std::fmt::Debug for Consensus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consensus")
            .field("node_id", &self.node_id())
            .field("is_gateway", &self.is_gateway())
            .finish_non_exhaustive()
    }
}

impl Consensus {
    /// Starts the Raft groups and serves the peer port. Waits indefinitely for the other founding
    /// members; drop the future to cancel. `machine` creates the state machine of each group. The
    /// number of groups comes from the cluster, not from the configuration.
    ///
    /// Boxed and not generic, so that the callers' crates do not compile openraft again.
    ///
    /// # Errors
    /// See [`StartError`].
    #[inline(never)]
    pub fn start<'a>(
        memory: Arc<Memory>,
        config: Config,
        outside: Outside,
        listener: TcpListener,
        machine: NewMachine<'a>,
        handler: Arc<dyn PeerHandler>,
    ) -> BoxFuture<'a, Result<Self, StartError>> {
        Box::pin(Self::start_role(
            memory, config, outside, listener, machine, handler,
        ))
    }

    async fn start_role(
        memory: Arc<Memory>,
        config: Config,
        outside: Outside,
        listener: TcpListener,
        machine: NewMachine<'_>,
        handler: Arc<dyn PeerHandler>,
    ) -> Result<Self, StartError> {
        if config.is_gateway {
            let gateway =
                Gateway::start(memory, config, outside, listener, machine, handler).await?;
            let role = Role::Gateway(Arc::new(gateway));
            return Ok(Self {
                role: Opaque::new(role),
            });
        }
        let Some(seeds) = Seeds::of(&config, &outside)? else {
            return Self::start_with(memory, config, outside, None, listener, machine, handler)
                .await;
        };
        loop {
            // A failed start closes its listener, so each attempt gets a clone.
            let again = edge::duplicate(&listener).map_err(StartError::Port)?;
            let (memory, config, outside) = (Arc::clone(&memory), config.clone(), outside.clone());
            let (seeds, handler) = (Some(&seeds), Arc::clone(&handler));
            match Self::start_with(memory, config, outside, seeds, again, machine, handler).await {
                Err(StartError::Removed { dir, node, .. }) => {
                    let kept = set_aside(&dir, node).await?;
                    tracing::warn!(
                        node,
                        kept = %kept.display(),
                        "this node was removed from its cluster: it moves its old data aside and \
                         joins as a new node"
                    );
                }
                outcome => return outcome,
            }
        }
    }

    async fn start_with(
        memory: Arc<Memory>,
        mut config: Config,
        outside: Outside,
        seeds: Option<&Seeds>,
        listener: TcpListener,
        machine: NewMachine<'_>,
        handler: Arc<dyn PeerHandler>,
    ) -> Result<Self, StartError> {
        startup::check(&config, seeds)?;
        let lock = identity::lock(&config.data_dir)?;
        let stored = startup::load_identity(&config).await?;
        match seeds {
            Some(seeds) => seeds.configure(&mut config, stored.as_ref()),
            None => startup::check_owner(&config, stored.as_ref())?,
        }
        let files = SmallFiles::new(&config.data_dir);
        let repaired = small_files::repair_at_start(&files).await;
        let rate = config.transfer_bytes_per_second;
        let peers = Peers::new(
            config.node_id,
            &config.initial_cluster,
            rate,
            memory,
            outside.tls,
        );
        let peers = peers.with_heartbeat(config.timings.heartbeat);
        let peers = Arc::new(peers.with_waits(outside.waits));
        peers.contacts.load(&config.data_dir);
        let generations = startup::begin_generation(&config, &files, stored.as_ref()).await?;
        let advertised = outside.advertised;
        let local = LocalNode::new(&config, &advertised, peers.clone(), generations, files);
        *local.repaired_at_start.lock() = repaired;
        let local = Arc::new(local);
        // Before the peer port is served: a node that lost its disk must meet members, or it would
        // take part in a bootstrap.
        if let Some(stored) = &stored {
            other_cluster::load(&local)?;
            local.set_identity(stored);
        }
        let port = PeerPort {
            peers: peers.clone(),
            raft: local.clone(),
            handler,
        };
        let port = port.start(listener);
        let token = port.stop.clone();

        let (identity, responses) = bootstrap::enter(&config, &local, stored, seeds).await?;
        config.node_id = identity.node_id;
        peers.set_node_id(identity.node_id);
        local.set_identity(&identity);
        let reading = || "the log to be read".to_owned();
        let opened = startup::open_log(&config, &identity);
        let wal = progress::with_progress(&peers.waits, reading, opened).await;
        members::check_removed(&local, wal.as_ref().ok(), &responses).await?;
        let wal = wal?;
        members::check_alone(&local, &wal).await?;
        let groups = start_groups(&config, &identity, &wal, &local, machine).await?;
        catch_up::allow_elections(&local.generations.barrier, &groups, identity.initialized);
        local.groups.get_or_init(|| groups.clone());
        spawn_tasks(&local, &wal, &token);
        let first = groups[0].clone();
        let watch = Prober {
            peers,
            members: move || first.members(),
            advertised,
            data_dir: Some((local.files.clone(), local.writes.clone())),
        };
        edge::spawn(watch.run(token));
        let state = MemberState {
            local,
            groups,
            wal,
            port,
            lock: Mutex::new(Some(lock)),
        };
        Ok(Self {
            role: Opaque::new(Role::Member(Arc::new(state))),
        })
    }

    /// Returns the state of a member, or `None` on a gateway.
    pub(super) fn member_state(&self) -> Option<&Arc<MemberState>> {
        match &*self.role {
            Role::Member(state) => Some(state),
            Role::Gateway(_) => None,
        }
    }

    /// Returns a group, or `None` on a gateway.
    pub(super) fn group(&self, group: GroupId) -> Option<&Arc<RaftGroup>> {
        Some(self.member_state()?.group(group))
    }

    /// Whether this node is a gateway, which follows the groups without a vote or a disk.
    #[must_use]
    pub fn is_gateway(&self) -> bool {
        matches!(*self.role, Role::Gateway(_))
    }

    /// Whether this node took part in the cluster's bootstrap.
    pub fn is_founder(&self) -> bool {
        self.member_state()
            .is_some_and(|state| state.local.is_founder(self.node_id()))
    }

    /// This node's id.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.peers().node_id()
    }

    /// The cluster's id.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        self.peers().cluster_id()
    }

    /// The number of groups. Ids start at 0, and methods that take an id panic for an unknown one.
    #[must_use]
    pub fn group_count(&self) -> u32 {
        let count = match &*self.role {
            Role::Member(state) => state.groups.len(),
            Role::Gateway(gateway) => gateway.groups.len(),
        };
        u32::try_from(count).expect("the number of groups fits in a u32")
    }

    /// The current status of a group.
    #[must_use]
    pub fn status(&self, group: GroupId) -> GroupStatus {
        match &*self.role {
            Role::Member(state) => state.group(group).status(),
            Role::Gateway(gateway) => gateway.group(group).status(),
        }
    }

    /// Subscribes to a group's status. `applied` and `first` may lag behind [`Self::status`].
    #[must_use]
    pub fn watch(&self, group: GroupId) -> watch::Receiver<GroupStatus> {
        match &*self.role {
            Role::Member(state) => state.group(group).watch(),
            Role::Gateway(gateway) => gateway.group(group).watch(),
        }
    }

    /// Waits until the entry at `index` is applied. Returns false if the group stops first.
    pub async fn reaches(&self, group: GroupId, index: u64) -> bool {
        match &*self.role {
            Role::Member(state) => {
                let mut applied = state.group(group).applied_watch.clone();
                applied.wait_for(|applied| *applied >= index).await.is_ok()
            }
            Role::Gateway(gateway) => {
                let mut status = gateway.group(group).watch();
                if status.borrow().applied < index {
                    self.hasten(group);
                }
                let reached = status.wait_for(|status| status.applied >= index);
                reached.await.is_ok()
            }
        }
    }

    /// Reports that a task waits for a group's next entries. A gateway then learns of them
    /// promptly for a while, even if they do not concern it.
    pub fn hasten(&self, group: GroupId) {
        if let Role::Gateway(gateway) = &*self.role {
            gateway.group(group).hasten();
        }
    }

    /// Appends a command to the log of a group that this node leads.
    ///
    /// Returns after the entry has been assigned an index, so sequential calls keep their order.
    /// The entry is not committed yet, and a new leader can still replace it.
    /// [`StateMachine::apply`] reports the commit.
    ///
    /// # Errors
    /// The entry was not appended; see [`ProposeError`].
    pub async fn propose(&self, group: GroupId, command: Bytes) -> Result<(), ProposeError> {
        self.append(group, vec![command]).await.map(drop)
    }

    /// Like [`Self::propose`] for one or more commands, which become consecutive entries and share
    /// one sync on each member. Returns the last entry's index.
    pub async fn append(&self, group: GroupId, commands: Vec<Bytes>) -> Result<u64, ProposeError> {
        match self.group(group) {
            Some(group) => group.propose(commands).await,
            None => Err(ProposeError::NotLeader(self.status(group).leader)),
        }
    }

    /// Reads applied commands from the cache or the local log, in the requested order. The caller
    /// must bound the size of the request.
    ///
    /// # Errors
    /// [`ReadError::Hole`] if an entry is no longer on this node; use [`Self::read_anywhere`].
    pub async fn read(
        &self,
        group: GroupId,
        indexes: &[u64],
    ) -> Result<Vec<(u64, Bytes)>, ReadError> {
        match &*self.role {
            Role::Member(state) => state.group(group).read(indexes).await,
            Role::Gateway(gateway) => gateway.group(group).read(indexes),
        }
    }

    /// Creates a snapshot that covers at least the applied entries, and returns its last index.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub async fn snapshot(&self, group: GroupId) -> Result<u64, SnapshotError> {
        let group = self.group(group).ok_or(SnapshotError::Stopped)?;
        group.snapshot().await
    }

    /// Returns the total size of the newest snapshots of all groups.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        let groups = (0..self.group_count()).filter_map(|group| self.group(group));
        let newest = groups.filter_map(|group| group.snapshots.current());
        newest.map(|file| file.state_len).sum()
    }

    /// Purges the log up to and including an index. The purge never passes the last snapshot or one
    /// that is being sent. A leader delays it while replication still reads those entries.
    ///
    /// # Errors
    /// The group is stopped.
    pub async fn purge(&self, group: GroupId, upto_index: u64) -> Result<(), SnapshotError> {
        let group = self.group(group).ok_or(SnapshotError::Stopped)?;
        group.purge(upto_index).await
    }

    /// Deletes the log files that neither Raft nor `needs` requires any more.
    ///
    /// # Errors
    /// A disk operation failed.
    pub async fn reclaim(
        &self,
        needs: impl RetainedHistory + Send + Sync + 'static,
    ) -> io::Result<Reclaimed> {
        let Some(state) = self.member_state() else {
            return Ok(Reclaimed::default());
        };
        let wal = state.wal.clone();
        state.local.writes.run(move || wal.reclaim(&needs)).await
    }

    /// Makes later calls of [`Self::reclaim`] remove all data that is not retained from the
    /// existing log files. Returns the index up to which each group must be purged for that.
    ///
    /// # Errors
    /// A disk operation failed.
    pub async fn begin_erasure(&self) -> io::Result<Vec<u64>> {
        let Some(state) = self.member_state() else {
            return Ok(Vec::new());
        };
        let wal = state.wal.clone();
        state.local.writes.run(move || wal.begin_erasure()).await
    }

    /// Bytes of snapshots and history that were sent.
    #[cfg(test)]
    pub(super) fn bulk_bytes(&self) -> u64 {
        self.peers().bulk.taken()
    }

    /// Returns the size of the log on disk and in memory, in bytes.
    #[must_use]
    pub fn log_size(&self) -> (u64, usize) {
        match &*self.role {
            Role::Member(state) => (state.wal.size().1, state.wal.memory_bytes()),
            Role::Gateway(gateway) => (0, gateway.groups.iter().map(|g| g.recent_bytes()).sum()),
        }
    }

    /// Changes the memory for the recent entries of all groups. A cache shrinks at its next entry.
    pub fn set_log_cache_bytes(&self, bytes: usize) {
        match &*self.role {
            Role::Member(state) => state.wal.set_cache_bytes(bytes),
            Role::Gateway(gateway) => {
                for group in gateway.groups.iter() {
                    group.set_recent_bytes_max(bytes / gateway.groups.len());
                }
            }
        }
    }

    /// Whether this node's disk has room for new events. Entries that keep the cluster running or
    /// let retention free space are written in any case.
    #[must_use]
    pub fn has_space(&self) -> bool {
        let space = self.member_state().map(|state| state.wal.space());
        space.is_none_or(|space| space == Space::Enough)
    }

    /// All members, by id, at the addresses this node would dial.
    #[must_use]
    pub fn members(&self) -> Vec<PeerAddress> {
        let members = match &*self.role {
            Role::Member(state) => state.group(0).members(),
            Role::Gateway(gateway) => gateway.group(0).members().into_iter().collect(),
        };
        let peers = self.peers();
        let member = |(id, address)| PeerAddress {
            id,
            address: peers.address(id).unwrap_or(address),
        };
        members.into_iter().map(member).collect()
    }

    /// The ids of all other nodes, both members and gateways.
    pub fn others(&self) -> Vec<NodeId> {
        let members: Vec<NodeId> = match &*self.role {
            Role::Member(state) => state.group(0).member_ids(),
            Role::Gateway(gateway) => gateway.group(0).members().into_keys().collect(),
        };
        let gateways = self.peers().gateways().into_iter().map(|node| node.id);
        let nodes = members.into_iter().chain(gateways);
        nodes.filter(|id| *id != self.node_id()).collect()
    }

    /// All members, by id, and whether they respond.
    #[must_use]
    pub fn contacts(&self) -> Vec<PeerContact> {
        let (members, peers) = (self.members().into_iter(), self.peers());
        members.map(|member| peers.contact(member.id)).collect()
    }

    /// The leader of a group, if it is known and reachable. In contrast, [`GroupStatus::leader`]
    /// keeps reporting a leader that is down.
    #[must_use]
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        let leader = self.status(group).leader;
        // A replica reports only reachable leaders to a gateway.
        leader.filter(|leader| self.is_gateway() || self.peers().may_lead(*leader))
    }

    /// Transfers a group's leadership to a voter.
    ///
    /// Does nothing if this node is not the leader, or if [`Self::transfer_obstacle`] returns a
    /// reason. The target may still reject the transfer; [`Self::watch`] shows the outcome.
    ///
    /// # Errors
    /// The group is stopped.
    pub async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), ProposeError> {
        match self.group(group) {
            Some(group) => group.transfer_leader(to).await,
            None => Ok(()),
        }
    }

    /// Returns why a node cannot take over a group that this node leads: it is this node, is not a
    /// voter, has a lagging disk, or does not respond.
    #[must_use]
    pub fn transfer_obstacle(&self, group: GroupId, to: NodeId) -> Option<String> {
        self.group(group)?.transfer_obstacle(to)
    }

    /// The nodes that could take over a group that this one leads.
    #[must_use]
    pub fn successors(&self, group: GroupId) -> Vec<NodeId> {
        let group = self.group(group);
        group.map_or_else(Vec::new, |group| group.successors())
    }

    /// The voters of a group.
    #[must_use]
    pub fn voters(&self, group: GroupId) -> Vec<NodeId> {
        let voters = self.group(group).map(|group| group.voters());
        let voters = voters.into_iter().flatten();
        voters.map(|(id, _)| id).collect()
    }

    /// Whether a quorum has recently responded to this node as a group's leader. Unlike the status,
    /// this is already correct directly after a pause of the process.
    #[must_use]
    pub fn has_quorum(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(|group| group.has_quorum())
    }

    /// The successors that lag so far behind that the group would have to wait for them.
    #[must_use]
    pub fn behind(&self, group: GroupId) -> Vec<NodeId> {
        let group = self.group(group);
        group.map_or_else(Vec::new, |group| group.behind())
    }

    /// Describes the problem with this node's disk, or returns `None` if it has room and keeps up.
    #[must_use]
    pub fn disk_trouble(&self) -> Option<String> {
        self.member_state()?.wal.disk_problem()
    }

    /// Whether this node's disk accepts the entries of a group's leader. If it does not, the node
    /// falls further and further behind.
    #[must_use]
    pub fn takes_entries(&self, group: GroupId) -> bool {
        let Some(state) = self.member_state() else {
            return true;
        };
        let wal = &state.wal;
        let is_in_step = || self.status(group).leading || wal.may_overdraw(group);
        !wal.is_stalled() && (wal.space() > Space::Exhausted || is_in_step())
    }

    /// Whether this node's state of a group is known to differ from that of the other nodes.
    #[must_use]
    pub fn has_diverged(&self, group: GroupId) -> bool {
        let state = self.member_state();
        state.is_some_and(|state| state.group(group).divergence.has_diverged())
    }

    /// Whether this node's disk has stopped completing writes.
    pub fn is_stalled(&self) -> bool {
        self.member_state()
            .is_some_and(|state| state.wal.is_stalled())
    }

    /// Waits while the queue for this node's disk is full.
    pub async fn disk_queue_room(&self) {
        if let Some(state) = self.member_state() {
            state.wal.room(self.peers().memory.log_queue_bytes()).await;
        }
    }

    /// Like [`Self::disk_queue_room`], but the wait is shorter for fewer bytes.
    pub async fn disk_queue_room_for(&self, bytes: usize) {
        if let Some(state) = self.member_state() {
            let bytes_max = self.peers().memory.log_queue_bytes();
            state.wal.room_for(bytes, bytes_max).await;
        }
    }

    /// The age of the oldest write that this node's disk has not finished.
    #[must_use]
    pub fn disk_lag(&self) -> std::time::Duration {
        self.member_state()
            .map(|state| state.wal.lag())
            .unwrap_or_default()
    }

    /// Whether entries arrive faster than this node's disk writes them.
    #[must_use]
    pub fn is_disk_queue_full(&self) -> bool {
        let bytes_max = self.peers().memory.log_queue_bytes();
        self.member_state()
            .is_some_and(|state| state.wal.is_full(bytes_max))
    }

    /// Records whether the leader of a group has just reported that it rejects new events.
    pub fn leader_rejects_events(&self, group: GroupId, rejects: bool) {
        if let Some(state) = self.member_state() {
            let until = rejects.then(|| Instant::now() + space::OVERDRAFT_FOR);
            state.wal.allow_overdraft(group, until);
        }
    }

    /// Describes why this node's data is not trusted at present: its disk may be old, or its state
    /// has diverged from the other nodes'.
    #[must_use]
    pub fn doubt(&self) -> Option<String> {
        let state = self.member_state()?;
        let barrier = &state.local.generations.barrier;
        if barrier.superseded_by.get().is_some() {
            return self.other_cluster();
        }
        if let Some(what) = barrier.waiting() {
            return Some(match barrier.is_in_doubt() {
                true => format!("this node's disk may be out of date: it waits for {what}"),
                false => format!("this node is the only voter: it waits for {what}"),
            });
        }
        let has_diverged = state
            .groups
            .iter()
            .find(|group| group.divergence.has_diverged());
        has_diverged.map(|group| {
            format!(
                "this node's state of group {} has diverged from the other nodes",
                group.id
            )
        })
    }

    /// Describes the other cluster that this node has met, if there is one.
    pub fn other_cluster(&self) -> Option<String> {
        other_cluster::describe(&self.member_state()?.local)
    }

    /// Reports that a group's leader has not confirmed for a while that this node is current. A
    /// gateway then switches to another replica, unless the gateway itself is the one that lags.
    pub fn suspect(&self, group: GroupId) {
        if let Role::Gateway(gateway) = &*self.role {
            gateway.group(group).suspect_source();
        }
    }

    /// The connections to the other nodes.
    pub fn peers(&self) -> &Peers {
        match &*self.role {
            Role::Member(state) => &state.local.peers,
            Role::Gateway(gateway) => &gateway.peers,
        }
    }

    /// The instants of this node's heartbeats, at which its other periodic work should run too.
    #[must_use]
    pub fn cadence(&self) -> roomcast_platform::cadence::Cadence {
        self.peers().cadence
    }

    /// The epoch that a group's latest rollback requires. The log may already have it.
    #[must_use]
    pub fn required_epoch(&self, group: GroupId) -> Option<NewEpoch> {
        self.member_state()?.local.generations.required_epoch(group)
    }

    /// Starts the reports for a gateway that has applied the entries up to `has`.
    ///
    /// # Errors
    /// If this node is a gateway, or does not reach that entry in time. With `has_fallback`, also
    /// if its disk lags.
    pub async fn status_reports(
        &self,
        group: GroupId,
        has: u64,
        has_fallback: bool,
    ) -> Result<StatusReports, Status> {
        let no_log = || Status::unavailable("this node is a gateway: it has no log");
        let state = self.member_state().ok_or_else(no_log)?;
        StatusReports::begin(state.group(group), &state.local.peers, has, has_fallback).await
    }

    /// A token that is cancelled when this member stops, or `None` on a gateway.
    #[must_use]
    pub fn stopped(&self) -> Option<CancellationToken> {
        Some(self.member_state()?.port.stop.child_token())
    }

    /// The tracker for writes to the data directory, or `None` on a gateway.
    #[must_use]
    pub fn directory_writes(&self) -> Option<&DirectoryWrites> {
        Some(&self.member_state()?.local.writes)
    }

    /// The JSON files of the data directory, or `None` on a gateway. Write them within
    /// [`Self::directory_writes`].
    #[must_use]
    pub fn small_files(&self) -> Option<SmallFiles> {
        Some(self.member_state()?.local.files.clone())
    }

    /// Stops all groups without transferring leadership, closes the peer connections, and unlocks
    /// the data directory. All appended entries are on disk afterwards. If another write takes
    /// longer than two seconds, the directory is unlocked in the background after that write.
    pub async fn shutdown(&self) {
        let state = match &*self.role {
            Role::Member(state) => state,
            Role::Gateway(gateway) => return gateway.shutdown().await,
        };
        stop_groups(&state.groups, &state.wal).await;
        state.port.stop.cancel();
        let (writes, deadline) = (
            &state.local.writes,
            tokio::time::Instant::now() + UNLOCK_TIMEOUT,
        );
        let lock = state.lock.lock().take();
        if let Some(lock) = lock {
            timeout_at(deadline, catch_up::end(&state.local)).await.ok();
            writes.close(lock);
        }
        state.local.peers.disconnect();
        state.port.end().await;
        if timeout_at(deadline, writes.unlocked()).await.is_err() {
            tracing::warn!("the data directory stays locked until a slow write has finished");
        }
    }
}

/// Starts the background tasks of a member whose groups have started.
fn spawn_tasks(local: &Arc<LocalNode>, wal: &Wal, stop: &CancellationToken) {
    let writes = local.writes.clone();
    edge::spawn(search::watch(local.clone(), stop.clone()));
    edge::spawn(space::watch(
        wal.clone(),
        writes,
        local.peers.cadence,
        stop.clone(),
    ));
    edge::spawn(catch_up::watch(local.clone(), wal.clone(), stop.clone()));
    edge::spawn(repair::watch(local.clone(), wal.clone(), stop.clone()));
    edge::spawn(members::watch(local.clone(), stop.clone()));
    edge::spawn(ticker::run(
        local.started().to_vec(),
        local.peers.cadence,
        stop.clone(),
    ));
}

/// Starts all groups. If one fails, the others are stopped again.
async fn start_groups(
    config: &Config,
    identity: &Identity,
    wal: &Wal,
    local: &LocalNode,
    machine: NewMachine<'_>,
) -> Result<Vec<Arc<RaftGroup>>, StartError> {
    let mut groups = Vec::new();
    let started = async {
        let states = Vec::from_iter((0..identity.groups).map(machine));
        let mut repair = repair::AtStart::open(local, wal, identity.groups).await?;
        while let Some(files) = repair.next_complete().await? {
            let (generations, peers) = (local.generations.clone(), local.peers.clone());
            let (writes, state) = (local.writes.clone(), states[files.id as usize].clone());
            let group = RaftGroup::start(files, config, wal, writes, generations, peers, state);
            let group = Arc::new(group.await?);
            local.loaded.lock().insert(group.id, Arc::downgrade(&group));
            groups.push(group);
        }
        groups.sort_by_key(|group| group.id);
        let writing = || "the log to be written".to_owned();
        let initialized = startup::initialize(&local.files, identity, wal, &groups);
        progress::with_progress(&local.peers.waits, writing, initialized).await
    };
    if let Err(e) = started.await {
        stop_groups(&groups, wal).await;
        return Err(e);
    }
    Ok(groups)
}

/// Stops the groups, then closes their log.
async fn stop_groups(groups: &[Arc<RaftGroup>], wal: &Wal) {
    futures_util::future::join_all(groups.iter().map(|group| group.stop())).await;
    let wal = wal.clone();
    if let Err(e) = edge::spawn_blocking(move || wal.close()).await {
        tracing::warn!(error = %e, "the log did not close cleanly");
    }
}
