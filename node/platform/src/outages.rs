//! Detects from the outcomes of requests that clients cannot be served, whatever the cause.
//!
//! An *outage* is a run of failures of one activity in one namespace, without a success between
//! them. Callers report only failures that are the server's or the application's fault. A rejection
//! that a client has earned, such as `forbidden` or `rate_limited`, is neither kind of outcome.
//!
//! All namespaces together also count as one, because each of many quiet namespaces may fail only
//! once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::limiter::User;

/// An election or a burst causes failures for a few seconds, which clients outlast by retrying.
const DURATION_MIN: Duration = Duration::from_secs(10);
/// Two failures could be two unrelated moments in a quiet namespace.
const FAILURES_MIN: u32 = 3;
/// A run is forgotten after this long without a failure.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// The namespaces per activity. Further ones count only as part of all namespaces.
const NAMESPACES_MAX: usize = 1024;

/// What a client was trying to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// Open a connection. It has no namespace yet.
    Handshake,
    /// Connect to a namespace.
    Connect,
    /// Store an event.
    Publish,
    /// Pass a client's event to a backend or a webhook.
    Call,
}

impl Activity {
    /// The value of the label `operation`.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Handshake => "handshake",
            Self::Connect => "connect",
            Self::Publish => "publish",
            Self::Call => "call",
        }
    }
}

/// Whom the cause of a failure affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Affects {
    /// Any client of the namespace would have failed.
    Everyone,
    /// The cause may be this user's own share or input. An outage needs a second user.
    User(User),
}

/// A current outage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// `None` for all namespaces together.
    pub namespace: Option<String>,
    /// The reason for the last failure, preferring one that affects everyone.
    pub reason: &'static str,
    /// The time between the first and the last failure.
    pub duration: Duration,
}

/// The outages of one node.
#[derive(Debug, Default)]
pub struct Outages {
    /// The runs of each [`Activity`].
    runs: Mutex<[Runs; 4]>,
    /// Whether there is any run. A success takes no lock otherwise.
    has_runs: AtomicBool,
}

impl Outages {
    /// Reports that a request has failed.
    pub fn failed(&self, activity: Activity, namespace: &str, who: Affects, reason: &'static str) {
        let mut runs = self.runs.lock();
        runs[activity as usize].fail(namespace, who, reason, Instant::now());
        self.has_runs.store(true, Relaxed);
    }

    /// Reports that a request has succeeded, which ends its namespace's outage.
    pub fn succeeded(&self, activity: Activity, namespace: &str) {
        if self.has_runs.load(Relaxed) {
            self.runs.lock()[activity as usize].succeed(namespace);
        }
    }

    /// Forgets all failures.
    pub fn clear(&self) {
        *self.runs.lock() = Default::default();
    }

    /// Returns an activity's outages. That of all namespaces is listed only if there is no other.
    #[must_use]
    pub fn current(&self, activity: Activity) -> Vec<Outage> {
        let mut runs = self.runs.lock();
        let found = runs[activity as usize].outages(Instant::now());
        let has_runs = !runs.iter().all(Runs::is_empty);
        self.has_runs.store(has_runs, Relaxed);
        found
    }
}

#[derive(Debug, Default)]
struct Runs {
    of_all: Option<Run>,
    by_namespace: BTreeMap<Box<str>, Run>,
}

/// Failures without a success between them.
#[derive(Debug)]
struct Run {
    first: Instant,
    last: Instant,
    failures: u32,
    affects: Affects,
    reason: &'static str,
    /// Whether `reason` affects everyone. One user's failure is then only a symptom of it.
    is_reason_general: bool,
}

impl Runs {
    fn is_empty(&self) -> bool {
        self.of_all.is_none() && self.by_namespace.is_empty()
    }

    fn fail(&mut self, namespace: &str, affects: Affects, reason: &'static str, now: Instant) {
        let new = || Run {
            first: now,
            last: now,
            failures: 0,
            affects,
            reason,
            is_reason_general: false,
        };
        self.of_all
            .get_or_insert_with(new)
            .add(affects, reason, now);
        if self.by_namespace.len() < NAMESPACES_MAX && !self.by_namespace.contains_key(namespace) {
            self.by_namespace.insert(namespace.into(), new());
        }
        if let Some(run) = self.by_namespace.get_mut(namespace) {
            run.add(affects, reason, now);
        }
    }

    fn succeed(&mut self, namespace: &str) {
        self.of_all = None;
        self.by_namespace.remove(namespace);
    }

    fn outages(&mut self, now: Instant) -> Vec<Outage> {
        let is_recent = |run: &Run| now.duration_since(run.last) < SILENCE_MAX;
        self.of_all.take_if(|run| !is_recent(run));
        self.by_namespace.retain(|_, run| is_recent(run));
        let runs = self.by_namespace.iter();
        let mut found: Vec<Outage> = runs
            .filter_map(|(name, run)| run.outage(Some(name), now))
            .collect();
        if found.is_empty() {
            found.extend(self.of_all.as_ref().and_then(|run| run.outage(None, now)));
        }
        found
    }
}

impl Run {
    fn add(&mut self, affects: Affects, reason: &'static str, now: Instant) {
        self.last = now;
        let is_general = affects == Affects::Everyone;
        if is_general || !self.is_reason_general {
            (self.reason, self.is_reason_general) = (reason, is_general);
        }
        self.failures = self.failures.saturating_add(1);
        if self.affects != affects {
            self.affects = Affects::Everyone;
        }
    }

    /// If the clients stop trying, no success can end an outage. It is then assumed to continue for
    /// as long as it has lasted, so that a short one raises no alert and a sparse one does.
    fn outage(&self, namespace: Option<&str>, now: Instant) -> Option<Outage> {
        let duration = self.last.duration_since(self.first);
        let is_outage = self.affects == Affects::Everyone
            && self.failures >= FAILURES_MIN
            && duration >= DURATION_MIN
            && now.duration_since(self.last) <= duration;
        is_outage.then(|| Outage {
            namespace: namespace.map(str::to_owned),
            reason: self.reason,
            duration,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replays steps such as `5 /a fails`, `5 /a ann` and `9 /a ok`, and names the outages at
    /// second `end`. Any other last word is the one user whom a failure affects.
    fn outages_after(steps: &str, end: u64) -> Vec<String> {
        let (start, mut runs) = (Instant::now(), Runs::default());
        for step in steps.split(", ") {
            let words: Vec<&str> = step.split(' ').collect();
            let now = start + Duration::from_secs(words[0].parse().unwrap());
            runs.outages(now);
            match words[2] {
                "ok" => runs.succeed(words[1]),
                "fails" => runs.fail(words[1], Affects::Everyone, "", now),
                user => runs.fail(words[1], Affects::User(User::new(user)), "", now),
            }
        }
        let found = runs.outages(start + Duration::from_secs(end)).into_iter();
        let name = |outage: Outage| outage.namespace.unwrap_or("all".to_owned());
        found.map(name).collect()
    }

    #[test]
    fn only_lasting_failures_without_a_success_are_an_outage() {
        for (steps, end, expected) in [
            ("0 /a fails, 5 /a fails, 10 /a fails", 10, "/a"),
            ("0 /a fails, 5 /a fails, 9 /a fails", 9, ""),
            ("0 /a fails, 60 /a fails", 60, ""),
            ("0 /a fails, 5 /a fails, 6 /a ok, 10 /a fails", 10, ""),
            ("0 /a fails, 5 /a fails, 6 /b ok, 10 /a fails", 10, "/a"),
            ("0 /a fails, 5 /b fails, 10 /c fails", 10, "all"),
            ("0 /a fails, 5 /b fails, 6 /d ok, 10 /c fails", 10, ""),
            ("0 /a fails, 5 /a fails, 400 /a fails", 400, ""),
        ] {
            assert_eq!(outages_after(steps, end).join(" "), expected, "{steps}");
        }
    }

    #[test]
    fn one_user_alone_cannot_cause_an_outage() {
        assert!(outages_after("0 /a ann, 5 /a ann, 10 /a ann", 10).is_empty());
        assert_eq!(outages_after("0 /a ann, 5 /a bo, 10 /a ann", 10), ["/a"]);
    }

    #[test]
    fn an_outage_without_attempts_ends_after_its_own_duration() {
        let short = "0 /a fails, 5 /a fails, 12 /a fails";
        assert_eq!(outages_after(short, 24), ["/a"]);
        assert!(outages_after(short, 25).is_empty());
        let sparse = "0 /a fails, 120 /a fails, 240 /a fails";
        assert_eq!(outages_after(sparse, 359), ["/a"]);
    }

    #[test]
    fn the_number_of_namespaces_is_bounded() {
        let (now, mut runs) = (Instant::now(), Runs::default());
        for number in 0..2 * NAMESPACES_MAX {
            runs.fail(&format!("/{number}"), Affects::Everyone, "", now);
        }
        assert_eq!(runs.by_namespace.len(), NAMESPACES_MAX);
        assert!(runs.outages(now + SILENCE_MAX).is_empty());
        assert!(runs.is_empty());
    }
}
