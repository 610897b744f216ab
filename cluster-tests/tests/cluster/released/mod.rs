//! Tests that the data of every release opens, against the copies in `cluster-tests/released/`.
//!
//! - `data`: data directories and backups.
//! - `messages`: the protobuf messages in logs and backups.
//! - `want`: the expected content of an archive.

mod data;
mod messages;
mod want;

use std::path::{Path, PathBuf};

/// The folders of `cluster-tests/released/`, oldest first.
const RELEASES: [&str; 5] = ["fcde98f", "b9a3b6e", "4845316", "6f87ef0", "3aecb68"];

/// A path within `cluster-tests/released/`.
fn released(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("released")
        .join(path)
}
