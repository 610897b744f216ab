//! The handle of a node's consensus: starts it in order (lock, peer port, founding, groups), passes
//! calls to the groups, stops it. Clones share it.

use std::fs::File;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::api::{
    Config, GroupStatus, ProposeError, ReadError, SnapshotError, StartError, StateMachine,
};
use super::clocks;
use super::following::Gateway;
use super::founding;
use super::group::Group;
use super::healing;
use super::identity::{self, Identity};
use super::local::Local;
use super::meeting;
use super::members;
use super::progress;
use super::seeds::{Seeds, set_aside};
use super::space;
use super::start;
use super::state_machine::blocking;
use crate::peers::{
    Outside, PeerAddress, PeerContact, PeerHandler, PeerPort, Peers, Serving, Watch,
};
use crate::wal::{Needs, Reclaimed, Space, Wal};
use roomcast_base::opaque::Opaque;
use roomcast_core::ids::{GroupId, NodeId};

/// A node's consensus.
#[derive(Clone)]
pub struct Consensus {
    /// What clones share.
    pub(super) part: Opaque<Part>,
}

/// What a node has of the groups.
pub(super) enum Part {
    /// Their logs, and a vote.
    Member(Arc<Inner>),
    /// Their states alone.
    Gateway(Arc<Gateway>),
}

pub(super) struct Inner {
    /// This node.
    pub(super) local: Arc<Local>,
    /// The groups, by number.
    pub(super) groups: Vec<Arc<Group>>,
    /// Their log.
    pub(super) wal: Wal,
    /// The peer port.
    port: Serving,
    /// Keeps other processes out of the data directory.
    lock: Mutex<Option<File>>,
}

impl Inner {
    pub(super) fn group(&self, group: GroupId) -> &Arc<Group> {
        let group = self.groups.get(group as usize);
        group.expect("callers take group numbers below group_count()")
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
    /// Starts a node's consensus on its peer port. Waits for the other founding members as long as
    /// it takes; dropping the future gives up. `machine` makes the state of each group; how many
    /// there are is the cluster's to say, not the configuration's.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(
        config: Config,
        listener: TcpListener,
        machine: impl Fn(GroupId) -> Arc<dyn StateMachine> + Send,
        handler: Arc<dyn PeerHandler>,
    ) -> Result<Self, StartError> {
        Self::start_seen(config, Outside::default(), listener, machine, handler).await
    }

    /// The same for a node that others may find elsewhere, and whose start somebody watches.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_seen(
        config: Config,
        outside: Outside,
        listener: TcpListener,
        machine: impl Fn(GroupId) -> Arc<dyn StateMachine> + Send,
        handler: Arc<dyn PeerHandler>,
    ) -> Result<Self, StartError> {
        if config.is_gateway {
            let gateway = Gateway::start(config, outside, listener, machine, handler).await?;
            let part = Part::Gateway(Arc::new(gateway));
            return Ok(Self {
                part: Opaque::new(part),
            });
        }
        let Some(seeds) = Seeds::of(&config, &outside)? else {
            return Self::start_with(config, outside, None, listener, &machine, handler).await;
        };
        let listener = listener.into_std().map_err(StartError::Port)?;
        loop {
            // A start that ends takes its listener along.
            let again = listener.try_clone().and_then(TcpListener::from_std);
            let again = again.map_err(StartError::Port)?;
            let (config, outside) = (config.clone(), outside.clone());
            let (seeds, handler) = (Some(&seeds), Arc::clone(&handler));
            match Self::start_with(config, outside, seeds, again, &machine, handler).await {
                Err(StartError::Removed { dir, node, .. }) => {
                    let kept = set_aside(&dir, node).await?;
                    tracing::warn!(
                        node,
                        kept = %kept.display(),
                        "this node was removed from its cluster: it becomes a new one, and its old \
                         data is kept aside"
                    );
                }
                outcome => return outcome,
            }
        }
    }

    async fn start_with(
        mut config: Config,
        outside: Outside,
        seeds: Option<&Seeds>,
        listener: TcpListener,
        machine: &(impl Fn(GroupId) -> Arc<dyn StateMachine> + Send),
        handler: Arc<dyn PeerHandler>,
    ) -> Result<Self, StartError> {
        start::check(&config, seeds)?;
        let lock = identity::lock(&config.data_dir)?;
        let stored = Identity::load(&config.data_dir)?;
        match seeds {
            Some(seeds) => seeds.place(&mut config, stored.as_ref()),
            None => start::check_owner(&config, stored.as_ref())?,
        }
        let rate = config.transfer_bytes_per_second;
        let peers = Peers::new(config.node_id, &config.initial_cluster, rate);
        let peers = Arc::new(peers.telling(outside.waits).secured(outside.tls));
        peers.contacts.load(&config.data_dir);
        let lives = start::begin_life(&config, stored.as_ref()).await?;
        let local = Local::new(&config, &outside.advertised, peers.clone(), lives.clone());
        let local = Arc::new(local);
        // Before the peer port is served: a node that lost its disk must meet members, or it would
        // take part in a bootstrap.
        if let Some(stored) = &stored {
            meeting::load(&local)?;
            local.becomes(stored);
        }
        let port = PeerPort {
            peers: peers.clone(),
            raft: local.clone(),
            above: handler,
        };
        let port = port.start(listener);
        let token = port.stop.clone();

        let (identity, answers) = founding::enter(&config, &local, stored, seeds).await?;
        config.node_id = identity.node_id;
        peers.is_now(identity.node_id);
        local.becomes(&identity);
        let reading = || "the log to be read".to_owned();
        let opened = start::open_log(&config, &identity);
        let wal = progress::told(&peers.waits, reading, opened).await;
        members::check_removed(&local, wal.as_ref().ok(), &answers).await?;
        let wal = wal?;
        if wal.has_loss() {
            lives.gate.shut();
        }
        let groups = start_groups(&config, &identity, &wal, &local, machine).await?;
        healing::allow_elections(&lives.gate, &groups, identity.initialized);
        local.groups.get_or_init(|| groups.clone());
        tokio::spawn(meeting::watch(local.clone(), token.clone()));
        tokio::spawn(space::watch(wal.clone(), token.clone()));
        tokio::spawn(healing::watch(local.clone(), wal.clone(), token.clone()));
        tokio::spawn(members::watch(local.clone(), token.clone()));
        tokio::spawn(clocks::run(groups.clone(), config.timings, token.clone()));
        let first = groups[0].clone();
        let watch = Watch {
            peers,
            members: move || first.members(),
            advertised: outside.advertised,
            data_dir: Some(config.data_dir),
        };
        tokio::spawn(watch.run(token));
        let inner = Inner {
            local,
            groups,
            wal,
            port,
            lock: Mutex::new(Some(lock)),
        };
        Ok(Self {
            part: Opaque::new(Part::Member(Arc::new(inner))),
        })
    }

    /// What a member has; a gateway has none of it.
    pub(super) fn inner(&self) -> Option<&Arc<Inner>> {
        match &*self.part {
            Part::Member(inner) => Some(inner),
            Part::Gateway(_) => None,
        }
    }

    /// A group with its log, if this node has one.
    pub(super) fn group(&self, group: GroupId) -> Option<&Arc<Group>> {
        Some(self.inner()?.group(group))
    }

    /// Whether this node follows the groups without a log of them: it has no vote, and no disk.
    #[must_use]
    pub fn is_gateway(&self) -> bool {
        matches!(*self.part, Part::Gateway(_))
    }

    /// Whether this node was there when the cluster was founded.
    pub fn is_founder(&self) -> bool {
        self.inner()
            .is_some_and(|inner| inner.local.is_founder(self.node_id()))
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

    /// Number of groups; they are numbered from 0. The methods below panic for other numbers.
    #[must_use]
    pub fn group_count(&self) -> u32 {
        let count = match &*self.part {
            Part::Member(inner) => inner.groups.len(),
            Part::Gateway(gateway) => gateway.groups.len(),
        };
        u32::try_from(count).expect("it was a u32")
    }

    /// Where a group stands now.
    #[must_use]
    pub fn status(&self, group: GroupId) -> GroupStatus {
        match &*self.part {
            Part::Member(inner) => inner.group(group).status(),
            Part::Gateway(gateway) => gateway.group(group).status(),
        }
    }

    /// Follows a group's status; `applied` and `first` may lag behind [`Self::status`].
    #[must_use]
    pub fn watch(&self, group: GroupId) -> watch::Receiver<GroupStatus> {
        match &*self.part {
            Part::Member(inner) => inner.group(group).watch(),
            Part::Gateway(gateway) => gateway.group(group).watch(),
        }
    }

    /// Waits until entries up to here are applied; false when the group is stopped.
    pub async fn reaches(&self, group: GroupId, index: u64) -> bool {
        match &*self.part {
            Part::Member(inner) => {
                let mut applied = inner.group(group).told.clone();
                applied.wait_for(|applied| *applied >= index).await.is_ok()
            }
            Part::Gateway(gateway) => {
                let mut status = gateway.group(group).watch();
                let reached = status.wait_for(|status| status.applied >= index);
                reached.await.is_ok()
            }
        }
    }

    /// Appends a command to the log of a group that this node leads. Returns when the entry has its
    /// place, in the order of the calls for a caller that awaits each; commit is seen by
    /// [`StateMachine::apply`], and a change of leader can still replace the entry.
    ///
    /// # Errors
    /// Surely not appended: see [`ProposeError`].
    pub async fn propose(&self, group: GroupId, command: Bytes) -> Result<(), ProposeError> {
        match self.group(group) {
            Some(group) => group.propose(command).await,
            None => Err(ProposeError::NotLeader(self.status(group).leader)),
        }
    }

    /// Applied commands from the local log, in the order asked for; the cache first, then the disk.
    /// The caller bounds what it asks for.
    ///
    /// # Errors
    /// [`ReadError::Hole`] when one of them is not here any more: ask [`Self::read_anywhere`].
    pub async fn read(
        &self,
        group: GroupId,
        indexes: &[u64],
    ) -> Result<Vec<(u64, Bytes)>, ReadError> {
        match &*self.part {
            Part::Member(inner) => inner.group(group).read(indexes).await,
            Part::Gateway(gateway) => gateway.group(group).read(indexes),
        }
    }

    /// Makes a snapshot of at least what is applied now, and returns its last index.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub async fn snapshot(&self, group: GroupId) -> Result<u64, SnapshotError> {
        let group = self.group(group).ok_or(SnapshotError::Stopped)?;
        group.snapshot().await
    }

    /// Lets the log go up to and including an index, never beyond the last snapshot, nor beyond one
    /// that is being sent. Not at once: a leader waits for replication that is reading there.
    ///
    /// # Errors
    /// The group is stopped.
    pub async fn purge(&self, group: GroupId, upto_index: u64) -> Result<(), SnapshotError> {
        let group = self.group(group).ok_or(SnapshotError::Stopped)?;
        group.purge(upto_index).await
    }

    /// Removes files of the log of which nothing is needed any more: neither by Raft nor by
    /// `needs`.
    ///
    /// # Errors
    /// The disk.
    pub async fn reclaim(
        &self,
        needs: impl Needs + Send + Sync + 'static,
    ) -> io::Result<Reclaimed> {
        let Some(inner) = self.inner() else {
            return Ok(Reclaimed::default());
        };
        let wal = inner.wal.clone();
        blocking(move || wal.reclaim(&needs)).await
    }

    /// Bytes of snapshots and history that were sent.
    #[cfg(test)]
    pub(super) fn bulk_bytes(&self) -> u64 {
        self.peers().bulk.taken()
    }

    /// Bytes of the log's files, and bytes that it keeps in memory.
    #[must_use]
    pub fn log_size(&self) -> (u64, usize) {
        match &*self.part {
            Part::Member(inner) => (inner.wal.size().1, inner.wal.memory_bytes()),
            Part::Gateway(gateway) => (0, gateway.groups.iter().map(|g| g.recent_bytes()).sum()),
        }
    }

    /// Whether this node's disk has room for new events. What keeps the cluster going, and lets
    /// retention make room, is written all the same.
    #[must_use]
    pub fn has_space(&self) -> bool {
        let space = self.inner().map(|inner| inner.wal.space());
        space.is_none_or(|space| space == Space::Enough)
    }

    /// All members, by id, at the addresses this node would dial.
    #[must_use]
    pub fn members(&self) -> Vec<PeerAddress> {
        let members = match &*self.part {
            Part::Member(inner) => inner.group(0).members(),
            Part::Gateway(gateway) => gateway.group(0).members().into_iter().collect(),
        };
        let peers = self.peers();
        let member = |(id, address)| PeerAddress {
            id,
            address: peers.address(id).unwrap_or(address),
        };
        members.into_iter().map(member).collect()
    }

    /// The other nodes, members and gateways.
    pub fn others(&self) -> Vec<NodeId> {
        let members: Vec<NodeId> = match &*self.part {
            Part::Member(inner) => inner.group(0).member_ids(),
            Part::Gateway(gateway) => gateway.group(0).members().into_keys().collect(),
        };
        let gateways = self.peers().gateways().into_iter().map(|node| node.id);
        let nodes = members.into_iter().chain(gateways);
        nodes.filter(|id| *id != self.node_id()).collect()
    }

    /// All members, by id, and whether they answer.
    #[must_use]
    pub fn contacts(&self) -> Vec<PeerContact> {
        let (members, peers) = (self.members().into_iter(), self.peers());
        members.map(|member| peers.contact(member.id)).collect()
    }

    /// The leader of a group, when one is known and heard: [`GroupStatus::leader`] goes on to name
    /// one that is gone.
    #[must_use]
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        let leader = self.status(group).leader;
        // A gateway is told only of a leader that is heard.
        leader.filter(|leader| self.is_gateway() || self.peers().may_lead(*leader))
    }

    /// The other nodes, for the calls of the floors above.
    pub fn peers(&self) -> &Peers {
        match &*self.part {
            Part::Member(inner) => &inner.local.peers,
            Part::Gateway(gateway) => &gateway.peers,
        }
    }

    /// Stops all groups without handing leadership over, cuts the peer port's connections, and
    /// releases the data directory. What was appended is on disk.
    pub async fn shutdown(&self) {
        let inner = match &*self.part {
            Part::Member(inner) => inner,
            Part::Gateway(gateway) => return gateway.shutdown().await,
        };
        stop_groups(&inner.groups, &inner.wal).await;
        inner.port.stop.cancel();
        healing::end(&inner.local).await;
        inner.local.peers.disconnect();
        inner.port.end().await;
        drop(inner.lock.lock().take());
    }
}

/// All or none.
async fn start_groups(
    config: &Config,
    identity: &Identity,
    wal: &Wal,
    local: &Local,
    machine: &(impl Fn(GroupId) -> Arc<dyn StateMachine> + Send),
) -> Result<Vec<Arc<Group>>, StartError> {
    let mut groups = Vec::new();
    for id in 0..identity.groups {
        let (lives, peers) = (local.lives.clone(), local.peers.clone());
        match Group::start(id, config, wal, lives, peers, machine(id)).await {
            Ok(group) => groups.push(Arc::new(group)),
            Err(e) => {
                stop_groups(&groups, wal).await;
                return Err(e);
            }
        }
    }
    if let Err(e) = start::initialize(config, identity, &groups).await {
        stop_groups(&groups, wal).await;
        return Err(e);
    }
    Ok(groups)
}

/// Stops the groups, then closes their log.
async fn stop_groups(groups: &[Arc<Group>], wal: &Wal) {
    futures_util::future::join_all(groups.iter().map(|group| group.stop())).await;
    let wal = wal.clone();
    if let Err(e) = tokio::task::spawn_blocking(move || wal.close()).await {
        tracing::warn!(error = %e, "the log did not close cleanly");
    }
}
