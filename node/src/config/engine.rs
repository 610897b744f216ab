//! Converts the node's settings into the settings of the Engine.IO layer.

use roomcast_engine::{IntakeLimits, OutboxLimits};

impl From<&super::EngineConfig> for roomcast_engine::EngineConfig {
    fn from(config: &super::EngineConfig) -> Self {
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

impl From<&super::RatesConfig> for IntakeLimits {
    fn from(config: &super::RatesConfig) -> Self {
        Self {
            events: config.events_per_connection,
            bytes: config.bytes_per_connection,
        }
    }
}
