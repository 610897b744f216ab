//! Keeps former retention settings for a while, so that a change can be undone.
//!
//! When new settings retain less than the previous ones, the state keeps the previous ones for
//! `retention_grace`. All of these settings decide what is stored, and only the current ones decide
//! what readers see. An event that only former settings retain is extended and *hidden*. It stays
//! in its rooms and moves no gap bound, so an undo only removes its mark. An empty room can still
//! report a false gap, as after any change of the rules.
//!
//! - A room's readers start after its newest hidden event. A join replay starts there too, so a
//!   later join can replay restored events.
//! - Resumes ignore the mark. They deliver only what was addressed to the session, and a failed
//!   resume could not be undone.
//! - A period ends by log time, by a confirmation, or when the current settings retain at least as
//!   much. The events are then reviewed in slices.
//! - The size limits have no grace period, because they bound the memory. Former rules protect
//!   their hidden events from eviction. If the protected quarter is full, a hidden event is evicted
//!   instead of the event of a current rule.

use roomcast_proto::command;

use super::GroupState;
use crate::fair_queue::Capacity;
use crate::features::Feature;
use crate::format::{Reader, SnapshotError, Wire, Writer};
use crate::namespace::Namespace;
use crate::retention_policy::RetentionPolicy;
use crate::settings::Settings;

/// The most periods that run at once. A further one ends the oldest. Part of the format.
const PERIODS_MAX: usize = 16;

/// Settings that were replaced by settings that retain less.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Period {
    settings: Settings,
    /// The entry that replaced them, and its log time.
    index: u64,
    since_us: u64,
}

/// The running grace periods, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Periods(Vec<Period>);

/// A summary of a group's grace periods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GraceStatus {
    /// How many periods are running.
    pub periods: usize,
    /// The events that only former settings retain.
    pub hidden_events: u64,
    /// The log time at which the oldest period ends, in microseconds.
    pub ends_us: u64,
    /// The entry that began the oldest period.
    pub first_index: u64,
    /// The entry that began the newest period.
    pub last_index: u64,
}

/// What a change of the settings would do to the retained events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Removals {
    /// The visible events that would be too old.
    pub expired: u64,
    /// An estimate of the events that would be dropped permanently: those beyond the size
    /// limits, and the hidden ones whose grace period would end.
    pub evicted: u64,
    /// The hidden events that would be visible again.
    pub restored: u64,
    /// How long the expired events would stay stored, in milliseconds.
    pub grace_ms: u64,
}

impl Periods {
    pub(super) fn settings(&self) -> impl Iterator<Item = &Settings> {
        self.0.iter().map(|period| &period.settings)
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.count(self.0.len());
        for period in &self.0 {
            period.settings.put(out);
            out.int(period.index);
            out.int(period.since_us);
        }
    }

    pub(super) fn read(from: &mut Reader<'_>) -> Result<Self, SnapshotError> {
        let count = from.int_up_to(PERIODS_MAX as u64, "grace period")?;
        let periods = (0..count).map(|_| {
            Ok(Period {
                settings: Settings::get(from)?,
                index: from.counter()?,
                since_us: from.past_time()?,
            })
        });
        periods.collect::<Result<_, _>>().map(Self)
    }
}

impl GroupState {
    /// Begins and ends periods after the settings have replaced `former`.
    pub(super) fn update_grace(&mut self, mut former: Settings, end_through: u64) {
        if !self.features().has(Feature::Grace) {
            return;
        }
        // The current value decides the length of every period, and snapshots omit this one.
        former.retention_grace_ms = Settings::DEFAULT.retention_grace_ms;
        let periods = &mut self.grace.0;
        periods.retain(|period| period.index > end_through);
        periods.push(Period {
            settings: former,
            index: self.index,
            since_us: self.log_time_us,
        });
        periods.retain(|period| self.settings.retains_less_than(&period.settings));
        periods.drain(..periods.len().saturating_sub(PERIODS_MAX));
        self.end_due_periods();
    }

    /// Returns whether a period has ended. The namespaces must then be reconfigured.
    pub(super) fn end_due_periods(&mut self) -> bool {
        let before = self.grace.0.len();
        while self
            .grace_end_us()
            .is_some_and(|end| end <= self.log_time_us)
        {
            self.grace.0.remove(0);
        }
        self.grace.0.len() < before
    }

    /// Returns the log time at which the oldest period ends.
    pub(super) fn grace_end_us(&self) -> Option<u64> {
        Some(self.grace.0.first()?.since_us + self.settings.retention_grace_ms * 1000)
    }

    /// Returns `None` if no grace period is running. Otherwise it visits every namespace.
    #[doc(hidden)]
    #[must_use]
    pub fn grace(&self) -> Option<GraceStatus> {
        let hidden = self.namespaces.values().map(|it| it.hidden.event_count);
        Some(GraceStatus {
            ends_us: self.grace_end_us()?,
            first_index: self.grace.0.first()?.index,
            last_index: self.grace.0.last()?.index,
            periods: self.grace.0.len(),
            hidden_events: hidden.sum::<usize>() as u64,
        })
    }

    /// Predicts the effect of proposed settings at a log time. It visits every event of the
    /// affected namespaces.
    #[doc(hidden)]
    #[must_use]
    pub fn removals(&self, proposed: &command::Settings, now_us: u64) -> Removals {
        let settings = self.settings.clone().with(proposed);
        let settings = settings.limited_to(self.features());
        let mut removals = Removals::default();
        if self.features().has(Feature::Grace) {
            removals.grace_ms = settings.retention_grace_ms;
        }
        let mut next = self.clone();
        (next.settings, next.log_time_us) = (settings.clone(), now_us);
        next.update_grace(self.settings.clone(), 0);
        for namespace in self.namespaces.values() {
            removals.evicted += excess(namespace, settings.event_capacity());
            let policy = RetentionPolicy::of(&settings, &namespace.name);
            if policy == namespace.policy && next.grace == self.grace {
                continue;
            }
            let former = next.grace.settings();
            let former = Vec::from_iter(former.map(|it| RetentionPolicy::of(it, &namespace.name)));
            let acknowledged = self.acknowledged(&namespace.name);
            for event in namespace.events.iter().filter(|it| !it.is_deleted) {
                let is_kept =
                    |by| namespace.kept_until_us(by, event, acknowledged, now_us) > now_us;
                match (namespace.hidden.contains(event), is_kept(&policy)) {
                    (true, true) => removals.restored += 1,
                    (false, false) => removals.expired += u64::from(is_kept(&namespace.policy)),
                    (true, false) => removals.evicted += u64::from(!former.iter().any(is_kept)),
                    (false, true) => {}
                }
            }
        }
        removals
    }
}

/// Counts the events that do not fit, as if the oldest were evicted first.
fn excess(namespace: &Namespace, capacity: Capacity) -> u64 {
    let (mut count, mut bytes) = (namespace.events.len() as u64, namespace.events.bytes());
    let evicted = namespace.events.iter().take_while(|event| {
        let is_over = count > capacity.count || bytes > capacity.bytes;
        (count, bytes) = (count - 1, bytes - u64::from(event.bytes));
        is_over
    });
    evicted.filter(|event| !event.is_deleted).count() as u64
}
