//! Lets the different frames of a large event share its payload.
//!
//! Recipients differ in their metadata, offsets and ack ids. A small event is copied for each of
//! these variants. A large event is encoded once, and each variant adds its own envelope.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_engine::Frames;
use roomcast_engine::frames::SharedPayload;
use roomcast_proto::socketio::envelope::{BodyShape, Envelope, EventBody};
use roomcast_proto::socketio::{Outgoing, Parser};
use roomcast_state::Event;
use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::meta;

/// A larger event shares its payload. A copy of a smaller one fits into a queue's allowance, and is
/// faster to write.
const COPIED_BYTES_MAX: usize = limits::QUEUE_ALLOWANCE_BYTES;

/// The memory of the variants that one event remembers: a few thousand ordinary ones. Frames that
/// no queue has accepted count in no pool.
const VARIANTS_BYTES_MAX: usize = 1 << 20;

/// [`LoggedPayloads`] looks for unused entries only above this number.
const SWEEP_ENTRIES_MIN: usize = 64;

/// The size of an event's arguments and attachments.
#[must_use]
pub fn payload_bytes(event: &Event) -> usize {
    event.event.len() + event.attachments.iter().map(Bytes::len).sum::<usize>()
}

/// Builds the frames of one event for each of its recipients.
#[derive(Debug, Clone)]
pub(super) struct EventEncoder {
    parser: Parser,
    /// Set when the first frames of a large event are built.
    payload: Option<(Arc<SharedPayload>, BodyShape)>,
}

/// What the frames of one recipient add to an event.
#[derive(Debug, Default)]
pub(super) struct Additions {
    pub(super) meta: Option<String>,
    pub(super) offset: Option<String>,
    pub(super) ack_id: Option<u32>,
}

impl EventEncoder {
    pub(super) fn new(parser: Parser) -> Self {
        let payload = None;
        Self { parser, payload }
    }

    /// Builds frames. Every call must pass the same event. For a logged event, `logged` has the
    /// payloads of its group, and the ID of its log.
    pub(super) fn frames(
        &mut self,
        event: &Event,
        logged: Option<(&LoggedPayloads, u64)>,
        additions: &Additions,
    ) -> Arc<Frames> {
        if self.payload.is_none() && payload_bytes(event) > COPIED_BYTES_MAX {
            let encode = || {
                let body = EventBody::new(self.parser, &event.event, &event.attachments)?;
                Some((SharedPayload::new(body.messages), body.shape))
            };
            self.payload = match logged {
                Some((payloads, log_id)) => {
                    payloads.get_or_encode((log_id, event.position), encode)
                }
                None => encode(),
            };
        }
        let envelope = Envelope {
            namespace: &event.namespace,
            id: additions.ack_id.map(u64::from),
            argument: additions.meta.as_deref(),
            offset: additions.offset.as_deref(),
        };
        if let Some((payload, shape)) = &self.payload {
            let (head, tail) = envelope.encode(*shape);
            return Frames::around(&head, payload, &tail);
        }
        let data = match envelope.argument {
            Some(meta) => Cow::Owned(meta::append(&event.event, meta)),
            None => Cow::Borrowed(&event.event[..]),
        };
        Frames::of(self.parser.event(&Outgoing {
            namespace: envelope.namespace,
            data: &data,
            offset: envelope.offset,
            id: envelope.id,
            attachments: &event.attachments,
        }))
    }
}

/// The frames of an event by variant, so that equal recipients share them.
#[derive(Debug)]
pub(super) struct Variants<K> {
    frames: BTreeMap<K, Arc<Frames>>,
    bytes: usize,
}

impl<K: Ord> Variants<K> {
    pub(super) fn new() -> Self {
        let frames = BTreeMap::new();
        Self { frames, bytes: 0 }
    }

    pub(super) fn get_or_build(
        &mut self,
        variant: K,
        build: impl FnOnce(&K) -> Arc<Frames>,
    ) -> Arc<Frames> {
        if self.bytes > VARIANTS_BYTES_MAX {
            *self = Self::new();
        }
        let frames = self.frames.entry(variant).or_insert_with_key(|variant| {
            let frames = build(variant);
            self.bytes += frames.own_bytes();
            frames
        });
        Arc::clone(frames)
    }
}

/// The payloads of a group's logged events that some queue still holds. Sockets that catch up share
/// them with each other, and with live sockets.
#[derive(Debug, Default)]
pub(crate) struct LoggedPayloads(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// By the ID of the log, and by position.
    payloads: BTreeMap<(u64, Position), (Weak<SharedPayload>, BodyShape)>,
    /// The number of entries after the last search for unused ones.
    swept_len: usize,
}

impl LoggedPayloads {
    /// Encodes outside the lock, which the fan-out needs too. Each thread may thus encode a copy.
    fn get_or_encode(
        &self,
        key: (u64, Position),
        encode: impl FnOnce() -> Option<(Arc<SharedPayload>, BodyShape)>,
    ) -> Option<(Arc<SharedPayload>, BodyShape)> {
        if let Some((payload, shape)) = self.0.lock().payloads.get(&key)
            && let Some(payload) = payload.upgrade()
        {
            return Some((payload, *shape));
        }
        let (payload, shape) = encode()?;
        let Entries {
            payloads,
            swept_len,
        } = &mut *self.0.lock();
        if payloads.len() >= SWEEP_ENTRIES_MIN.max(2 * *swept_len) {
            payloads.retain(|_, (payload, _)| payload.strong_count() > 0);
            *swept_len = payloads.len();
        }
        payloads.insert(key, (Arc::downgrade(&payload), shape));
        Some((payload, shape))
    }
}

#[cfg(test)]
mod tests;
