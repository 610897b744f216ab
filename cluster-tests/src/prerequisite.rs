//! Finds what a test needs in addition to Rust.
//!
//! Such a test has `#[ignore = "needs …"]`, so that `cargo test` passes in a fresh clone. A test
//! never passes without running. It fails with an error from this module, and `.ci/test/rust.mjs`
//! then reports it as skipped.

use std::io;
use std::path::{Path, PathBuf};

/// The test runner sets this variable for each test that is not ignored.
const NOT_IGNORED: &str = "TEST_NOT_IGNORED";

/// Checks that the running test may use `what`, which a fresh clone lacks.
///
/// # Panics
/// When the test is not ignored.
pub fn declare(what: &str) {
    assert!(
        std::env::var_os(NOT_IGNORED).is_none(),
        "this test uses {what}, so it must have #[ignore = \"needs …\"]"
    );
}

/// Returns the absolute path of a file that `make interop` installs in the checkout.
///
/// # Errors
/// When the file does not exist.
pub fn installed(path: &str) -> io::Result<PathBuf> {
    declare(path);
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    match file.exists() {
        true => Ok(file),
        false => Err(io::Error::other(format!(
            "{path} is missing: `make interop`"
        ))),
    }
}

/// The error of a test that needs a capability which this platform or user lacks.
#[must_use]
pub fn unsupported(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("UNSUPPORTED: {reason}"))
}
