//! The system calls and files that only Linux has, with fallbacks for other Unix systems.
//!
//! Durability does not depend on this module. It comes from `File::sync_data` and `File::sync_all`,
//! which also flush the drive's cache on macOS (`F_FULLFSYNC`).
//!
//! - `cgroup`: the cgroups of this process. Other systems have none.
//! - `linux`: the implementations for Linux.
//! - `portable`: the fallbacks. A test build uses them on Linux too if `FORCE_PORTABLE` is 1.

pub mod cgroup;
#[cfg(target_os = "linux")]
mod linux;
mod portable;

use std::fs::File;
use std::io;
use std::os::unix::net::SocketAddr;

use nix::sys::statvfs::fstatvfs;
pub(crate) use portable::peak_resident_bytes;

/// Calls a function of the implementation that is in use.
macro_rules! dispatch {
    ($function:ident($($argument:expr),*)) => {{
        #[cfg(target_os = "linux")]
        if !linux::is_disabled() {
            return linux::$function($($argument),*);
        }
        portable::$function($($argument),*)
    }};
}

/// Extends an empty file to `len` bytes of zeros, and reserves its blocks where that is possible.
///
/// # Errors
/// `ENOSPC` if the disk has no room for the file, or another error of the file system.
pub fn preallocate(file: &File, len: u64) -> io::Result<()> {
    dispatch!(preallocate(file, len))
}

/// Drops a range of a file from the page cache, where that is possible. The cache hides damage.
pub fn uncache(file: &File, offset: u64, len: u64) {
    dispatch!(uncache(file, offset, len));
}

/// Returns the bytes that can still be written to the file system of `file`.
///
/// # Errors
/// The file system does not report its size.
pub fn free_bytes(file: &File) -> io::Result<u64> {
    let space = fstatvfs(file)?;
    Ok(space.blocks_available() as u64 * space.fragment_size() as u64)
}

/// Returns the address of a Unix socket in the abstract namespace.
///
/// # Errors
/// The name is too long, or the system has no such namespace.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    dispatch!(abstract_socket(name))
}

/// Returns the resident memory of this process, if the system reports it.
pub(crate) fn resident_bytes() -> Option<u64> {
    dispatch!(resident_bytes())
}

/// Returns the lowest memory limit of this process's cgroup, its ancestors and the machine.
pub(crate) fn memory_limit() -> Option<u64> {
    dispatch!(memory_limit())
}

/// Returns the CPU quota of this process's cgroups in whole cores, rounded up, if there is one.
pub(crate) fn quota_cores() -> Option<usize> {
    dispatch!(quota_cores())
}

/// Returns the kernel's socket buffers that count against the limit of this process's cgroup.
pub(crate) fn socket_bytes() -> Option<u64> {
    dispatch!(socket_bytes())
}

/// Returns the highest soft limit of open files that the system accepts for this hard limit.
pub(crate) fn open_files_max(hard: u64) -> u64 {
    dispatch!(open_files_max(hard))
}

/// Whether a process is running. A zombie is not.
#[cfg(feature = "testing")]
#[must_use]
pub fn is_running(pid: u32) -> bool {
    dispatch!(is_running(pid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preallocated_file_contains_only_zeros() {
        for allocate in [preallocate, portable::preallocate] {
            for len in [0, 100_000] {
                let file = tempfile::NamedTempFile::new().unwrap();
                allocate(file.as_file(), len as u64).unwrap();
                assert!(std::fs::read(file.path()).unwrap() == vec![0; len]);
            }
        }
    }

    #[test]
    fn the_fallback_rejects_a_file_that_does_not_fit() {
        let file = tempfile::tempfile().unwrap();
        let len = free_bytes(&file).unwrap() + (1 << 40);
        let error = portable::preallocate(&file, len).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(file.metadata().unwrap().len(), 0);
    }

    #[test]
    fn the_fallback_reports_memory_in_bytes() {
        let peak = peak_resident_bytes().unwrap();
        assert!((1 << 20..1 << 32).contains(&peak), "{peak}");
    }
}
