//! Makes the allocator return freed memory to the system while memory is short.
//!
//! mimalloc keeps freed memory for a second, and returns it only during later allocations. A node
//! near its limit admits little work, so it would keep that memory and never admit more again.

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static RELEASE: OnceLock<fn()> = OnceLock::new();

/// How often the memory has been found short.
static SHORTAGES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The value of [`SHORTAGES`] at this thread's last release.
    static RELEASED_AT: Cell<u64> = const { Cell::new(0) };
}

/// Registers the function that returns the free memory of the calling thread and of the shared
/// arenas. Only the program that chooses the allocator has one.
pub fn register(release: fn()) {
    RELEASE.get_or_init(|| release);
}

/// Releases this thread's free memory now, and that of each other worker when it next has no work.
pub fn release() {
    SHORTAGES.fetch_add(1, Relaxed);
    release_if_due();
}

/// Releases this thread's free memory, at most once for each call of [`release`].
pub fn release_if_due() {
    let shortages = SHORTAGES.load(Relaxed);
    if RELEASED_AT.replace(shortages) != shortages
        && let Some(release) = RELEASE.get()
    {
        release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    thread_local! {
        static CALLS: Cell<u32> = const { Cell::new(0) };
    }

    #[test]
    fn each_thread_releases_once_after_a_shortage() {
        register(|| CALLS.set(CALLS.get() + 1));
        let calls_after_two_pauses = || {
            release_if_due();
            release_if_due();
            CALLS.get()
        };
        assert_eq!(calls_after_two_pauses(), 0);
        release();
        assert_eq!(calls_after_two_pauses(), 1);
        let worker = std::thread::spawn(calls_after_two_pauses);
        assert_eq!(worker.join().unwrap(), 1);
    }
}
