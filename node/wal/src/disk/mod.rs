//! The log's file system interface: a flat directory, positioned I/O and explicit syncs.
//!
//! - `real`: a directory of the file system.
//! - `simulated`: an in-memory disk that tests can crash, tear, fill and corrupt.
//! - `read_only`: a read-only view of a directory.

mod read_only;
mod real;
#[cfg(test)]
pub(crate) mod simulated;

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
pub(crate) use read_only::ReadOnlyDisk;
pub(crate) use real::RealDisk;

/// A directory of files. All calls block.
pub(crate) trait Disk: Send + Sync + Debug {
    /// Lists the file names.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Creates or replaces a file, preallocated with `len` zero bytes. The name is durable only
    /// after [`Disk::sync_names`] returns.
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file, replacing any file named `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. Open handles can still read it.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals durable.
    fn sync_names(&self) -> io::Result<()>;
    /// Returns the available space.
    fn free_bytes(&self) -> io::Result<u64>;
}

/// An open file. All calls block.
pub(crate) trait DiskFile: Send + Sync + Debug {
    /// Returns the file size, including preallocated bytes.
    fn len(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset`. Reads fewer bytes only at the end of the file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;
    /// Writes all pieces consecutively, starting at `offset`.
    fn write_at(&self, offset: u64, pieces: &[Bytes]) -> io::Result<()>;
    /// Makes earlier writes durable. After an error, no write since the last sync can be trusted,
    /// even if a repeated sync succeeds.
    fn sync(&self) -> io::Result<()>;
    /// Truncates the file to `len` bytes.
    fn truncate(&self, len: u64) -> io::Result<()>;
    /// Asks the system to serve the next read of this range from the device. A length of 0
    /// means the rest of the file. Writes that await a sync stay cached.
    fn uncache(&self, offset: u64, len: u64);
}
