//! The `roomcast` binary. The commands are in `roomcast::cli`.

use std::process::ExitCode;

use mimalloc::MiMalloc;
use roomcast_platform::memory::allocator;

/// A node allocates on several threads for each event. With mimalloc it uses a fifth less CPU than
/// with glibc's allocator.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

#[expect(
    unsafe_code,
    reason = "the crate `mimalloc` does not wrap this function"
)]
unsafe extern "C" {
    /// It takes no pointer, and any thread may call it at any time.
    safe fn mi_collect(force: bool);
}

fn main() -> ExitCode {
    allocator::register(|| mi_collect(true));
    roomcast::cli::main()
}
