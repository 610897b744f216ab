//! Tests of a whole cluster in one process, over real sockets and disks.

mod backfill;
mod bootstrap;
mod cluster;
mod contacts;
pub(crate) mod disks;
pub(crate) mod fuzz;
pub(crate) mod gateways;
pub(crate) mod higher_layers;
mod install;
mod link;
mod log;
mod members;
mod offline;
mod old_disk;
mod partition;
mod recovery;
mod repair;
mod small_files;
mod suite;
mod transfer;
mod uncommitted;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use roomcast_testkit::wait::until;
use roomcast_types::ids::{GroupId, NodeId};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::Instant;

use self::higher_layers::{HigherLayers, Replicas, TestPage};
use super::*;

/// The timeout for every wait; far longer than any of them takes.
pub(super) const LIMIT: Duration = Duration::from_secs(30);

/// A command that a state cannot apply.
pub(super) const POISON: &[u8] = b"poison";

/// A state that remembers every command.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// Index and command, in the order of apply.
    pub(super) commands: Mutex<Vec<(u64, Bytes)>>,
    /// The snapshots or a gateway's starts that have replaced the state.
    pub(super) restored: Mutex<u32>,
    /// How long it takes to restore one.
    pub(super) restore_takes: Mutex<Duration>,
    /// Whether a restore has ever started.
    pub(super) restore_began: Mutex<bool>,
    /// The value of [`StateMachine::lacks_entries`].
    pub(super) lacks_entries: Mutex<bool>,
    /// Whether the replica rejects a gateway that has no state, as it does before its bootstrap.
    pub(super) rejects_starts: Mutex<bool>,
}

impl Memory {
    pub(super) fn count(&self) -> usize {
        self.commands.lock().len()
    }

    pub(super) fn texts(&self) -> Vec<Bytes> {
        self.commands
            .lock()
            .iter()
            .map(|(_, command)| command.clone())
            .collect()
    }
}

#[async_trait]
impl StateMachine for Memory {
    async fn apply(&self, entries: Vec<Committed>) {
        let mut commands = self.commands.lock();
        for entry in entries {
            assert!(entry.command != POISON, "a state machine that fails");
            assert!(
                commands.last().is_none_or(|(last, _)| *last < entry.index),
                "in log order"
            );
            commands.push((entry.index, entry.command));
        }
    }

    fn freeze(&self) -> Option<Box<dyn FrozenState>> {
        Some(Box::new(Frozen(self.commands.lock().clone())))
    }

    fn lacks_entries(&self) -> bool {
        *self.lacks_entries.lock()
    }

    fn log_epoch(&self) -> u64 {
        0
    }

    async fn apply_effects(&self, page: Bytes) -> Result<EffectsApplied, RestoreError> {
        let page = TestPage::decode(page).map_err(|error| RestoreError(error.to_string()))?;
        let (through, is_start) = (page.through, page.after == 0);
        let mut commands = self.commands.lock();
        if is_start {
            commands.clear();
            *self.restored.lock() += 1;
        }
        commands.extend(page.commands.into_iter().map(|it| (it.0, it.1.into())));
        Ok(EffectsApplied { through, is_start })
    }

    async fn restore_from(
        &self,
        load: BoxFuture<'static, Result<Bytes, RestoreError>>,
    ) -> Result<(), RestoreError> {
        let mut snapshot = load.await?;
        let mut commands = Vec::new();
        while snapshot.has_remaining() {
            let index = snapshot.get_u64();
            let len = snapshot.get_u64() as usize;
            commands.push((index, snapshot.split_to(len)));
        }
        let takes = *self.restore_takes.lock();
        *self.restore_began.lock() = true;
        tokio::time::sleep(takes).await;
        *self.commands.lock() = commands;
        *self.restored.lock() += 1;
        Ok(())
    }
}

struct Frozen(Vec<(u64, Bytes)>);

impl FrozenState for Frozen {
    fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        for (index, command) in &self.0 {
            bytes.put_u64(*index);
            bytes.put_u64(command.len() as u64);
            bytes.put_slice(command);
        }
        bytes.freeze()
    }
}

/// A running node.
pub(super) struct Node {
    pub(super) consensus: Consensus,
    pub(super) states: Vec<Arc<Memory>>,
    pub(super) fatal: Arc<Mutex<Vec<String>>>,
    _served: Arc<Replicas>,
}

/// The id, directory and address of a node, which outlive its restarts.
#[derive(Clone)]
pub(super) struct NodeSpec {
    pub(super) id: NodeId,
    pub(super) dir: PathBuf,
    pub(super) address: String,
    /// The rate limit for bulk transfers, in bytes per second.
    pub(super) bulk_rate: u64,
    /// What its node waits for while it starts.
    pub(super) waits: Waits,
    /// Keeps the port until the first start.
    reserved: Arc<Mutex<Option<TcpListener>>>,
}

/// Binds an address that no other node has had. Peers keep calling a dead member, and another
/// test's node at that address would mistake the calls for its own cluster's.
async fn bind_unused_address() -> TcpListener {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    for _ in 0..1_000 {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let [high, low] = number.to_be_bytes();
        // macOS has only one loopback address. These ports are below its ephemeral range.
        let own = match cfg!(target_os = "linux") {
            true => (Ipv4Addr::new(127, 1, high, low), 0),
            false => (Ipv4Addr::LOCALHOST, 40_000 + number),
        };
        if let Ok(listener) = TcpListener::bind(own).await {
            return listener;
        }
    }
    panic!("no loopback address is free");
}

impl NodeSpec {
    pub(super) async fn new(id: NodeId, dir: PathBuf) -> Self {
        let listener = bind_unused_address().await;
        let address = listener.local_addr().unwrap().to_string();
        Self {
            id,
            dir,
            address,
            bulk_rate: 1 << 30,
            waits: Waits::default(),
            reserved: Arc::new(Mutex::new(Some(listener))),
        }
    }

    /// At a restart another test may have the port for a moment.
    async fn listen(&self) -> TcpListener {
        let reserved = self.reserved.lock().take();
        if let Some(reserved) = reserved {
            return reserved;
        }
        let deadline = Instant::now() + LIMIT;
        loop {
            match TcpListener::bind(&self.address).await {
                Ok(listener) => return listener,
                Err(e) => assert!(Instant::now() < deadline, "{}: {e}", self.address),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// A cluster in this process. Dropping it deletes its directories.
pub(super) struct Cluster {
    pub(super) specs: Vec<NodeSpec>,
    pub(super) nodes: Vec<Option<Node>>,
    pub(super) timings: Timings,
    _root: TempDir,
}

pub(super) const GROUPS: u32 = 2;

pub(super) fn config(
    node_id: NodeId,
    data_dir: PathBuf,
    initial_cluster: Vec<PeerAddress>,
    timings: Timings,
) -> Config {
    Config {
        groups: GROUPS,
        timings,
        creates: true,
        on_fatal: Arc::new(|message: &str| panic!("{message}")),
        ..Config::small(node_id, data_dir, initial_cluster)
    }
}

pub(super) async fn start(
    spec: &NodeSpec,
    members: Vec<PeerAddress>,
    timings: Timings,
) -> Result<Node, StartError> {
    let fatal: Arc<Mutex<Vec<String>>> = Arc::default();
    let reports = fatal.clone();
    let own = members.iter().filter(|member| member.id == spec.id);
    let outside = Outside {
        advertised: own.map(|member| member.address.clone()).collect(),
        waits: spec.waits.clone(),
        ..Outside::default()
    };
    let mut config = config(spec.id, spec.dir.clone(), members, timings);
    config.transfer_bytes_per_second = spec.bulk_rate;
    config.on_fatal = Arc::new(move |message: &str| reports.lock().push(message.to_owned()));
    let listener = spec.listen().await;
    let states: Arc<Mutex<Vec<Arc<Memory>>>> = Arc::default();
    let made = states.clone();
    let machine = move |_| -> Arc<dyn StateMachine> {
        let state = Arc::new(Memory::default());
        made.lock().push(state.clone());
        state
    };
    let layers = Arc::new(HigherLayers::default());
    let handler = layers.clone();
    let memory = roomcast_platform::memory::Memory::of_machine();
    let consensus = Consensus::start(memory, config, outside, listener, &machine, handler).await?;
    let states = states.lock().clone();
    let served = Arc::new(Replicas(consensus.clone(), states.clone()));
    layers.0.get_or_init(|| Arc::downgrade(&served));
    Ok(Node {
        consensus,
        states,
        fatal,
        _served: served,
    })
}

impl Cluster {
    /// Prepares nodes 1 to `count` without starting them.
    pub(super) async fn specs(count: u64) -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut specs = Vec::new();
        for id in 1..=count {
            specs.push(NodeSpec::new(id, root.path().join(format!("node{id}"))).await);
        }
        let nodes = specs.iter().map(|_| None).collect();
        Self {
            specs,
            nodes,
            timings: Timings::regional(),
            _root: root,
        }
    }

    /// A running cluster with a leader in every group.
    pub(super) async fn running(count: u64) -> Self {
        Self::with_timings(count, Timings::regional()).await
    }

    /// Like `running`, for a test in which a busy machine must not end a leader's lease.
    pub(super) async fn with_long_timeouts(count: u64) -> Self {
        let timings = Timings {
            heartbeat: Duration::from_millis(500),
            election_min: Duration::from_millis(1500),
            election_max: Duration::from_millis(3000),
            ..Timings::regional()
        };
        Self::with_timings(count, timings).await
    }

    async fn with_timings(count: u64, timings: Timings) -> Self {
        let mut cluster = Self::specs(count).await;
        cluster.timings = timings;
        cluster.start_all().await;
        for group in 0..GROUPS {
            cluster.leader(group).await;
        }
        cluster
    }

    pub(super) fn members(&self) -> Vec<PeerAddress> {
        let member = |spec: &NodeSpec| PeerAddress {
            id: spec.id,
            address: spec.address.clone(),
        };
        self.specs.iter().map(member).collect()
    }

    pub(super) async fn start_all(&mut self) {
        let members = self.members();
        let starts = self
            .specs
            .iter()
            .map(|spec| start(spec, members.clone(), self.timings));
        let started = tokio::time::timeout(LIMIT, futures_util::future::join_all(starts)).await;
        for (slot, node) in started.expect("all start in time").into_iter().enumerate() {
            self.nodes[slot] = Some(node.expect("a node starts"));
        }
    }

    pub(super) async fn start_one(&mut self, slot: usize) -> Result<(), StartError> {
        let started = start(&self.specs[slot], self.members(), self.timings);
        let node = tokio::time::timeout(LIMIT, started)
            .await
            .expect("a node starts in time")?;
        self.nodes[slot] = Some(node);
        Ok(())
    }

    /// Stops a node without notifying the others.
    pub(super) async fn kill(&mut self, slot: usize) {
        if let Some(node) = self.nodes[slot].take() {
            node.consensus.shutdown().await;
            // A shutdown does not wait long for a slow disk.
            node.consensus.directory_writes().unwrap().unlocked().await;
            assert_eq!(*node.fatal.lock(), Vec::<String>::new(), "nothing failed");
        }
    }

    pub(super) async fn kill_all(&mut self) {
        for slot in 0..self.nodes.len() {
            self.kill(slot).await;
        }
    }

    pub(super) fn node(&self, slot: usize) -> &Node {
        self.nodes[slot].as_ref().expect("it runs")
    }

    pub(super) fn running_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten()
    }

    /// Waits for a group's leader, and returns its index in `nodes`.
    pub(super) async fn leader(&self, group: GroupId) -> usize {
        let mut leader = None;
        until("a leader", || {
            leader = self.nodes.iter().position(|node| {
                node.as_ref()
                    .is_some_and(|node| node.consensus.status(group).leading)
            });
            leader.is_some()
        })
        .await;
        leader.expect("waited for")
    }

    /// Like `leader`, and disables elections on the other running nodes. Otherwise a busy machine
    /// could change the leader and lose accepted proposals.
    pub(super) async fn lasting_leader(&self, group: GroupId) -> usize {
        let leader = self.leader(group).await;
        for (slot, node) in self.nodes.iter().enumerate() {
            if let Some(node) = node {
                let raft = &node.consensus.group(group).unwrap().raft;
                raft.runtime_config().elect(slot == leader);
            }
        }
        leader
    }

    /// Makes a node lead a group. A leader ignores the request until it has heard from that node.
    pub(super) async fn transfer_leader(&self, group: GroupId, slot: usize) {
        let (deadline, to) = (Instant::now() + LIMIT, self.specs[slot].id);
        let leads = || self.node(slot).consensus.status(group).leading;
        while !leads() {
            assert!(Instant::now() < deadline, "node {to} leads in time");
            let consensus = &self.node(self.leader(group).await).consensus;
            if consensus.successors(group).contains(&to) {
                consensus.transfer_leader(group, to).await.unwrap();
                let again = Instant::now() + self.timings.election_max * 3;
                until("an election", || leads() || Instant::now() > again).await;
            } else {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    }

    /// Proposes at the current leader until the proposal is accepted.
    pub(super) async fn propose(&self, group: GroupId, command: &str) {
        let deadline = Instant::now() + LIMIT;
        loop {
            assert!(Instant::now() < deadline, "{command} is accepted in time");
            let leader = self.leader(group).await;
            let consensus = &self.node(leader).consensus;
            match consensus
                .propose(group, Bytes::from(command.to_owned()))
                .await
            {
                Ok(()) => return,
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Waits until every running node has applied this many commands of a group.
    pub(super) async fn applied(&self, group: GroupId, count: usize) {
        until("all have applied", || {
            self.running_nodes()
                .all(|node| node.states[group as usize].count() >= count)
        })
        .await;
    }

    /// All running nodes have applied the same commands at the same indexes.
    pub(super) fn assert_equal(&self, group: GroupId) {
        let mut states = self
            .running_nodes()
            .map(|node| &node.states[group as usize]);
        let first = states.next().expect("a node runs").commands.lock().clone();
        for state in states {
            assert!(*state.commands.lock() == first, "two nodes differ");
        }
    }
}
