//! Streams a namespace's events and socket lifecycle records, exactly once and in log order.
//!
//! The stream is read from the replicated state and the log, at the pace of the consumer. A stream
//! that has read everything sleeps until an entry concerns it, or until its next marker is due.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster::{Group, IdleStream, Wait};
use roomcast_platform::limiter::{NamespaceKey, Permit};
use roomcast_platform::memory::Pool;
use roomcast_platform::metrics;
use roomcast_proto::offset::Offset;
use roomcast_state::queries::{Stream, StreamFrom, StreamPage};
use roomcast_state::{
    Fence, FollowCursor, FollowItem, FollowPage, LifecycleRecord, Numbering, Source,
};
use roomcast_types::ids::Position;
use roomcast_types::limits;
use tokio::time::Instant;

use super::history::entry_bytes;
use super::logged_event::LoggedEvent;
use super::page_memory::PageMemory;
use crate::socketio::emit::target::Audience;
use crate::socketio::io::Io;
use crate::socketio::operation::OperationError;

/// The pause before a gateway repeats an empty page, because each costs a call to a replica.
const THIN_PAUSE: Duration = Duration::from_millis(25);

/// The memory of an item in a page, without its texts.
const ITEM_OVERHEAD_BYTES: usize = 400;
/// The same for each room that an event names.
const ROOM_OVERHEAD_BYTES: usize = 40;

/// The options of [`Io::follow`]. The default streams everything in the namespace, starting now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowOptions {
    /// The whole namespace, or 1 to [`limits::FOLLOW_ROOMS_MAX`] rooms.
    ///
    /// The stream of some rooms contains:
    /// - events published to one of the rooms, but not events published to the whole namespace;
    /// - joins and leaves of the rooms;
    /// - the lifecycle of sockets while they are members;
    /// - everything about a socket whose private room is listed.
    pub rooms: Audience,
    /// Start after this offset. `None` starts now.
    pub after: Option<Offset>,
    /// Whether to include logged events. Events that request acknowledgements are never included.
    pub events: bool,
    /// Whether to include the lifecycle records of sockets.
    pub lifecycle: bool,
}

impl Default for FollowOptions {
    fn default() -> Self {
        Self {
            rooms: Audience::Everyone,
            after: None,
            events: true,
            lifecycle: true,
        }
    }
}

/// One item of a [`Follow`] stream.
#[derive(Debug, Clone)]
pub struct Followed {
    /// The item's offset in the log.
    ///
    /// Several items can share an offset, because one log entry can end many sessions. Resuming
    /// after this offset misses nothing only if `last` is true.
    pub offset: Offset,
    /// Whether this is the last item with this offset.
    pub last: bool,
    /// The item's content.
    pub what: What,
}

/// The content of a [`Followed`] item.
#[derive(Debug, Clone)]
pub enum What {
    /// A published event.
    Event(LoggedEvent),
    /// A change in a socket's lifecycle.
    Lifecycle(Arc<LifecycleRecord>),
    /// Some items before this offset are no longer retained.
    ///
    /// A consumer that maintains a list should read it again (`fetch_sockets`, `members`) and
    /// continue from here. The next items may repeat changes that the new list already has. A gap
    /// comes as the first item, or later if the consumer falls behind.
    Gap,
    /// A progress marker: everything up to this offset has been delivered. It comes as the first
    /// item unless a gap does, and periodically after that.
    Mark,
}

/// A stream of a namespace's events and lifecycle records, created by [`Io::follow`].
///
/// It buffers at most one page. Until it is dropped, it counts towards the node's limit of
/// [`limits::FOLLOWERS_MAX`] streams per namespace.
#[derive(Debug)]
pub struct Follow {
    group: Arc<Group>,
    namespace: Arc<str>,
    options: FollowOptions,
    /// The numbering of the log that `cursor` points into.
    numbering: Numbering,
    /// The read position, including the buffered `items`. `None` before the stream has started.
    cursor: Option<FollowCursor>,
    /// The rest of the current page.
    items: VecDeque<(Followed, Source)>,
    /// `None` if the page is the memory of an application, which may stop reading for any time.
    memory: Option<PageMemory>,
    /// Set while the stream has read everything. It then supplies the next `cursor`.
    idle: Option<IdleStream>,
    /// When the next progress marker is due.
    mark_at: Instant,
    _permit: FollowPermit,
}

/// Counts one stream towards the node's limit.
#[derive(Debug)]
struct FollowPermit(
    #[expect(dead_code, reason = "dropping it releases the permit")] Permit<NamespaceKey>,
);

impl FollowPermit {
    fn new(permit: Permit<NamespaceKey>) -> Self {
        metrics::followers().increment(1.0);
        Self(permit)
    }
}

impl Drop for FollowPermit {
    fn drop(&mut self) {
        metrics::followers().decrement(1.0);
    }
}

impl Io {
    /// Streams the namespace's events and socket lifecycle records in log order.
    ///
    /// Call [`Follow::next`] for each item. Every node yields the same items, so a stream can
    /// resume on any node from an offset that another node returned.
    ///
    /// ```no_run
    /// # async fn example(io: roomcast::Io) -> Result<(), roomcast::OperationError> {
    /// use roomcast::{FollowOptions, What};
    ///
    /// let mut follow = io.of("/chat").follow(FollowOptions::default())?;
    /// loop {
    ///     let followed = follow.next().await?;
    ///     if let What::Lifecycle(record) = followed.what {
    ///         println!("{}: {} {:?}", followed.offset, record.socket, record.kind);
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// `Overloaded` if this node has reached its limit of streams. `Invalid` if the options' list
    /// of rooms is empty or too long.
    pub fn follow(&self, options: FollowOptions) -> Result<Follow, OperationError> {
        if options.rooms.is_nobody() || options.rooms.names().len() > limits::FOLLOW_ROOMS_MAX {
            return Err(OperationError::Invalid);
        }
        let Some(permit) = self.cluster.reserve_stream_slot(&self.namespace) else {
            metrics::followers_refused().increment(1);
            return Err(OperationError::Overloaded);
        };
        let group = Arc::clone(self.group());
        Ok(Follow {
            idle: None,
            group,
            namespace: Arc::clone(&self.namespace),
            options,
            numbering: Numbering::default(),
            cursor: None,
            items: VecDeque::new(),
            memory: None,
            mark_at: Instant::now() + limits::FOLLOW_MARK_EVERY,
            _permit: FollowPermit::new(permit),
        })
    }
}

impl Follow {
    /// Waits for the next item. This method is cancel safe: dropping its future loses no item.
    ///
    /// # Errors
    /// `Unavailable` if this node lags behind the start offset for too long, or if neither it nor a
    /// peer can read the next events. Retry on another node from the last offset received.
    pub async fn next(&mut self) -> Result<Followed, OperationError> {
        Ok(self.next_with_source().await?.0)
    }

    /// Makes large pages wait for [`Self::page_pool`]. The caller must drop the stream if its
    /// consumer stalls while that pool is scarce.
    pub(crate) fn within_pool(mut self) -> Self {
        self.memory = Some(PageMemory::new(self.page_pool(), &self.namespace));
        self
    }

    pub(crate) fn page_pool(&self) -> &Arc<Pool> {
        &self.group.history.consensus.peers().memory.stream_pages
    }

    /// Like `next`, with the publisher of an event. The server is the source of all other items.
    pub(crate) async fn next_with_source(&mut self) -> Result<(Followed, Source), OperationError> {
        loop {
            if let Some(followed) = self.items.pop_front() {
                return Ok(followed);
            }
            // A full page takes more memory than the stream's connection.
            self.items.shrink_to_fit();
            if let Some(memory) = &mut self.memory {
                memory.begin_page().await;
            }
            if let Some(idle) = &mut self.idle {
                self.cursor = Some(idle.wait(self.mark_at).await);
                self.idle = None;
            }
            let Some(cursor) = self.cursor else {
                self.start().await?;
                continue;
            };
            let found = self.find(StreamFrom::Cursor(cursor)).await?;
            match found.page {
                FollowPage::Gap(_) => self.gap(found.cursor),
                FollowPage::Told {
                    items,
                    next,
                    is_split,
                } => {
                    if items.is_empty() && next.after < cursor.after {
                        self.catch_up(cursor.after).await?;
                    } else if items.is_empty() {
                        self.rest_at(next).await;
                    } else if let Some(read) = self.read(items, is_split, cursor).await? {
                        self.items = read;
                        self.cursor = Some(next);
                        self.mark_at = Instant::now() + limits::FOLLOW_MARK_EVERY;
                    }
                }
            }
        }
    }

    fn query(&self, from: StreamFrom) -> Stream {
        Stream {
            namespace: Arc::clone(&self.namespace),
            rooms: self.options.rooms.names().to_vec(),
            events: self.options.events,
            lifecycle: self.options.lifecycle,
            from,
        }
    }

    async fn find(&mut self, from: StreamFrom) -> Result<StreamPage, OperationError> {
        metrics::follower_reads().increment(1);
        let query = self.query(from);
        let (_, found) = self.group.query_for(&self.namespace, query).await?;
        let numbering = self.group.numbering();
        let after = self.cursor.map_or(Position::ZERO, |cursor| cursor.after);
        if self.numbering.offset(after) != numbering.offset(after) {
            // The log was rolled back, so the cursor may name a discarded position.
            return Err(OperationError::Unavailable);
        }
        self.numbering = numbering;
        let fence = self.group.fence(&self.namespace);
        if fence.is_some_and(|fence| fence != Fence::Closed) {
            // The namespace's new cell would not know the offsets of later markers.
            return Err(OperationError::Unavailable);
        }
        Ok(found)
    }

    /// Finds the start position, and queues the initial marker or gap.
    async fn start(&mut self) -> Result<(), OperationError> {
        let (group, mut applied) = (&self.group, self.group.applied());
        let bootstrapped = applied.wait_for(|_| group.epoch() != 0);
        let bootstrapped = tokio::time::timeout(limits::READ_WAIT_DEADLINE, bootstrapped);
        if !bootstrapped.await.is_ok_and(|waited| waited.is_ok()) {
            return Err(OperationError::Unavailable);
        }
        self.numbering = group.numbering();
        let (from, is_known) = match self.options.after {
            Some(after) => match group.position_of(after).await? {
                Some(position) => (StreamFrom::After(position), true),
                // This node may not have applied the entry that starts the offset's epoch.
                None if !group.holds_lease() => return Err(OperationError::Unavailable),
                // The offset belongs to another log, or a restore or a revert has discarded it.
                None => {
                    let restored = group.with_state(|state| state.restore_point(after));
                    (StreamFrom::After(restored.unwrap_or_default()), false)
                }
            },
            None => (StreamFrom::Now, true),
        };
        let StreamPage { cursor, page } = self.find(from).await?;
        match page {
            FollowPage::Told { .. } if is_known => {
                self.cursor = Some(cursor);
                self.push(cursor.after, What::Mark);
            }
            _ => self.gap(cursor),
        }
        Ok(())
    }

    /// Reports a gap, after which the stream continues at `cursor`.
    fn gap(&mut self, cursor: FollowCursor) {
        metrics::follower_gaps().increment(1);
        self.cursor = Some(cursor);
        self.push(cursor.after, What::Gap);
    }

    fn push(&mut self, at: Position, what: What) {
        let offset = self.group.replica.event_offset(&self.numbering, at);
        let last = true;
        self.items
            .push_back((Followed { offset, last, what }, Source::SERVER));
    }

    /// Waits for a gateway that has started again behind the cursor. Until then it cannot tell
    /// whether the cursor's position has further items, so it must send no marker.
    async fn catch_up(&self, cursor: Position) -> Result<(), OperationError> {
        tokio::time::sleep(THIN_PAUSE).await;
        let has_reached = self.group.history.reaches(cursor.index).await;
        has_reached.then_some(()).ok_or(OperationError::Unavailable)
    }

    /// Handles an empty page that ends at `cursor`: queues a progress marker if one is due, and
    /// makes the stream idle.
    async fn rest_at(&mut self, cursor: FollowCursor) {
        self.cursor = Some(cursor);
        if Instant::now() >= self.mark_at {
            self.mark_at = Instant::now() + limits::FOLLOW_MARK_EVERY;
            self.push(cursor.after, What::Mark);
        }
        let query = self.query(StreamFrom::Cursor(cursor));
        self.idle = self.group.idle_stream(&query, cursor);
        if self.idle.is_none() && self.group.history.consensus.is_gateway() {
            tokio::time::sleep(THIN_PAUSE).await;
        }
    }

    /// Whether the stream may keep a page that has grown to `bytes`.
    fn may_hold(&mut self, bytes: usize) -> bool {
        (self.memory.as_mut()).is_none_or(|memory| memory.grow_to(bytes))
    }

    /// Loads the events of a page. Returns `None` if the page must be found again, because it does
    /// not fit into the memory, or because its events are no longer retained.
    async fn read(
        &mut self,
        items: Vec<FollowItem>,
        is_split: bool,
        cursor: FollowCursor,
    ) -> Result<Option<VecDeque<(Followed, Source)>>, OperationError> {
        let positions: Vec<Position> = items.iter().filter_map(event_position).collect();
        let mut events = Vec::with_capacity(positions.len());
        let mut page_bytes = items.iter().map(item_bytes).sum();
        loop {
            if !self.may_hold(page_bytes) {
                return Ok(None);
            } else if events.len() == positions.len() {
                break;
            }
            let (history, rest) = (&self.group.history, &positions[events.len()..]);
            let page = history.page(&self.namespace, rest, Wait::Unlimited).await;
            match page {
                Ok(read) => {
                    page_bytes += read.iter().map(event_bytes).sum::<usize>();
                    events.extend(read);
                }
                Err(error) => {
                    let now = self.find(StreamFrom::Cursor(cursor)).await?;
                    if matches!(now.page, FollowPage::Gap(_)) {
                        return Ok(None);
                    }
                    tracing::warn!(group = self.group.id, %error,
                        "cannot read events for a follow stream");
                    return Err(OperationError::Unavailable);
                }
            }
        }
        let bytes: usize = events.iter().map(entry_bytes).sum();
        let turns = &self.group.history.consensus.peers().memory.admission.turns;
        turns
            .take(bytes / limits::PAGE_UNIT_BYTES, || {
                Arc::clone(&self.namespace)
            })
            .await;
        let mut events = events.into_iter();
        let mut followed = VecDeque::with_capacity(items.len());
        let mut items = items.into_iter().peekable();
        while let Some(item) = items.next() {
            let at = item.position();
            let last = items.peek().map_or(!is_split, |next| next.position() != at);
            let (what, source) = match item {
                FollowItem::Record(record) => (What::Lifecycle(record), Source::SERVER),
                FollowItem::Event(_) => {
                    let event = events.next().expect("one event per position");
                    let source = event.source.clone();
                    (What::Event(LoggedEvent::of(event)), source)
                }
            };
            let offset = self.group.replica.event_offset(&self.numbering, at);
            followed.push_back((Followed { offset, last, what }, source));
        }
        Ok(Some(followed))
    }
}

/// The memory of an item before its event is read.
fn item_bytes(item: &FollowItem) -> usize {
    let FollowItem::Record(record) = item else {
        return ITEM_OVERHEAD_BYTES;
    };
    ITEM_OVERHEAD_BYTES + record.data.len() + record.identity.as_deref().map_or(0, str::len)
}

fn event_bytes(event: &roomcast_state::Event) -> usize {
    entry_bytes(event) + ROOM_OVERHEAD_BYTES * (event.rooms.len() + event.except.len())
}

fn event_position(item: &FollowItem) -> Option<Position> {
    match item {
        FollowItem::Event(position) => Some(*position),
        FollowItem::Record(_) => None,
    }
}
