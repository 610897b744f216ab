//! Ends transfers that hold scarce memory and make no progress.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::limits::{BURST_BYTES, STALL_DEADLINE};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};

use super::Pool;
use crate::{edge, metrics};

/// The progress of one transfer.
#[derive(Debug)]
pub struct Pace {
    bytes: usize,
    deadline: Instant,
}

impl Pace {
    /// Starts to watch a transfer that has moved `bytes` so far.
    #[must_use]
    pub fn starting_at(bytes: usize) -> Self {
        let deadline = Instant::now() + STALL_DEADLINE;
        Self { bytes, deadline }
    }

    /// Records the bytes that the transfer has moved in total.
    pub fn advance_to(&mut self, bytes: usize) {
        if bytes >= self.bytes + BURST_BYTES {
            *self = Self::starting_at(bytes);
        }
    }

    /// Whether the transfer is too slow to keep scarce memory.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Runs the transfer's next step. Returns `None` if it stalls while `pool` is scarce.
    pub async fn step<T>(&self, pool: &Pool, step: impl Future<Output = T>) -> Option<T> {
        self.step_unless(|| pool.is_scarce(), step).await
    }

    /// Runs the transfer's next step. Returns `None` if it stalls while it `is_in_the_way`.
    pub async fn step_unless<T>(
        &self,
        is_in_the_way: impl Fn() -> bool,
        step: impl Future<Output = T>,
    ) -> Option<T> {
        let stalled = async {
            sleep_until(self.deadline).await;
            while !is_in_the_way() {
                sleep(STALL_DEADLINE / 6).await;
            }
            metrics::limits_reached("stalled_transfer").increment(1);
        };
        tokio::select! {
            biased;
            done = step => Some(done),
            () = stalled => None,
        }
    }
}

/// Splits a response that holds a reservation of `pool` into chunks. They end early if the reader
/// stalls. Each chunk is a copy, because an HTTP server can keep it for any time.
pub fn download(pool: &Arc<Pool>, response: Bytes) -> mpsc::Receiver<Bytes> {
    let (pool, (sender, chunks)) = (Arc::clone(pool), mpsc::channel(1));
    edge::spawn(async move {
        for chunk in response.chunks(BURST_BYTES / 2) {
            match Pace::starting_at(0).step(&pool, sender.reserve()).await {
                Some(Ok(space)) => space.send(Bytes::copy_from_slice(chunk)),
                _ => return,
            }
        }
    });
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unread_response_keeps_its_memory_until_other_work_needs_it() {
        const BYTES: usize = 10 * BURST_BYTES;
        let pool = Pool::new(&crate::limiter::table::REQUESTS, 2 * BYTES);
        let mut chunks = download(&pool, pool.charge("a", BYTES).attach(vec![0; BYTES].into()));
        sleep(10 * STALL_DEADLINE).await;
        assert_eq!(pool.used(), BYTES);
        let next = tokio::time::timeout(STALL_DEADLINE, pool.reserve("a", BYTES));
        assert!(next.await.is_ok());
        assert!(chunks.recv().await.is_some() && chunks.recv().await.is_none());
    }
}
