//! Scarce resources, and the load that exhausts them. Both are smaller than real ones, so that a
//! run stays cheap.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};

use super::generate::of;
use super::{Action, Load, NEWEST_FEATURE_LEVEL, Plan, Step, Who};

/// The largest request of a load. It is scaled down like the memory.
const REQUEST_BYTES_MAX: usize = 256 << 10;
const DISK_PAUSE_MS: u64 = 2_000;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scarcity {
    /// The hosts get these in turn.
    pub(crate) machines: Vec<Machine>,
    /// The bandwidth from one node to another.
    pub(crate) link_bytes_per_second: u64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Machine {
    pub(crate) memory_bytes: usize,
    pub(crate) disk_bytes_per_second: u64,
}

impl Machine {
    pub(crate) const AMPLE: Self = Self {
        memory_bytes: 2 << 30,
        disk_bytes_per_second: u64::MAX,
    };
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Traffic {
    pub(crate) event_bytes: usize,
    /// The events that a publisher sends before it waits for their outcomes.
    pub(crate) batch_events: usize,
    pub(crate) rooms_per_event: usize,
    pub(crate) namespaces: usize,
    /// The batches that a flood has in flight, or that resuming clients have missed.
    pub(crate) batches: usize,
    /// The slow readers of a flood, or the clients that resume.
    pub(crate) readers: usize,
}

impl Traffic {
    /// The approximate size of one event in a request.
    pub(crate) fn publish_bytes(&self) -> usize {
        self.event_bytes + 12 * self.rooms_per_event + 64
    }
}

/// Makes the resources of a plan scarce, and adds load. Half of the plans keep their other steps.
pub(super) fn add_to(mut plan: Plan) -> Plan {
    let rng = &mut StdRng::seed_from_u64(plan.seed ^ 0x6c6f_6164);
    let machines = (0..of(rng, &[1, 1, 3])).map(|_| Machine {
        memory_bytes: of(rng, &[32, 32, 48, 64]) << 20,
        disk_bytes_per_second: of(rng, &[1, 1, 4, 32]) << 20,
    });
    let setup = &mut plan.setup;
    setup.scarcity = Some(Scarcity {
        machines: machines.collect(),
        link_bytes_per_second: of(rng, &[2, 8, 64]) << 20,
    });
    setup.feature_level = NEWEST_FEATURE_LEVEL;
    setup.gateways = setup.gateways.max(of(rng, &[0, 1]));
    // The tiny limits of other seeds suit kilobytes of events, not megabytes.
    (setup.snapshots_eagerly, setup.strains_gateways) = (false, false);
    (setup.log_segment_bytes, setup.tcp_window_bytes) = (1 << 20, 128 << 10);
    setup.log_cache_bytes = of(rng, &[setup.log_cache_bytes, 64 << 20]);
    if rng.random() {
        plan.steps.clear();
    }
    let mut loads = Load::ALL.to_vec();
    for _ in 0..of(rng, &[1, 2, 2, 3]) {
        let load = loads.swap_remove(rng.random_range(0..loads.len()));
        // A load begins shortly before or after another step.
        let other = plan.steps.get(rng.random_range(0..plan.steps.len().max(1)));
        let at_ms = other.map_or(0, |it| it.at_ms) + rng.random_range(0..6_000);
        let is_pause = load == Load::DiskPause;
        plan.steps.push(Step {
            at_ms: at_ms.saturating_sub(3_000),
            after: None,
            action: Action::Load(load),
            who: Who::Any,
            for_ms: if is_pause {
                DISK_PAUSE_MS
            } else {
                rng.random_range(3_000..8_000)
            },
            traffic: (!is_pause).then(|| traffic(rng, load)),
        });
    }
    plan.steps.sort_by_key(|step| step.at_ms);
    plan
}

fn traffic(rng: &mut StdRng, load: Load) -> Traffic {
    let mut traffic = Traffic {
        event_bytes: of(rng, &[10, 100, 1_000, 10_000, 100_000]),
        batch_events: of(rng, &[1, 10, 100, 1_000]),
        rooms_per_event: of(rng, &[1, 1, 10, 100]),
        namespaces: of(rng, &[1, 1, 10, 100]),
        batches: of(rng, &[2, 16, 64]),
        readers: of(rng, &[0, 0, 5, 50]),
    };
    if load == Load::MassResume {
        (traffic.rooms_per_event, traffic.namespaces) = (1, 1);
        (traffic.batches, traffic.readers) = (of(rng, &[2, 8, 16]), of(rng, &[3, 30, 100, 300]));
    }
    traffic.batch_events = traffic
        .batch_events
        .min(REQUEST_BYTES_MAX / traffic.publish_bytes());
    traffic
}
