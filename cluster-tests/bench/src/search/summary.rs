//! Counts the outcomes of operations and of seeds, and prints them at the end of a search.

use std::collections::BTreeMap;
use std::fmt;

use super::nodes::UNACCOUNTED;
use super::operations::{self, Operation};
use super::site::Check;

/// The different reasons for failures that are counted for one operation.
const REASONS_MAX: usize = 8;

#[derive(Default)]
struct Tally {
    started: u64,
    succeeded: u64,
    failures: BTreeMap<String, u64>,
}

impl Tally {
    fn fail(&mut self, reason: String, count: u64) {
        if self.failures.len() < REASONS_MAX || self.failures.contains_key(&reason) {
            *self.failures.entry(reason).or_default() += count;
        }
    }
}

/// By the name of the operation.
#[derive(Default)]
pub(super) struct Outcomes(BTreeMap<String, Tally>);

impl Outcomes {
    pub(super) fn start(&mut self, operation: &Operation) {
        self.0.entry(operation.to_string()).or_default().started += 1;
    }

    pub(super) fn end(&mut self, operation: &Operation, outcome: Result<(), String>) {
        let tally = self.0.entry(operation.to_string()).or_default();
        match outcome {
            Ok(()) => tally.succeeded += 1,
            Err(reason) => tally.fail(reason, 1),
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (name, more) in &other.0 {
            let tally = self.0.entry(name.clone()).or_default();
            tally.started += more.started;
            tally.succeeded += more.succeeded;
            for (reason, count) in &more.failures {
                tally.fail(reason.clone(), *count);
            }
        }
    }

    /// The valid operations that ran, but never succeeded.
    pub(super) fn futile(&self) -> Vec<String> {
        let valid = operations::all().filter(|operation| !operation.must_fail);
        let is_futile = |name: &String| self.0.get(name).is_some_and(|tally| tally.succeeded == 0);
        valid.map(Operation::to_string).filter(is_futile).collect()
    }

    /// Prints a line for each operation.
    pub(super) fn print(&self) {
        for (name, tally) in &self.0 {
            println!("  {name}: {tally}");
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} succeeded", self.succeeded, self.started)?;
        let mut failures = self.failures.iter();
        failures.try_for_each(|(reason, count)| write!(f, "; {count} x {reason}"))
    }
}

#[derive(Default)]
pub(super) struct Summary {
    pub(super) seeds: u64,
    pub(super) failed: Vec<(u64, Vec<Check>)>,
    /// Seeds whose cluster or load could not be started.
    pub(super) aborted: Vec<u64>,
    /// Seeds with a finding that a second run did not confirm.
    pub(super) unconfirmed: Vec<u64>,
    pub(super) disturbed: u64,
    pub(super) filled: u64,
    pub(super) incomplete: u64,
    pub(super) compared: u64,
    pub(super) intact_events: usize,
    pub(super) has_gauge: bool,
    pub(super) outcomes: Outcomes,
}

impl Summary {
    pub(super) fn has_passed(&self) -> bool {
        self.failed.is_empty() && self.aborted.is_empty()
    }

    pub(super) fn print(&self) {
        println!("\n{} of {} seeds failed.", self.failed.len(), self.seeds);
        for (seed, checks) in &self.failed {
            println!("  seed {seed}: {checks:?}");
        }
        println!(
            "{} filled the state, {} were compared with a tenth, and {} were disturbed. \
             {} events were read after restarts.",
            self.filled, self.compared, self.disturbed, self.intact_events
        );
        if self.incomplete > 0 {
            println!(
                "{} loads did not reach their size in time.",
                self.incomplete
            );
        }
        if !self.aborted.is_empty() {
            println!("These seeds could not run: {:?}", self.aborted);
        }
        if !self.unconfirmed.is_empty() {
            println!(
                "A second run did not confirm a finding of: {:?}",
                self.unconfirmed
            );
        }
        if !self.has_gauge {
            println!("The nodes have no gauge {UNACCOUNTED}, so it was not checked.");
        }
        let mut absent = Vec::new();
        for operation in operations::all() {
            let name = operation.to_string();
            match self.outcomes.0.get(&name) {
                None => absent.push(name),
                Some(tally) if (tally.succeeded == 0) == operation.must_fail => {}
                Some(tally) if operation.must_fail => println!("Not rejected: {name}: {tally}"),
                Some(tally) => println!("Never succeeded: {name}: {tally}"),
            }
        }
        match absent.len() {
            0 => {}
            1..=10 => println!("Never ran: {}", absent.join(", ")),
            count => println!("{count} operations never ran."),
        }
    }
}
