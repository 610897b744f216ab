//! The disk before it is full: below a reserve the log says so, and callers stop writing more.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;

use super::log::Wal;
use roomcast_core::ids::GroupId;

/// A disk that was low has this much more than the reserve before it is no longer, or a quarter
/// more.
const MARGIN_BYTES: u64 = 256 * 1024 * 1024;

/// How much of the disk is left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Space {
    /// Less than half of the reserve: new events of other nodes should not be stored either.
    Exhausted,
    /// Less than the reserve: nothing new should be written.
    Low,
    /// The reserve and more.
    Enough,
}

/// The last known space, readable at no cost.
#[derive(Debug)]
pub(super) struct Gauge {
    space: AtomicU8,
    free: AtomicU64,
    /// The groups that may use the lower half of the reserve, and until when.
    overdrafts: Mutex<BTreeMap<GroupId, Instant>>,
}

impl Default for Gauge {
    fn default() -> Self {
        Self {
            space: AtomicU8::new(Space::Enough as u8),
            free: AtomicU64::new(u64::MAX),
            overdrafts: Mutex::default(),
        }
    }
}

impl Space {
    /// What `free` bytes are; a disk that was low needs somewhat more than the reserve, so that it
    /// does not turn back and forth.
    fn of(free: u64, reserve: u64, before: Self) -> Self {
        let enough = match before {
            Self::Enough => reserve,
            Self::Low | Self::Exhausted => reserve.saturating_add(MARGIN_BYTES.min(reserve / 4)),
        };
        match free {
            free if free >= enough => Self::Enough,
            free if free >= reserve / 2 => Self::Low,
            _ => Self::Exhausted,
        }
    }

    fn from_byte(byte: u8) -> Self {
        let all = [Self::Exhausted, Self::Low, Self::Enough];
        all.into_iter()
            .find(|space| *space as u8 == byte)
            .unwrap_or(Self::Enough)
    }
}

impl Wal {
    /// The space as of the last look.
    pub(crate) fn space(&self) -> Space {
        Space::from_byte(self.shared.space.space.load(Ordering::Acquire))
    }

    /// Free bytes as of the last look, and those below which nothing new is written.
    pub(crate) fn free_and_reserve(&self) -> (u64, u64) {
        let free = self.shared.space.free.load(Ordering::Acquire);
        (free, self.shared.options.reserve_bytes)
    }

    /// Lets a group use the lower half of the reserve until a deadline; `None` ends that now.
    pub(crate) fn allow_overdraft(&self, group: GroupId, until: Option<Instant>) {
        let mut overdrafts = self.shared.space.overdrafts.lock();
        match until {
            Some(until) => overdrafts.insert(group, until),
            None => overdrafts.remove(&group),
        };
    }

    /// Whether a group may use the lower half of the reserve now.
    pub(crate) fn may_overdraw(&self, group: GroupId) -> bool {
        let until = self.shared.space.overdrafts.lock().get(&group).copied();
        until.is_some_and(|until| Instant::now() < until)
    }

    /// Looks how much of the disk is left. Blocks.
    ///
    /// # Errors
    /// The disk.
    pub(crate) fn look_at_space(&self) -> io::Result<Space> {
        let free = self.shared.disk.free_bytes()?;
        self.shared.space.free.store(free, Ordering::Release);
        self.shared.keep_room(free);
        let before = self.space();
        let now = Space::of(free, self.shared.options.reserve_bytes, before);
        if now != before {
            self.shared.space.space.store(now as u8, Ordering::Release);
            match self.trouble() {
                Some(trouble) => tracing::warn!(?before, ?now, "{trouble}"),
                None => tracing::info!(free, ?before, ?now, "this node's disk has room again"),
            }
        }
        Ok(now)
    }

    /// What is wrong with the disk, for people; `None` when it has room and keeps up.
    pub(crate) fn trouble(&self) -> Option<String> {
        let low = || {
            let free = self.shared.space.free.load(Ordering::Acquire) >> 20;
            let reserve = self.shared.options.reserve_bytes >> 20;
            format!("this node's disk has {free} MiB free, disk-reserve-bytes is {reserve} MiB")
        };
        let stalled = self.stall_reason();
        stalled.or_else(|| (self.space() < Space::Enough).then(low))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_turns_low_at_the_reserve_and_back_somewhat_above() {
        use Space::{Enough, Exhausted, Low};
        for (free, before, now) in [
            (100, Enough, Enough),
            (99, Enough, Low),
            (110, Low, Low),
            (125, Low, Enough),
            (49, Low, Exhausted),
            (50, Exhausted, Low),
            (125, Exhausted, Enough),
        ] {
            assert_eq!(Space::of(free, 100, before), now, "{free} after {before:?}");
        }
        for space in [Exhausted, Low, Enough] {
            assert_eq!(Space::from_byte(space as u8), space);
        }
    }
}
