//! Limits the memory used by the frames that are buffered for a socket.

use roomcast_engine::Frames;
use roomcast_types::limits;

/// A limit on frames and bytes, with the current usage.
#[derive(Debug, Clone, Copy)]
pub(super) struct FrameQuota {
    frames: usize,
    frames_max: usize,
    bytes: usize,
    bytes_max: usize,
}

impl FrameQuota {
    pub(super) const fn new(frames_max: usize, bytes_max: usize) -> Self {
        Self {
            frames: 0,
            frames_max,
            bytes: 0,
            bytes_max,
        }
    }

    /// Reserves space for one message; false if it does not fit. Like an outbox, an unused quota
    /// accepts a message of any size.
    pub(super) fn try_acquire(&mut self, frames: &Frames) -> bool {
        let fits = self.frames < self.frames_max && self.bytes + frames.len() <= self.bytes_max;
        if !fits && self.frames > 0 {
            return false;
        }
        self.frames += 1;
        self.bytes += frames.len();
        true
    }

    /// The memory of the reserved messages.
    pub(super) fn cost(&self) -> usize {
        self.bytes + self.frames * limits::QUEUE_ITEM_BYTES
    }

    /// Replaces the limits, and keeps the usage.
    pub(super) fn resize(&mut self, frames_max: usize, bytes_max: usize) {
        (self.frames_max, self.bytes_max) = (frames_max, bytes_max);
    }

    /// Releases the space of one message.
    pub(super) fn release(&mut self, frames: &Frames) {
        self.frames -= 1;
        self.bytes -= frames.len();
    }

    /// Whether nothing is reserved.
    pub(super) fn is_unused(&self) -> bool {
        self.frames == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::text;

    #[test]
    fn frames_and_bytes_are_limited_but_one_oversized_frame_is_accepted() {
        let (small, giant) = (text("123"), text("x".repeat(100)));
        let mut quota = FrameQuota::new(3, 20);
        assert!(quota.try_acquire(&giant));
        assert!(!quota.try_acquire(&small), "bytes");
        quota.release(&giant);
        assert!(quota.is_unused());
        for _ in 0..3 {
            assert!(quota.try_acquire(&small));
        }
        assert!(!quota.try_acquire(&small), "frames");
        quota.release(&small);
        assert!(!quota.try_acquire(&giant) && quota.try_acquire(&small));
    }
}
