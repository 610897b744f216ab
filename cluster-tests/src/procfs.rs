//! Reads the CPU time and memory of processes.

use std::fs;
use std::path::Path;
use std::time::Duration;

/// `USER_HZ`, the unit of times in `/proc`. It is 100 on all common Linux systems.
const TICKS_PER_SECOND: u64 = 100;

/// User and system time of a process so far; zero when it is gone. It reads the process's CPU
/// clock, because `/proc` counts only in steps of 10 ms.
#[must_use]
pub fn cpu_time(pid: u32) -> Duration {
    #[cfg(target_os = "linux")]
    if let Ok(pid) = pid.try_into().map(nix::unistd::Pid::from_raw)
        && let Ok(time) = nix::time::clock_getcpuclockid(pid).and_then(nix::time::ClockId::now)
    {
        return time.into();
    }
    time_in(Path::new(&format!("/proc/{pid}")))
}

/// The CPU time of each thread of a process, the busiest first.
#[must_use]
pub fn thread_times(pid: u32) -> Vec<Duration> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter();
    let threads = threads.flatten().flatten();
    let mut times: Vec<_> = threads.map(|thread| time_in(&thread.path())).collect();
    times.sort_by(|a, b| b.cmp(a));
    times
}

fn time_in(folder: &Path) -> Duration {
    user_and_system_time(folder).iter().sum()
}

fn user_and_system_time(folder: &Path) -> [Duration; 2] {
    let stat = fs::read_to_string(folder.join("stat")).unwrap_or_default();
    // The name may contain any character, including parentheses. Field 3 follows it.
    let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields);
    [11, 12].map(|index| time_at(fields, index))
}

fn time_at(fields: &str, index: usize) -> Duration {
    let field = fields.split_whitespace().nth(index);
    ticks(field.and_then(|field| field.parse().ok()).unwrap_or(0))
}

/// Sum over several processes.
#[must_use]
pub fn cpu_times(pids: &[u32]) -> Duration {
    pids.iter().map(|pid| cpu_time(*pid)).sum()
}

/// The machine's time in user mode since boot, without that of this process and of `pids`.
///
/// Kernel threads, interrupts and a hypervisor do disk and network work for `pids` that is not
/// charged to them. Only user time is certain to be that of other programs.
#[must_use]
pub fn user_time_of_others(pids: &[u32]) -> Duration {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let pids = pids.iter().copied().chain([std::process::id()]);
    let known = pids.map(|pid| user_and_system_time(Path::new(&format!("/proc/{pid}")))[0]);
    // The file begins with `cpu`, the user time, and the user time at a low priority.
    (time_at(&stat, 1) + time_at(&stat, 2)).saturating_sub(known.sum())
}

/// Resident memory of a process in bytes; zero when it is gone.
#[must_use]
pub fn resident_bytes(pid: u32) -> u64 {
    bytes_in_status(pid, "VmRSS:")
}

/// The largest resident memory of a process so far, in bytes; zero when it is gone.
#[must_use]
pub fn peak_resident_bytes(pid: u32) -> u64 {
    bytes_in_status(pid, "VmHWM:")
}

fn bytes_in_status(pid: u32, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(field))
        .unwrap_or_default();
    line.split_whitespace()
        .next()
        .and_then(|kib| kib.parse::<u64>().ok())
        .unwrap_or(0)
        * 1024
}

fn ticks(count: u64) -> Duration {
    Duration::from_millis(count * 1_000 / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /proc")]
    fn this_process_uses_time_and_memory() {
        let own = std::process::id();
        let before = cpu_time(own);
        let started = std::time::Instant::now();
        while cpu_time(own) < before + ticks(10) && started.elapsed().as_secs() < 30 {
            std::hint::spin_loop();
        }
        assert!(cpu_time(own) > before);
        assert!(thread_times(own)[0] > Duration::ZERO);
        assert!(user_time_of_others(&[]) > Duration::ZERO);
        assert!(resident_bytes(own) > 500_000);
        assert!(peak_resident_bytes(own) > 500_000);
        assert_eq!(
            (cpu_time(u32::MAX), resident_bytes(u32::MAX)),
            (Duration::ZERO, 0)
        );
    }
}
