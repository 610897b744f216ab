//! Monitors free disk space, so that callers can stop writing before the disk is full.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use roomcast_types::ids::GroupId;

use super::log::Wal;

/// Hysteresis: a low disk recovers when free space exceeds the reserve by this much, or by a
/// quarter of the reserve if that is less.
const MARGIN_BYTES: u64 = 256 * 1024 * 1024;

/// Free disk space, relative to the reserve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    /// Below half of the reserve. Events from other nodes should not be stored either.
    Exhausted,
    /// Below the reserve. No new events should be written.
    Low,
    /// At or above the reserve.
    Enough,
}

/// The result of the last free-space check, which is cheap to read.
#[derive(Debug)]
pub(super) struct SpaceGauge {
    space: AtomicU8,
    free: AtomicU64,
    /// The groups that may use the lower half of the reserve, and until when.
    overdrafts: Mutex<BTreeMap<GroupId, Instant>>,
}

impl Default for SpaceGauge {
    fn default() -> Self {
        Self {
            space: AtomicU8::new(Space::Enough as u8),
            free: AtomicU64::new(u64::MAX),
            overdrafts: Mutex::default(),
        }
    }
}

impl Space {
    /// Classifies `free` bytes. Leaving the low state requires a margin, to prevent flapping.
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
    /// Returns the space level at the last check.
    pub fn space(&self) -> Space {
        Space::from_byte(self.shared.space.space.load(Ordering::Acquire))
    }

    /// Returns the free bytes at the last check, and the configured reserve.
    pub fn free_and_reserve(&self) -> (u64, u64) {
        let free = self.shared.space.free.load(Ordering::Acquire);
        (free, self.shared.options.reserve_bytes)
    }

    /// Lets a group use the lower half of the reserve until a deadline; `None` ends that now.
    pub fn allow_overdraft(&self, group: GroupId, until: Option<Instant>) {
        let mut overdrafts = self.shared.space.overdrafts.lock();
        match until {
            Some(until) => overdrafts.insert(group, until),
            None => overdrafts.remove(&group),
        };
    }

    /// Whether a group may use the lower half of the reserve now.
    pub fn may_overdraw(&self, group: GroupId) -> bool {
        let until = self.shared.space.overdrafts.lock().get(&group).copied();
        until.is_some_and(|until| Instant::now() < until)
    }

    /// Measures the free disk space and updates the space level. Blocks.
    ///
    /// # Errors
    /// An I/O error.
    pub fn check_space(&self) -> io::Result<Space> {
        let free = self.shared.disk.free_bytes()?;
        self.shared.space.free.store(free, Ordering::Release);
        self.shared.ensure_ballast(free);
        let before = self.space();
        let now = Space::of(free, self.shared.options.reserve_bytes, before);
        if now != before {
            self.shared.space.space.store(now as u8, Ordering::Release);
            match self.disk_problem() {
                Some(problem) => tracing::warn!(?before, ?now, "{problem}"),
                None => tracing::info!(
                    free,
                    ?before,
                    ?now,
                    "this node's disk has enough free space again"
                ),
            }
        }
        Ok(now)
    }

    /// Describes why the disk is stalled or low on space. Returns `None` if it is healthy.
    pub fn disk_problem(&self) -> Option<String> {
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
    fn space_turns_low_at_the_reserve_and_recovers_with_hysteresis() {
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
