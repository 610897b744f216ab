//! The memory and CPU usage of this process, and its memory limit.

use std::num::NonZeroUsize;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

use crate::{edge, os};

/// Returns the resident memory of this process. Without that, it returns the peak, or else 0.
pub fn memory_bytes() -> u64 {
    let resident = current_memory_bytes();
    resident.or_else(os::peak_resident_bytes).unwrap_or(0)
}

/// Returns the resident memory of this process, if the system reports it.
pub fn current_memory_bytes() -> Option<u64> {
    if edge::is_simulated() {
        return Some(edge::tuned("resident_bytes", 0));
    }
    os::resident_bytes()
}

/// Returns the container's memory limit or the machine's memory, whichever is less. Returns
/// `u64::MAX` if both are unknown.
pub fn memory_max_bytes() -> u64 {
    os::memory_limit().unwrap_or(u64::MAX)
}

/// Returns the bytes of the kernel's socket buffers that count against the container's limit.
pub fn socket_buffer_bytes() -> u64 {
    if edge::is_simulated() {
        return 0;
    }
    os::socket_bytes().unwrap_or(0)
}

/// Returns the number of cores that this process can use. The standard library rounds a CPU quota
/// down, which would leave nearly half of a quota of 1.9 unused.
pub fn cores() -> NonZeroUsize {
    let rounded_up = os::quota_cores().and_then(NonZeroUsize::new);
    let cores = rounded_up.or_else(|| std::thread::available_parallelism().ok());
    cores.unwrap_or(NonZeroUsize::MIN)
}

/// Returns the user and system CPU time of this process, in milliseconds.
pub fn cpu_ms() -> u64 {
    let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) else {
        return 0;
    };
    let times = [usage.user_time(), usage.system_time()];
    let ms = times.map(|time| time.num_milliseconds());
    u64::try_from(ms.iter().sum::<i64>()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_and_cpu_usage_are_reported() {
        let (used, max) = (memory_bytes(), memory_max_bytes());
        assert!((1 << 20..max).contains(&used), "{used} of {max}");
        let before = cpu_ms();
        let start = std::time::Instant::now();
        while cpu_ms() == before {
            assert!(start.elapsed().as_secs() < 30, "this loop uses it");
        }
    }
}
