//! Prints the results as Markdown tables, and compares them with the aims.

use std::time::Duration;

use super::RECOVERY_MAX;
use super::bystanders::Quiet;
use super::generator::Load;
use super::nodes::Damage;

const USEFUL_PERCENT_MIN: f64 = 80.0;
const QUIET_P99_MS_MAX: f64 = 1_000.0;
const RECOVERED_WITHIN: Duration = Duration::from_secs(5);
/// A step is doubtful if the generator offered less than this part of the intended load.
const OFFERED_MIN: f64 = 0.95;

pub(super) const HEADER: &str = "\
    | workload | at | offered/s | useful/s (of peak) | elections | kills | peak MiB \
    | bystander disconnects | quiet p99 ms (failed) | normal after s | cores: nodes, generator \
    | errors |\n|---|---|---|---|---|---|---|---|---|---|---|---|";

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

    pub(super) fn print_rows(&self) {
        for step in &self.steps {
            let (load, damage, quiet) = (&step.load, &step.damage, &step.quiet);
            let errors = load.errors.iter().map(|(code, n)| format!("{code}: {n}"));
            let cells = [
                self.workload.to_owned(),
                self.role.clone(),
                format!("{:.0} ({:.1}x)", load.offered, load.offered / self.capacity),
                format!("{:.0} ({:.0}%)", load.useful, self.percent_of_peak(step)),
                damage.elections.map_or("?".to_owned(), |n| n.to_string()),
                damage.kills.to_string(),
                (damage.peak_bytes >> 20).to_string(),
                quiet.disconnects.to_string(),
                format!("{:.0} ({})", quiet.p99_ms, quiet.failed),
                match step.recovery {
                    Some(time) => format!("{:.1}", time.as_secs_f64()),
                    None => format!("over {}", RECOVERY_MAX.as_secs()),
                },
                format!("{:.2}, {:.2}", step.cores[0], step.cores[1]),
                list(errors.collect()),
            ];
            println!("| {} |", cells.join(" | "));
        }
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

pub(super) fn print_aims(curves: &[Curve]) {
    println!("\n| workload | at | capacity/s | aims missed at the highest load | doubts |");
    println!("|---|---|---|---|---|");
    for curve in curves {
        let Some(step) = curve.steps.last() else {
            continue;
        };
        let mut doubts = step.doubts.clone();
        if step.load.offered < OFFERED_MIN * curve.capacity * f64::from(step.factor) {
            doubts.push("load not reached");
        }
        let (missed, doubts) = (list(curve.missed_aims(step)), list(doubts));
        let (workload, role, capacity) = (curve.workload, &curve.role, curve.capacity);
        println!("| {workload} | {role} | {capacity:.0} | {missed} | {doubts} |");
    }
}

fn list(items: Vec<impl std::borrow::Borrow<str>>) -> String {
    match items.is_empty() {
        true => "none".to_owned(),
        false => items.join(", "),
    }
}
