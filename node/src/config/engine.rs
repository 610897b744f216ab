//! Settings of this node's Engine.IO sessions.

use std::time::Duration;

use roomcast_engine::{IntakeLimits, OutboxLimits};
use roomcast_proto::socketio::Parser;
use roomcast_types::limits;

use super::error::Invalid;
use super::reader::{Reader, bytes};

/// Limits and timings of this node's sessions and connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EngineSection {
    /// The packet encoding that all clients of this node use.
    pub(crate) parser: Parser,
    /// The time from a pong to the next ping.
    pub(crate) ping_interval: Duration,
    /// The time that a client has to respond to a ping.
    pub(crate) ping_timeout: Duration,
    /// The largest message from a client, in bytes. A larger one closes the connection.
    pub(crate) max_payload: usize,
    /// Unsent bytes at which a session counts as a slow consumer.
    pub(crate) outbox_bytes_max: usize,
    /// Unsent frames at which a session counts as a slow consumer.
    pub(crate) outbox_frames_max: usize,
    /// The maximum number of Engine.IO sessions on this node. Further handshakes get HTTP 503.
    pub(crate) sessions_max: usize,
    /// How long a session may live without joining a namespace.
    pub(crate) connect_timeout: Duration,
    /// Sessions closed per second while draining.
    pub(crate) drain_pace: u32,
    /// How long draining may take.
    pub(crate) drain_timeout: Duration,
}

impl EngineSection {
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

impl From<&EngineSection> for roomcast_engine::EngineConfig {
    fn from(config: &EngineSection) -> Self {
        Self {
            ping_interval: config.ping_interval,
            ping_timeout: config.ping_timeout,
            connect_timeout: config.connect_timeout,
            max_payload: config.max_payload,
            outbox: OutboxLimits {
                bytes_max: config.outbox_bytes_max,
                frames_max: config.outbox_frames_max,
            },
            intake: IntakeLimits::NONE,
        }
    }
}
