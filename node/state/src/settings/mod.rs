//! The replicated settings: everything that apply depends on besides the log entries. They arrive
//! with each version of the document (docs/internals/design.md, "The document").
//!
//! - `overrides`, `room_rules`: the retention of some namespaces, and of some rooms.
//! - `policy`: the retention of one namespace, and whether a change shortens it.
//! - `encoding`: the settings in snapshots and in messages.

mod encoding;
mod overrides;
mod policy;
mod room_rules;

use std::ops::RangeInclusive;

use roomcast_proto::command;

pub(crate) use self::encoding::{read_grace_ms, read_settings, write_settings};
use self::overrides::{DAY_MS, RETENTION_MS};
pub use self::overrides::{RetentionOverride, RetentionOverrides, is_namespace_pattern};
pub(crate) use self::policy::RetentionPolicy;
pub use self::room_rules::RoomRules;
pub(crate) use self::room_rules::shadows;
use crate::eviction::Capacity;

/// The highest allowed limit on sessions per identity. Each connect scans up to that many sessions.
/// Part of the format.
const SESSIONS_PER_IDENTITY_MAX: u32 = 1_000;

/// The settings in effect in a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// How long an event stays replayable, in milliseconds of log time.
    pub retention_ms: u64,
    /// How long an event stays replayable even if every session has acknowledged it, in
    /// milliseconds of log time. A received event may not have been handled yet, and history pages
    /// show it. The other retention limits take precedence.
    pub retention_min_ms: u64,
    /// How long the events that a change of the retention times or rules has removed stay stored,
    /// in milliseconds of log time; 0 drops them immediately.
    pub retention_grace_ms: u64,
    /// Bytes of replayable events per namespace: payloads, room names and overhead.
    pub retention_bytes: u64,
    /// Replayable events per namespace.
    pub retention_count: u64,
    /// How long a session may be away before it ends, in milliseconds of log time.
    pub resume_window_ms: u64,
    /// How long an idempotency key is remembered, in milliseconds of log time.
    pub key_window_ms: u64,
    /// Idempotency keys stored per namespace, for the server and again for all clients.
    pub keys_max: u32,
    /// Largest event, with its attachments (P11: 4 MB at most).
    pub event_bytes_max: u32,
    /// Rooms that one socket may be in, not counting its private room.
    pub rooms_per_socket_max: u32,
    /// Longest room name, in bytes.
    pub room_name_bytes_max: u32,
    /// A producer's lease, in milliseconds. The state only stores it; the leader enforces it.
    pub lease_ms: u64,
    /// Namespaces that may exist at once in the group, counting those with a session, a replayable
    /// event or a key. Clients choose the names, so the number must be bounded.
    pub namespaces_max: u32,
    /// How long a durable subscriber may be away before it ends, in milliseconds of log time.
    pub subscriber_window_ms: u64,
    /// Events pinned for one durable subscriber beyond its namespace's retention. Above this, the
    /// subscriber ends.
    pub subscriber_events: u64,
    /// Bytes of those events, as charged by retention. Above this, the subscriber ends.
    pub subscriber_bytes: u64,
    /// Durable subscribers per namespace. Further ones are rejected.
    pub subscribers_max: u32,
    /// Lifecycle records retained per group. The oldest are dropped first; 0 disables them.
    pub lifecycle_records: u32,
    /// Per-namespace replacements for `retention_ms`.
    pub retention_overrides: RetentionOverrides,
    /// The rules that retain the events of some rooms for longer.
    pub room_rules: RoomRules,
    /// Sessions that an identity may have in a namespace, across the cluster; 0 means unlimited.
    pub sessions_per_identity_max: u32,
    /// What happens when a connect exceeds `sessions_per_identity_max`.
    pub sessions_per_identity_policy: CrowdPolicy,
}

/// What happens when an identity exceeds its session limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrowdPolicy {
    /// The new session connects, and the oldest is evicted.
    OldestOut,
    /// The new session is rejected.
    Refuse,
}

/// How long the events of one namespace are retained, in microseconds of log time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Retention {
    /// The maximum, even for unacknowledged events.
    pub(crate) max_us: u64,
    /// The minimum, even for events that every session has acknowledged.
    pub(crate) min_us: u64,
}

impl Settings {
    /// The `retention_min_ms` that turns early drops off, because no retention is longer.
    pub const NO_EARLY_DROPS_MS: u64 = *RETENTION_MS.end();

    /// The settings that a log has not set. Part of the format.
    pub const DEFAULT: Self = Self {
        retention_ms: 10 * 60 * 1000,
        retention_min_ms: 2 * 60 * 1000,
        retention_grace_ms: 3 * DAY_MS,
        retention_bytes: 256 << 20,
        retention_count: 1_000_000,
        resume_window_ms: 2 * 60 * 1000,
        key_window_ms: 5 * 60 * 1000,
        keys_max: 100_000,
        event_bytes_max: 1_000_000,
        rooms_per_socket_max: 1_000,
        room_name_bytes_max: 1_024,
        lease_ms: 5_000,
        namespaces_max: 10_000,
        subscriber_window_ms: 7 * DAY_MS,
        subscriber_events: 10_000,
        subscriber_bytes: 64 << 20,
        subscribers_max: 1_000,
        lifecycle_records: 50_000,
        retention_overrides: RetentionOverrides::NONE,
        room_rules: RoomRules::NONE,
        sessions_per_identity_max: 0,
        sessions_per_identity_policy: CrowdPolicy::OldestOut,
    };

    /// Merges proposed settings into these, value by value. A zero or out-of-range value keeps the
    /// current one, because every replica must be able to apply any committed command.
    #[must_use]
    pub fn with(self, proposed: &command::Settings) -> Self {
        Self {
            retention_ms: pick(self.retention_ms, proposed.retention_ms, RETENTION_MS),
            retention_min_ms: pick(
                self.retention_min_ms,
                proposed.retention_min_ms,
                1..=366 * DAY_MS,
            ),
            retention_grace_ms: (proposed.retention_grace_ms)
                .filter(|ms| ms <= RETENTION_MS.end())
                .unwrap_or(self.retention_grace_ms),
            retention_bytes: pick(self.retention_bytes, proposed.retention_bytes, 1..=1 << 50),
            retention_count: pick(self.retention_count, proposed.retention_count, 1..=1 << 32),
            resume_window_ms: pick(
                self.resume_window_ms,
                proposed.resume_window_ms,
                1..=366 * DAY_MS,
            ),
            key_window_ms: pick(self.key_window_ms, proposed.key_window_ms, 1..=366 * DAY_MS),
            keys_max: pick(self.keys_max, proposed.keys_max, 1..=10_000_000),
            event_bytes_max: pick(self.event_bytes_max, proposed.event_bytes_max, 1..=4 << 20),
            rooms_per_socket_max: pick(
                self.rooms_per_socket_max,
                proposed.rooms_per_socket_max,
                1..=100_000,
            ),
            room_name_bytes_max: pick(
                self.room_name_bytes_max,
                proposed.room_name_bytes_max,
                1..=65_536,
            ),
            lease_ms: pick(self.lease_ms, proposed.lease_ms, 1..=DAY_MS),
            namespaces_max: pick(self.namespaces_max, proposed.namespaces_max, 1..=1_000_000),
            ..self
                .with_overrides(proposed)
                .with_subscribers(proposed)
                .with_session_limit(proposed)
        }
    }

    fn with_session_limit(self, proposed: &command::Settings) -> Self {
        let present = self.sessions_per_identity_max;
        let count = proposed.sessions_per_identity_max.unwrap_or(present);
        Self {
            sessions_per_identity_max: pick(present, count, 0..=SESSIONS_PER_IDENTITY_MAX),
            sessions_per_identity_policy: match proposed.sessions_per_identity_policy() {
                command::CrowdPolicy::Unchanged => self.sessions_per_identity_policy,
                command::CrowdPolicy::OldestOut => CrowdPolicy::OldestOut,
                command::CrowdPolicy::Refuse => CrowdPolicy::Refuse,
            },
            ..self
        }
    }

    fn with_overrides(self, proposed: &command::Settings) -> Self {
        let rooms = proposed.room_retentions.as_ref();
        let rooms = rooms.and_then(|rooms| RoomRules::of(rooms.rules.clone()));
        let overrides = proposed.retention_overrides.as_ref();
        let overrides = overrides.and_then(RetentionOverrides::of_command);
        Self {
            retention_overrides: overrides.unwrap_or(self.retention_overrides),
            room_rules: rooms.unwrap_or(self.room_rules),
            ..self
        }
    }

    fn with_subscribers(self, proposed: &command::Settings) -> Self {
        Self {
            subscriber_window_ms: pick(
                self.subscriber_window_ms,
                proposed.subscriber_window_ms,
                1..=366 * DAY_MS,
            ),
            subscriber_events: pick(
                self.subscriber_events,
                proposed.subscriber_events,
                1..=1 << 32,
            ),
            subscriber_bytes: pick(
                self.subscriber_bytes,
                proposed.subscriber_bytes,
                1..=1 << 50,
            ),
            subscribers_max: pick(self.subscribers_max, proposed.subscribers_max, 1..=100_000),
            lifecycle_records: match proposed.lifecycle_records {
                None => self.lifecycle_records,
                Some(count) => pick(self.lifecycle_records, count, 0..=1_000_000),
            },
            ..self
        }
    }

    /// Converts the settings for a command.
    #[must_use]
    pub fn to_command(&self) -> command::Settings {
        command::Settings {
            retention_ms: self.retention_ms,
            retention_min_ms: self.retention_min_ms,
            retention_grace_ms: Some(self.retention_grace_ms),
            retention_bytes: self.retention_bytes,
            retention_count: self.retention_count,
            resume_window_ms: self.resume_window_ms,
            key_window_ms: self.key_window_ms,
            keys_max: self.keys_max,
            event_bytes_max: self.event_bytes_max,
            rooms_per_socket_max: self.rooms_per_socket_max,
            room_name_bytes_max: self.room_name_bytes_max,
            lease_ms: self.lease_ms,
            namespaces_max: self.namespaces_max,
            subscriber_window_ms: self.subscriber_window_ms,
            subscriber_events: self.subscriber_events,
            subscriber_bytes: self.subscriber_bytes,
            subscribers_max: self.subscribers_max,
            lifecycle_records: Some(self.lifecycle_records),
            retention_overrides: Some(self.retention_overrides.to_command()),
            room_retentions: Some(command::RoomRetentions {
                rules: self.room_rules.all().to_vec(),
            }),
            sessions_per_identity_max: Some(self.sessions_per_identity_max),
            sessions_per_identity_policy: match self.sessions_per_identity_policy {
                CrowdPolicy::OldestOut => command::CrowdPolicy::OldestOut,
                CrowdPolicy::Refuse => command::CrowdPolicy::Refuse,
            }
            .into(),
        }
    }

    /// Returns the retention of a namespace.
    fn retention_of(&self, namespace: &str) -> Retention {
        let (mut max_ms, mut min_ms) = (self.retention_ms, self.retention_min_ms);
        if let Some(one) = self.retention_overrides.of_namespace(namespace) {
            max_ms = one.retention_ms;
            if one.retention_min_ms > 0 {
                min_ms = one.retention_min_ms;
            }
        }
        Retention {
            max_us: max_ms.saturating_mul(1000),
            min_us: min_ms.saturating_mul(1000),
        }
    }

    /// Returns the limits on the events of a namespace.
    pub(crate) fn event_capacity(&self) -> Capacity {
        Capacity {
            count: self.retention_count,
            bytes: self.retention_bytes,
        }
    }

    /// Microseconds of log time that a session may be away.
    pub(crate) fn resume_window_us(&self) -> u64 {
        self.resume_window_ms.saturating_mul(1000)
    }

    /// Microseconds of log time that a durable subscriber may be away.
    pub(crate) fn subscriber_window_us(&self) -> u64 {
        self.subscriber_window_ms.saturating_mul(1000)
    }

    /// Microseconds of log time that a key is remembered.
    pub(crate) fn key_window_us(&self) -> u64 {
        self.key_window_ms.saturating_mul(1000)
    }
}

fn pick<T: PartialOrd>(present: T, proposed: T, valid: RangeInclusive<T>) -> T {
    if valid.contains(&proposed) {
        proposed
    } else {
        present
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_and_out_of_range_values_keep_the_current_settings() {
        let proposed = command::Settings {
            retention_ms: 5,
            event_bytes_max: u32::MAX,
            ..command::Settings::default()
        };
        let accepted = Settings::DEFAULT.with(&proposed);
        assert_eq!(
            accepted,
            Settings {
                retention_ms: 5,
                ..Settings::DEFAULT
            }
        );
    }

    #[test]
    fn defaults_survive_their_own_command() {
        let other = Settings::DEFAULT.with(&command::Settings {
            keys_max: 7,
            ..Default::default()
        });
        assert_eq!(
            other.with(&Settings::DEFAULT.to_command()),
            Settings::DEFAULT
        );
    }
}
