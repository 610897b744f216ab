//! Converts the settings of client connections for `roomcast-engine`.

use roomcast_engine::wire::WireOptions;
use roomcast_engine::{EngineConfig, IntakeLimits, OutboxLimits};
use roomcast_proto::socketio::Parser;
use roomcast_types::limits;

use super::ServeConfig;
use super::keys::WireKeys;
use super::reader::Reader;

impl ServeConfig {
    pub(crate) fn engine_config(&self) -> EngineConfig {
        let engine = &self.engine;
        EngineConfig {
            ping_interval: engine.ping_interval,
            ping_timeout: engine.ping_timeout,
            connect_timeout: engine.connect_timeout,
            // After the node has joined, the cluster's `event_bytes_max` replaces this value.
            max_payload: limits::MAX_PAYLOAD_BYTES,
            outbox: OutboxLimits {
                bytes_max: engine.outbox_bytes_max,
                frames_max: engine.outbox_frames_max,
            },
            intake: IntakeLimits {
                events: self.rates.events_per_connection,
                bytes: self.rates.bytes_per_connection,
            },
        }
    }
}

/// Reads the optional wire formats.
pub(super) fn wire_options(reader: &mut Reader, parser: Parser) -> WireOptions {
    let keys = WireKeys::read(reader);
    if keys.allow_eio3 && parser != Parser::Json {
        let problem = "requires the JSON parser".to_owned();
        let expected = "off, or --parser json".to_owned();
        reader.reject_conflict("allow-eio3", &["parser"], (problem, expected));
    }
    WireOptions {
        allow_eio3: keys.allow_eio3,
        compression_bytes_min: keys.compression_bytes_min,
        write_interval: keys.write_interval,
    }
}
