//! What the load, the bystanders and the checks of one run share.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::alerts::AlertJudge;
use roomcast_cluster_tests::procfs::cpu_times;
use roomcast_cluster_tests::reference::{NODES, Reference};

use super::client::Dialer;
use super::clock::Clock;
use super::ledger::Ledger;

/// Longer than any run.
pub(super) const TOKEN_LIFETIME: Duration = Duration::from_secs(3_600);
/// The most that docs/guides/sizing.md lets an event, a key or a room take, with the longest name.
const ADDITION_BYTES: u64 = 1_000;
/// The part of the memory limit from which the state may be full for events. The whole state has
/// about 30%.
const FULL_PERCENT: u64 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Check {
    Memory,
    Survival,
    Bystander,
    Cost,
    Restart,
    Durability,
    Unaccounted,
    Alerts,
}

/// A broken check.
#[derive(Debug, Clone)]
pub(super) struct Finding {
    pub(super) check: Check,
    pub(super) text: String,
    /// Whether noise could be the cause, so that a second run must confirm the finding.
    pub(super) is_timing: bool,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.check, self.text)
    }
}

pub(super) struct Site {
    pub(super) reference: Reference,
    /// The client ports, by the index of the node.
    pub(super) clients: Vec<SocketAddr>,
    pub(super) apis: Vec<SocketAddr>,
    pub(super) haproxy: Option<SocketAddr>,
    /// The memory limits, by the index of the node.
    pub(super) memory_bytes: [u64; NODES],
    pub(super) clock: Arc<Clock>,
    pub(super) ledger: Ledger,
    pub(super) alerts: AlertJudge,
    /// The additions to the state that the cluster has not rejected.
    pub(super) additions: AtomicU64,
    /// What the run is doing, for findings.
    pub(super) activity: Mutex<String>,
    pub(super) findings: Mutex<Vec<Finding>>,
}

impl Site {
    pub(super) fn dialer(&self) -> Dialer {
        Dialer::new(self.reference.credentials())
    }

    /// The CPU time of all nodes.
    pub(super) fn cpu_time(&self) -> Duration {
        cpu_times(&self.clock.pids.lock())
    }

    /// Whether the load has added enough for a full state.
    pub(super) fn may_be_full(&self) -> bool {
        self.additions.load(Relaxed) * ADDITION_BYTES >= self.memory_bytes[0] * FULL_PERCENT / 100
    }

    /// Keeps the first finding of each check, because later ones tend to be its consequences.
    pub(super) fn report(&self, check: Check, is_timing: bool, text: &str) {
        let mut findings = self.findings.lock();
        let is_covered = |known: &Finding| known.check == check && (is_timing || !known.is_timing);
        if !findings.iter().any(is_covered) {
            findings.push(Finding {
                check,
                text: format!("{text} {}", self.activity.lock()),
                is_timing,
            });
        }
    }
}
