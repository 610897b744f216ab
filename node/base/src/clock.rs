//! The time of day. A time that only has to pass is measured by `Instant`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Since 1970; nothing on a machine whose clock stands before that.
pub fn unix_time() -> Duration {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default()
}

/// The same in milliseconds, as events and reports have it.
pub fn unix_ms() -> u64 {
    u64::try_from(unix_time().as_millis()).unwrap_or(u64::MAX)
}
