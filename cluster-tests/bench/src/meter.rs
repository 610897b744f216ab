//! Measures the CPU time of the servers, of this program and of other processes.

use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::process::NodeProcess;
use roomcast_cluster_tests::procfs::{cpu_times, resident_bytes, user_time_of_others};

/// Above this usage, the load generator limits the result.
const GENERATOR_CORES_MAX: f64 = 0.9;
/// Above this usage, other processes took CPU time that the servers needed.
const FOREIGN_CORES_MAX: f64 = 0.3;
/// The caveat for that case.
pub(crate) const DISTURBED: &str = "disturbed";

/// The CPU time of the nodes, of this program and of other processes since a starting point.
pub(crate) struct Meter {
    pids: Vec<u32>,
    started: Instant,
    nodes: Duration,
    own: Duration,
    others: Duration,
}

impl Meter {
    pub(crate) fn start(cluster: &Cluster) -> Self {
        Self::of(cluster.nodes.iter().filter_map(NodeProcess::pid).collect())
    }

    pub(crate) fn of(pids: Vec<u32>) -> Self {
        let (nodes, own) = (cpu_times(&pids), cpu_times(&[std::process::id()]));
        Self {
            others: user_time_of_others(&pids),
            pids,
            started: Instant::now(),
            nodes,
            own,
        }
    }

    /// Server CPU in seconds.
    pub(crate) fn server(&self) -> f64 {
        cpu_times(&self.pids)
            .saturating_sub(self.nodes)
            .as_secs_f64()
    }

    /// CPU of this program in seconds.
    pub(crate) fn own(&self) -> f64 {
        cpu_times(&[std::process::id()])
            .saturating_sub(self.own)
            .as_secs_f64()
    }

    /// Reasons why the results since the start may be unreliable.
    pub(crate) fn doubts(&self) -> Vec<&'static str> {
        // This program has one thread.
        let generator = self.own() / self.started.elapsed().as_secs_f64();
        let doubts = [
            (generator > GENERATOR_CORES_MAX, "generator bound"),
            (self.foreign() > FOREIGN_CORES_MAX, DISTURBED),
        ];
        let doubts = doubts.into_iter().filter(|(holds, _)| *holds);
        doubts.map(|(_, doubt)| doubt).collect()
    }

    /// The number of cores that other processes used in user mode.
    pub(crate) fn foreign(&self) -> f64 {
        let others = user_time_of_others(&self.pids).saturating_sub(self.others);
        others.div_duration_f64(self.started.elapsed())
    }

    /// Memory of the servers, in bytes.
    pub(crate) fn resident(&self) -> u64 {
        self.pids.iter().map(|pid| resident_bytes(*pid)).sum()
    }
}
