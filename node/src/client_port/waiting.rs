//! Bounds the memory of HTTP connections that wait for a request. Idle and old ones give way, so a
//! new connection, such as a probe's, is never rejected for it.
//!
//! HTTP connections that wait for a request use the free part of `connections`, at least a
//! sixteenth, and what polling sessions have reserved. New connections have a second for their
//! first request. They may use another quarter of the pool's size, and then the port pauses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::memory::Pool;
use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// How long a new connection may use extra memory for its TLS handshake and first request head.
const GRACE: Duration = Duration::from_secs(1);
/// How often a port without memory for a new connection checks again.
const RECHECK_AFTER: Duration = Duration::from_millis(2);
/// Set in the ticket of a new connection, which therefore sorts after all idle ones.
const NEW: u64 = 1 << 63;

/// The connections of a port that are idle, or whose request head is incomplete.
#[derive(Debug)]
pub(super) struct Waiting {
    connections: Arc<Pool>,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    last_ticket: u64,
    by_ticket: BTreeMap<u64, (usize, Instant, CancellationToken)>,
    bytes: usize,
}

/// One HTTP connection. It leaves the queue when it is dropped.
#[derive(Debug)]
pub(super) struct Waiter {
    waiting: Arc<Waiting>,
    ticket: AtomicU64,
    bytes: AtomicUsize,
    /// The bytes that have arrived during this wait.
    head_bytes: AtomicUsize,
    /// Cancelled when the connection must close.
    pub(super) evicted: CancellationToken,
}

impl Waiting {
    pub(super) fn new(connections: &Arc<Pool>) -> Arc<Self> {
        Arc::new(Self {
            connections: Arc::clone(connections),
            queue: Mutex::default(),
        })
    }

    /// Adds a new connection.
    pub(super) fn enter(self: &Arc<Self>) -> Waiter {
        let waiter = Waiter {
            waiting: Arc::clone(self),
            ticket: AtomicU64::new(0),
            bytes: AtomicUsize::new(limits::HTTP_CONNECTION_BYTES),
            head_bytes: AtomicUsize::new(0),
            evicted: CancellationToken::new(),
        };
        waiter.join(NEW);
        waiter
    }

    /// Waits while new connections hold all the memory. Further ones stay in the kernel's backlog.
    pub(super) async fn room(&self) {
        while !self.evict(&mut self.queue.lock()) {
            sleep(RECHECK_AFTER).await;
        }
    }

    /// Closes the connections that do not fit, except new ones. Returns whether the rest fits.
    fn evict(&self, queue: &mut Queue) -> bool {
        while !self.has_space_for(queue.bytes)
            && let Some(first) = queue.by_ticket.first_entry()
            && (*first.key() < NEW || first.get().1.elapsed() >= GRACE)
        {
            let (freed, _, evicted) = first.remove();
            queue.bytes -= freed;
            evicted.cancel();
            metrics::overloads(self.connections.name()).increment(1);
        }
        self.has_space_for(queue.bytes.saturating_sub(self.connections.capacity() / 4))
    }

    /// Polling sessions have already paid for their connections.
    fn has_space_for(&self, bytes: usize) -> bool {
        let pool = &self.connections;
        let spare = pool.free().max(pool.capacity() / 16);
        bytes <= spare || bytes <= spare + pool.held_by("long-polling")
    }
}

impl Waiter {
    /// Joins the queue as an idle connection.
    pub(super) fn wait(&self) {
        self.join(0);
    }

    /// Joins the queue, and evicts the connections that no longer fit.
    fn join(&self, class: u64) {
        let mut queue = self.waiting.queue.lock();
        queue.last_ticket += 1;
        let (ticket, bytes) = (queue.last_ticket | class, self.bytes.load(Relaxed));
        queue.bytes += bytes;
        self.waiting.evict(&mut queue);
        queue
            .by_ticket
            .insert(ticket, (bytes, Instant::now(), self.evicted.clone()));
        self.ticket.store(ticket, Relaxed);
        self.head_bytes.store(0, Relaxed);
    }

    /// Leaves the queue. Returns whether the connection was in it.
    pub(super) fn leave(&self) -> bool {
        let mut queue = self.waiting.queue.lock();
        let left = queue.by_ticket.remove(&self.ticket.load(Relaxed));
        queue.bytes -= left.as_ref().map_or(0, |(bytes, ..)| *bytes);
        left.is_some()
    }

    /// Counts a part of a request head. An oversized head enlarges the buffer permanently.
    pub(super) fn read(&self, bytes: usize) {
        const ENLARGED: usize = limits::HTTP_CONNECTION_BYTES + limits::HEAD_BYTES_READ_MAX;
        if self.head_bytes.fetch_add(bytes, Relaxed) + bytes > limits::HEAD_BYTES_MAX
            && self.bytes.swap(ENLARGED, Relaxed) != ENLARGED
            && self.leave()
        {
            self.wait();
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use roomcast_platform::limiter::table;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn idle_connections_close_first_and_new_ones_pause_the_port() {
        let waiting = Waiting::new(&Pool::new(
            &table::CONNECTIONS,
            16 * limits::HTTP_CONNECTION_BYTES,
        ));
        let evicted = |all: &[Waiter]| all.iter().filter(|it| it.evicted.is_cancelled()).count();
        let (mut new, idle) = (vec![waiting.enter()], waiting.enter());
        idle.leave();
        idle.wait();
        new.extend((1..20).map(|_| waiting.enter()));
        assert!(idle.evicted.is_cancelled());
        assert_eq!(evicted(&new), 0);
        new.push(waiting.enter());
        let start = Instant::now();
        waiting.room().await;
        assert_eq!((start.elapsed(), evicted(&new)), (GRACE, 5));
    }
}
