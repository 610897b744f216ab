//! Starts, inspects, kills and restarts a cluster of real node processes on loopback.
//!
//! - `apply`: creates the cluster and changes its document.
//! - `document`: the document and its files.
//! - `launch`: the command line of a node.
//! - `spec`: the specification of a cluster.

mod apply;
mod document;
mod launch;
mod spec;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use serde::Deserialize;
use tempfile::TempDir;
use tokio::time::sleep;

pub use self::apply::ApplyOutcome;
pub use self::document::Document;
pub use self::launch::{CLUSTER_SECRET, Role};
pub use self::spec::ClusterSpec;
use crate::credentials::{Credentials, Endpoint};
use crate::disk::Disk;
use crate::http;
use crate::ports::PortBlock;
use crate::process::NodeProcess;

/// The deadline for a node to become ready, in a debug build on a busy machine.
const READY_WITHIN: Duration = Duration::from_secs(30);
/// The polling interval of wait loops.
const POLL: Duration = Duration::from_millis(25);
/// The deadline for a metric to reach its expected value.
const COUNTED_WITHIN: Duration = Duration::from_secs(60);

/// Nodes whose ports fit one block.
const NODES_PER_BLOCK: usize = 5;

/// The fields of `GET /v1/status` that the tests read.
#[derive(Debug, Clone, Deserialize)]
pub struct Status {
    /// The id of the responding node.
    pub node_id: u64,
    /// Empty until the node belongs to a cluster.
    #[serde(default)]
    pub cluster_id: String,
    /// The members that the node knows.
    #[serde(default)]
    pub nodes: Vec<NodeStatus>,
    /// One entry per Raft group.
    #[serde(default)]
    pub groups: Vec<GroupStatus>,
}

/// One member as the responding node sees it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    /// Its node id.
    pub id: u64,
    /// Its peer address.
    pub address: String,
    /// Whether it is a voter.
    pub votes: bool,
}

/// One Raft group as the responding node sees it.
#[derive(Debug, Clone, Deserialize)]
pub struct GroupStatus {
    /// Its number.
    pub group: u32,
    /// Node id of the leader it knows.
    #[serde(default)]
    pub leader: Option<u64>,
    /// Raft term.
    #[serde(default)]
    pub term: u64,
    /// Index of the last applied entry.
    #[serde(default)]
    pub applied: u64,
    /// Sessions connected anywhere in the cluster.
    #[serde(default)]
    pub connected: u64,
    /// Sessions that are disconnected but recoverable.
    #[serde(default)]
    pub away: u64,
    /// Hash of the replicated state at `applied`, in [`Cluster::hashed_status`].
    #[serde(default)]
    pub hash: String,
}

/// Addresses of one node.
#[derive(Debug, Clone, Copy)]
pub struct NodeAddrs {
    /// Socket.IO clients, health and readiness.
    pub client: SocketAddr,
    /// Status and metrics.
    pub api: SocketAddr,
    /// Node to node.
    pub peer: SocketAddr,
    /// The peer address that other nodes use. A [`crate::mesh::Mesh`] may listen there.
    pub known: SocketAddr,
}

/// Running nodes. Dropping the cluster kills them and removes their data.
#[derive(Debug)]
pub struct Cluster {
    /// The processes by index from 0. The node id is the index plus one.
    pub nodes: Vec<NodeProcess>,
    /// Addresses, by the same index.
    pub addrs: Vec<NodeAddrs>,
    /// The nodes' own disks, if they have any, by the same index.
    pub disks: Vec<Disk>,
    /// See [`ClusterSpec::credentials`].
    pub credentials: Option<Arc<Credentials>>,
    /// The document with which the cluster is created. Later changes do not update it.
    pub document: Document,
    /// The secret of `roomcast apply`.
    pub secret: String,
    /// The mode of `roomcast apply`.
    pub is_production: bool,
    /// See [`ClusterSpec::predates_apply`].
    predates_apply: bool,
    /// The indexes whose latest process was started as a member.
    members: BTreeSet<usize>,
    /// The number of calls of [`Cluster::new_folder`].
    folders: AtomicUsize,
    /// Data directories and output.
    folder: TempDir,
    /// See [`ClusterSpec::node_within`].
    node_within: BTreeMap<usize, PathBuf>,
    /// Whether the client ports require TLS.
    has_client_tls: bool,
    /// Reserves the ports.
    _ports: Vec<PortBlock>,
}

/// A folder that is removed on drop, unless the environment variable `KEEP` is set.
///
/// # Errors
/// When it cannot be created.
pub fn temporary_folder(within: Option<&Path>) -> io::Result<TempDir> {
    let mut folder = within.map_or_else(tempfile::tempdir, tempfile::tempdir_in)?;
    if std::env::var_os("KEEP").is_some() {
        folder.disable_cleanup(true);
        println!("keeping {}", folder.path().display());
    }
    Ok(folder)
}

impl Cluster {
    /// Starts all nodes, applies the document, and waits until each node is ready.
    ///
    /// # Errors
    /// When a node cannot be started or is not ready in time.
    pub async fn start(spec: &ClusterSpec) -> io::Result<Self> {
        let mut cluster = Self::prepare(spec)?;
        cluster.run(spec).await?;
        Ok(cluster)
    }

    /// Like [`Cluster::start`], for a cluster from [`Cluster::prepare`].
    ///
    /// # Errors
    /// When a node cannot be started or is not ready in time.
    pub async fn run(&mut self, spec: &ClusterSpec) -> io::Result<()> {
        self.document = spec.document.clone();
        for index in 0..spec.founders.unwrap_or(spec.nodes + spec.gateways) {
            self.start_as(index, spec, &Role::of(spec, index))?;
        }
        self.create().await?;
        self.wait_all_ready().await
    }

    /// Starts the next node of a cluster with seeds, and waits until it is ready.
    ///
    /// # Errors
    /// When it cannot be started or is not ready in time.
    pub async fn join(&mut self, spec: &ClusterSpec) -> io::Result<()> {
        let index = self.nodes.len();
        self.start_as(index, spec, &Role::of(spec, index))?;
        self.wait_ready(index).await
    }

    /// Allocates ports and folders without starting any node. The caller may put files into
    /// [`Cluster::data_dir`] before the start.
    ///
    /// # Errors
    /// When there are no free ports or no folder.
    pub fn prepare(spec: &ClusterSpec) -> io::Result<Self> {
        let count = spec.nodes + spec.gateways;
        let blocks = (0..count.div_ceil(NODES_PER_BLOCK)).map(|_| PortBlock::claim());
        let blocks = blocks.collect::<io::Result<Vec<_>>>()?;
        let addrs = (0..count).map(|index| {
            let (block, slot) = (&blocks[index / NODES_PER_BLOCK], index % NODES_PER_BLOCK);
            let slot = u16::try_from(3 * slot + 1).map_err(io::Error::other)?;
            let [client, api, peer] = [slot, slot + 1, slot + 2].map(|slot| block.addr(slot));
            Ok(NodeAddrs {
                client,
                api,
                peer,
                known: peer,
            })
        });
        let addrs = addrs.collect::<io::Result<Vec<_>>>()?;
        let folder = temporary_folder(spec.within.as_deref())?;
        let (mut disks, mut node_within) = (Vec::new(), spec.node_within.clone());
        for (index, bytes) in (0..spec.nodes).filter_map(|index| Some((index, spec.disk_bytes?))) {
            let disk = Disk::that_freezes(bytes)?;
            node_within.insert(index, disk.path());
            disks.push(disk);
        }
        Ok(Self {
            nodes: Vec::new(),
            addrs,
            disks,
            credentials: spec.credentials.clone(),
            document: spec.document.clone(),
            secret: spec.common_secret.clone(),
            is_production: spec.is_production,
            predates_apply: spec.predates_apply,
            members: BTreeSet::new(),
            folders: AtomicUsize::new(0),
            folder,
            node_within,
            has_client_tls: spec
                .flags
                .iter()
                .any(|flag| flag == "--client-tls-cert-file"),
            _ports: blocks,
        })
    }

    /// Whether a process was started at an index and has not been waited for.
    #[must_use]
    pub fn is_up(&self, index: usize) -> bool {
        self.nodes.get(index).is_some_and(NodeProcess::is_up)
    }

    /// The indexes that are up.
    #[must_use]
    pub fn running(&self) -> Vec<usize> {
        let indexes = 0..self.nodes.len();
        indexes.filter(|index| self.is_up(*index)).collect()
    }

    /// Kills a node and deletes its data directory, if it has one.
    ///
    /// # Errors
    /// When either fails.
    pub fn wipe(&mut self, index: usize) -> io::Result<()> {
        self.nodes[index].kill9()?;
        match std::fs::remove_dir_all(self.data_dir(index)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Where a node keeps its data.
    #[must_use]
    pub fn data_dir(&self, index: usize) -> PathBuf {
        let within = self.node_within.get(&index);
        let within = within.map_or(self.folder.path(), PathBuf::as_path);
        within.join(format!("data-{}", index + 1))
    }

    /// The folder with all data and output.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Client addresses of all nodes, by index.
    #[must_use]
    pub fn clients(&self) -> Vec<SocketAddr> {
        self.addrs.iter().map(|addrs| addrs.client).collect()
    }

    /// API addresses of all nodes, by index.
    #[must_use]
    pub fn apis(&self) -> Vec<SocketAddr> {
        self.addrs.iter().map(|addrs| addrs.api).collect()
    }

    /// A node's API port, with the credentials that it requires.
    #[must_use]
    pub fn api(&self, index: usize) -> Endpoint {
        self.endpoint(self.addrs[index].api)
    }

    /// Any port of the cluster or of its load balancer, with the credentials that it requires.
    #[must_use]
    pub fn endpoint(&self, addr: SocketAddr) -> Endpoint {
        let credentials = self.credentials.clone();
        Endpoint { addr, credentials }
    }

    /// Client addresses of all nodes, rotated to start at `first`.
    #[must_use]
    pub fn clients_from(&self, first: usize) -> Vec<SocketAddr> {
        let mut clients = self.clients();
        clients.rotate_left(first % self.addrs.len());
        clients
    }

    /// Starts a node that is down and waits until it is ready.
    ///
    /// # Errors
    /// When it cannot be started or is not ready in time.
    pub async fn restart(&mut self, index: usize) -> io::Result<()> {
        self.nodes[index].restart()?;
        self.wait_ready(index).await
    }

    /// Restarts a node under a new id, which also replaces the old id in its own initial cluster
    /// list.
    ///
    /// # Errors
    /// When it cannot be started or is not ready in time.
    pub async fn restart_as(&mut self, index: usize, id: u64) -> io::Result<()> {
        let (old, new) = (format!(",{}=", index + 1), format!(",{id}="));
        let args = self.nodes[index].args_mut();
        for place in 1..args.len() {
            if args[place - 1] == "--node-id" {
                args[place] = id.to_string();
            } else if args[place - 1] == "--initial-cluster" {
                args[place] = format!(",{}", args[place]).replace(&old, &new)[1..].to_owned();
            }
        }
        self.restart(index).await
    }

    /// Kills all nodes at once and starts them again.
    ///
    /// # Errors
    /// When one cannot be started or is not ready in time.
    pub async fn kill_and_restart_all(&mut self, pause: Duration) -> io::Result<()> {
        for node in &mut self.nodes {
            node.kill9()?;
        }
        sleep(pause).await;
        for node in &mut self.nodes {
            node.restart()?;
        }
        self.wait_all_ready().await
    }

    /// Waits until every node that is up is ready.
    ///
    /// # Errors
    /// When one is not ready in time.
    pub async fn wait_all_ready(&self) -> io::Result<()> {
        for index in self.running() {
            self.wait_ready(index).await?;
        }
        Ok(())
    }

    /// Waits until `/readyz` reports ready.
    ///
    /// # Errors
    /// On timeout. The error contains the last response.
    pub async fn wait_ready(&self, index: usize) -> io::Result<()> {
        self.wait_ready_within(index, READY_WITHIN).await
    }

    /// Like [`Cluster::wait_ready`], with another deadline.
    ///
    /// # Errors
    /// On timeout. The error contains the last response.
    pub async fn wait_ready_within(&self, index: usize, within: Duration) -> io::Result<()> {
        let deadline = Instant::now() + within;
        loop {
            // Without credentials for the client port's TLS, read the readiness from the API port.
            let (port, path, ready) = match self.has_client_tls {
                true => (self.addrs[index].api, "/v1/status", "\"ready\":true"),
                false => (self.addrs[index].client, "/readyz", ""),
            };
            let answer = http::get(self.endpoint(port), path).await;
            let is_ready =
                |answer: &http::Answer| answer.status == 200 && answer.body.contains(ready);
            if answer.as_ref().is_ok_and(is_ready) {
                return Ok(());
            }
            if Instant::now() >= deadline || self.nodes[index].has_ended() {
                let tail = self.nodes[index].tail();
                let text = format!("node {} is not ready: {answer:?}\n{tail}", index + 1);
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            sleep(POLL).await;
        }
    }

    /// A node's status, or `None` if the node does not respond.
    pub async fn status(&self, index: usize) -> Option<Status> {
        self.ask_status(index, "/v1/status").await
    }

    /// A node's status, including the hash of each group's state.
    pub async fn hashed_status(&self, index: usize) -> Option<Status> {
        self.ask_status(index, "/v1/status?hash=true").await
    }

    async fn ask_status(&self, index: usize, path: &str) -> Option<Status> {
        let answer = http::get(self.api(index), path).await.ok()?;
        serde_json::from_str(&answer.body).ok()
    }

    /// A node's `/metrics`, or an empty string if the node does not respond.
    pub async fn metrics(&self, index: usize) -> String {
        http::get(self.api(index), "/metrics")
            .await
            .map(|a| a.body)
            .unwrap_or_default()
    }

    /// For each node, the sum of a metric's series that have `labels`.
    pub async fn metric_by_node(&self, name: &str, labels: &[&str]) -> Vec<f64> {
        let mut sums = Vec::new();
        for index in 0..self.nodes.len() {
            sums.push(http::metric(&self.metrics(index).await, name, labels));
        }
        sums
    }

    /// The sum of [`Self::metric_by_node`].
    pub async fn metric_total(&self, name: &str, labels: &[&str]) -> f64 {
        self.metric_by_node(name, labels).await.iter().sum()
    }

    /// Waits until the per-node sums of a metric satisfy a condition. A node may count something
    /// shortly after its clients see it.
    ///
    /// # Errors
    /// On timeout. The error contains the last sums.
    pub async fn wait_metric(
        &self,
        (name, labels): (&str, &[&str]),
        holds: impl Fn(&[f64]) -> bool,
    ) -> io::Result<Vec<f64>> {
        let deadline = Instant::now() + COUNTED_WITHIN;
        loop {
            let sums = self.metric_by_node(name, labels).await;
            if holds(&sums) {
                return Ok(sums);
            }
            if Instant::now() >= deadline {
                let text = format!("{name} {labels:?} is {sums:?}");
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            sleep(POLL).await;
        }
    }

    /// Index of the node that leads a group, by the highest term that any running node knows.
    ///
    /// # Errors
    /// When no node knows a leader in time.
    pub async fn leader(&self, group: u32) -> io::Result<usize> {
        let deadline = Instant::now() + READY_WITHIN;
        while Instant::now() < deadline {
            let mut best: Option<(u64, u64)> = None;
            for index in 0..self.nodes.len() {
                let Some(status) = self.status(index).await else {
                    continue;
                };
                let known = status.groups.iter().find(|entry| entry.group == group);
                if let Some((term, Some(leader))) = known.map(|entry| (entry.term, entry.leader)) {
                    best = best.max(Some((term, leader)));
                }
            }
            let index = best.and_then(|(_, leader)| usize::try_from(leader).ok()?.checked_sub(1));
            if let Some(index) = index.filter(|index| self.is_up(*index)) {
                return Ok(index);
            }
            sleep(POLL).await;
        }
        Err(io::Error::new(
            io::ErrorKind::TimedOut,
            format!("group {group} has no leader"),
        ))
    }

    /// Index of the node that leads a namespace's group. The first node must be up.
    ///
    /// # Errors
    /// When that node does not respond, or no node knows a leader in time.
    pub async fn leader_of(&self, namespace: &str) -> io::Result<usize> {
        let path = format!("/v1/status?namespace={namespace}");
        let status = http::get(self.api(0), &path)
            .await
            .map_err(io::Error::other)?;
        let mut status: serde_json::Value = serde_json::from_str(&status.body)?;
        let group = serde_json::from_value(status["namespace"]["group"].take())?;
        self.leader(group).await
    }

    /// Applied index of each group, as one node sees it.
    pub async fn applied(&self, index: usize) -> BTreeMap<u32, u64> {
        let groups = self
            .status(index)
            .await
            .map(|status| status.groups)
            .unwrap_or_default();
        groups
            .iter()
            .map(|entry| (entry.group, entry.applied))
            .collect()
    }
}
