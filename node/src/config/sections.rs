//! The `[cluster]` and `[engine]` sections as typed values.

use std::ops::RangeInclusive;
use std::time::Duration;

use roomcast_proto::command;
use roomcast_proto::socketio::Parser;
use roomcast_types::limits;

use super::overrides::RetentionByNamespace;
use super::reader::{Invalid, Reader, bytes};

const DAY: Duration = Duration::from_secs(86_400);

/// The allowed range of a retention time.
pub(super) const RETENTION: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(365 * 86_400);

/// The replicated settings that this node proposes. The state machine never reads them from here
/// (docs/internals/design.md, "Settings").
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSettings {
    /// How long each namespace retains events, in log time.
    pub retention: Duration,
    /// Overrides of the retention for specific namespaces.
    pub retention_by_namespace: RetentionByNamespace,
    /// How long events are retained even if every session has acknowledged them, in log time.
    pub retention_min: Duration,
    /// The maximum bytes of events retained per namespace.
    pub retention_bytes: u64,
    /// The maximum number of events retained per namespace.
    pub retention_count: u64,
    /// How long a disconnected session can be recovered, in log time.
    pub resume_window: Duration,
    /// How long an idempotency key is remembered, in log time.
    pub key_window: Duration,
    /// The maximum number of idempotency keys per namespace. The oldest is evicted first.
    pub keys_max: u32,
    /// Largest event with its attachments, in bytes; at most 4,000,000
    /// (docs/internals/design.md, "P11: bounded").
    pub event_bytes_max: u32,
    /// The maximum number of rooms per socket, including the room named after its ID.
    pub rooms_per_socket_max: u32,
    /// The longest room name, in bytes. It is at least 22, because a socket ID is a room name.
    pub room_name_bytes_max: u32,
    /// The maximum number of namespaces per group that have a session, a retained event or a key.
    pub namespaces_max: u32,
    /// How long a durable subscriber can stay disconnected, in log time.
    pub subscriber_window: Duration,
    /// The maximum number of events retained for one durable subscriber beyond the retention.
    pub subscriber_events: u64,
    /// The maximum bytes of events retained for one durable subscriber.
    pub subscriber_bytes: u64,
    /// The maximum number of durable subscribers per namespace.
    pub subscribers_max: u32,
    /// The maximum number of sessions per identity and namespace; 0 means unlimited.
    pub sessions_per_identity_max: u32,
    /// What happens when an identity exceeds `sessions_per_identity_max`.
    pub sessions_per_identity_policy: command::CrowdPolicy,
    /// The number of session lifecycle records that a group retains.
    pub lifecycle_records: u32,
    /// How long an unresponsive incarnation keeps its sessions
    /// (docs/internals/design.md, "Leases").
    pub lease: Duration,
}

impl ClusterSettings {
    /// Converts the settings to the form that is proposed to the Raft log.
    #[must_use]
    pub fn to_proto(&self) -> command::Settings {
        let ms = |value: Duration| {
            u64::try_from(value.as_millis()).expect("every duration here has an upper bound")
        };
        command::Settings {
            retention_ms: ms(self.retention),
            retention_min_ms: ms(self.retention_min),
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
                rules: self.retention_by_namespace.rooms.clone(),
            }),
        }
    }

    pub(crate) fn read(reader: &mut Reader) -> Self {
        let second = Duration::from_secs(1);
        let by_namespace = reader.optional("retention-by-namespace", RetentionByNamespace::parse);
        let mut overrides = by_namespace.unwrap_or(RetentionByNamespace::NONE);
        let by_room = reader.optional("retention-by-room", super::room_rules::parse);
        overrides.rooms = by_room.unwrap_or_default();
        let event_bytes_max = reader.bytes("event-bytes-max", 1 << 10..=4_000_000);
        Self {
            retention: reader.duration("retention", RETENTION),
            retention_by_namespace: overrides,
            retention_min: reader.duration("retention-min", second..=365 * DAY),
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

/// Limits and timings of this node's sessions and connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineConfig {
    /// The packet encoding that all clients of this node use.
    pub parser: Parser,
    /// The time from a pong to the next ping.
    pub ping_interval: Duration,
    /// The time that a client has to respond to a ping.
    pub ping_timeout: Duration,
    /// The largest message from a client, in bytes. A larger one closes the connection.
    pub max_payload: usize,
    /// Unsent bytes at which a session counts as a slow consumer.
    pub outbox_bytes_max: usize,
    /// Unsent frames at which a session counts as a slow consumer.
    pub outbox_frames_max: usize,
    /// The maximum number of Engine.IO sessions on this node. Further handshakes get HTTP 503.
    pub sessions_max: usize,
    /// How long a session may live without joining a namespace.
    pub connect_timeout: Duration,
    /// Sessions closed per second while draining.
    pub drain_pace: u32,
    /// How long draining may take.
    pub drain_timeout: Duration,
}

impl EngineConfig {
    /// Reads the section. By default, `max-payload` is large enough for the largest event.
    pub(crate) fn read(reader: &mut Reader, event_bytes_max: u32) -> Self {
        let seconds = |from, to| Duration::from_secs(from)..=Duration::from_secs(to);
        let size = |bytes: u64| usize::try_from(bytes).expect("the size is at most 1 GiB");
        let max_payload = reader.optional("max-payload", |text| {
            bytes(text, &(1 << 10..=16 << 20)).map(size)
        });
        let fits_events = event_bytes_max as usize + limits::MESSAGE_FRAMING_BYTES;
        Self {
            parser: reader.value("parser", parser),
            ping_interval: Duration::from_millis(reader.number("ping-interval-ms", 100..=600_000)),
            ping_timeout: Duration::from_millis(reader.number("ping-timeout-ms", 100..=600_000)),
            max_payload: max_payload.unwrap_or(fits_events),
            outbox_bytes_max: size(reader.bytes("outbox-bytes-max", 16 << 10..=1 << 30)),
            outbox_frames_max: reader.count("outbox-frames-max", 16..=1_000_000),
            sessions_max: reader.count("sessions-max", 1..=10_000_000),
            connect_timeout: reader.duration("connect-timeout", seconds(1, 600)),
            drain_pace: reader.small("drain-pace", 1..=1_000_000),
            drain_timeout: reader.duration("drain-timeout", seconds(1, 3_600)),
        }
    }
}

fn parser(text: &str) -> Result<Parser, Invalid> {
    let named = |parser: &Parser| parser.name() == text;
    match Parser::ALL.into_iter().find(named) {
        Some(parser) => Ok(parser),
        None => Err((
            format!("`{text}` is not a valid parser"),
            "json or msgpack".to_owned(),
        )),
    }
}
