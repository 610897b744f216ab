//! Verifies and repairs the small files of a data directory (see
//! `node/platform/src/files/small/mod.rs`).
//!
//! If no copy of a file is intact at start-up, the result depends on the file:
//!
//! - `node.json`: the node does not start.
//! - `life.json`, `log/synced`: the disk is in doubt.
//! - `superseded.json`: the node still does not serve.
//! - `addresses.json`, `last-backup.json`, `memory.json`, `restored.json`, `provider-keys-*.json`:
//!   the node deletes the file, and starts without it.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};

use roomcast_platform::files::SmallFiles;

use crate::identify::other_cluster;
use crate::local::LocalNode;
use crate::safety::generation;
use crate::storage::blocking::blocking;
use crate::storage::identity;

/// The files whose absence would change a safety decision.
const ESSENTIAL: [&str; 3] = [
    identity::FILE_NAME,
    generation::FILE_NAME,
    other_cluster::FILE_NAME,
];

/// Whether this is one of the node's other JSON files. An operator's files must stay unchanged.
fn is_optional(name: &str) -> bool {
    matches!(
        name,
        "addresses.json" | "last-backup.json" | "memory.json" | "restored.json"
    ) || (name.starts_with("provider-keys-") && name.ends_with(".json"))
}

/// Repairs the JSON files of a directory that was just locked, and returns the damaged ones.
pub(crate) async fn repair_at_start(files: &SmallFiles) -> Vec<String> {
    let files = files.clone();
    or_warn(blocking(move || repair_all(&files)).await)
}

/// Repairs the files of a running node. Returns the names of the files that were repaired since the
/// last call, or since the node began to start. A failed repair is repeated by the next call.
pub(crate) async fn verify(local: &LocalNode) -> Vec<String> {
    let files = local.files.clone();
    let mut repaired = or_warn(local.writes.run(move || repair_all(&files)).await);
    if let Some(group) = local.started().first() {
        let wal = group.wal.clone();
        let names = or_warn(local.writes.run(move || wal.verify_sync_marker()).await);
        repaired.extend(names.iter().map(|name| format!("log/{name}")));
    }
    repaired.append(&mut local.repaired_at_start.lock());
    repaired
}

fn or_warn<T>(repaired: io::Result<Vec<T>>) -> Vec<T> {
    repaired
        .inspect_err(|error| tracing::warn!(%error, "cannot verify the data directory's files"))
        .unwrap_or_default()
}

fn repair_all(files: &SmallFiles) -> io::Result<Vec<String>> {
    let mut names = BTreeSet::from(ESSENTIAL.map(str::to_owned));
    for entry in fs::read_dir(files.dir())? {
        let name = entry?.file_name().into_string().ok();
        names.extend(name.filter(|name| is_optional(name)));
    }
    let mut repaired = Vec::new();
    for file in names {
        match repair(files, &file) {
            Ok(names) => repaired.extend(names),
            Err(error) => {
                tracing::warn!(file, %error, "cannot verify a file of the data directory")
            }
        }
    }
    for file in &repaired {
        tracing::warn!(file, "repaired a damaged file of the data directory");
    }
    Ok(repaired)
}

fn repair(files: &SmallFiles, name: &str) -> io::Result<Vec<String>> {
    match files.repair(name) {
        // The content was lost before the start. The reader of an essential file assumes the worst,
        // and writes the file again.
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            if is_optional(name) {
                fs::remove_file(files.dir().join(name))?;
            }
            Ok(vec![name.to_owned()])
        }
        outcome => outcome,
    }
}
