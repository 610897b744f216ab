//! Samples events and builds their spans.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SamplingDecision, ShouldSample, SpanData};
use roomcast_proto::offset::Offset;
use tokio::sync::mpsc;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use crate::metrics;

/// The hash seed that derives the root span's ID from the trace ID.
const ROOT_SEED: u64 = 1;
/// Maximum number of rooms listed in a span.
const ROOMS_MAX: usize = 5;

/// Empty while tracing is off.
static RECORDER: OnceLock<Recorder> = OnceLock::new();

#[derive(Debug)]
struct Recorder {
    sampler: Box<dyn ShouldSample>,
    spans: mpsc::Sender<SpanData>,
}

/// Enables tracing. Later calls drop their queue.
pub(super) fn enable(sampler: Box<dyn ShouldSample>, spans: mpsc::Sender<SpanData>) {
    RECORDER.get_or_init(|| Recorder { sampler, spans });
}

/// Whether tracing is enabled.
pub fn is_enabled() -> bool {
    RECORDER.get().is_some()
}

/// The trace of one event.
#[derive(Debug, Clone, Copy)]
pub struct Trace {
    id: TraceId,
    offset: Offset,
    spans: &'static mpsc::Sender<SpanData>,
}

/// Returns the trace of the event at `offset`, or `None` if the event is not sampled.
pub fn of_event(offset: Offset) -> Option<Trace> {
    let Recorder { sampler, spans } = RECORDER.get()?;
    let mut key = [0; 20];
    key[..8].copy_from_slice(&offset.epoch.to_be_bytes());
    key[8..16].copy_from_slice(&offset.index.to_be_bytes());
    key[16..].copy_from_slice(&offset.op.to_be_bytes());
    let id = TraceId::from(xxh3_128(&key));
    let sampled = sampler.should_sample(None, id, "publish", &SpanKind::Producer, &[], &[]);
    (sampled.decision == SamplingDecision::RecordAndSample).then_some(Trace { id, offset, spans })
}

impl Trace {
    /// Records that the event was published through this node and acknowledged. `is_repeated` means
    /// that the publish was a duplicate of an event already in the log.
    pub fn published(self, took: Duration, is_repeated: bool, socket: Option<String>) {
        let mut attributes = vec![KeyValue::new("roomcast.offset", self.offset.to_string())];
        attributes.extend(socket.map(|id| KeyValue::new("roomcast.socket", id)));
        match is_repeated {
            false => self.send("publish", SpanKind::Producer, took, attributes),
            true => self.send("publish again", SpanKind::Consumer, took, attributes),
        }
    }

    /// Records that the event was delivered to this node's sockets.
    pub fn delivered(self, took: Duration, sockets: u64, namespace: &str, rooms: &[Arc<str>]) {
        let rooms: Vec<&str> = rooms.iter().take(ROOMS_MAX).map(|room| &**room).collect();
        let attributes = vec![
            KeyValue::new("roomcast.sockets", sockets.cast_signed()),
            KeyValue::new("roomcast.namespace", namespace.to_owned()),
            KeyValue::new("roomcast.rooms", rooms.join(", ")),
        ];
        self.send("deliver", SpanKind::Consumer, took, attributes);
    }

    /// Queues a span, or drops it if the queue is full. The producer's span is the root of all
    /// others.
    fn send(self, name: &'static str, kind: SpanKind, took: Duration, attributes: Vec<KeyValue>) {
        let (trace, offset) = (self.id.to_string(), self.offset);
        tracing::debug!(target: "roomcast::traces", trace, %offset, ?took, "{name}");
        let root = SpanId::from(xxh3_64_with_seed(&self.id.to_bytes(), ROOT_SEED));
        let (id, parent_span_id) = match kind {
            SpanKind::Producer => (root, SpanId::INVALID),
            _ => (SpanId::from(rand::random::<u64>()), root),
        };
        let end_time = SystemTime::now();
        let scope = InstrumentationScope::builder("roomcast");
        let flags = TraceFlags::SAMPLED;
        let span = SpanData {
            span_context: SpanContext::new(self.id, id, flags, false, Default::default()),
            parent_span_id,
            parent_span_is_remote: false,
            span_kind: kind,
            name: name.into(),
            start_time: end_time - took,
            end_time,
            attributes,
            dropped_attributes_count: 0,
            events: Default::default(),
            links: Default::default(),
            status: Status::Unset,
            instrumentation_scope: scope.with_version(env!("CARGO_PKG_VERSION")).build(),
        };
        if self.spans.try_send(span).is_err() {
            metrics::spans("dropped").increment(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry_sdk::trace::Sampler;

    use super::*;

    #[test]
    fn the_offset_alone_selects_an_event_and_links_its_spans() {
        let at = |index| Offset {
            epoch: 7,
            index,
            op: 0,
        };
        assert!(!is_enabled() && (0..100).all(|i| of_event(at(i)).is_none()));
        let (spans, mut waiting) = mpsc::channel(2);
        enable(Box::new(Sampler::TraceIdRatioBased(0.1)), spans);
        let chosen: Vec<u64> = (0..10_000).filter(|i| of_event(at(*i)).is_some()).collect();
        assert!((800..1200).contains(&chosen.len()), "{}", chosen.len());

        let trace = || of_event(at(chosen[0])).unwrap();
        trace().published(Duration::ZERO, false, None);
        trace().delivered(Duration::ZERO, 1, "/", &[]);
        let [publish, deliver] = [(); 2].map(|()| waiting.try_recv().unwrap());
        let root = publish.span_context;
        assert_eq!(deliver.span_context.trace_id(), root.trace_id());
        assert_eq!(deliver.parent_span_id, root.span_id());
        assert_eq!(publish.parent_span_id, SpanId::INVALID);
    }
}
