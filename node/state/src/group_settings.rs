//! The settings of one group: the current ones, the former ones, and the memory limit.
//!
//! # Grace periods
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

use std::ops::Deref;

use roomcast_proto::command::{self, MemoryLimit};

use crate::format::{Decoded, ValueReader, ValueWriter, Wire, wire_struct};
use crate::invariant::{Checked, ensure};
use crate::log::LogHead;
use crate::old_rules::OldRule;

use crate::settings::{RoomRules, Settings, read_grace_ms, read_settings, write_settings};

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

/// It dereferences to the current settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupSettings {
    current: Settings,

    /// The running grace periods, oldest first.
    periods: Vec<Period>,
    /// The limit that a leader has last written.
    memory_limit: Option<MemoryLimit>,
}

impl Deref for GroupSettings {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.current
    }
}

impl GroupSettings {
    pub(crate) fn new(current: Settings) -> Self {
        Self {
            current,
            periods: Vec::new(),
            memory_limit: None,
        }
    }

    /// Iterates over the settings of the running grace periods.
    pub(crate) fn former(&self) -> impl Iterator<Item = &Settings> {
        self.periods.iter().map(|period| &period.settings)
    }

    pub(crate) fn memory_limit(&self) -> Option<MemoryLimit> {
        self.memory_limit
    }

    pub(crate) fn set_memory_limit(&mut self, limit: Option<MemoryLimit>) {
        self.memory_limit = limit;
    }

    /// Returns the settings that a proposal would put into effect.
    pub(crate) fn merged(&self, proposed: &command::Settings) -> Settings {
        self.current.clone().with(proposed)
    }

    /// Puts settings into effect in the log's last entry, at a log time. It begins a grace period
    /// if they retain less, and ends the periods that began up to the entry `end_through`.
    pub(crate) fn replace(
        &mut self,
        settings: Settings,
        end_through: u64,
        log: &LogHead,
        now_us: u64,
    ) {
        let mut former = std::mem::replace(&mut self.current, settings);
        if log.replays(OldRule::NoGracePeriods) {
            return;
        }
        // The current value decides the length of every period, and snapshots omit this one.
        former.retention_grace_ms = Settings::DEFAULT.retention_grace_ms;
        let periods = &mut self.periods;
        periods.retain(|period| period.index > end_through);
        periods.push(Period {
            settings: former,
            index: log.index(),
            since_us: now_us,
        });
        periods.retain(|period| self.current.retains_less_than(&period.settings));
        periods.drain(..periods.len().saturating_sub(PERIODS_MAX));
        self.end_due_periods(now_us);
    }

    /// Puts settings into effect in a group that has no events.
    pub(crate) fn replace_without_grace(&mut self, settings: Settings) {
        self.current = settings;
        self.periods.clear();
    }

    /// Returns whether a period has ended. The namespaces must then be reconfigured.
    pub(crate) fn end_due_periods(&mut self, now_us: u64) -> bool {
        let before = self.periods.len();
        while self.grace_end_us().is_some_and(|end_us| end_us <= now_us) {
            self.periods.remove(0);
        }
        self.periods.len() < before
    }

    /// Returns the log time at which the oldest period ends.
    pub(crate) fn grace_end_us(&self) -> Option<u64> {
        Some(self.periods.first()?.since_us + self.current.retention_grace_ms * 1000)
    }

    /// Returns `None` if no period is running.
    pub(crate) fn grace_status(&self, hidden_events: impl FnOnce() -> u64) -> Option<GraceStatus> {
        Some(GraceStatus {
            ends_us: self.grace_end_us()?,
            first_index: self.periods.first()?.index,
            last_index: self.periods.last()?.index,
            periods: self.periods.len(),
            hidden_events: hidden_events(),
        })
    }

    pub(crate) fn has_same_periods(&self, other: &Self) -> bool {
        self.periods == other.periods
    }

    /// Checks that each period is needed.
    pub(crate) fn check(&self) -> Checked {
        ensure!(
            self.periods.len() <= PERIODS_MAX
                && self.periods.is_sorted_by_key(|period| period.index),
            "the grace periods are too many or out of order"
        );
        ensure!(
            self.former()
                .all(|former| self.current.retains_less_than(former)),
            "a grace period retains no more than the current settings"
        );
        Ok(())
    }

    pub(crate) fn write(&self, out: &mut ValueWriter) {
        write_settings(out, &self.current);
    }

    pub(crate) fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        *self = Self::new(read_settings(from)?);
        Ok(())
    }

    pub(crate) fn write_room_rules(&self, out: &mut ValueWriter) {
        self.current.room_rules.write(out);
    }

    pub(crate) fn read_room_rules(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.current.room_rules = RoomRules::read(from)?;
        Ok(())
    }

    pub(crate) fn write_memory_limit(&self, out: &mut ValueWriter) {
        self.memory_limit.put(out);
    }

    pub(crate) fn read_memory_limit(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.memory_limit = Wire::get(from)?;
        Ok(())
    }

    /// Writes the limit's fields for the budget of sessions.
    pub(crate) fn write_memory_budgets(&self, out: &mut ValueWriter) {
        if let Some(limit) = &self.memory_limit {
            out.int(limit.own_session_bytes);
            out.int(limit.other_session_bytes);
            limit.groups.put(out);
        }
    }

    pub(crate) fn read_memory_budgets(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        if let Some(limit) = &mut self.memory_limit {
            limit.own_session_bytes = from.int()?;
            limit.other_session_bytes = from.int()?;
            limit.groups = Wire::get(from)?;
        }
        Ok(())
    }

    pub(crate) fn write_grace(&self, out: &mut ValueWriter) {
        out.int(self.current.retention_grace_ms);
        out.count(self.periods.len());
        for period in &self.periods {
            period.settings.put(out);
            out.int(period.index);
            out.int(period.since_us);
        }
    }

    pub(crate) fn read_grace(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.current.retention_grace_ms = read_grace_ms(from)?;
        for _ in 0..from.int_up_to(PERIODS_MAX as u64, "grace period")? {
            self.periods.push(Period {
                settings: Settings::get(from)?,
                index: from.counter()?,
                since_us: from.past_time()?,
            });
        }
        Ok(())
    }
}

wire_struct! {
    MemoryLimit {
        capacity, node_id, own_bytes, other_bytes;
        skip own_session_bytes, other_session_bytes, groups
    }
}
