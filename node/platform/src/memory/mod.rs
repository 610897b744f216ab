//! Divides a node's memory limit (docs/internals/design.md, "P13: overload").
//!
//! - `allocator`: returns freed memory to the system.
//! - `backstop`: stops new work if the measured memory is near the limit.
//! - `transfer`: ends transfers that hold scarce memory and make no progress.
//! - `upload`: reserves memory for a client's large message, within the share of its user.
//!
//! # The buffers of connections
//!
//! The buffers of all connections draw on three pools of `memory-limit`. Each queue has an
//! allowance of 2 KiB and each upload one of 8 KiB, so small messages take no lock and never wait.
//!
//! - `requests` holds client messages until their handler returns, API requests and large HTTP
//!   responses. When it is short of space, reading from a client pauses, and an API caller gets
//!   `overloaded`.
//! - `deliveries` holds outboxes, frames held for a socket, and queued unlogged events. When it is
//!   short of space, a socket catches up from the log earlier, and large unlogged events are
//!   dropped.
//! - `connections` holds a fixed cost for each connection and socket. When it is short of space, a
//!   handshake receives 503.
//!
//! The users of these pools follow these rules:
//!
//! - **An upload reserves its whole size at once**, on behalf of the namespace that last admitted
//!   its client. Half-received uploads therefore cannot deadlock.
//! - **A user's uploads hold at most an eighth of `requests`**, or one larger message.
//! - **An upload waits only if the measured free memory covers its connection's buffers.**
//!   Otherwise the connection closes, and the client resumes.
//! - **A frame counts once**, however many outboxes share it.
//! - **A backlog grows only while half of `deliveries` is free.** The other half is for clients
//!   that keep up. If the pool is full, a replay borrows from `requests`, one event at a time.
//! - **A stalled transfer loses scarce memory.** If other work needs the pool, the node ends an
//!   upload that takes three seconds for 64 KiB, and a connection that accepts nothing for that
//!   long. The client resumes. `roomcast_limits_reached_total` counts this as `stalled_transfer`.
//! - **The kernel holds 256 KiB for a client that does not read.** The node keeps only as many of
//!   these clients as the free part of `connections` covers.
//! - **Events between backends wait for a pool of their own**, which has half the size of
//!   `requests`. The sender's stream pauses meanwhile. After 500 ms, the event fails as
//!   `overloaded`. Each recipient's copy counts until it is queued.
//! - **Webhook responses above 16 KiB wait for a pool of their own**, which has half the size of
//!   `requests`. The wait counts against the delivery's deadline, but not against the attempt's
//!   timeout.
//! - **Each address that `sessions_per_address` counts is an owner of `connections`.** An exempt
//!   address can use the whole pool.
//!
//! The pools omit the allowances and the kernel's other buffers. The backstop measures both.
//!
//! # A changing limit
//!
//! A container can be resized while its node runs. Ask [`Memory`] for a size whenever it is needed,
//! [derive](Limiter::derive) a limiter from a pool, or update the copy in
//! `Cluster::set_memory_limit`.

pub mod allocator;
mod backstop;
mod transfer;
mod upload;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

pub use backstop::Backstop;
use bytes::Bytes;
use roomcast_types::limits;
pub use transfer::{Pace, download};
pub use upload::{UploadGrant, UploadRejected};

use crate::admission::AdmissionControl;
use crate::limiter::{Limiter, Permit, User, table};

/// A part of a node's memory: a limiter whose unit is one byte.
pub type Pool = Limiter<str>;

/// Bytes of a pool, which are released when this is dropped.
pub type Reservation = Permit<str>;

impl Reservation {
    /// Returns the same data, which keeps this reservation until its last slice is dropped.
    #[must_use]
    pub fn attach(self, data: Bytes) -> Bytes {
        struct Reserved {
            data: Bytes,
            _memory: Reservation,
        }
        impl AsRef<[u8]> for Reserved {
            fn as_ref(&self) -> &[u8] {
                &self.data
            }
        }
        Bytes::from_owner(Reserved {
            data,
            _memory: self,
        })
    }
}

/// The memory of one node.
#[derive(Debug)]
pub struct Memory {
    limit: AtomicUsize,
    state_parts: usize,
    /// Requests and messages that are arriving, or that wait for their handler.
    pub requests: Arc<Pool>,
    /// Operations that wait for the log.
    pub writes: Arc<Pool>,
    /// Events that are being read for a replay, a history page, a stream or another node.
    pub reads: Arc<Pool>,
    /// Frames that wait for a client, a backend or another node.
    pub deliveries: Arc<Pool>,
    /// The fixed costs of client connections.
    pub connections: Arc<Pool>,
    /// Operations that wait for the log while `writes` is full.
    pub spare_writes: Arc<Pool>,
    /// Events on their way from one backend to others.
    pub backend_events: Arc<Pool>,
    /// Large responses of webhooks.
    pub webhook_responses: Arc<Pool>,
    /// Large pages of the API's event streams, until their consumers have read them.
    pub stream_pages: Arc<Pool>,
    /// The threads that read events from the disk.
    pub disk_reads: Arc<Limiter<str>>,
    /// The buffers of connections whose uploads wait for `requests`. The backstop sets its size.
    paused_uploads: Arc<Pool>,
    /// Each user's part of `requests` for uploads.
    uploads: Arc<Limiter<User>>,
    /// Decides when new work may begin to use the pools.
    pub admission: AdmissionControl,
}

impl Memory {
    /// Divides `limit` bytes. A gateway gives the state's part to its connections.
    #[must_use]
    pub fn new(limit: u64, holds_state: bool) -> Arc<Self> {
        Self::with_state_parts(limit, if holds_state { 12 } else { 0 })
    }

    /// Divides `limit` bytes for a member without clients, which has more for the state. The state
    /// must fit twice, with the allocator's overhead, while a snapshot replaces it.
    #[must_use]
    pub fn of_core(limit: u64) -> Arc<Self> {
        Self::with_state_parts(limit, 13)
    }

    fn with_state_parts(limit: u64, state_parts: usize) -> Arc<Self> {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let part = part_of(limit);
        let requests = table::REQUESTS.limiter_from(part);
        let connections = if state_parts > 0 {
            table::CONNECTIONS.limiter_from(part)
        } else {
            table::THIN_GATEWAY_CONNECTIONS.limiter_from(part)
        };
        let writes = table::WRITES.limiter_from(part);
        let reads = table::READS.limiter_from(part);
        Arc::new(Self {
            limit: AtomicUsize::new(limit),
            state_parts,
            admission: AdmissionControl::new(&requests, &connections),
            spare_writes: writes.derive(&table::SPARE_WRITES),
            backend_events: requests.derive(&table::BACKEND_EVENTS),
            webhook_responses: requests.derive(&table::WEBHOOK_RESPONSES),
            stream_pages: reads.derive(&table::STREAM_PAGES),
            disk_reads: reads.derive(&table::DISK_READS),
            // Parts outside a node have no backstop, and no limit.
            paused_uploads: table::PAUSED_UPLOADS.limiter_from(usize::MAX),
            uploads: table::UPLOADS_PER_USER.limiter(),
            requests,
            writes,
            reads,
            deliveries: table::DELIVERIES.limiter_from(part),
            connections,
        })
    }

    /// Divides a new limit. A pool that now holds too much admits nothing until it has shrunk.
    pub fn set_limit(&self, limit: u64) {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        self.limit.store(limit, Relaxed);
        for pool in self.pools() {
            pool.resize_from(part_of(limit));
        }
    }

    /// The memory of a member whose limit is that of its container or machine.
    #[must_use]
    pub fn of_machine() -> Arc<Self> {
        Self::new(crate::process::memory_max_bytes(), true)
    }

    /// Pools that never fill, for a part that runs outside a node.
    #[must_use]
    pub fn unlimited() -> Arc<Self> {
        Self::new(u64::MAX, true)
    }

    /// The limit in bytes.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// The limit, without what the program itself needs.
    #[must_use]
    pub fn divided_bytes(&self) -> usize {
        part_of(self.limit()) * 32
    }

    /// The bytes for the replicated state of all groups.
    #[must_use]
    pub fn state_bytes(&self) -> usize {
        part_of(self.limit()) * self.state_parts
    }

    /// The limit at which one namespace that holds `bytes` of state can still grow.
    #[must_use]
    pub fn limit_for_state(&self, bytes: u64) -> u64 {
        let part = bytes / self.state_parts.max(1) as u64;
        part.saturating_mul(32 * 3 / 2)
            .saturating_add(limits::MEMORY_BASE_BYTES as u64)
            .max(limits::MEMORY_LIMIT_MIN)
    }

    /// The bytes for recent log entries of all groups.
    #[must_use]
    pub fn log_cache_bytes(&self) -> usize {
        part_of(self.limit()).min(limits::LOG_CACHE_BYTES_MAX)
    }

    /// The bytes for the recent updates of gateways in all groups.
    #[must_use]
    pub fn gateway_update_bytes(&self) -> usize {
        part_of(self.limit())
    }

    /// The bytes of entries that may wait for the disk's next write. They are in the cache too.
    #[must_use]
    pub fn log_queue_bytes(&self) -> usize {
        self.log_cache_bytes()
    }

    /// The bytes of one group's applied entries that may wait for its fan-out.
    #[must_use]
    pub fn effects_bytes(&self) -> usize {
        part_of(self.limit()) / 4
    }

    /// The size at which a stream to another node ends a page. Both ends of each stream keep a
    /// buffer for its largest message, and every group has a stream for each peer.
    #[must_use]
    pub fn stream_page_bytes(&self) -> usize {
        (self.limit() / 512).min(1024 * 1024)
    }

    /// The bytes that all pools hold.
    #[must_use]
    pub fn pooled_bytes(&self) -> usize {
        self.all_pools().map(|pool| pool.used()).sum()
    }

    fn all_pools(&self) -> impl Iterator<Item = &Arc<Pool>> {
        let secondary = [
            &self.spare_writes,
            &self.backend_events,
            &self.webhook_responses,
            &self.stream_pages,
            &self.paused_uploads,
        ];
        self.pools().into_iter().chain(secondary)
    }

    /// The pools that have their own parts of the limit, and their own names in metrics.
    #[must_use]
    pub fn pools(&self) -> [&Arc<Pool>; 5] {
        [
            &self.requests,
            &self.writes,
            &self.reads,
            &self.deliveries,
            &self.connections,
        ]
    }
}

/// One of 32 equal parts. The parts that nothing claims are for snapshots and for the allocator.
fn part_of(limit: usize) -> usize {
    (limit - limits::MEMORY_BASE_BYTES.min(limit / 2)) / 32
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn sizes(memory: &Memory) -> Vec<usize> {
        let pools = memory.all_pools().map(|pool| pool.capacity());
        let others = [memory.state_bytes(), memory.log_cache_bytes()];
        pools.chain(others).collect()
    }

    #[test]
    fn a_changed_limit_is_divided_like_the_first_one() {
        for holds_state in [true, false] {
            let memory = Memory::new(512 << 20, holds_state);
            for limit in [128 << 20, 2 << 30] {
                memory.set_limit(limit);
                assert_eq!(sizes(&memory), sizes(&Memory::new(limit, holds_state)));
            }
        }
    }

    #[tokio::test]
    async fn work_waits_after_the_limit_has_fallen_and_continues_after_it_has_risen() {
        let memory = Memory::new(2 << 30, true);
        let _held = memory.reads.charge("/a", 10 << 20);
        memory.set_limit(128 << 20);
        let mut waiting = memory.reads.reserve("/b", 1).boxed();
        assert!((&mut waiting).now_or_never().is_none());
        memory.set_limit(2 << 30);
        assert!(waiting.now_or_never().is_some());
    }
}
