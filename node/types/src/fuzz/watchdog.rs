//! Stops the process if one case hangs or its memory grows without bound. Such a case cannot be
//! interrupted, and would otherwise end without naming its seed.

use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const CHECK_EVERY: Duration = Duration::from_millis(50);
/// Far longer than any case takes on a busy machine.
const CASE_TIME_MAX: Duration = Duration::from_secs(120);
/// The growth of the process during one case. It leaves space for the tests that run in parallel.
const CASE_MEMORY_KIB_MAX: u64 = 2 << 20;

/// Watches the cases of one fuzzer, until it is dropped.
pub(super) struct Watchdog {
    seed: Arc<Mutex<Option<u64>>>,
}

impl Watchdog {
    pub(super) fn start() -> Self {
        let seed: Arc<Mutex<Option<u64>>> = Arc::default();
        let watched = Arc::downgrade(&seed);
        let test = std::thread::current().name().unwrap_or("").to_owned();
        std::thread::spawn(move || {
            let (mut case, mut began, mut memory) = (None, Instant::now(), resident_kib());
            while let Some(current) = watched.upgrade().map(|seed| *seed.lock()) {
                if current != case {
                    (case, began, memory) = (current, Instant::now(), resident_kib());
                }
                let grown = resident_kib().saturating_sub(memory);
                if let Some(seed) = case
                    && (began.elapsed() > CASE_TIME_MAX || grown > CASE_MEMORY_KIB_MAX)
                {
                    let (time, repeat) = (began.elapsed(), super::repeat_with(seed));
                    let text = format!("{test}: one case took {time:?} and {grown} KiB; {repeat}");
                    // `eprintln!` would write to the test's captured output, which is lost.
                    writeln!(std::io::stderr(), "{text}").ok();
                    std::process::exit(101);
                }
                std::thread::sleep(CHECK_EVERY);
            }
        });
        Self { seed }
    }

    pub(super) fn begin_case(&self, seed: u64) {
        *self.seed.lock() = Some(seed);
    }
}

/// The resident memory of this process; 0 if it is unknown.
fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.unwrap_or(0)
}
