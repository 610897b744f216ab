//! Measures the node's memory, and follows the limit of its container.

use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster::Cluster;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::memory::{Backstop, allocator};
use roomcast_platform::shutdown::Tasks;
use roomcast_platform::{edge, metrics, process};
use roomcast_types::limits;
use roomcast_types::units::show_mebibytes;
use tokio::time::Instant;

use super::ClientAccess;

/// How often the container's limit is read and the gauges are updated. It is less than the
/// backstop's longest pause, so that each measurement of an idle node includes them.
const REFRESH_EVERY: Duration = Duration::from_millis(800);

/// Above this fraction of the limit, the allocator returns its free memory at once.
/// Below it, reusing that memory saves page faults. The sizing guide keeps a node below it.
const RELEASE_DIVISOR: u64 = 2;

static NEAR_LIMIT: LogThrottle = LogThrottle::new();

/// The current memory limits of a node and of its process.
#[derive(Debug)]
pub(super) struct MemoryLimits {
    /// The setting `memory_limit`.
    configured: Option<u64>,
    /// Whether an application has embedded the node, and may use further memory.
    shares_process: bool,
    /// The last two readings of the container's limit. The lower one applies, because a reading is
    /// too high if one of its files could not be opened.
    container: [u64; 2],
}

impl MemoryLimits {
    pub(super) fn new(configured: Option<u64>, shares_process: bool) -> Self {
        Self {
            configured,
            shares_process,
            container: [read_container(); 2],
        }
    }

    /// The bytes that the node divides.
    pub(super) fn of_node(&self) -> u64 {
        node_limit(self.configured, self.of_container())
    }

    /// The bytes that the resident memory must stay below, while the kernel holds `socket_bytes`
    /// for the container's connections.
    fn of_process(&self, socket_bytes: u64) -> u64 {
        let available = self.of_container().saturating_sub(socket_bytes);
        if self.shares_process {
            return available;
        }
        self.of_node().min(available)
    }

    fn of_container(&self) -> u64 {
        self.container[0].min(self.container[1])
    }

    /// Records a reading, unless no file could be read.
    fn record(&mut self, container: u64) {
        if container != u64::MAX {
            self.container = [self.container[1], container];
        }
    }
}

/// Returns the bytes that a node divides, given `memory_limit` and the container's limit.
///
/// The setting cannot exceed the container's limit, or a resize would leave the state free to
/// outgrow the container. It is never lowered below its own minimum.
pub(crate) fn node_limit(configured: Option<u64>, container: u64) -> u64 {
    let available = container.max(limits::MEMORY_LIMIT_MIN);
    configured.map_or(container, |configured| configured.min(available))
}

fn read_container() -> u64 {
    if edge::is_simulated() {
        return edge::tuned("memory_limit", 0);
    }
    process::memory_max_bytes()
}

/// Starts the task that adjusts the backstop and the limit until the node stops.
pub(super) fn start(
    limits: MemoryLimits,
    cluster: &Arc<Cluster>,
    clients: Arc<ClientAccess>,
    tasks: &Tasks,
) {
    let watching = run(limits, Arc::clone(cluster), clients);
    tasks.spawn(tasks.token().run_until_cancelled_owned(watching));
}

async fn run(mut limits: MemoryLimits, cluster: Arc<Cluster>, clients: Arc<ClientAccess>) {
    let mut backstop = Backstop::new(cluster.memory());
    let (mut resident, mut socket_bytes) = (0, 0);
    let mut refresh_due = Instant::now();
    loop {
        resident = process::current_memory_bytes().unwrap_or(resident);
        let is_short = resident > limits.of_process(socket_bytes) / RELEASE_DIVISOR;
        allocator::report(is_short);
        if is_short {
            resident = process::current_memory_bytes().unwrap_or(resident);
        }
        if Instant::now() >= refresh_due {
            refresh_due = Instant::now() + REFRESH_EVERY;
            limits.record(read_container());
            socket_bytes = process::socket_buffer_bytes();
            divide(limits.of_node(), &cluster, &clients);
            report(&cluster, resident, backstop.reserved_bytes());
        }
        let pause = backstop.adjust(resident, limits.of_process(socket_bytes));
        roomcast_platform::probe!("backstop reserved memory", backstop.reserved_bytes() > 0);
        cluster.consensus().cadence().sleep(pause).await;
    }
}

/// Divides the limit again if it has changed.
fn divide(limit: u64, cluster: &Cluster, clients: &ClientAccess) {
    let before = cluster.memory().limit() as u64;
    if limit != before {
        cluster.set_memory_limit(limit);
        clients.fit_cache_to(limit);
        let [before, limit] = [before, limit].map(show_mebibytes);
        tracing::info!(before, limit, "the container's memory limit has changed");
    }
    metrics::memory_max_bytes().set(limit as f64);
}

/// `reserved` is the backstop's part of the pools, which holds no memory.
fn report(cluster: &Cluster, resident: u64, reserved: usize) {
    let accounted = cluster.accounted_bytes() - reserved + limits::MEMORY_BASE_BYTES;
    metrics::memory_unaccounted_bytes().set(resident.saturating_sub(accounted as u64) as f64);
    metrics::memory_backstop_bytes().set(reserved as f64);
    if reserved > 0 {
        NEAR_LIMIT.count("", |_, _| {
            tracing::warn!(
                resident = show_mebibytes(process::memory_bytes()),
                "this process has been near its memory limit, so the node has admitted less work"
            );
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(configured: Option<u64>, shares_process: bool) -> MemoryLimits {
        MemoryLimits {
            configured,
            shares_process,
            container: [1000; 2],
        }
    }

    #[test]
    fn the_memory_of_an_embedding_application_counts_only_against_the_container() {
        for (configured, shares_process, node, process) in [
            (None, false, 1000, 1000),
            (None, true, 1000, 1000),
            (Some(400), false, 400, 400),
            (Some(400), true, 400, 1000),
            (Some(2000), false, 2000, 1000),
        ] {
            let limits = limits(configured, shares_process);
            assert_eq!((limits.of_node(), limits.of_process(0)), (node, process));
        }
    }

    #[test]
    fn a_configured_limit_applies_only_while_the_container_has_that_much() {
        let applied = [4096, 512, 64].map(|mib| node_limit(Some(2048 << 20), mib << 20) >> 20);
        assert_eq!(applied, [2048, 512, 128]);
    }

    #[test]
    fn socket_buffers_count_only_against_the_container() {
        let of_process = |configured, bytes| limits(configured, false).of_process(bytes);
        assert_eq!(of_process(None, 300), 700);
        assert_eq!(of_process(Some(400), 300), 400);
        assert_eq!(of_process(Some(400), 2000), 0);
    }

    #[test]
    fn a_limit_falls_at_once_and_rises_only_after_a_second_reading() {
        let mut limits = limits(None, false);
        let readings = [500, 9000, 500, u64::MAX, u64::MAX, 2000, 2000];
        let applied = readings.map(|reading| {
            limits.record(reading);
            limits.of_node()
        });
        assert_eq!(applied, [500, 500, 500, 500, 500, 500, 2000]);
    }
}
