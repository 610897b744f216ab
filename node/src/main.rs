//! The `roomcast` binary. The commands are in the module `cli` of the library.

use std::ffi::{c_int, c_long};
use std::process::ExitCode;
use std::sync::LazyLock;

use mimalloc::MiMalloc;
use roomcast_platform::memory::allocator::{self, Controls};

/// A node allocates on several threads for each event. With mimalloc it uses a fifth less CPU than
/// with glibc's allocator.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

#[expect(
    unsafe_code,
    reason = "the crate `mimalloc` does not wrap these functions"
)]
unsafe extern "C" {
    // They take no pointer, and any thread may call them at any time.
    safe fn mi_collect(force: bool);
    safe fn mi_option_get(option: c_int) -> c_long;
    safe fn mi_option_set(option: c_int, value: c_long);
}

/// `mi_option_purge_delay`: the milliseconds for which mimalloc keeps freed memory.
const PURGE_DELAY: c_int = 15;

/// The delay while memory is plentiful, which `MIMALLOC_PURGE_DELAY` can change.
static USUAL_DELAY: LazyLock<c_long> = LazyLock::new(|| mi_option_get(PURGE_DELAY));

fn keep_freed(keeps: bool) {
    let usual = *USUAL_DELAY;
    mi_option_set(PURGE_DELAY, if keeps { usual } else { 0 });
}

fn main() -> ExitCode {
    allocator::register(Controls {
        release: || mi_collect(true),
        keep_freed,
    });
    roomcast::internal::main()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delay is the only option whose default is 1,000, so this also checks its number.
    #[test]
    fn the_allocator_keeps_freed_memory_again_after_a_shortage() {
        let delays = [false, true].map(|keeps| {
            keep_freed(keeps);
            mi_option_get(PURGE_DELAY)
        });
        assert_eq!(delays, [0, 1000]);
    }
}
