//! Reports the figures of each offered load, and compares those of the highest with the aims.

use std::time::Duration;

use super::bystanders::Quiet;
use super::generator::Load;
use super::nodes::Damage;
use crate::report::Report;

const USEFUL_PERCENT_MIN: f64 = 80.0;
const QUIET_P99_MS_MAX: f64 = 1_000.0;
const RECOVERED_WITHIN: Duration = Duration::from_secs(5);
/// A step is doubtful if the generator offered less than this part of the intended load.
const OFFERED_MIN: f64 = 0.95;

/// One workload at one node.
pub(super) struct Curve {
    pub(super) workload: &'static str,
    pub(super) role: String,
    pub(super) capacity: f64,
    pub(super) steps: Vec<Step>,
}

/// One offered load.
pub(super) struct Step {
    pub(super) factor: u32,
    pub(super) load: Load,
    pub(super) damage: Damage,
    pub(super) quiet: Quiet,
    pub(super) recovery: Option<Duration>,
    /// The cores that all nodes and the generator used.
    pub(super) cores: [f64; 2],
    pub(super) doubts: Vec<&'static str>,
}

impl Curve {
    /// The highest useful throughput, including that of the closed loop.
    fn peak(&self) -> f64 {
        let useful = self.steps.iter().map(|step| step.load.useful);
        useful.fold(self.capacity, f64::max)
    }

    fn percent_of_peak(&self, step: &Step) -> f64 {
        100.0 * step.load.useful / self.peak()
    }

    pub(super) fn add_to(&self, report: &mut Report) {
        let table = format!("overload: {} at a {}", self.workload, self.role);
        for (step, number) in self.steps.iter().zip(1..) {
            let mut remarks = Vec::from_iter(step.doubts.iter().map(ToString::to_string));
            if step.load.offered < OFFERED_MIN * self.capacity * f64::from(step.factor) {
                remarks.push("load not reached".to_owned());
            }
            let errors = step.load.errors.iter();
            remarks.extend(errors.map(|(code, count)| format!("{code}: {count}")));
            if number == self.steps.len() {
                let missed = self.missed_aims(step).into_iter();
                remarks.extend(missed.map(|aim| format!("missed aim: {aim}")));
            }
            let row = format!("{}x", step.factor);
            report.add(&table, &row, &self.figures(step), remarks);
        }
    }

    fn figures(&self, step: &Step) -> [(&'static str, f64); 14] {
        let (load, damage, quiet) = (&step.load, &step.damage, &step.quiet);
        let elections = damage.elections.map_or(f64::NAN, |count| count as f64);
        let recovery = step.recovery.map_or(f64::NAN, |time| time.as_secs_f64());
        [
            ("capacity/s", self.capacity),
            ("offered/s", load.offered),
            ("times capacity", load.offered / self.capacity),
            ("useful/s", load.useful),
            ("% of peak", self.percent_of_peak(step)),
            ("elections", elections),
            ("kills", damage.kills as f64),
            ("peak MiB", (damage.peak_bytes >> 20) as f64),
            ("bystander disconnects", quiet.disconnects as f64),
            ("quiet p99 ms", quiet.p99_ms),
            ("quiet failures", quiet.failed as f64),
            ("normal after s", recovery),
            ("cores of nodes", step.cores[0]),
            ("cores of generator", step.cores[1]),
        ]
    }

    fn missed_aims(&self, step: &Step) -> Vec<&'static str> {
        let (damage, quiet) = (&step.damage, &step.quiet);
        let aims = [
            (
                "throughput",
                self.percent_of_peak(step) > USEFUL_PERCENT_MIN,
            ),
            ("elections", damage.elections == Some(0)),
            ("kills", damage.kills == 0),
            ("disconnects", quiet.disconnects == 0),
            (
                "quiet publishes",
                quiet.failed == 0 && quiet.p99_ms < QUIET_P99_MS_MAX,
            ),
            (
                "recovery",
                step.recovery.is_some_and(|time| time <= RECOVERED_WITHIN),
            ),
        ];
        let missed = aims.into_iter().filter(|(_, is_met)| !is_met);
        missed.map(|(aim, _)| aim).collect()
    }
}
