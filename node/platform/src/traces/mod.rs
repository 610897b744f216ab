//! OpenTelemetry traces of events.
//!
//! - `trace`: sampling, and the spans of an event.
//! - `otlp`: the OTLP protobuf messages.
//! - `queue`: the spans that wait for export.
//! - `export`: sends spans to a collector.
//!
//! The trace ID and the sampling decision are derived from the event's offset. All nodes therefore
//! agree on both, and no trace context travels with the event. When tracing is off, it costs one
//! atomic load.

mod trace;

mod otlp;
mod queue;

mod export;

pub use export::start;
pub use otlp::Attribute;
pub use trace::{is_enabled, of_event};
