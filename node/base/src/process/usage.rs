//! The memory and CPU usage of this process, and its memory limit.

use std::fs::read_to_string;

use nix::sys::resource::{UsageWho, getrusage};

/// The files that hold a container's memory limit, for cgroup v2 and v1.
const LIMITS: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// Returns the resident memory of this process, or 0 if it is unavailable.
pub fn memory_bytes() -> u64 {
    named_bytes("/proc/self/status", "VmRSS:").unwrap_or(0)
}

/// Returns the container's memory limit or the machine's memory, whichever is less.
pub fn memory_max_bytes() -> u64 {
    let machine = named_bytes("/proc/meminfo", "MemTotal:").unwrap_or(u64::MAX);
    let limits = LIMITS.iter().filter_map(|path| {
        let text = read_to_string(path).ok()?;
        text.trim().parse::<u64>().ok()
    });
    limits.fold(machine, u64::min)
}

/// Parses a line such as `MemTotal:  24576 kB` into bytes.
fn named_bytes(path: &str, name: &str) -> Option<u64> {
    let text = read_to_string(path).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib = rest.trim().strip_suffix(" kB")?;
    Some(kib.parse::<u64>().ok()? * 1024)
}

/// Returns the user and system CPU time of this process, in milliseconds.
pub fn cpu_ms() -> u64 {
    let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) else {
        return 0;
    };
    let times = [usage.user_time(), usage.system_time()];
    let ms = times.map(|time| time.tv_sec() * 1000 + time.tv_usec() / 1000);
    u64::try_from(ms.iter().sum::<i64>()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_says_what_is_used() {
        let (used, max) = (memory_bytes(), memory_max_bytes());
        assert!((1 << 20..max).contains(&used), "{used} of {max}");
        let before = cpu_ms();
        let start = std::time::Instant::now();
        while cpu_ms() == before {
            assert!(start.elapsed().as_secs() < 30, "this loop uses it");
        }
    }
}
