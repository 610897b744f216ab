//! The platform functions for Linux.

use std::fs::{File, read_to_string};
use std::io;
use std::num::NonZeroUsize;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, PosixFadviseAdvice, fallocate, posix_fadvise};

use super::{cgroup, portable};

/// The files that hold a cgroup's memory limits, in version 2 and 1. Above `memory.high`, the
/// kernel slows a process down so much that it loses its leases.
const LIMITS: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/// Whether a test has selected the fallbacks.
pub(super) fn is_disabled() -> bool {
    cfg!(any(test, feature = "testing"))
        && std::env::var_os("FORCE_PORTABLE").is_some_and(|value| value == "1")
}

pub(super) fn uncache(file: &File, offset: u64, len: u64) {
    if let (Ok(offset), Ok(len)) = (offset.try_into(), len.try_into()) {
        // A file system may ignore or reject the advice.
        posix_fadvise(file, offset, len, PosixFadviseAdvice::POSIX_FADV_DONTNEED).ok();
    }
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

pub(super) fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

pub(super) fn resident_bytes() -> Option<u64> {
    named_bytes("/proc/self/status", "VmRSS:")
}

pub(super) fn memory_limit() -> Option<u64> {
    memory_limit_in(Path::new("/"))
}

fn memory_limit_in(root: &Path) -> Option<u64> {
    let folders = cgroup::folders(root, "memory");
    let files = folders
        .iter()
        .flat_map(|it| LIMITS.map(|name| it.join(name)));
    let limits = files.filter_map(|file| read_to_string(file).ok()?.trim().parse().ok());
    // Version 1 also states the limit of the ancestors that a container cannot see.
    let inherited = statistic(&folders, "hierarchical_memory_limit ");
    let machine = named_bytes(root.join("proc/meminfo"), "MemTotal:");
    limits.chain(inherited).chain(machine).min()
}

pub(super) fn quota_cores() -> Option<usize> {
    quota_cores_in(Path::new("/"))
}

/// The result does not exceed the cores on which this process may run.
fn quota_cores_in(root: &Path) -> Option<usize> {
    let quotas = cgroup::folders(root, "cpu")
        .into_iter()
        .filter_map(|folder| {
            // Version 2 has both numbers in one file. Without a quota, the first is `max` or -1.
            let files = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"];
            let texts = files.map(|name| read_to_string(folder.join(name)).unwrap_or_default());
            let mut words = texts.iter().flat_map(|text| text.split_whitespace());
            let mut number = || words.next()?.parse::<NonZeroUsize>().ok();
            Some(number()?.get().div_ceil(number()?.get()))
        });
    let status = read_to_string(root.join("proc/self/status")).ok()?;
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
    let allowed: u32 = (mask.chars().filter_map(|digit| digit.to_digit(16)))
        .map(u32::count_ones)
        .sum();
    Some(quotas.min()?.min(allowed as usize))
}

pub(super) fn socket_bytes() -> Option<u64> {
    socket_bytes_in(Path::new("/"))
}

/// Version 1 has no such line, and does not count these buffers against its limit.
fn socket_bytes_in(root: &Path) -> Option<u64> {
    statistic(&cgroup::folders(root, "memory"), "sock ")
}

/// Reads a line of the innermost cgroup's `memory.stat`.
fn statistic(folders: &[PathBuf], name: &str) -> Option<u64> {
    let text = read_to_string(folders.first()?.join("memory.stat")).ok()?;
    let bytes = text.lines().find_map(|line| line.strip_prefix(name))?;
    bytes.parse().ok()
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
fn named_bytes(path: impl AsRef<Path>, name: &str) -> Option<u64> {
    let text = read_to_string(path).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib = rest.trim().strip_suffix(" kB")?;
    Some(kib.parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine with 1,024 bytes and these files in `/sys/fs/cgroup`.
    fn machine(own: &str, files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/self/cgroup", own);
        write("proc/meminfo", "MemTotal:  1 kB");
        for (path, text) in files {
            write(&format!("sys/fs/cgroup/{path}"), text);
        }
        root
    }

    fn limit(own: &str, files: &[(&str, &str)]) -> u64 {
        memory_limit_in(machine(own, files).path()).unwrap()
    }

    #[test]
    fn the_lowest_cpu_quota_is_rounded_up_to_at_most_the_allowed_cores() {
        let files = [
            ("a/cpu.max", "190000 100000"),
            ("a/b/cpu.max", "max 100000"),
            ("a/small/cpu.max", "5000 100000"),
            ("large/cpu.max", "3200000 100000"),
            ("cpu/old/cpu.cfs_quota_us", "250000"),
            ("cpu/old/cpu.cfs_period_us", "100000"),
            ("cpu/free/cpu.cfs_quota_us", "-1"),
            ("cpu/free/cpu.cfs_period_us", "100000"),
        ];
        for (own, cores) in [
            ("0::/a/b", Some(2)),
            ("0::/a/small", Some(1)),
            ("0::/large", Some(9)),
            ("0::/", None),
            ("3:cpu:/old", Some(3)),
            ("3:cpu:/free", None),
        ] {
            let root = machine(own, &files);
            let status = "Cpus_allowed:\t1,000000ff\nCpus_allowed_list:\t0-7,32\n";
            std::fs::write(root.path().join("proc/self/status"), status).unwrap();
            assert_eq!(quota_cores_in(root.path()), cores, "{own}");
        }
    }

    #[test]
    fn socket_buffers_are_those_of_the_innermost_cgroup() {
        let files = [
            ("a/memory.stat", "anon 1\nsock 900\nshmem 2"),
            ("a/b/memory.stat", "anon 1\nsock_throttled 7\nsock 300"),
            ("memory/memory.stat", "cache 1\nrss 2"),
        ];
        let bytes = |own| socket_bytes_in(machine(own, &files).path());
        assert_eq!((bytes("0::/a/b"), bytes("4:memory:/")), (Some(300), None));
    }

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_ancestors_applies() {
        let files = [
            ("a.slice/memory.max", "500"),
            ("a.slice/low:1.service/memory.max", "300"),
            ("a.slice/high.service/memory.max", "700"),
            ("a.slice/free.service/memory.max", "max"),
            ("b.slice/memory.max", "max"),
        ];
        assert_eq!(limit("0::/a.slice/low:1.service", &files), 300);
        assert_eq!(limit("0::/a.slice/high.service", &files), 500);
        assert_eq!(limit("0::/a.slice/free.service", &files), 500);
        assert_eq!(limit("0::/b.slice", &files), 1024);
    }

    #[test]
    fn version_1_uses_the_cgroup_of_the_memory_controller() {
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
            ("memory/a/memory.limit_in_bytes", "500"),
            ("memory/a/b/memory.limit_in_bytes", "700"),
            ("memory/c/memory.limit_in_bytes", "100"),
        ];
        assert_eq!(limit("5:cpu:/c\n4:memory:/a/b\n0::/c", &files), 500);
        assert_eq!(limit("4:blkio,memory:/c", &files), 100);
        assert_eq!(limit("4:memory:/", &files), 1024);
    }

    #[test]
    fn version_1_reveals_the_limit_of_a_hidden_parent() {
        let stat = "rss 1\nhierarchical_memory_limit 500\nhierarchical_memsw_limit 100";
        for (own, lowest) in [("9223372036854771712", 500), ("300", 300)] {
            let files = [
                ("memory/memory.limit_in_bytes", own),
                ("memory/memory.stat", stat),
            ];
            assert_eq!(limit("4:memory:/ecs/task/container", &files), lowest);
        }
    }

    #[test]
    fn a_container_finds_its_limit_at_the_mount_point() {
        assert_eq!(limit("0::/", &[("memory.max", "500")]), 500);
        let files = [("memory.max", "500"), ("memory.high", "400")];
        assert_eq!(limit("0::/", &files), 400);
        let files = [("memory/memory.limit_in_bytes", "500")];
        assert_eq!(limit("4:memory:/docker/1f", &files), 500);
    }
}
