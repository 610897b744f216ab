//! What tests of every floor share.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// If this variable is set, the tests rewrite the generated files. Review the diff.
const REWRITE: &str = "ROOMCAST_REWRITE_PAGES";

/// The root of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Asserts that the part of `file` between `from` and `to` equals `generated`. If `to` does not
/// occur, the part ends with the file. Call it from a module named `generated_pages`, which
/// `make generate` selects.
pub(crate) fn check_generated(file: &str, from: &str, to: &str, generated: &str) {
    let path = root().join(file);
    let text = std::fs::read_to_string(&path).unwrap();
    let start = text.find(from);
    let start = start.unwrap_or_else(|| panic!("{file} must contain {from:?}")) + from.len();
    let end = text[start..].find(to).map_or(text.len(), |end| start + end);
    if text[start..end] == *generated {
        return;
    }
    assert!(
        std::env::var_os(REWRITE).is_some(),
        "{file} is out of date: run `make generate`"
    );
    let rewritten = format!("{}{generated}{}", &text[..start], &text[end..]);
    std::fs::write(path, rewritten).unwrap();
}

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
