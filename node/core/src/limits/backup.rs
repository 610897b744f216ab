//! Bounds of backups.

use std::time::Duration;

/// How long a backup waits until its node has what the leaders had when it was asked for; then it
/// is refused as `unavailable`.
pub const BACKUP_CATCH_UP_DEADLINE: Duration = Duration::from_secs(5);
/// Bytes of entries, or of a state, that a backup reads and sends at once; one larger entry fits.
pub const BACKUP_PAGE_BYTES: usize = 1024 * 1024;
/// Parts of a backup that wait for its reader; above, reading waits.
pub const BACKUP_PARTS_QUEUED_MAX: usize = 4;
/// Bytes of one part of a backup's file: a page with the largest entry behind it. A larger one is
/// damage, and is not read.
pub const BACKUP_PART_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A backup whose reader has taken nothing for this long is given up, because it keeps events in
/// the log that should go. As long does a reader wait for its node.
pub const BACKUP_STALL_TIMEOUT: Duration = Duration::from_secs(60);
