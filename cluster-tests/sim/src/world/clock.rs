//! Simulated time. Each host's tokio runtime has a clock of its own, which libc's clocks follow.

use std::cell::Cell;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;

use super::process;

/// The monotonic clock at the start. Code may subtract this much from an `Instant`.
const UPTIME: Duration = Duration::from_secs(1_000_000);
/// The wall clock at the start, in Unix milliseconds.
const START_MS: i64 = 1_800_000_000_000;

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// The sum of the jumps of all monotonic clocks.
    static GAINED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static LAST_JUMP: Cell<Option<Duration>> = const { Cell::new(None) };
    static ORIGIN: Cell<Option<Instant>> = const { Cell::new(None) };
}

pub(super) fn start() {
    ORIGIN.set(Some(Instant::now()));
}

/// The true time since the start, at the beginning of the current tick.
pub(crate) fn now() -> Duration {
    NOW.get()
}

/// A clock that makes the jumps of all nodes. No group's log time advances faster.
pub(crate) fn fastest() -> Duration {
    now() + GAINED.get()
}

/// An upper bound for the log time since a reading of [`fastest`]. It allows for hosts that have
/// already run in this tick, and for the rounding of a pause.
pub(crate) fn age_max(since: Duration) -> Duration {
    fastest() - since + 5 * tick()
}

pub(super) fn jumped(by: Duration) {
    GAINED.set(GAINED.get() + by);
    LAST_JUMP.set(Some(now()));
}

/// When any node's monotonic clock last jumped.
pub(crate) fn last_jump() -> Option<Duration> {
    LAST_JUMP.get()
}

pub(super) fn set(now: Duration) {
    NOW.set(now);
}

pub(crate) fn tick() -> Duration {
    Duration::from_millis(super::plan().setup.tick_ms)
}

/// The time since the start, as the calling host measures it.
pub(super) fn local() -> Duration {
    if let Some(time) = process::current().and_then(|process| process.manual_clock.get()) {
        return time;
    }
    match (Handle::try_current(), ORIGIN.get()) {
        (Ok(_), Some(origin)) => tokio::time::Instant::now().into_std() - origin,
        _ => now(),
    }
}

pub(super) fn monotonic() -> Duration {
    UPTIME + local()
}

pub(super) fn wall() -> Duration {
    let offset = process::current().map_or(0, |process| process.wall_offset_ms.get());
    Duration::from_millis((START_MS + offset) as u64) + local()
}
