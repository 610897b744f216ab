//! Runs the reference deployment under a memory cap, and watches its processes from outside.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::cluster::{Cluster, Role};
use roomcast_cluster_tests::http::metric;
use roomcast_cluster_tests::load_balancer::LoadBalancer;
use roomcast_cluster_tests::process::NodeProcess;
use roomcast_cluster_tests::procfs::peak_resident_bytes;
use roomcast_cluster_tests::reference::{Additions, GATEWAY, NODES, Reference};
use tokio::time::{sleep, timeout};

use super::client::Http;
use super::clock::Clock;
use super::plan::{Entry, Plan};
use super::site::{Check, Site};
use crate::options::is_on;
use crate::overload::cgroups::Cgroups;

/// The gauge of the resident memory that no pool and no state accounts for.
pub(super) const UNACCOUNTED: &str = "roomcast_memory_unaccounted_bytes";
const SAMPLE_EVERY: Duration = Duration::from_millis(50);
/// The gauge of one node is read this often.
const SCRAPE_EVERY: Duration = Duration::from_millis(250);
/// Includes loading a full state, and replaying the Raft log of the heaviest plan.
const READY_WITHIN: Duration = Duration::from_secs(60);
const SIGKILL: i32 = 9;

/// The resident memory that has come nearest to its node's limit.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Peak {
    pub(super) bytes: u64,
    pub(super) limit: u64,
}

impl Peak {
    fn note(&mut self, bytes: u64, limit: u64) {
        if bytes * self.limit >= self.bytes * limit {
            *self = Self { bytes, limit };
        }
    }
}

pub(super) struct Nodes {
    pub(super) site: Arc<Site>,
    pub(super) peak: Peak,
    /// The largest resident memory of each running process.
    peaks: [u64; NODES],
    _haproxy: Option<LoadBalancer>,
    cluster: Cluster,
    /// Follows the cluster, because only an empty cgroup can be removed.
    pub(super) cgroups: Cgroups,
}

impl Nodes {
    pub(super) async fn start(plan: &Plan) -> io::Result<Self> {
        let reference = Reference::create(&Additions {
            policy: "'team:{teams}' = 'joined'\n'chat*' = { allow = 'publish', except = true }"
                .to_owned(),
        })?;
        let memory_bytes = std::array::from_fn(|index| plan.memory_bytes(index));
        let mut spec = (reference.spec()).env("TOKIO_WORKER_THREADS", &plan.threads.to_string());
        spec.is_bound = true;
        if plan.has_write_interval {
            spec = spec.flag("--write-interval", "20ms");
        }
        if let Some(count) = plan.retention_count {
            spec = spec.setting("retention_count", &count.to_string());
        }
        for (index, bytes) in memory_bytes.iter().enumerate() {
            spec = spec.node_flag(index, "--memory-limit", &bytes.to_string());
        }
        let cgroups = Cgroups::create(memory_bytes, None);
        let mut cluster = Cluster::prepare(&spec)?;
        let clock = Clock::start()?;
        for index in 0..NODES {
            if index == GATEWAY {
                cluster.create().await?;
                wait_ready(&cluster, &clock).await?;
            }
            cluster.start_as(index, &spec, &Role::of(&spec, index))?;
            confine(&cluster, index, &cgroups, &clock)?;
        }
        wait_ready(&cluster, &clock).await?;
        let haproxy = match plan.entry {
            Entry::Haproxy => Some(reference.haproxy(&cluster).await?),
            _ => None,
        };
        let site = Site {
            reference,
            clients: cluster.clients(),
            apis: cluster.addrs.iter().map(|addrs| addrs.api).collect(),
            haproxy: haproxy.as_ref().map(|haproxy| haproxy.addr),
            memory_bytes,
            clock,
            ledger: Default::default(),
            alerts: Default::default(),
            additions: Default::default(),
            activity: Mutex::new("before the load".to_owned()),
            findings: Mutex::default(),
        };
        Ok(Self {
            site: Arc::new(site),
            peak: Peak::default(),
            peaks: [0; NODES],
            _haproxy: haproxy,
            cluster,
            cgroups,
        })
    }

    /// Watches the nodes until `work` is done. Returns `None` as soon as a node has died.
    pub(super) async fn supervise<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> io::Result<Option<T>> {
        tokio::pin!(work);
        loop {
            let result = timeout(SAMPLE_EVERY, &mut work).await;
            if !self.are_alive(Check::Survival).await? {
                return Ok(None);
            } else if let Ok(result) = result {
                return Ok(Some(result));
            }
        }
    }

    /// Checks the memory of each node. An exit breaks `check`, unless memory was its cause.
    async fn are_alive(&mut self, check: Check) -> io::Result<bool> {
        let site = &self.site;
        for (index, node) in self.cluster.nodes.iter_mut().enumerate() {
            let (name, limit) = (name_of(index), site.memory_bytes[index]);
            let peak = self.peaks[index].max(node.pid().map_or(0, peak_resident_bytes));
            self.peaks[index] = peak;
            self.peak.note(peak, limit);
            let usage = format!("{} of {} MiB", peak >> 20, limit >> 20);
            if peak > limit {
                site.report(Check::Memory, false, &format!("{name} reached {usage}"));
            }
            if self.cgroups.must_kill(index, peak) {
                node.kill9()?;
                return Ok(false);
            }
            let Some(status) = node.wait_exit(Duration::ZERO).await? else {
                continue;
            };
            if status.signal() == Some(SIGKILL) {
                let text = format!("the kernel killed {name}, which was last seen at {usage}");
                let is_restart = check == Check::Restart;
                site.report(if is_restart { check } else { Check::Memory }, false, &text);
            } else {
                let text = format!("{name} ended with {status} ({})", last_words(node));
                site.report(check, false, &text);
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// Kills all nodes, and starts them again. Returns whether all became ready.
    pub(super) async fn restart(&mut self) -> io::Result<bool> {
        "in the restart".clone_into(&mut self.site.activity.lock());
        for node in &mut self.cluster.nodes {
            node.kill9()?;
        }
        self.peaks = [0; NODES];
        let clock = Arc::clone(&self.site.clock);
        for index in 0..NODES {
            self.cluster.nodes[index].restart()?;
            confine(&self.cluster, index, &self.cgroups, &clock)?;
        }
        let deadline = clock.now() + READY_WITHIN;
        for index in 0..NODES {
            while (self.cluster.wait_ready_within(index, SAMPLE_EVERY).await).is_err() {
                if !self.are_alive(Check::Restart).await? {
                    return Ok(false);
                } else if clock.now() > deadline {
                    let (name, words) = (name_of(index), last_words(&self.cluster.nodes[index]));
                    let text = format!("{name} is not ready after {READY_WITHIN:?} ({words})");
                    self.site.report(Check::Restart, false, &text);
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

impl Drop for Nodes {
    /// Kills the nodes, because a graceful shutdown takes seconds.
    fn drop(&mut self) {
        for node in &mut self.cluster.nodes {
            // The node's own drop reports a failure.
            let _killed = node.kill9();
        }
    }
}

pub(super) fn name_of(index: usize) -> String {
    match index {
        GATEWAY => "the gateway".to_owned(),
        _ => format!("node {}", index + 1),
    }
}

fn last_words(node: &NodeProcess) -> String {
    let tail = node.tail();
    let mut lines = tail.lines().rev().filter(|line| !line.is_empty());
    let panic = lines.clone().find(|line| line.contains("panicked"));
    panic
        .or_else(|| lines.next())
        .unwrap_or_default()
        .to_owned()
}

/// Must directly follow the start, because a cgroup counts only later allocations.
fn confine(cluster: &Cluster, index: usize, cgroups: &Cgroups, clock: &Clock) -> io::Result<()> {
    *clock.pids.lock() = cluster.nodes.iter().filter_map(NodeProcess::pid).collect();
    let pid = cluster.nodes[index].pid();
    pid.map_or(Ok(()), |pid| cgroups.add(index, pid))
}

async fn wait_ready(cluster: &Cluster, clock: &Clock) -> io::Result<()> {
    let deadline = clock.now() + READY_WITHIN;
    for index in cluster.running() {
        while let Err(error) = cluster.wait_ready_within(index, SAMPLE_EVERY).await {
            if cluster.nodes[index].has_ended() || clock.now() > deadline {
                return Err(error);
            }
        }
    }
    Ok(())
}

/// Lists the parts of a node's memory in MiB.
fn memory_gauges(metrics: &str) -> String {
    let part = |line: &str| {
        let (gauge, value) = line.split_once(' ')?;
        let name = match gauge.strip_prefix("roomcast_resource_bytes") {
            Some(labels) => labels.split('"').nth(1)?,
            None => (gauge.strip_prefix("roomcast_memory_")?).strip_suffix("_bytes")?,
        };
        let mib = value.parse::<f64>().ok()? / f64::from(1 << 20);
        (mib >= 0.1).then(|| format!("{name} {mib:.1}"))
    };
    let mut parts = Vec::from_iter(metrics.lines().filter_map(part));
    parts.sort_unstable();
    parts.join(", ")
}

/// Reads the gauge of each node in turn, and keeps its largest value. Never returns.
///
/// The check excludes the memory of connections that have closed. Their small allocations share
/// pages with lasting ones, so the allocator can only reuse that memory.
pub(super) async fn watch_unaccounted(site: &Site, largest: &mut Option<u64>) {
    let (mut connections, mut open_peaks) = ([const { None }; NODES], [0; NODES]);
    for index in (0..NODES).cycle() {
        sleep(SCRAPE_EVERY).await;
        let scrape = async {
            let mut http = match connections[index].take() {
                Some(http) => http,
                None => Http::to_api(&site.dialer(), site.apis[index]).await?,
            };
            let (_, metrics) = http.fetch("/metrics", None, usize::MAX).await?;
            connections[index] = Some(http);
            io::Result::Ok(metrics)
        };
        let Ok(Ok(metrics)) = timeout(8 * SCRAPE_EVERY, scrape).await else {
            continue;
        };
        if is_on("TRACE") {
            let (name, activity) = (name_of(index), site.activity.lock());
            println!("  {activity}, {name} has {}", memory_gauges(&metrics));
        }
        let Some(line) = metrics.lines().find(|line| line.starts_with(UNACCOUNTED)) else {
            continue;
        };
        let bytes = metric(line, UNACCOUNTED, &[]) as u64;
        *largest = Some(bytes).max(*largest);
        let open = metric(&metrics, "roomcast_resource_bytes", &[r#""connections""#]) as u64;
        open_peaks[index] = open_peaks[index].max(open);
        if bytes > site.memory_bytes[index] / 3 + (open_peaks[index] - open) {
            let (name, mib, limit) = (name_of(index), bytes >> 20, site.memory_bytes[index] >> 20);
            let text = format!("{name} has {mib} of {limit} MiB that no pool accounts for");
            site.report(Check::Unaccounted, false, &text);
        }
    }
}
