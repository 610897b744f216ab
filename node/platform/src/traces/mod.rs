//! OpenTelemetry traces of events, which the standard `OTEL_` variables configure.
//!
//! - `trace`: sampling, and the spans of an event.
//! - `collector`: the HTTP client that `opentelemetry_otlp` uses.
//! - `export`: reads the variables, and exports the spans.
//!
//! The trace ID is derived from the event's offset, and the sampler decides by that ID. All nodes
//! therefore agree on both, and no trace context travels with the event. When tracing is off, it
//! costs one atomic load.

mod trace;

mod collector;
mod export;

pub use export::TraceExporter;
pub use trace::{is_enabled, of_event};
