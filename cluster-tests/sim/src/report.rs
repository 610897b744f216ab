//! Explains a failure, and sums up a search.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::outcome::Outcome;
use crate::plan::Plan;
use crate::probes::PROBES;
use crate::runner;

/// Drops steps for as long as the same promise still breaks.
fn minimise(mut plan: Plan, mut outcome: Outcome) -> (Plan, Outcome) {
    let promise = |outcome: &Outcome| outcome.violation.as_ref().map(|it| it.promise.clone());
    let mut size = plan.steps.len().div_ceil(2);
    while size > 0 {
        let candidates = (0..plan.steps.len()).step_by(size).map(|from| {
            let mut smaller = plan.clone();
            smaller.steps.drain(from..plan.steps.len().min(from + size));
            smaller
        });
        let mut found = None;
        runner::run_all(candidates, |smaller, result| {
            found = (promise(&result) == promise(&outcome)).then(|| (smaller.clone(), result));
            found.is_none()
        });
        match found {
            Some(smaller) => (plan, outcome) = smaller,
            None => size /= 2,
        }
    }
    (plan, outcome)
}

pub(crate) fn print_run(outcome: &Outcome) {
    outcome.timeline.iter().for_each(|line| println!("{line}"));
    if let Some(violation) = &outcome.violation {
        println!("BROKEN: {}: {}", violation.promise, violation.detail);
    }
}

/// Prints the minimised timeline of a failed run, and saves its plan. `command` repeats the run.
pub(crate) fn explain(plan: &Plan, outcome: Outcome, command: &str) -> std::io::Result<()> {
    let (smallest, outcome) = minimise(plan.clone(), outcome);
    println!(
        "{} of {} steps are enough:",
        smallest.steps.len(),
        plan.steps.len()
    );
    print_run(&outcome);
    let path = std::env::temp_dir().join(format!("roomcast-sim-{}.json", plan.seed));
    std::fs::write(&path, to_json(&smallest))?;
    println!("repeat the run:      {command}");
    println!("repeat these steps:  make sim PLAN={}", path.display());
    println!("add LOG=info to see the logs of the nodes");
    Ok(())
}

/// One line for the setup, and one for each step.
fn to_json(plan: &Plan) -> String {
    let json = serde_json::to_string(plan).expect("a plan is JSON");
    let json = json
        .replace("\"setup\"", "\n\"setup\"")
        .replace("\"steps\"", "\n\"steps\"");
    json.replace("{\"at_ms\"", "\n  {\"at_ms\"") + "\n"
}

pub(crate) struct Totals {
    began: Instant,
    runs: u64,
    simulated_ms: u64,
    faults: BTreeMap<String, u64>,
    /// The number of runs that reached each probe.
    probes: BTreeMap<String, u64>,
}

impl Totals {
    pub(crate) fn new() -> Self {
        Self {
            began: Instant::now(),
            runs: 0,
            simulated_ms: 0,
            faults: BTreeMap::new(),
            probes: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, outcome: &Outcome) {
        self.runs += 1;
        self.simulated_ms += outcome.simulated_ms;
        for (name, count) in &outcome.faults {
            *self.faults.entry(name.clone()).or_default() += count;
        }
        for name in outcome.probes.keys() {
            *self.probes.entry(name.clone()).or_default() += 1;
        }
    }

    pub(crate) fn has_reached(&self, probe: &str) -> bool {
        self.probes.contains_key(probe)
    }

    pub(crate) fn print(&self) {
        for (title, counts) in [
            ("faults and operations", &self.faults),
            ("seeds that reached each probe", &self.probes),
        ] {
            println!("{title}:");
            counts
                .iter()
                .for_each(|(name, count)| println!("{count:8}  {name}"));
        }
        for (name, _) in PROBES
            .iter()
            .filter(|(name, _)| !self.probes.contains_key(*name))
        {
            println!("never reached: {name}");
        }
        let (runs, hours) = (self.runs, self.simulated_ms as f64 / 3.6e6);
        let rate = runs as f64 * 60.0 / self.began.elapsed().as_secs_f64();
        println!("{runs} seeds, {hours:.1} simulated hours, {rate:.0} seeds per minute");
    }
}
