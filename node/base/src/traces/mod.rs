//! Traces of events for OpenTelemetry. An event's place in the log names its trace, so every node
//! knows by itself whether an event is traced and under which id: nothing about it travels with the
//! event, and nothing is decided twice. Off, it costs one look at an atomic number.
//!
//! In reading order: an event's trace; the messages of the protocol; their way to a collector.

mod trace;

mod otlp;

mod export;

pub use export::start;
pub use otlp::Attribute;
pub use trace::{are_on, of_event};
