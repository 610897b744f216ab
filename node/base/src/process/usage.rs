//! What this process uses of the machine, and what it may.

use std::fs::read_to_string;

use nix::sys::resource::{UsageWho, getrusage};

/// Where a container's limit stands: cgroups 2, then 1.
const LIMITS: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// Bytes of memory that the process has; 0 when the system does not say.
pub fn memory_bytes() -> u64 {
    named_bytes("/proc/self/status", "VmRSS:").unwrap_or(0)
}

/// Bytes that it may have: its container's limit, or the machine's memory.
pub fn memory_max_bytes() -> u64 {
    let machine = named_bytes("/proc/meminfo", "MemTotal:").unwrap_or(u64::MAX);
    let limits = LIMITS.iter().filter_map(|path| {
        let text = read_to_string(path).ok()?;
        text.trim().parse::<u64>().ok()
    });
    limits.fold(machine, u64::min)
}

/// A line such as `MemTotal:  24576 kB`.
fn named_bytes(path: &str, name: &str) -> Option<u64> {
    let text = read_to_string(path).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib = rest.trim().strip_suffix(" kB")?;
    Some(kib.parse::<u64>().ok()? * 1024)
}

/// Milliseconds that it has kept processors busy.
pub fn processor_ms() -> u64 {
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
        let before = processor_ms();
        let start = std::time::Instant::now();
        while processor_ms() == before {
            assert!(start.elapsed().as_secs() < 30, "this loop uses it");
        }
    }
}
