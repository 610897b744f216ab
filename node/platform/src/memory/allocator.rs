//! Makes the allocator return freed memory to the system while memory is short.
//!
//! mimalloc keeps freed memory for a second, and returns it only during later allocations. A node
//! near its limit admits little work, so it would keep that memory and never admit more again.
//! mimalloc also reuses that memory for new pages, each of which may then hold a single block. Such
//! pages have doubled a node's resident memory.

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The controls of an allocator. Only the program that chooses the allocator has them.
#[derive(Debug, Clone, Copy)]
pub struct Controls {
    /// Returns the free memory of the calling thread and of the shared arenas.
    pub release: fn(),
    /// Sets whether the allocator may keep freed memory for reuse.
    pub keep_freed: fn(bool),
}

static CONTROLS: OnceLock<Controls> = OnceLock::new();

/// How often the memory has been found short.
static SHORTAGES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The value of [`SHORTAGES`] at this thread's last release.
    static RELEASED_AT: Cell<u64> = const { Cell::new(0) };
}

/// Registers the controls of this program's allocator.
pub fn register(controls: Controls) {
    CONTROLS.get_or_init(|| controls);
}

/// Reports a measurement. If memory is short, this thread releases its free memory now, each other
/// worker does so when it next has no work, and the allocator keeps no memory that is freed later.
pub fn report(is_short: bool) {
    if let Some(controls) = CONTROLS.get() {
        (controls.keep_freed)(!is_short);
    }
    if is_short {
        SHORTAGES.fetch_add(1, Relaxed);
        release_if_due();
    }
}

/// Releases this thread's free memory, at most once for each reported shortage.
pub fn release_if_due() {
    let shortages = SHORTAGES.load(Relaxed);
    if RELEASED_AT.replace(shortages) != shortages
        && let Some(controls) = CONTROLS.get()
    {
        (controls.release)();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    thread_local! {
        static CALLS: Cell<u32> = const { Cell::new(0) };
        static KEEPS_FREED: Cell<bool> = const { Cell::new(true) };
    }

    #[test]
    fn each_thread_releases_once_after_a_shortage() {
        register(Controls {
            release: || CALLS.set(CALLS.get() + 1),
            keep_freed: |keeps| KEEPS_FREED.set(keeps),
        });
        let calls_after_two_pauses = || {
            release_if_due();
            release_if_due();
            CALLS.get()
        };
        assert_eq!(calls_after_two_pauses(), 0);
        report(true);
        assert_eq!((calls_after_two_pauses(), KEEPS_FREED.get()), (1, false));
        report(false);
        assert_eq!((calls_after_two_pauses(), KEEPS_FREED.get()), (1, true));
        let worker = std::thread::spawn(calls_after_two_pauses);
        assert_eq!(worker.join().unwrap(), 1);
    }
}
