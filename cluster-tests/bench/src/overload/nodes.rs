//! Runs the nodes of the reference deployment in their cgroups, and restarts a node that dies.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_cluster_tests::cluster::{Cluster, Role};
use roomcast_cluster_tests::leaders;
use roomcast_cluster_tests::procfs::resident_bytes;
use roomcast_cluster_tests::reference::{GATEWAY, Reference};
pub(super) use roomcast_cluster_tests::reference::{MEMBERS, NODES};
use tokio::time::timeout;

use super::Options;
use super::cgroups::Cgroups;
use crate::load::users::reference_spec;

const SAMPLE_EVERY: Duration = Duration::from_millis(50);
const SPREAD_WITHIN: Duration = Duration::from_secs(30);
const SIGKILL: i32 = 9;

/// What a load did to the nodes.
#[derive(Default)]
pub(super) struct Damage {
    /// New Raft terms in all groups, or `None` if no member responds.
    pub(super) elections: Option<u64>,
    /// Nodes that were killed or that exited.
    pub(super) kills: u64,
    /// The largest resident memory of a node.
    pub(super) peak_bytes: u64,
}

pub(super) struct Nodes<'a> {
    pub(super) cluster: Cluster,
    cgroups: &'a Cgroups,
    damage: Damage,
    /// The highest term of each group.
    terms: BTreeMap<u32, u64>,
}

impl<'a> Nodes<'a> {
    pub(super) async fn start(
        options: &Options,
        cgroups: &'a Cgroups,
        reference: &Reference,
    ) -> io::Result<Self> {
        // The stored batches almost fill the retention, so each step finds a similar state.
        let mut spec = reference_spec(reference)
            .setting("retention_count", "35000")
            .setting("retention_min", "10m")
            .setting("resume_window", "10m");
        // A node in a container derives this from its quota. Here the quota is set after the start.
        let threads = (options.cpu_percent / 100).max(1).to_string();
        spec.env.push(("TOKIO_WORKER_THREADS".to_owned(), threads));
        spec = spec.flag("--memory-limit", &options.memory_bytes.to_string());
        let mut nodes = Self {
            cluster: Cluster::prepare(&spec)?,
            cgroups,
            damage: Damage::default(),
            terms: BTreeMap::new(),
        };
        for index in 0..NODES {
            if index == GATEWAY {
                nodes.cluster.create().await?;
                nodes.cluster.wait_all_ready().await?;
                leaders::wait_spread(&nodes.cluster, SPREAD_WITHIN).await?;
            }
            nodes
                .cluster
                .start_as(index, &spec, &Role::of(&spec, index))?;
            nodes.confine(index)?;
        }
        nodes.cluster.wait_all_ready().await?;
        Ok(nodes)
    }

    /// Must directly follow the start, because a cgroup counts only later allocations.
    fn confine(&self, index: usize) -> io::Result<()> {
        let pid = self.cluster.nodes[index].pid();
        pid.map_or(Ok(()), |pid| self.cgroups.add(index, pid))
    }

    /// The index of the gateway, or of the member that leads the loaded namespace.
    pub(super) async fn target(&self, role: &str, namespace: &str) -> io::Result<usize> {
        if role == "gateway" {
            return Ok(GATEWAY);
        }
        self.cluster.leader_of(namespace).await
    }

    /// Watches the nodes until `work` is done.
    pub(super) async fn supervise<T>(&mut self, work: impl Future<Output = T>) -> io::Result<T> {
        tokio::pin!(work);
        loop {
            if let Ok(result) = timeout(SAMPLE_EVERY, &mut work).await {
                return Ok(result);
            }
            for index in 0..NODES {
                self.check(index).await?;
            }
        }
    }

    async fn check(&mut self, index: usize) -> io::Result<()> {
        let node = &mut self.cluster.nodes[index];
        let resident = node.pid().map_or(0, resident_bytes);
        self.damage.peak_bytes = self.damage.peak_bytes.max(resident);
        match node.wait_exit(Duration::ZERO).await? {
            Some(status) if status.signal() == Some(SIGKILL) => {}
            Some(status) => eprintln!("node {} ended with {status}:\n{}", index + 1, node.tail()),
            None if self.cgroups.must_kill(index, resident) => node.kill9()?,
            None => return Ok(()),
        }
        self.damage.kills += 1;
        node.restart()?;
        self.confine(index)
    }

    /// Returns the damage since the previous call.
    pub(super) async fn take_damage(&mut self) -> Damage {
        let statuses = join_all((0..MEMBERS).map(|index| self.cluster.status(index))).await;
        for group in statuses.iter().flatten().flat_map(|status| &status.groups) {
            let term = self.terms.entry(group.group).or_default();
            *self.damage.elections.get_or_insert(0) += group.term.saturating_sub(*term);
            *term = group.term.max(*term);
        }
        std::mem::take(&mut self.damage)
    }
}

impl Drop for Nodes<'_> {
    /// Kills the nodes, because a graceful shutdown takes seconds.
    fn drop(&mut self) {
        for node in &mut self.cluster.nodes {
            // The node's own drop reports a failure.
            let _killed = node.kill9();
        }
    }
}
