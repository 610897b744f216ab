//! The settings of all sessions of a node.

use std::time::Duration;

use roomcast_types::limits;

use super::outbox::OutboxLimits;
use super::rate_limit::IntakeLimits;

/// Settings of all sessions of a node; immutable.
#[derive(Debug, Clone)]
pub struct EngineConfig {
    /// Time from a PONG to the next PING.
    pub ping_interval: Duration,
    /// Time a client has for its PONG.
    pub ping_timeout: Duration,
    /// Time within which the client must connect to a namespace.
    pub connect_timeout: Duration,
    /// Largest message of a client, in bytes; a larger one ends the session.
    pub max_payload: usize,
    /// Size limits of each session's outbox.
    pub outbox: OutboxLimits,
    /// Rate limits for incoming packets.
    pub intake: IntakeLimits,
}

impl EngineConfig {
    /// The defaults of the Node.js server, plus Roomcast's outbox limits.
    #[must_use]
    pub const fn standard() -> Self {
        Self {
            ping_interval: limits::PING_INTERVAL,
            ping_timeout: limits::PING_TIMEOUT,
            connect_timeout: limits::CONNECT_TIMEOUT,
            max_payload: limits::MAX_PAYLOAD_BYTES,
            outbox: OutboxLimits {
                bytes_max: limits::OUTBOX_BYTES_MAX,
                frames_max: limits::OUTBOX_FRAMES_MAX,
            },
            intake: IntakeLimits::NONE,
        }
    }
}
