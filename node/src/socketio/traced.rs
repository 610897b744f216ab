//! A publish on its way to a trace: whether it is traced is known only with its offset.

use std::time::Instant;

use roomcast_proto::command::op::Kind;
use roomcast_proto::offset::Offset;

use crate::adapter::LocalSocket;
use roomcast_base::traces::{self, Attribute};

/// When it began.
pub(super) struct Traced(Instant);

impl Traced {
    /// `None` when nothing is traced, or this is no event.
    pub(super) fn begin(kind: &Kind) -> Option<Self> {
        let is_event = matches!(kind, Kind::Publish(_));
        (traces::are_on() && is_event).then(|| Self(Instant::now()))
    }

    /// Its sender was answered, perhaps only after it had tried again.
    pub(super) fn end(self, offset: Offset, is_repeated: bool, socket: Option<&LocalSocket>) {
        if let Some(trace) = traces::of_event(offset) {
            let sender = socket.map(|socket| socket.id.to_string());
            let sender = sender.map(|id| Attribute::text("roomcast.socket", id));
            let about = sender.into_iter().collect();
            trace.published(self.0.elapsed(), is_repeated, about);
        }
    }
}
