//! The `roomcast` binary. The commands are in `roomcast::cli`.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// A node allocates on several threads for each event. With mimalloc it uses a fifth less CPU than
/// with glibc's allocator.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    roomcast::cli::main()
}
