//! Times a publish for tracing. Whether an event is traced is known only after it has an offset.

use std::time::Instant;

use roomcast_proto::command::op::Kind;
use roomcast_proto::offset::Offset;

use crate::adapter::LocalSocket;
use roomcast_base::traces::{self, Attribute};

/// The start time of a publish.
pub(super) struct Traced(Instant);

impl Traced {
    /// Returns `None` if tracing is off or the operation is not a publish.
    pub(super) fn begin(kind: &Kind) -> Option<Self> {
        let is_event = matches!(kind, Kind::Publish(_));
        (traces::are_on() && is_event).then(|| Self(Instant::now()))
    }

    /// Records the publish after its sender has been acknowledged, possibly on a retry.
    pub(super) fn end(self, offset: Offset, is_repeated: bool, socket: Option<&LocalSocket>) {
        if let Some(trace) = traces::of_event(offset) {
            let sender = socket.map(|socket| socket.id.to_string());
            let sender = sender.map(|id| Attribute::text("roomcast.socket", id));
            let about = sender.into_iter().collect();
            trace.published(self.0.elapsed(), is_repeated, about);
        }
    }
}
