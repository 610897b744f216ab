//! Limits of backups.

use std::time::Duration;

/// How long a backup waits for its node to catch up with the leaders' state at the time of the
/// request. After that, it fails with `unavailable`.
pub const BACKUP_CATCH_UP_DEADLINE: Duration = Duration::from_secs(5);
/// Bytes of entries or of a snapshot that a backup reads and sends at once. A single larger entry
/// is still sent.
pub const BACKUP_PAGE_BYTES: usize = 1024 * 1024;
/// Parts of a backup queued for its reader. Above this, reading from the log pauses.
pub const BACKUP_PARTS_QUEUED_MAX: usize = 1;
/// Bytes of one part of a backup file: a page plus the largest entry. A larger part is corrupt and
/// is not read.
pub const BACKUP_PART_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A backup whose reader makes no progress for this long is aborted, because it keeps expired
/// events in the log. A reader waits equally long for its node.
pub const BACKUP_STALL_TIMEOUT: Duration = Duration::from_secs(60);
