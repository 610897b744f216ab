//! Samples each node's resident memory and disk use, and checks that a long run ends flat.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::credentials::Endpoint;
use roomcast_cluster_tests::data_files;
use roomcast_cluster_tests::http::{self, metric};

use crate::Check;

/// Each resource with the MiB by which it may grow in addition to a tenth. The allocator keeps some
/// freed memory, and the log grows by whole files.
const RESOURCES: [(&str, u64); 2] = [("memory", 8), ("disk use", 32)];
const TABLE_ROWS: usize = 12;

/// The MiB of each resource, or `None` if the node did not respond.
type Sample = Option<[u64; 2]>;

/// The samples of a run.
pub(crate) struct Usage {
    /// The API address and the data directory of each index.
    nodes: Vec<(Endpoint, PathBuf)>,
    /// The time since the start, and a sample for each index.
    rows: Vec<(Duration, Vec<Sample>)>,
}

impl Usage {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        let node = |index: usize| (cluster.api(index), cluster.data_dir(index));
        Self {
            nodes: (0..cluster.addrs.len()).map(node).collect(),
            rows: Vec::new(),
        }
    }

    pub(crate) async fn sample(&mut self, elapsed: Duration) {
        let mut samples = Vec::new();
        for (api, directory) in &self.nodes {
            let response = http::get(api, "/metrics").await;
            let text = response.map(|answer| answer.body).unwrap_or_default();
            let memory = metric(&text, "roomcast_memory_bytes", &[]) as u64;
            let files = data_files::list(directory);
            let files = files.iter().filter_map(|path| path.metadata().ok());
            let disk: u64 = files.map(|file| file.blocks() * 512).sum();
            samples.push((memory > 0).then_some([memory >> 20, disk >> 20]));
        }
        self.rows.push((elapsed, samples));
    }

    pub(crate) fn print(&self) {
        println!("soak: memory/disk in MiB, nodes 1 to {}", self.nodes.len());
        let step = self.rows.len().div_ceil(TABLE_ROWS).max(1);
        for (elapsed, samples) in self.rows.chunks(step).filter_map(|rows| rows.last()) {
            print!("  {:>5} s", elapsed.as_secs());
            for sample in samples {
                let cell = sample.map(|[memory, disk]| format!("{memory}/{disk}"));
                print!("{:>10}", cell.as_deref().unwrap_or("-"));
            }
            println!();
        }
    }

    /// Compares the last two quarters of a long run. No process has restarted for at least ten
    /// minutes before them, so the log cache and the retention windows are full. A quarter writes
    /// about four log files, so a node that deletes none fails.
    pub(crate) fn check_flat(&self, nodes: &[usize], period: Duration, checks: &mut Vec<Check>) {
        for &node in nodes {
            for (resource, (name, allowance)) in RESOURCES.into_iter().enumerate() {
                let level = |from: Duration| self.level(node, resource, from, period / 4);
                let (before, after) = (level(period / 2), level(period * 3 / 4));
                let most = before + before / 10 + allowance;
                let what = format!(
                    "{name} of node {}: {before} MiB, then {after} MiB; at most {most} MiB is flat",
                    node + 1
                );
                println!("soak: {what}");
                // A gateway uses no disk, but every node must have samples of its memory.
                let passed = after <= most && (after > 0 || resource > 0);
                checks.push(Check { what, passed });
            }
        }
    }

    /// The 90th percentile, or 0 without samples. Use drops at each purge, so the peaks show the
    /// trend. The percentile ignores a single spike.
    fn level(&self, node: usize, resource: usize, from: Duration, length: Duration) -> u64 {
        let window = from..from + length;
        let rows = self.rows.iter().filter(|(at, _)| window.contains(at));
        let samples = rows.filter_map(|(_, samples)| samples[node]);
        let mut values = Vec::from_iter(samples.map(|sample| sample[resource]));
        values.sort_unstable();
        values.get(values.len() * 9 / 10).copied().unwrap_or(0)
    }
}
