//! The platform functions for Linux.

use std::fs::{File, read_to_string};
use std::io;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};

use super::portable;

/// The files that hold a container's memory limit, for cgroup v2 and v1.
const LIMITS: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// Whether a test has selected the fallbacks.
pub(super) fn is_disabled() -> bool {
    cfg!(any(test, feature = "testing"))
        && std::env::var_os("FORCE_PORTABLE").is_some_and(|value| value == "1")
}

pub(super) fn preallocate(file: &File, len: u64) -> io::Result<()> {
    if len == 0 {
        // `fallocate` rejects a zero length.
        return Ok(());
    }
    let bytes = i64::try_from(len).map_err(io::Error::other)?;
    match fallocate(file, FallocateFlags::empty(), 0, bytes) {
        Err(Errno::EOPNOTSUPP | Errno::ENOSYS) => portable::preallocate(file, len),
        result => Ok(result?),
    }
}

pub(super) fn resident_bytes() -> Option<u64> {
    named_bytes("/proc/self/status", "VmRSS:")
}

pub(super) fn memory_limit() -> Option<u64> {
    let limits = LIMITS.iter().filter_map(|path| {
        let text = read_to_string(path).ok()?;
        text.trim().parse::<u64>().ok()
    });
    let machine = named_bytes("/proc/meminfo", "MemTotal:");
    limits.chain(machine).min()
}

pub(super) fn open_files_max(hard: u64) -> u64 {
    hard
}

#[cfg(feature = "testing")]
pub(super) fn is_running(pid: u32) -> bool {
    let stat = read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ")
        .is_some_and(|(_, state)| !state.starts_with('Z'))
}

/// Parses a line such as `MemTotal:  24576 kB` into bytes.
fn named_bytes(path: &str, name: &str) -> Option<u64> {
    let text = read_to_string(path).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib = rest.trim().strip_suffix(" kB")?;
    Some(kib.parse::<u64>().ok()? * 1024)
}
