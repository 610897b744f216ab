//! Samples events and builds their spans.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use roomcast_proto::offset::Offset;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use super::otlp::{Attribute, Span};
use super::queue;

/// The hash seed that derives the root span's ID from the trace ID.
const ROOT_SEED: u64 = 1;
/// Maximum number of rooms listed in a span.
const ROOMS_MAX: usize = 5;

/// One in this many events is traced. 0 disables tracing.
static ONE_IN: AtomicU32 = AtomicU32::new(0);

/// Enables tracing.
pub(super) fn enable(one_in: u32) {
    ONE_IN.store(one_in, Ordering::Relaxed);
}

/// Whether tracing is enabled.
pub fn is_enabled() -> bool {
    ONE_IN.load(Ordering::Relaxed) > 0
}

/// The trace of one event.
#[derive(Debug, Clone, Copy)]
pub struct Trace {
    id: u128,
    offset: Offset,
}

/// Returns the trace of the event at `offset`, or `None` if the event is not sampled.
pub fn of_event(offset: Offset) -> Option<Trace> {
    let one_in = ONE_IN.load(Ordering::Relaxed);
    if one_in == 0 {
        return None;
    }
    let mut key = [0; 20];
    key[..8].copy_from_slice(&offset.epoch.to_be_bytes());
    key[8..16].copy_from_slice(&offset.index.to_be_bytes());
    key[16..].copy_from_slice(&offset.op.to_be_bytes());
    let id = xxh3_128(&key);
    let is_sampled = id.is_multiple_of(u128::from(one_in));
    is_sampled.then_some(Trace { id, offset })
}

impl Trace {
    /// Records that the event was published through this node and acknowledged. `is_repeated` means
    /// that the publish was a duplicate of an event already in the log.
    pub fn published(self, took: Duration, is_repeated: bool, mut attributes: Vec<Attribute>) {
        attributes.push(Attribute::text("roomcast.offset", self.offset.to_string()));
        match is_repeated {
            false => self.send(self.root(), None, "publish", took, attributes),
            true => self.send(
                rand::random(),
                Some(self.root()),
                "publish again",
                took,
                attributes,
            ),
        }
    }

    /// Records that the event was delivered to this node's sockets.
    pub fn delivered(self, took: Duration, sockets: u64, namespace: &str, rooms: &[Arc<str>]) {
        let rooms: Vec<&str> = rooms.iter().take(ROOMS_MAX).map(|room| &**room).collect();
        let attributes = vec![
            Attribute::number("roomcast.sockets", sockets),
            Attribute::text("roomcast.namespace", namespace),
            Attribute::text("roomcast.rooms", rooms.join(", ")),
        ];
        self.send(
            rand::random(),
            Some(self.root()),
            "deliver",
            took,
            attributes,
        );
    }

    fn root(self) -> u64 {
        xxh3_64_with_seed(&self.id.to_be_bytes(), ROOT_SEED)
    }

    fn send(
        self,
        span_id: u64,
        parent: Option<u64>,
        name: &'static str,
        took: Duration,
        attributes: Vec<Attribute>,
    ) {
        let (trace, offset) = (format!("{:032x}", self.id), self.offset);
        tracing::debug!(trace, %offset, ?took, "{name}");
        let end = SystemTime::now();
        queue::send(Span::new(
            (self.id, span_id, parent),
            name,
            (end - took, end),
            attributes,
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_chooses_the_same_events() {
        let at = |index| Offset {
            epoch: 7,
            index,
            op: 0,
        };
        assert!(of_event(at(1)).is_none(), "off");
        enable(10);
        let chosen: Vec<u64> = (0..10_000).filter(|i| of_event(at(*i)).is_some()).collect();
        assert!((800..1200).contains(&chosen.len()), "{}", chosen.len());
        let (first, again) = (at(chosen[0]), at(chosen[0]));
        assert_eq!(of_event(first).unwrap().id, of_event(again).unwrap().id);
        enable(1);
        assert!((0..100).all(|i| of_event(at(i)).is_some()));
        enable(0);
    }
}
