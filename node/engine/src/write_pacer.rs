//! Spaces out the writes of events to busy connections, if `write_interval` is set.
//!
//! A write costs far more than a frame. Time is therefore divided into periods of one interval. A
//! connection's first event in a period is written at once. Its later events wait for the end of
//! the period, and share one write. Any other frame, such as an acknowledgement, is written at once
//! together with the events before it. So is a queue that has reached 16 frames or 64 KiB.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::probe;
use tokio::time::{Instant, sleep_until};

use super::batch_writer;
use super::session::SessionHandle;

/// The number of a period.
pub(crate) type Period = NonZeroU64;

/// The periods of one node, and the sessions that wait for the next one.
#[derive(Debug)]
pub(crate) struct WritePacer {
    interval: Duration,
    origin: Instant,
    /// A timer runs while this is not empty.
    waiting: Mutex<Vec<SessionHandle>>,
}

impl WritePacer {
    /// Returns `None` for an interval of zero.
    pub(crate) fn new(interval: Duration) -> Option<Arc<Self>> {
        (!interval.is_zero()).then(|| {
            Arc::new(Self {
                interval,
                origin: Instant::now(),
                waiting: Mutex::default(),
            })
        })
    }

    pub(crate) fn period(&self) -> Period {
        let ended = self.origin.elapsed().as_nanos() / self.interval.as_nanos();
        Period::MIN.saturating_add(ended as u64)
    }

    /// Writes a session's queue after `period` has ended.
    pub(crate) fn defer(self: &Arc<Self>, session: &SessionHandle, period: Period) {
        probe!("write deferred by the write interval");
        let mut waiting = self.waiting.lock();
        waiting.push(session.clone());
        if waiting.len() == 1 {
            let pacer = Arc::clone(self);
            let end = Duration::from_nanos(period.get() * self.interval.as_nanos() as u64);
            tokio::spawn(async move {
                sleep_until(pacer.origin + end).await;
                let sessions = std::mem::take(&mut *pacer.waiting.lock());
                batch_writer::write_all(sessions);
            });
        }
    }
}
