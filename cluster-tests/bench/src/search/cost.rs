//! Compares the CPU time of each phase with that of the same phase at a tenth of the size.

use super::plan::Plan;
use super::site::{Check, Finding};
use super::sizes::Dimension;

/// The allowance for noise, and for structures whose cost per item grows logarithmically. A
/// quadratic cost would need a factor of ten.
const NOISE_FACTOR: f64 = 2.0;
/// A phase may always take this many more CPU seconds, for example for a snapshot or an election.
const NOISE_SECONDS: f64 = 0.3;
/// The smaller phase counts as at least this many CPU seconds.
const RESOLUTION_SECONDS: f64 = 0.01;
/// The uncertainty of the idle cost.
const IDLE_ERROR: f64 = 0.3;

/// The CPU seconds of all nodes during a phase.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cost {
    pub(super) total: f64,
    /// The part that the nodes and the bystanders would have used without the load.
    pub(super) idle: f64,
    /// What the load has sent and received.
    pub(super) bytes: u64,
}

impl Cost {
    pub(super) fn net(&self) -> f64 {
        (self.total - self.idle).max(0.0)
    }

    /// The CPU seconds that this phase may take. It may grow like its bytes, or tenfold if that is
    /// more. Event streams only receive, so further ones may cost only what they receive.
    pub(super) fn allowed(&self, tenth: &Self, scaled: Dimension) -> f64 {
        let by_size = if scaled == Dimension::Streams {
            1.0
        } else {
            10.0
        };
        let by_bytes = self.bytes as f64 / tenth.bytes.max(1) as f64;
        let base = (tenth.net() + IDLE_ERROR * tenth.idle).max(RESOLUTION_SECONDS);
        NOISE_FACTOR * by_bytes.max(by_size) * base + IDLE_ERROR * self.idle + NOISE_SECONDS
    }
}

/// Finds the phase that exceeds its allowance the most.
pub(super) fn judge(plan: &Plan, full: &[Cost], tenth: &[Cost]) -> Option<Finding> {
    let scaled = plan.scaled?;
    let excess = |index: &usize| full[*index].net() / full[*index].allowed(&tenth[*index], scaled);
    let phases = (0..full.len().min(tenth.len())).filter(|index| excess(index) > 1.0);
    let index = phases.max_by(|one, other| excess(one).total_cmp(&excess(other)))?;
    let [large, small] = [full[index], tenth[index]].map(|cost| {
        format!(
            "{:.2} CPU seconds for {} kB",
            cost.net(),
            cost.bytes / 1_000
        )
    });
    let (number, allowed) = (index + 1, full[index].allowed(&tenth[index], scaled));
    Some(Finding {
        check: Check::Cost,
        text: format!(
            "phase {number} took {large}, but {small} with a tenth of the {scaled}; \
             expected at most {allowed:.2} seconds"
        ),
        is_timing: true,
    })
}
