//! The platform functions for every Unix system.

use std::fs::File;
use std::io;
use std::os::unix::net::SocketAddr;

use nix::errno::Errno;
use nix::sys::resource::{UsageWho, getrusage};

/// macOS reports an unlimited hard limit of open files, but may reject a soft limit above this one.
const OPEN_MAX: u64 = 10_240;
/// The unit of `ru_maxrss`, in bytes.
const MAX_RSS_UNIT: u64 = if cfg!(target_os = "macos") { 1 } else { 1024 };

/// Creates a sparse file if the disk has room for it now. Writing zeros would reserve nothing on a
/// copy-on-write file system such as APFS. If the disk fills up later, a write or its sync fails,
/// and the node does not acknowledge that write.
pub(super) fn preallocate(file: &File, len: u64) -> io::Result<()> {
    if super::free_bytes(file)? < len {
        return Err(Errno::ENOSPC.into());
    }
    file.set_len(len)
}

/// POSIX names a socket only by a path.
pub(super) fn abstract_socket(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// POSIX reports only the peak.
pub(super) fn resident_bytes() -> Option<u64> {
    None
}

/// Returns the most resident memory that this process has had.
pub(crate) fn peak_resident_bytes() -> Option<u64> {
    let peak = getrusage(UsageWho::RUSAGE_SELF).ok()?.max_rss();
    Some(u64::try_from(peak).ok()? * MAX_RSS_UNIT)
}

/// POSIX has no call that returns the size of the memory.
pub(super) fn memory_limit() -> Option<u64> {
    None
}

/// POSIX has no CPU quotas.
pub(super) fn quota_cores() -> Option<usize> {
    None
}

/// POSIX has no containers whose limit includes these buffers.
pub(super) fn socket_bytes() -> Option<u64> {
    None
}

pub(super) fn open_files_max(hard: u64) -> u64 {
    hard.min(OPEN_MAX)
}

#[cfg(feature = "testing")]
pub(super) fn is_running(pid: u32) -> bool {
    let mut ps = std::process::Command::new("ps");
    let output = ps.args(["-o", "stat=", "-p", &pid.to_string()]).output();
    let state = output.expect("ps is installed").stdout;
    !matches!(state.trim_ascii_start().first(), None | Some(b'Z'))
}

pub(super) fn uncache(_file: &File, _offset: u64, _len: u64) {}
