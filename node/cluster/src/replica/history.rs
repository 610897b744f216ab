//! Reads events back from the Raft log by position, one page at a time.
//!
//! - `entries`: copies events out of entries, and merges the loads of an entry.
//! - `peers`: reads events from other nodes, and for them.
//!
//! A query returns positions. Replays, history and streams then read those events from the log in
//! pages of 256 KiB, or of one larger event.
//!
//! - **A read costs what it returns.** The sizes in the state cut the page before anything is read.
//!   The events are copied out of their entries, and only the copies travel between nodes.
//! - **Both nodes reserve the page** in the pool `reads`, for its namespace and node. A
//!   gateway does not know the sizes, so it reserves an estimate. If the page is larger, the member
//!   returns only its size, and the gateway asks again.
//! - **Replays and streams wait for the pool.** A history request fails as `overloaded` after 2
//!   seconds. A member never waits for another member's pool, because the two could deadlock.
//! - **A slow consumer does not hold the pool.** Each read runs in a task that ends when the page
//!   is complete. A member releases a page when the gateway confirms it, or after 5 seconds. The
//!   API's streams keep their pages in another pool.
//! - **Equal reads are merged.** Each group also runs only one disk read at a time, and each entry
//!   serves all reads that wait for it. Namespaces take turns. If the disk fails or hangs for 5
//!   seconds, the other members are asked.
//!
//! Whole entries are fetched only if no single member has the page. Those fetches are merged like
//! disk reads. A member reserves a page of entries only while it reads it.

mod entries;
mod peers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message;
use roomcast_platform::edge::is_planted;
use roomcast_platform::memory::Reservation;
use roomcast_platform::metrics;
use roomcast_proto::command::{Op, op::Kind};
use roomcast_proto::offset::Offset;
use roomcast_proto::peer::LoggedEvent;
use roomcast_raft::Consensus;
use roomcast_state::{Event, StateView};
use roomcast_types::ids::{GroupId, Position};
use roomcast_types::limits::{PAGE_BYTES_MAX, READ_WAIT_DEADLINE};
use tokio::sync::OnceCell;
use tokio::time::timeout;
use tonic::Status;

use super::Replica;
use super::remote::{ReadFailure, Receiver, Wait, in_task};
use super::shared::Shared;
use entries::{Decoded, Loader, TURN_ENTRIES};

/// How long a replica waits until it has applied as much as another node's read needs.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// After one read of the disk has taken this long, the other members are asked.
const DISK_READ_MAX: Duration = Duration::from_secs(5);
/// How long a read with [`Wait::Limited`] may take, including its turns at a slow disk.
const LIMITED_READ_MAX: Duration = Duration::from_secs(10);
/// The events that are read at once if their sizes are unknown.
const UNSIZED_EVENTS: usize = 8;
/// What a gateway reserves per event until a member has reported a larger page.
const GUESSED_EVENT_BYTES: usize = 8 * 1024;
/// The memory of a read without its events: its tasks and the buffers of its call.
const READ_OVERHEAD_BYTES: usize = 16 * 1024;
/// The memory of an event in a read, without its operation.
const EVENT_OVERHEAD_BYTES: usize = 256;

type Found = BTreeMap<Position, LoggedEvent>;
type PageResult = Result<Arc<[LoggedEvent]>, ReadFailure>;

/// Reads a group's events.
#[derive(Debug)]
pub struct History {
    pub(crate) group: GroupId,
    pub consensus: Consensus,
    replica: Arc<Replica>,
    pub(super) receiver: Receiver,
    /// The running reads. Equal ones share a result.
    reads: Shared<Arc<Read>, OnceCell<PageResult>>,
    disk: Arc<Loader>,
    /// Loads whole entries from other nodes.
    network: Arc<Loader>,
}

/// A request for one page.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    /// In the order of reading.
    positions: Vec<Position>,
    namespace: Arc<str>,
    log_id: u64,
    wait: Wait,
}

impl Read {
    /// Cuts the read to one page, and returns its size. A gateway does not know the sizes.
    fn cut(&mut self, replica: &Replica) -> Option<usize> {
        replica.with_state(|state| Some(self.cut_to_page(state.whole()?)))
    }

    fn cut_to_page(&mut self, state: &StateView) -> usize {
        let (mut bytes, mut count) = (0, 0);
        for position in &self.positions {
            // The log can still have an event that the state has just dropped. Its size is
            // unknown, so it gets a page of its own.
            let size = state.decoded_bytes(&self.namespace, *position);
            let size = size.map_or(PAGE_BYTES_MAX, |size| size as usize);
            if count > 0 && bytes + size > PAGE_BYTES_MAX {
                break;
            }
            (bytes, count) = (bytes + size, count + 1);
        }
        self.positions.truncate(count);
        bytes
    }

    /// The memory that the read needs for a page of this size.
    fn memory(&self, bytes: usize) -> usize {
        bytes + READ_OVERHEAD_BYTES + EVENT_OVERHEAD_BYTES * self.positions.len()
    }

    fn last_index(&self) -> u64 {
        self.positions.iter().max().map_or(0, |last| last.index)
    }

    /// Returns the events before the first one that is missing.
    fn prefix(&self, mut found: Found) -> Vec<LoggedEvent> {
        Vec::from_iter(self.positions.iter().map_while(|at| found.remove(at)))
    }
}

impl History {
    pub(crate) fn new(group: GroupId, consensus: Consensus, replica: Arc<Replica>) -> Arc<Self> {
        Arc::new(Self {
            group,
            consensus,
            replica,
            receiver: Receiver::default(),
            reads: Shared::default(),
            disk: Arc::default(),
            network: Arc::default(),
        })
    }

    /// The index of the last readable entry.
    pub(crate) fn applied(&self) -> u64 {
        self.consensus.status(self.group).applied
    }

    /// Waits until the entry at `index` is applied. Returns false on timeout.
    pub async fn reaches(&self, index: u64) -> bool {
        let reached = self.consensus.reaches(self.group, index);
        timeout(READ_WAIT_DEADLINE, reached).await == Ok(true)
    }

    /// Waits until an offset is applied, and returns its position. Returns `None` at once if the
    /// offset is discarded, far ahead or from another log. Fails on timeout.
    pub(crate) async fn position_of(
        &self,
        offset: Offset,
    ) -> Result<Option<Position>, ReadFailure> {
        let find = || self.replica.with_state(|state| state.position_of(offset));
        let mut applied = self.replica.applied();
        let reached = async {
            while let Some(position) = find() {
                // A jump that this node has yet to apply changes the position.
                let moved = async { drop(applied.wait_for(|_| find() != Some(position)).await) };
                let is_running = tokio::select! {
                    biased;
                    is_reached = self.consensus.reaches(self.group, position.index) => is_reached,
                    () = moved => true,
                };
                if !is_running {
                    return Err(ReadFailure::Unavailable);
                } else if find() == Some(position) {
                    return Ok(Some(position));
                }
            }
            Ok(None)
        };
        let reached = timeout(READ_WAIT_DEADLINE, reached).await;
        reached.unwrap_or(Err(ReadFailure::Unavailable))
    }

    /// Like [`Self::reaches`], for the read of a node that can ask another replica.
    pub(crate) async fn reaches_for_peer(&self, index: u64) -> Result<(), Status> {
        self.replica.check_served()?;
        if self.consensus.has_diverged(self.group) {
            return Err(Status::unavailable("this replica has diverged"));
        }
        let reached = timeout(CATCH_UP_MAX, self.consensus.reaches(self.group, index)).await;
        let behind = || Status::out_of_range("this replica is behind the reader");
        (reached == Ok(true)).then_some(()).ok_or_else(behind)
    }

    /// Reads a namespace's events at the first of `positions`: about [`PAGE_BYTES_MAX`], and at
    /// least one event. The events keep no entry in memory. Dropping the future cancels the read.
    pub fn page<'a>(
        self: &'a Arc<Self>,
        namespace: &'a str,
        positions: &'a [Position],
        wait: Wait,
    ) -> BoxFuture<'a, Result<Vec<Event>, ReadFailure>> {
        Box::pin(async move {
            if positions.is_empty() {
                return Ok(Vec::new());
            }
            let read = Read {
                positions: positions.to_vec(),
                namespace: namespace.into(),
                log_id: self.replica.numbering().log_id(),
                wait,
            };
            let page = in_task(Arc::clone(self).read_merged(read));
            let page = wait.for_turn(LIMITED_READ_MAX, page).await?;
            let page = page.or(Err(ReadFailure::Unavailable))??;
            let events = positions.iter().zip(&*page);
            let events = events.map(|(at, logged)| decode(*at, logged));
            Option::from_iter(events).ok_or(ReadFailure::Unavailable)
        })
    }

    async fn read_merged(self: Arc<Self>, mut read: Read) -> PageResult {
        // A view of the state can be slightly ahead of the Raft log's applied index. A
        // gateway has its positions from a replica that can already read them.
        if !self.consensus.is_gateway() && !self.reaches(read.last_index()).await {
            return Err(ReadFailure::Unavailable);
        }
        if is_planted("replay-reads-whole-batches") {
            return self
                .read_planted(&read)
                .boxed()
                .await
                .ok_or(ReadFailure::Unavailable);
        }
        let size = read.cut(&self.replica);
        let read = Arc::new(read);
        let result = self.reads.hold(Arc::clone(&read));
        result.get_or_init(|| self.read(&read, size)).await.clone()
    }

    async fn read(&self, read: &Read, size: Option<usize>) -> PageResult {
        let guess = PAGE_BYTES_MAX.min(GUESSED_EVENT_BYTES * read.positions.len());
        let (mut bytes, mut is_exact) = (size.unwrap_or(guess), size.is_some());
        loop {
            let _reserved = self.reserve(&read.namespace, read, bytes).await?;
            // These futures are boxed, so that a read is small while it waits for the pool.
            let mut found = match size {
                Some(_) => self.read_local(read).boxed().await,
                None => Found::new(),
            };
            let bytes_max = if is_exact { usize::MAX } else { bytes };
            if found.len() < read.positions.len()
                && let Some(needed) = self.fetch(read, bytes_max, &mut found).boxed().await?
            {
                (bytes, is_exact) = (needed, true);
                continue;
            }
            let events = read.prefix(found);
            if events.is_empty() {
                tracing::warn!(group = self.group, position = %read.positions[0],
                    "cannot read an event from this node or any peer");
                return Err(ReadFailure::Unavailable);
            }
            return Ok(events.into());
        }
    }

    async fn reserve(
        &self,
        owner: &str,
        read: &Read,
        bytes: usize,
    ) -> Result<Reservation, ReadFailure> {
        let pool = &self.consensus.peers().memory.reads;
        let reserved = pool.reserve(owner, read.memory(bytes));
        read.wait.for_turn(READ_WAIT_DEADLINE, reserved).await
    }

    /// Returns the events that are in this node's memory or on its disk.
    async fn read_local(&self, read: &Read) -> Found {
        let mut found = Found::new();
        let (group, positions) = (self.group, missing(&read.positions, &found));
        let entries = Vec::from_iter(positions.chunk_by(|a, b| a.index == b.index));
        for (count, of_entry) in (1..).zip(entries) {
            let command = self.consensus.read_cached(group, of_entry[0].index);
            if let Some(mut entry) = command.and_then(Decoded::new) {
                found.extend(
                    of_entry
                        .iter()
                        .filter_map(|at| Some((*at, entry.copy(*at)?))),
                );
            }
            if count % TURN_ENTRIES == 0 {
                tokio::task::yield_now().await;
            }
        }
        if found.len() == positions.len() || self.consensus.is_gateway() {
            return found;
        }
        let source = |indexes: Vec<u64>| {
            let consensus = self.consensus.clone();
            let load = async move {
                let loaded = consensus.read_local(group, &indexes, PAGE_BYTES_MAX).await;
                let failed = |error| tracing::warn!(group, %error, "cannot read the Raft log");
                let (commands, count) = loaded.map_err(failed).ok()?;
                let bytes: usize = commands.values().map(Bytes::len).sum();
                metrics::read_bytes("disk").increment(bytes as u64);
                Some((commands, count))
            };
            load.boxed()
        };
        let rest = missing(&positions, &found);
        let load_max = match self.consensus.replicas_to_read(group).is_empty() {
            true => Duration::MAX,
            false => DISK_READ_MAX,
        };
        let loaded = self.disk.load(read, &rest, usize::MAX, load_max, &source);
        found.extend(loaded.await);
        found
    }

    /// The planted fault: every read loads whole entries for itself, outside the pool.
    async fn read_planted(&self, read: &Read) -> Option<Arc<[LoggedEvent]>> {
        let mut indexes = Vec::from_iter(read.positions.iter().map(|at| at.index));
        indexes.dedup();
        let mut entries = BTreeMap::new();
        for some in indexes.chunks(UNSIZED_EVENTS) {
            entries.extend(self.consensus.read_anywhere(self.group, some).await.ok()?);
        }
        let copy = |at: &Position| Decoded::new(entries.get(&at.index)?.clone())?.copy(*at);
        read.positions.iter().map(copy).collect()
    }
}

/// Returns the positions whose events have not been found, in ascending order.
fn missing(positions: &[Position], found: &Found) -> Vec<Position> {
    let mut missing = positions.to_vec();
    missing.retain(|at| !found.contains_key(at));
    missing.sort_unstable();
    missing
}

fn decode(position: Position, logged: &LoggedEvent) -> Option<Event> {
    match Op::decode(logged.op.clone()).ok()?.kind? {
        Kind::Publish(publish) => Some(Event::of(publish, position, logged.wall_ms)),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
