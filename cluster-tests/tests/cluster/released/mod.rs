//! What users have from the first release on keeps working: their data, settings, programs that ask
//! over HTTP and gRPC, and what they watch. `cluster-tests/released/` has it as it was.

mod data;
mod http_api;
mod messages;
mod metrics;
mod settings;

use std::path::{Path, PathBuf};

/// The folders of `cluster-tests/released/`, oldest first.
const RELEASES: [&str; 2] = ["fcde98f", "b9a3b6e"];

/// A file or folder of a release.
fn released(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("released")
        .join(release)
        .join(name)
}

/// The same as text.
fn released_text(release: &str, name: &str) -> String {
    std::fs::read_to_string(released(release, name)).unwrap()
}

/// Fails with everything that was released and is not there any more.
fn expect_kept(what: &str, missing: &[String]) {
    assert!(
        missing.is_empty(),
        "released {what} that today's build breaks:\n{}",
        missing.join("\n")
    );
}
