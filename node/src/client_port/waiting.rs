//! Bounds the memory of HTTP connections that wait for a request. The oldest give way, so a new
//! connection, such as a probe's, is never rejected for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use roomcast_platform::memory::Pool;
use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio_util::sync::CancellationToken;

/// The task and the buffers of an HTTP connection whose request heads have a permitted size.
const CONNECTION_BYTES: usize = 32 * 1024;

/// The connections of a port that are idle, or whose request head is incomplete.
#[derive(Debug)]
pub(super) struct Waiting {
    connections: Arc<Pool>,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    last_ticket: u64,
    by_ticket: BTreeMap<u64, (usize, CancellationToken)>,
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
            bytes: AtomicUsize::new(CONNECTION_BYTES),
            head_bytes: AtomicUsize::new(0),
            evicted: CancellationToken::new(),
        };
        waiter.wait();
        waiter
    }

    /// Polling sessions have already paid for their connections.
    fn has_space_for(&self, bytes: usize) -> bool {
        let pool = &self.connections;
        let spare = pool.free().max(pool.capacity() / 16);
        bytes <= spare || bytes <= spare + pool.held_by("long-polling")
    }
}

impl Waiter {
    /// Joins the end of the queue, and evicts the connections that no longer fit.
    pub(super) fn wait(&self) {
        let mut queue = self.waiting.queue.lock();
        let (ticket, bytes) = (queue.last_ticket + 1, self.bytes.load(Relaxed));
        queue.last_ticket = ticket;
        queue.bytes += bytes;
        while !self.waiting.has_space_for(queue.bytes)
            && let Some((_, (freed, evicted))) = queue.by_ticket.pop_first()
        {
            queue.bytes -= freed;
            evicted.cancel();
            metrics::overloads(self.waiting.connections.name()).increment(1);
        }
        queue
            .by_ticket
            .insert(ticket, (bytes, self.evicted.clone()));
        self.ticket.store(ticket, Relaxed);
        self.head_bytes.store(0, Relaxed);
    }

    /// Leaves the queue. Returns whether the connection was in it.
    pub(super) fn leave(&self) -> bool {
        let mut queue = self.waiting.queue.lock();
        let left = queue.by_ticket.remove(&self.ticket.load(Relaxed));
        queue.bytes -= left.as_ref().map_or(0, |(bytes, _)| *bytes);
        left.is_some()
    }

    /// Counts a part of a request head. An oversized head enlarges the buffer permanently.
    pub(super) fn read(&self, bytes: usize) {
        const ENLARGED: usize = CONNECTION_BYTES + limits::HEAD_BYTES_READ_MAX;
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
