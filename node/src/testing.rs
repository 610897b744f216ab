//! What tests of every floor share.

use std::time::Duration;

pub(crate) use roomcast_platform::generated::{check_generated, root};

/// From here on tokio's clock goes in small steps and leaves out the time in which the test's
/// thread does not run: for short deadlines beside real I/O, which a clock that is only paused
/// would jump over. Needs a runtime of one thread.
pub(crate) fn steady_clock() {
    const STEP: Duration = Duration::from_millis(2);
    tokio::time::pause();
    tokio::spawn(async {
        // A paused clock does not jump while a blocking task runs.
        let rest = || tokio::task::spawn_blocking(|| std::thread::sleep(STEP));
        while rest().await.is_ok() {
            tokio::time::advance(STEP).await;
        }
    });
}

/// Returns a runtime that runs every task on this thread, where a fuzzer sees their panics.
pub(crate) fn fuzz_runtime() -> tokio::runtime::Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().unwrap()
}

/// Changes fields of a message. Returns it unchanged if several attempts are not valid protobuf.
pub(crate) fn mutated<M>(valid: &M, mutator: &mut roomcast_types::fuzz::Mutator) -> M
where
    M: prost::Message + Default + Clone,
{
    let bytes = valid.encode_to_vec();
    let decoded = (0..8).find_map(|_| M::decode(&mutator.protobuf(&bytes)[..]).ok());
    decoded.unwrap_or_else(|| valid.clone())
}
