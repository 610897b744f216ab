//! Compares the critical alerts about clients with what clients experience, in both directions.
//!
//! The alerts are those of `/v1/problems`, which evaluates the same rules as Prometheus but without
//! their delays. The checks are therefore stricter than an operator's pager.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::Value;

/// The critical rules that claim that clients are affected.
const ABOUT_CLIENTS: [&str; 4] = [
    "NoQuorum",
    "NoNodeReady",
    "ConnectsFailing",
    "PublishesFailing",
];
/// An outage must raise an alert after this time. The rules need ten seconds of failures, and one
/// failure can take five.
pub const DETECTED_WITHIN: Duration = Duration::from_secs(20);
/// An alert that lasts this long must have a victim. Prometheus waits six times as long.
const FALSE_AFTER: Duration = Duration::from_secs(10);
/// An alert may outlast the last failure by the duration of its outage, for which this allows.
const LINGERS: Duration = Duration::from_secs(30);

/// The names of the critical rules about clients in a response of `/v1/problems`.
#[must_use]
pub fn critical(problems: &Value) -> BTreeSet<String> {
    let problems = problems["problems"].as_array().into_iter().flatten();
    let errors = problems.filter(|problem| problem["level"] == "error");
    let names = errors.filter_map(|problem| problem["name"].as_str());
    let names = names.filter(|name| ABOUT_CLIENTS.contains(name));
    names.map(str::to_owned).collect()
}

/// Collects alerts and outcomes over time, and judges them at the end.
#[derive(Debug, Default)]
pub struct AlertJudge {
    alerts: Mutex<Vec<(Instant, BTreeSet<String>)>>,
    /// For each witness, when its attempts ended and whether they succeeded.
    outcomes: Mutex<BTreeMap<String, Vec<(Instant, bool)>>>,
    /// The seconds in which other clients have failed. They can justify an alert, but demand none.
    other_failures: Mutex<Vec<Instant>>,
}

impl AlertJudge {
    /// Adds the result of [`critical`].
    pub fn saw(&self, alerts: BTreeSet<String>) {
        self.alerts.lock().push((Instant::now(), alerts));
    }

    /// Adds the outcome of a light client's attempt. Lasting failures demand an alert.
    pub fn witnessed(&self, witness: &str, has_succeeded: bool) {
        let mut outcomes = self.outcomes.lock();
        let own = outcomes.entry(witness.to_owned()).or_default();
        own.push((Instant::now(), has_succeeded));
    }

    /// Adds a failure of a client that may have exceeded its own share.
    pub fn other_failed(&self) {
        let mut failures = self.other_failures.lock();
        if failures.last().is_none_or(|at| at.elapsed().as_secs() > 0) {
            failures.push(Instant::now());
        }
    }

    /// The numbers of samples of the alerts, and of those that had a critical one.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        let alerts = self.alerts.lock();
        let raised = alerts.iter().filter(|(_, names)| !names.is_empty());
        (alerts.len(), raised.count())
    }

    /// Describes each missing and each false alert.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        let (alerts, outcomes) = (self.alerts.lock(), self.outcomes.lock());
        let mut faults = Vec::new();
        for (witness, attempts) in &*outcomes {
            for (start, end) in runs(attempts, |has_succeeded| !has_succeeded) {
                let due = start + DETECTED_WITHIN..end;
                let mut during = alerts.iter().filter(|(at, _)| due.contains(at)).peekable();
                if during.peek().is_some() && during.all(|(_, names)| names.is_empty()) {
                    let time = end - start;
                    faults.push(format!("{witness} failed for {time:.0?} without an alert"));
                }
            }
        }
        let failed = outcomes.values().flatten().filter(|(_, is_ok)| !is_ok);
        let mut failures = self.other_failures.lock().clone();
        failures.extend(failed.map(|(at, _)| *at));
        for name in ABOUT_CLIENTS {
            for (start, end) in runs(&alerts, |names| names.contains(name)) {
                let is_victim = |at: &Instant| *at <= end && start <= *at + LINGERS;
                if end - start >= FALSE_AFTER && !failures.iter().any(is_victim) {
                    let time = end - start;
                    faults.push(format!("{name} held for {time:.0?}, and no client failed"));
                }
            }
        }
        faults
    }
}

/// The first and last time of each sequence of samples for which `holds` is true.
fn runs<T>(samples: &[(Instant, T)], holds: impl Fn(&T) -> bool) -> Vec<(Instant, Instant)> {
    let runs = samples.split(|(_, sample)| !holds(sample));
    runs.filter_map(|run| Some((run.first()?.0, run.last()?.0)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is five seconds: `x` is a failure, `!` is an alert.
    fn faults(outcomes: &str, alerts: &str) -> usize {
        let (judge, start) = (AlertJudge::default(), Instant::now());
        let times = || (0..).map(|step| start + Duration::from_secs(5 * step));
        let outcomes = times().zip(outcomes.chars().map(|sign| sign != 'x'));
        (judge.outcomes.lock()).insert("a user".to_owned(), outcomes.collect());
        let names = |sign| BTreeSet::from_iter((sign == '!').then(|| "NoQuorum".to_owned()));
        *judge.alerts.lock() = times().zip(alerts.chars().map(names)).collect();
        judge.faults().len()
    }

    #[test]
    fn a_missing_alert_and_a_false_one_are_faults() {
        assert_eq!(faults(".xxxxxxx.", "........."), 1);
        assert_eq!(faults(".xxxxxxx.", "....!!!!."), 0);
        assert_eq!(faults(".xxx.xxx.", "........."), 0);
        assert_eq!(faults(".........", "...!!!..."), 1);
        assert_eq!(faults(".........", "...!!...."), 0);
        assert_eq!(faults("x..........", "........!!!"), 1);
    }
}
