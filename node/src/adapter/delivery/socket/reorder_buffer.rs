//! Frames that came before their turn: the replay of their socket has not reached their place in
//! the log. They wait here in its order, as early segments wait in the reorder buffer of a TCP
//! receiver.

use std::collections::VecDeque;
use std::sync::Arc;

use super::quota::Quota;
use roomcast_core::ids::Position;
use roomcast_engine::Frames;

/// Frames and their place.
#[derive(Debug)]
pub(super) struct Early {
    pub(super) position: Position,
    pub(super) frames: Arc<Frames>,
    /// Whether a replay can bring them as well: events, but neither questions nor answers.
    pub(super) is_replayable: bool,
}

/// See the module's text.
#[derive(Debug, Default)]
pub(super) struct ReorderBuffer {
    queue: VecDeque<Early>,
    /// Room for events; none while they are left to the replay.
    events: Option<Quota>,
}

impl ReorderBuffer {
    /// From here on events are held as well, within this quota.
    pub(super) fn hold_events(&mut self, quota: Quota) {
        self.events.get_or_insert(quota);
    }

    /// Whether events are held.
    pub(super) fn holds_events(&self) -> bool {
        self.events.is_some()
    }

    /// From here on events are left to the replay, those held so far too.
    pub(super) fn leave_events(&mut self) {
        self.events = None;
        self.queue.retain(|early| !early.is_replayable);
    }

    /// Takes an event; false when it is left to the replay. When the quota is used up, the events
    /// held so far are left to it as well.
    pub(super) fn push_event(
        &mut self,
        position: Position,
        frames: impl FnOnce() -> Arc<Frames>,
    ) -> bool {
        let Some(quota) = &mut self.events else {
            return false;
        };
        let frames = frames();
        if !quota.try_acquire(&frames) {
            self.leave_events();
            return false;
        }
        self.queue.push_back(Early {
            position,
            frames,
            is_replayable: true,
        });
        true
    }

    /// Takes a question or an answer; how many there may be is the caller's concern.
    pub(super) fn push(&mut self, position: Position, frames: Arc<Frames>) {
        self.queue.push_back(Early {
            position,
            frames,
            is_replayable: false,
        });
    }

    pub(super) fn front(&self) -> Option<&Early> {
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
