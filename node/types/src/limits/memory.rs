//! The rules for dividing `memory-limit`.

/// The memory that the program and an idle node need. Only the rest of the limit is divided.
pub const MEMORY_BASE_BYTES: usize = 32 * 1024 * 1024;
/// The lowest `memory-limit`. It leaves space for the copies of the largest event.
pub const MEMORY_LIMIT_MIN: u64 = 128 * 1024 * 1024;
/// The retry time, in seconds, when the memory for the state is full. That memory returns only when
/// events or sessions end. The time is short enough for a retry within a usual request timeout.
pub const MEMORY_FULL_RETRY_AFTER_S: u32 = 5;

/// The threads that may read events from the disk, given the size of the pool `reads`. The
/// allocator keeps up to 1 MiB for each, so together they take at most 1/24 of the memory.
#[must_use]
pub fn disk_read_threads(reads_bytes: usize) -> usize {
    (reads_bytes / (768 * 1024)).max(4)
}

/// Whether one owner may hold `held` bytes of a resource of which `free` bytes then remain.
///
/// A lone owner gets four fifths. The share shrinks as the resource fills, so the heaviest owner is
/// stopped first, and space remains for an owner that needs little.
#[must_use]
pub const fn is_within_share(held: u64, free: u64) -> bool {
    held <= free.saturating_mul(4)
}

/// This last fraction of the pool `connections` is kept for the clients of quiet customers.
pub const CONNECTIONS_RESERVE_DIVISOR: usize = 8;

/// Whether only the reserve of the pool `connections` is left.
#[must_use]
pub const fn is_in_connections_reserve(free: usize, capacity: usize) -> bool {
    free < capacity / CONNECTIONS_RESERVE_DIVISOR
}

/// What the free part of the pool `connections` is divided by, before it is shared.
///
/// In the pool's last eighth, an owner may hold only an eighth of the free bytes. Admitted
/// connections still grow, and API callers count in the same pool. They would otherwise use up what
/// two busy customers leave.
#[must_use]
pub const fn connection_share_divisor(free: usize, capacity: usize) -> usize {
    if is_in_connections_reserve(free, capacity) {
        32
    } else {
        1
    }
}
