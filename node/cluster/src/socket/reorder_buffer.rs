//! Buffers frames until a socket's replay reaches their log position.
//!
//! The frames wait in log order, like early segments in the reorder buffer of a TCP receiver.

use std::collections::VecDeque;
use std::sync::Arc;

use roomcast_engine::Frames;
use roomcast_types::ids::Position;

use super::quota::FrameQuota;

/// Buffered frames and their log position.
#[derive(Debug)]
pub(super) struct BufferedFrames {
    pub(super) position: Position,
    pub(super) frames: Arc<Frames>,
    /// True for events; false for ack requests and acknowledgements, which replays omit.
    pub(super) is_replayable: bool,
}

/// Frames that are ahead of the replay, in log order.
#[derive(Debug, Default)]
pub(super) struct ReorderBuffer {
    queue: VecDeque<BufferedFrames>,
    /// The quota for events; `None` while events are left to the replay.
    events: Option<FrameQuota>,
    /// The position at which the connection closes. Frames that follow the close are dropped.
    end: Option<Position>,
}

impl ReorderBuffer {
    /// Starts to buffer events too, within this quota.
    pub(super) fn hold_events(&mut self, quota: FrameQuota) {
        self.events.get_or_insert(quota);
    }

    /// Whether events are being buffered.
    pub(super) fn holds_events(&self) -> bool {
        self.events.is_some()
    }

    /// Stops buffering events, and leaves the ones already buffered to the replay.
    pub(super) fn leave_events(&mut self) {
        self.events = None;
        self.queue.retain(|early| !early.is_replayable);
    }

    /// Buffers an event. Returns false if it is left to the replay. When the quota is exhausted
    /// or `frames` returns nothing, the events already buffered are left to the replay too.
    pub(super) fn push_event(
        &mut self,
        position: Position,
        frames: impl FnOnce() -> Option<Arc<Frames>>,
    ) -> bool {
        if self.end.is_some() {
            return true;
        }
        let Some(quota) = &mut self.events else {
            return false;
        };
        let Some(frames) = frames().filter(|frames| quota.try_acquire(frames)) else {
            self.leave_events();
            return false;
        };
        self.queue.push_back(BufferedFrames {
            position,
            frames,
            is_replayable: true,
        });
        true
    }

    /// Buffers an ack request, an acknowledgement or a packet. The caller enforces their limit.
    pub(super) fn push(&mut self, position: Position, frames: Arc<Frames>) {
        if self.end.is_some() {
            return;
        }
        self.queue.push_back(BufferedFrames {
            position,
            frames,
            is_replayable: false,
        });
    }

    /// Restores the log order after frames from several sources were pushed.
    pub(super) fn sort(&mut self) {
        self.queue.make_contiguous().sort_by_key(|it| it.position);
    }

    /// Ends delivery after the frames so far and the events up to `position`.
    pub(super) fn end_at(&mut self, position: Position) {
        self.end.get_or_insert(position);
    }

    /// Whether a replay that has reached `position` has delivered everything before the end.
    pub(super) fn has_ended(&self, position: Position) -> bool {
        self.queue.is_empty() && self.end.is_some_and(|end| end <= position)
    }

    pub(super) fn front(&self) -> Option<&BufferedFrames> {
        self.queue.front()
    }

    pub(super) fn pop(&mut self) {
        let Some(early) = self.queue.pop_front() else {
            return;
        };
        if let (true, Some(quota)) = (early.is_replayable, &mut self.events) {
            quota.release(&early.frames);
        }
    }
}
