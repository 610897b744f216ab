//! A clock for deadlines that runs slowly while the machine is disturbed.
//!
//! It advances by the share of the cores that other programs leave, and stands still while the
//! disk or the whole machine hangs. A node is thus not blamed for time that it could not use.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roomcast_cluster_tests::procfs::user_time_of_others;
use tokio::time::sleep;

const TICK: Duration = Duration::from_millis(100);
/// The rest of a longer tick is a hang.
const TICK_MAX: Duration = Duration::from_millis(250);
/// Even on a saturated machine, a deadline passes after five times its duration.
const RATE_MIN: f64 = 0.2;
/// A run is disturbed if the clock was slower than this on average.
const UNDISTURBED_RATE: f64 = 0.8;

pub(super) struct Clock {
    started: Instant,
    elapsed: Mutex<Duration>,
    /// The processes that belong to the run, in addition to this one.
    pub(super) pids: Mutex<Vec<u32>>,
}

impl Clock {
    /// Starts a thread that advances the clock until the clock is dropped.
    pub(super) fn start() -> io::Result<Arc<Self>> {
        let clock = Arc::new(Self {
            started: Instant::now(),
            elapsed: Mutex::default(),
            pids: Mutex::default(),
        });
        let (weak, file) = (Arc::downgrade(&clock), tempfile::tempfile()?);
        thread::spawn(move || Self::run(&weak, &file));
        Ok(clock)
    }

    fn run(clock: &Weak<Self>, file: &File) {
        let cores = thread::available_parallelism().map_or(1, usize::from) as f64;
        while let Some(clock) = clock.upgrade() {
            let pids = clock.pids.lock().clone();
            let (start, before) = (Instant::now(), user_time_of_others(&pids));
            thread::sleep(TICK);
            // Only the duration matters. The nodes report a failing disk.
            let _synced = file.write_all_at(&[0], 0).and_then(|()| file.sync_data());
            let others = user_time_of_others(&pids).saturating_sub(before);
            let rate = 1.0 - others.div_duration_f64(start.elapsed()) / cores;
            *clock.elapsed.lock() += start.elapsed().min(TICK_MAX).mul_f64(rate.max(RATE_MIN));
        }
    }

    pub(super) fn now(&self) -> Duration {
        *self.elapsed.lock()
    }

    pub(super) async fn sleep(&self, duration: Duration) {
        let end = self.now() + duration;
        while self.now() < end {
            sleep(end.saturating_sub(self.now()).max(TICK / 2)).await;
        }
    }

    /// Returns `None` if `work` does not finish in time.
    pub(super) async fn within<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            () = self.sleep(limit) => None,
        }
    }

    /// The percentage of the time that the run has lost, if that is much.
    pub(super) fn disturbance(&self) -> Option<u64> {
        let rate = self.now().div_duration_f64(self.started.elapsed());
        (rate < UNDISTURBED_RATE).then_some((100.0 * (1.0 - rate)) as u64)
    }
}
