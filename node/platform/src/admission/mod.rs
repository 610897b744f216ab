//! Decides when new work may begin, so that running work finishes in time.
//!
//! - `gate`: bounds running work by the speed at which it finishes.
//! - `pacer`: spreads handshakes over time.
//! - `queue`: the requests that wait at a gate, and when they are rejected.
//! - `rate`: the recent speed of something.
//! - `turns`: keeps the scheduler's queue short.
//!
//! A node that begins all offered work finishes none of it in time. Expensive requests therefore
//! pass a *gate* before they run. Each namespace has a gate for batches of publishes and one for
//! history. Each node has one for handshakes.
//!
//! - **A gate admits as much work as has recently finished within 200 ms.** While the CPU has time
//!   to spare, it adds 2,048 events and the fastest round trips, so distance costs no throughput.
//! - **A batch keeps its place until it has an outcome**, even if its caller has left. It counts
//!   for the namespace of its first publish.
//! - **A handshake's cost is the client's first connects, joins and replays.** They begin later, so
//!   this gate also limits how fast its rate grows. It closes too while timers or the fan-out are
//!   over 50 ms late. Twenty handshakes per second always pass.
//! - **A rejected handshake gets 429.** After a 503, nginx would try each node, mark them all as
//!   failed, and so end the polling sessions. In a flood, a WebSocket handshake without TLS is
//!   rejected before the node sets up HTTP for its connection.
//!
//! A node keeps accepting connections that it will reject. Leaving them in the kernel's backlog
//! would cost less, but probes and the requests of polling clients would wait behind them.

mod gate;
mod pacer;
mod queue;
mod rate;
mod turns;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

pub use gate::{RunningWork, WorkGate};
use parking_lot::Mutex;
pub use turns::Turns;

use crate::memory::Pool;
use crate::outages::Outages;

/// The admission control of one node.
#[derive(Debug)]
pub struct AdmissionControl {
    /// Holds handshakes back until the node has served earlier new clients.
    pub handshakes: Arc<WorkGate>,
    /// Admits API requests with a batch of publishes.
    pub batches: NamespaceGates,
    /// Admits requests for history.
    pub history: NamespaceGates,
    /// Shares the CPU between incoming messages and all other tasks.
    pub turns: Arc<Turns>,
    /// The namespaces whose work keeps failing, for whatever reason.
    pub outages: Arc<Outages>,
}

impl AdmissionControl {
    /// The pools are those whose memory the waiting requests and handshakes occupy.
    pub(crate) fn new(requests: &Arc<Pool>, connections: &Arc<Pool>) -> Self {
        let gates = |name| NamespaceGates {
            name,
            pool: Arc::clone(requests),
            state: Mutex::default(),
        };
        Self {
            handshakes: WorkGate::for_handshakes(connections),
            batches: gates("batches"),
            history: gates("history"),
            turns: Arc::default(),
            outages: Arc::default(),
        }
    }
}

/// A gate for each namespace that has running or waiting work of one kind.
#[derive(Debug)]
pub struct NamespaceGates {
    name: &'static str,
    pool: Arc<Pool>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    gates: BTreeMap<String, Weak<WorkGate>>,
    /// The number of entries above which the unused ones are removed.
    prune_above: usize,
    last_rejected: Option<String>,
}

impl NamespaceGates {
    /// The label in metrics.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The namespace of the last rejected request.
    pub fn last_rejected(&self) -> Option<String> {
        self.state.lock().last_rejected.clone()
    }

    /// Like [`WorkGate::enter`], at the namespace's gate.
    pub async fn enter(&self, namespace: &str, units: usize) -> Option<RunningWork> {
        let work = self.gate_of(namespace).enter(units).await;
        if work.is_none() {
            self.note_rejection(namespace);
        }
        work
    }

    /// Rejects a request early, if [`Self::enter`] would reject it now.
    pub fn rejects(&self, namespace: &str) -> bool {
        let gate = self
            .state
            .lock()
            .gates
            .get(namespace)
            .and_then(Weak::upgrade);
        let rejects = gate.is_some_and(|gate| gate.rejects());
        if rejects {
            self.note_rejection(namespace);
        }
        rejects
    }

    fn note_rejection(&self, namespace: &str) {
        namespace.clone_into(self.state.lock().last_rejected.get_or_insert_default());
    }

    fn gate_of(&self, namespace: &str) -> Arc<WorkGate> {
        let state = &mut *self.state.lock();
        if let Some(gate) = state.gates.get(namespace).and_then(Weak::upgrade) {
            return gate;
        }
        if state.gates.len() > state.prune_above {
            state.gates.retain(|_, gate| gate.strong_count() > 0);
            state.prune_above = 2 * state.gates.len();
        }
        let gate = WorkGate::for_requests(self.name, &self.pool);
        state.gates.insert(namespace.into(), Arc::downgrade(&gate));
        gate
    }
}

#[cfg(test)]
mod tests;
