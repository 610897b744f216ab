//! The subset of the OTLP messages that traces need. Field numbers follow opentelemetry-proto,
//! `trace/v1`.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use prost::Message;

/// The span kind for publishing an event.
const KIND_PRODUCER: i32 = 4;
/// The span kind for receiving an event.
const KIND_CONSUMER: i32 = 5;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Traces {
    #[prost(message, repeated, tag = "1")]
    pub(super) resources: Vec<ResourceSpans>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ResourceSpans {
    #[prost(message, optional, tag = "1")]
    pub(super) resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    pub(super) scopes: Vec<ScopeSpans>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Resource {
    #[prost(message, repeated, tag = "1")]
    pub(super) attributes: Vec<Attribute>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ScopeSpans {
    #[prost(message, optional, tag = "1")]
    pub(super) scope: Option<Scope>,
    #[prost(message, repeated, tag = "2")]
    pub(super) spans: Vec<Span>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Scope {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) version: String,
}

/// A timed operation within a trace.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Span {
    #[prost(bytes = "bytes", tag = "1")]
    trace_id: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    span_id: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    parent_span_id: Bytes,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    start_ns: u64,
    #[prost(fixed64, tag = "8")]
    end_ns: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<Attribute>,
}

/// A key-value pair that describes a span or resource.
#[derive(Clone, PartialEq, Message)]
pub struct Attribute {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<Value>,
}

#[derive(Clone, PartialEq, Message)]
struct Value {
    #[prost(oneof = "Any", tags = "1, 3")]
    any: Option<Any>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Any {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(int64, tag = "3")]
    Number(i64),
}

impl Attribute {
    pub fn text(key: &str, value: impl Into<String>) -> Self {
        Self::new(key, Any::Text(value.into()))
    }

    pub(crate) fn number(key: &str, value: u64) -> Self {
        Self::new(key, Any::Number(i64::try_from(value).unwrap_or(i64::MAX)))
    }

    fn new(key: &str, any: Any) -> Self {
        Self {
            key: key.to_owned(),
            value: Some(Value { any: Some(any) }),
        }
    }
}

impl Span {
    pub(super) fn new(
        (trace, span_id, parent): (u128, u64, Option<u64>),
        name: &str,
        (start, end): (SystemTime, SystemTime),
        attributes: Vec<Attribute>,
    ) -> Self {
        let id = |id: u64| Bytes::copy_from_slice(&id.to_be_bytes());
        Self {
            trace_id: Bytes::copy_from_slice(&trace.to_be_bytes()),
            span_id: id(span_id),
            parent_span_id: parent.map_or_else(Bytes::new, id),
            name: name.to_owned(),
            kind: match parent {
                None => KIND_PRODUCER,
                Some(_) => KIND_CONSUMER,
            },
            start_ns: nanoseconds(start),
            end_ns: nanoseconds(end),
            attributes,
        }
    }
}

fn nanoseconds(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}
