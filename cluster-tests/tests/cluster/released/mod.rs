//! Tests compatibility with every release, against the copies in `cluster-tests/released/`.
//!
//! - `data`: data directories and backups.
//! - `generators`: the forms of the OpenAPI document that generators need.
//! - `http_api`: the OpenAPI document.
//! - `messages`: the protobuf files.
//! - `metrics`: the metrics.
//! - `responses`: the fields that HTTP responses gain.
//! - `settings`: flags, variables and file keys.

mod data;
mod generators;
mod http_api;
mod messages;
mod metrics;
mod responses;
mod settings;

use std::path::{Path, PathBuf};

/// The folders of `cluster-tests/released/`, oldest first.
const RELEASES: [&str; 4] = ["fcde98f", "b9a3b6e", "4845316", "6f87ef0"];

/// A file or folder of a release.
fn released(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("released")
        .join(release)
        .join(name)
}

/// The contents of a file of a release.
fn released_text(release: &str, name: &str) -> String {
    std::fs::read_to_string(released(release, name)).unwrap()
}

/// Fails with a list of the released items that are missing.
fn expect_kept(what: &str, missing: &[String]) {
    assert!(
        missing.is_empty(),
        "released {what} that today's build breaks:\n{}",
        missing.join("\n")
    );
}
