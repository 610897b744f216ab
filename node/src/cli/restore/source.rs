//! Records from which backup a data directory was restored, so that a repeated restore can tell its
//! own result from another cluster's data.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind};
use std::path::Path;

use roomcast_platform::files::{SmallFiles, read_json};
use serde::{Deserialize, Serialize};

use super::wait::IDENTITY_FILE;
use crate::backup::{self, Restored};

const FILE_NAME: &str = "restored.json";

#[derive(Serialize, Deserialize)]
struct RestoredFrom {
    /// The new cluster. The directory may join another one later.
    cluster_id: String,
    backup_id: String,
    file_name: String,
    is_split: bool,
}

#[derive(Deserialize)]
struct StoredCluster {
    cluster_id: String,
}

fn file_name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

/// Blocks.
pub(super) fn record(dir: &Path, from: &Path, done: &Restored, is_split: bool) -> io::Result<()> {
    let source = RestoredFrom {
        cluster_id: done.cluster_id.clone(),
        backup_id: backup::id(&done.header),
        file_name: file_name(from),
        is_split,
    };
    SmallFiles::new(dir).replace(FILE_NAME, &source)
}

/// Whether `dir` is known to be restored from the backup `from`. Its node may be running. Blocks.
pub(super) fn is(dir: &Path, from: &Path, is_split: bool) -> bool {
    let (Ok(source), Ok(node)) = (
        read_json::<RestoredFrom>(dir, FILE_NAME),
        read_json::<StoredCluster>(dir, IDENTITY_FILE),
    ) else {
        return false;
    };
    let is_same_backup = match File::open(from) {
        Ok(file) => backup::header(BufReader::new(file))
            .is_ok_and(|header| backup::id(&header) == source.backup_id),
        // Newer backups may have displaced the file.
        Err(error) => error.kind() == ErrorKind::NotFound && file_name(from) == source.file_name,
    };
    is_same_backup && source.cluster_id == node.cluster_id && source.is_split == is_split
}
