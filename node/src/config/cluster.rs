//! The `[cluster]` section.

use std::time::Duration;

use roomcast_proto::command;

use super::error::Invalid;
use super::overrides::{NO_EARLY_DROPS, NamespaceRetentions, RETENTION};
use super::reader::{Reader, duration};

const DAY: Duration = Duration::from_secs(86_400);

/// The replicated settings that this node proposes. The state machine never reads them from here
/// (docs/internals/design.md, "Settings").
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterSection {
    /// How long each namespace retains events, in log time.
    pub(crate) retention: Duration,
    /// Overrides of the retention for specific namespaces.
    pub(crate) retention_by_namespace: NamespaceRetentions,
    /// Longer retention for specific rooms.
    pub(crate) retention_by_room: Vec<command::RoomRetention>,
    /// How long events are retained even if every session has acknowledged them, in log time.
    pub(crate) retention_min: Duration,
    /// How long a change that shortens the retention can be undone, in log time.
    pub(crate) retention_grace: Duration,
    /// The maximum bytes of events retained per namespace.
    pub(crate) retention_bytes: u64,
    /// The maximum number of events retained per namespace.
    pub(crate) retention_count: u64,
    /// How long a disconnected session can be recovered, in log time.
    pub(crate) resume_window: Duration,
    /// How long an idempotency key is remembered, in log time.
    pub(crate) key_window: Duration,
    /// The maximum number of idempotency keys per namespace. The oldest is evicted first.
    pub(crate) keys_max: u32,
    /// Largest event with its attachments, in bytes; at most 4,000,000
    /// (docs/internals/design.md, "P11: bounded").
    pub(crate) event_bytes_max: u32,
    /// The maximum number of rooms per socket, including the room named after its ID.
    pub(crate) rooms_per_socket_max: u32,
    /// The longest room name, in bytes. It is at least 22, because a socket ID is a room name.
    pub(crate) room_name_bytes_max: u32,
    /// The maximum number of namespaces per group that have a session, a retained event or a key.
    pub(crate) namespaces_max: u32,
    /// How long a durable subscriber can stay disconnected, in log time.
    pub(crate) subscriber_window: Duration,
    /// The maximum number of events retained for one durable subscriber beyond the retention.
    pub(crate) subscriber_events: u64,
    /// The maximum bytes of events retained for one durable subscriber.
    pub(crate) subscriber_bytes: u64,
    /// The maximum number of durable subscribers per namespace.
    pub(crate) subscribers_max: u32,
    /// The maximum number of sessions per identity and namespace; 0 means unlimited.
    pub(crate) sessions_per_identity_max: u32,
    /// What happens when an identity exceeds `sessions_per_identity_max`.
    pub(crate) sessions_per_identity_policy: command::CrowdPolicy,
    /// The number of session lifecycle records that a group retains.
    pub(crate) lifecycle_records: u32,
    /// How long an unresponsive incarnation keeps its sessions
    /// (docs/internals/design.md, "Leases").
    pub(crate) lease: Duration,
}

impl ClusterSection {
    /// Converts the settings to the form that is proposed to the Raft log.
    pub(crate) fn to_proto(&self) -> command::Settings {
        let ms = |value: Duration| {
            u64::try_from(value.as_millis()).expect("every duration here has an upper bound")
        };
        command::Settings {
            retention_ms: ms(self.retention),
            retention_min_ms: ms(self.retention_min),
            retention_grace_ms: Some(ms(self.retention_grace)),
            retention_bytes: self.retention_bytes,
            retention_count: self.retention_count,
            resume_window_ms: ms(self.resume_window),
            key_window_ms: ms(self.key_window),
            keys_max: self.keys_max,
            event_bytes_max: self.event_bytes_max,
            rooms_per_socket_max: self.rooms_per_socket_max,
            room_name_bytes_max: self.room_name_bytes_max,
            lease_ms: ms(self.lease),
            namespaces_max: self.namespaces_max,
            subscriber_window_ms: ms(self.subscriber_window),
            subscriber_events: self.subscriber_events,
            subscriber_bytes: self.subscriber_bytes,
            subscribers_max: self.subscribers_max,
            sessions_per_identity_max: Some(self.sessions_per_identity_max),
            sessions_per_identity_policy: self.sessions_per_identity_policy.into(),
            lifecycle_records: Some(self.lifecycle_records),
            retention_overrides: Some(self.retention_by_namespace.to_proto()),
            room_retentions: Some(command::RoomRetentions {
                rules: self.retention_by_room.clone(),
            }),
        }
    }

    pub(crate) fn read(reader: &mut Reader) -> Self {
        let second = Duration::from_secs(1);
        let by_namespace = reader.optional("retention-by-namespace", NamespaceRetentions::parse);
        let by_room = reader.optional("retention-by-room", super::room_rules::parse);
        let event_bytes_max = reader.bytes("event-bytes-max", 1 << 10..=4_000_000);
        Self {
            retention: reader.duration("retention", RETENTION),
            retention_by_namespace: by_namespace.unwrap_or_default(),
            retention_by_room: by_room.unwrap_or_default(),
            retention_min: reader.value("retention-min", retention_min),
            retention_grace: reader.value("retention-grace", grace),
            retention_bytes: reader.bytes("retention-bytes", 1 << 10..=1 << 40),
            retention_count: reader.number("retention-count", 1..=100_000_000),
            resume_window: reader.duration("resume-window", second..=30 * DAY),
            key_window: reader.duration("key-window", second..=DAY),
            keys_max: reader.small("keys-max", 1..=10_000_000),
            event_bytes_max: u32::try_from(event_bytes_max).expect("the bound fits in 32 bits"),
            rooms_per_socket_max: reader.small("rooms-per-socket-max", 1..=100_000),
            room_name_bytes_max: reader.small("room-name-bytes-max", 22..=1_024),
            namespaces_max: reader.small("namespaces-max", 1..=1_000_000),
            subscriber_window: reader.duration("subscriber-window", second..=365 * DAY),
            subscriber_events: reader.number("subscriber-events", 1..=100_000_000),
            subscriber_bytes: reader.bytes("subscriber-bytes", 1 << 10..=1 << 40),
            subscribers_max: reader.small("subscribers-max", 1..=100_000),
            sessions_per_identity_max: reader.small("sessions-per-identity-max", 0..=1_000),
            sessions_per_identity_policy: reader
                .value("sessions-per-identity-policy", crowd_policy),
            lifecycle_records: reader.small("lifecycle-records", 0..=1_000_000),
            lease: reader.duration("lease", second..=Duration::from_secs(60)),
        }
    }
}

/// Also accepts `false`, which YAML makes of an unquoted `off`.
fn is_off(text: &str) -> bool {
    matches!(text, "off" | "false")
}

fn retention_min(text: &str) -> Result<Duration, Invalid> {
    match is_off(text) {
        true => Ok(NO_EARLY_DROPS),
        false => duration(text, &RETENTION),
    }
}

fn grace(text: &str) -> Result<Duration, Invalid> {
    match is_off(text) {
        true => Ok(Duration::ZERO),
        false => duration(text, &(Duration::ZERO..=366 * DAY)),
    }
}

fn crowd_policy(text: &str) -> Result<command::CrowdPolicy, Invalid> {
    match text {
        "oldest-out" => Ok(command::CrowdPolicy::OldestOut),
        "refuse" => Ok(command::CrowdPolicy::Refuse),
        _ => Err((
            format!("`{text}` is not a valid policy"),
            "oldest-out or refuse".to_owned(),
        )),
    }
}
