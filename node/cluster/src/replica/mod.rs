//! Applies committed entries to one group's state, and passes their effects to the fan-out.
//!
//! Readers clone a view under a short lock, so building a snapshot never blocks apply. A
//! gateway receives the effects from another replica, and passes them on in the same way.
//!
//! - `whole`: access to the whole state, which a gateway cannot obtain.
//! - `header`: the settings, document, level and fences, for reads that do not wait for apply.
//! - `queries`: runs a query on this node, or sends it to a replica.
//! - `history`: reads events back from the log.
//! - `copy_memory`: bounds the sessions that a gateway holds.
//! - `idle_streams`: wakes the streams that an entry concerns.
//! - `losses`: reports the events that no member has any more.
//! - `migration`: how far the state has come from a level that is only replayed.
//! - `remote`: carries a read to another node, and its result back.
//! - `shared`: values that concurrent reads share.
//! - `updates`: a replica's recent updates, and the feeds that wait for them.
//! - `document`: passes each version of the document to the higher layers.
//! - `apply_time`: the longest time that an entry has recently taken.

pub(crate) mod apply_time;
mod copy_memory;
pub(crate) mod document;
mod header;
pub(crate) mod history;
mod idle_streams;
mod losses;
pub(crate) mod migration;
pub(crate) mod queries;
pub(crate) mod remote;
mod shared;
pub(crate) mod updates;
pub(crate) mod whole;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::{RwLock, RwLockReadGuard};
use roomcast_platform::edge;
use roomcast_platform::memory::{Memory, Reservation};
use roomcast_platform::opaque::Opaque;
use roomcast_proto::command::op::Kind;
use roomcast_proto::offset::Offset;
use roomcast_raft::{Committed, EffectsApplied, FrozenState, RestoreError, StateMachine};
use roomcast_state::thin::{LocalState, Page};
use roomcast_state::{
    AppliedEntry, Effect, GroupState, Numbering, RecentRequests, StateBytes, StateView, WindowCuts,
};
use roomcast_types::ids::{GroupId, NodeId, Position, SocketId};
use tokio::sync::futures::Notified;
use tokio::sync::{Mutex, Notify, mpsc, watch};
use tonic::Status;

use apply_time::{ApplyTime, BusyTime};
use copy_memory::{CopyMemory, NoMemory};
use document::DocumentFollower;
use header::HeaderCopy;
use idle_streams::IdleStreams;
use losses::Losses;
use migration::Migration;
use updates::{UpdateBudget, Updates};

/// The exit code when a committed entry cannot be applied (`EX_SOFTWARE`).
const EXIT_CANNOT_APPLY: i32 = 70;

/// After this much work, apply lets the other tasks of its thread run.
const YIELD_AFTER: Duration = Duration::from_millis(2);

/// The contract of [`StateMachine::apply_effects`].
const ONLY_EFFECTS: &str = "consensus passes only effects to a gateway";

/// The simulation checks the state's invariants once in so many entries. A check visits the whole
/// state, and a broken index stays broken until the next check.
const ENTRIES_PER_CHECK: u64 = 16;

/// A message to the fan-out. Messages are in log order.
#[derive(Debug)]
pub(crate) enum Applied {
    /// One entry and its effects.
    Entry {
        index: u64,
        effects: Vec<Effect>,
        cuts: WindowCuts,
        /// When it was applied.
        at: Instant,
    },
    /// A snapshot replaced the state. This node did not see the entries that it skipped.
    Restored,
    /// On a gateway: no other entry up to this index concerns it.
    Through(u64),
    /// On a gateway: the earlier ack requests for the sockets that the next entry attaches.
    Requests(RecentRequests),
}

/// The state machine of one group on this node.
pub struct Replica {
    pub(crate) group: GroupId,
    /// Every socket can reach the replica, so its large types are opaque to the compiler.
    state: Opaque<RwLock<LocalState>>,
    /// Lock it after the state, never before.
    header: Opaque<RwLock<HeaderCopy>>,
    pub(crate) updates: Opaque<Updates>,
    /// Lock it after the state, never before.
    pub(crate) idle_streams: Opaque<parking_lot::Mutex<IdleStreams>>,
    /// Lock it last. It is never older than a state that its reader has seen.
    numbering: Opaque<RwLock<Numbering>>,
    effects: Opaque<mpsc::Sender<Applied>>,
    /// The bytes that were reported since `effects` was last empty, and their limit.
    queued_bytes: AtomicUsize,
    queued_bytes_max: AtomicUsize,
    /// Whether the fan-out is listening. Entries replayed at startup concern no socket of this
    /// process.
    listening: AtomicBool,
    entries_applied: metrics::Counter,
    /// Bytes of commands applied by this process.
    bytes_applied: AtomicU64,
    /// The memory of the state. Other groups read it without waiting for apply.
    state_bytes: parking_lot::Mutex<StateBytes>,
    /// Set on a gateway.
    copies: Opaque<Option<CopyMemory>>,
    /// Locked while one of the node's groups holds both its old state and its new one.
    restore_turn: Arc<Mutex<()>>,
    /// The number of snapshots that have replaced the state.
    restores: AtomicU64,
    /// How often damaged entries were removed from the log.
    rechecks: AtomicU64,
    /// The value of [`Self::backfill_requests`] at which the log last had all retained events.
    backfilled: AtomicU64,
    losses: Opaque<parking_lot::Mutex<Losses>>,
    pub(crate) migration: Migration,
    /// See [`Self::has_former_lease`]. Lock it after the header.
    former_lease_until: parking_lot::Mutex<Option<tokio::time::Instant>>,
    /// Set in the first group.
    follower: Option<DocumentFollower>,
    /// The index of the last applied entry.
    applied: watch::Sender<u64>,
    ticked: Notify,
    apply_time: ApplyTime,
    busy: BusyTime,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica")
            .field("group", &self.group)
            .finish_non_exhaustive()
    }
}

impl Replica {
    pub(crate) fn new(group: GroupId, effects: mpsc::Sender<Applied>) -> Self {
        Self {
            group,
            state: Opaque::new(RwLock::default()),
            header: Opaque::new(RwLock::new(HeaderCopy::of(&LocalState::default()))),
            updates: Opaque::new(Updates::default()),
            idle_streams: Opaque::new(parking_lot::Mutex::default()),
            numbering: Opaque::new(RwLock::default()),
            effects: Opaque::new(effects),
            queued_bytes: AtomicUsize::new(0),
            queued_bytes_max: AtomicUsize::new(usize::MAX),
            listening: AtomicBool::new(false),
            entries_applied: roomcast_platform::metrics::entries_applied(),
            bytes_applied: AtomicU64::new(0),
            state_bytes: parking_lot::Mutex::default(),
            copies: Opaque::new(None),
            restore_turn: Arc::default(),
            restores: AtomicU64::new(0),
            rechecks: AtomicU64::new(0),
            backfilled: AtomicU64::new(0),
            losses: Opaque::new(parking_lot::Mutex::default()),
            migration: Migration::default(),
            former_lease_until: parking_lot::Mutex::default(),
            follower: None,
            applied: watch::Sender::new(0),
            ticked: Notify::new(),
            apply_time: ApplyTime::new(),
            busy: BusyTime::new(group, "apply"),
        }
    }

    fn is_on_gateway(&self) -> bool {
        self.copies.is_some()
    }

    /// Makes this a gateway's replica, which holds only the gateway's own sessions.
    pub(crate) fn on_gateway(self, memory: &Memory) -> Self {
        let copies = Opaque::new(Some(CopyMemory::new(&memory.connections)));
        Self { copies, ..self }
    }

    /// Reserves the memory that an operation adds to a gateway's sessions.
    pub(crate) fn reserve_growth(&self, kind: &Kind) -> Result<Option<Reservation>, NoMemory> {
        match &*self.copies {
            Some(copies) if copy_memory::may_grow(kind) => copies.reserve(&self.state.read(), kind),
            _ => Ok(None),
        }
    }

    /// Whether a gateway lacks the memory for a socket whose session has grown.
    pub(crate) fn has_outgrown_memory(&self, socket: &SocketId) -> bool {
        Option::as_ref(&self.copies).is_some_and(CopyMemory::is_overfull)
            && copy_memory::is_large(&self.state.read(), socket)
    }

    /// Limits the memory of the updates for gateways.
    pub(crate) fn within(self, budget: &Arc<UpdateBudget>) -> Self {
        let updates = Opaque::new(Updates::within(budget));
        Self { updates, ..self }
    }

    /// Limits the bytes of the effects that wait for the fan-out.
    pub(crate) fn queuing(self, queued_bytes_max: usize) -> Self {
        Self {
            queued_bytes_max: AtomicUsize::new(queued_bytes_max),
            ..self
        }
    }

    /// Follows a changed memory limit.
    pub(crate) fn fit_to(&self, memory: &Memory) {
        self.queued_bytes_max
            .store(memory.effects_bytes(), Ordering::Relaxed);
        self.updates.set_budget(memory.gateway_update_bytes());
    }

    /// Makes the replicas that share `turn` restore their snapshots one at a time.
    pub(crate) fn restoring_in(self, turn: &Arc<Mutex<()>>) -> Self {
        Self {
            restore_turn: Arc::clone(turn),
            ..self
        }
    }

    /// Subscribes to the applied index. A view taken after a notification includes that entry.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Returns a future that completes after the next tick is applied.
    pub(crate) fn next_tick(&self) -> Notified<'_> {
        self.ticked.notified()
    }

    /// The longest time for which an entry has locked the state in the last one or two minutes.
    pub(crate) fn longest_apply(&self) -> Duration {
        self.apply_time.longest(Instant::now())
    }

    /// Starts to report effects to the fan-out.
    pub(crate) fn listen(&self) {
        self.listening.store(true, Ordering::Release);
    }

    /// The id, address and connected client count of each gateway registered in this group.
    pub(crate) fn gateways(&self) -> Vec<(NodeId, Arc<str>, usize)> {
        self.with_state(LocalState::gateways)
    }

    /// Bytes of commands applied by this process.
    pub(crate) fn bytes_applied(&self) -> u64 {
        self.bytes_applied.load(Ordering::Relaxed)
    }

    /// The memory that the whole state counts for; 0 on a gateway.
    pub(crate) fn state_bytes(&self) -> StateBytes {
        *self.state_bytes.lock()
    }

    /// How often a snapshot has replaced the state, including at startup. After a restore, the Raft
    /// log may lack entries that the state refers to.
    pub(crate) fn restores(&self) -> u64 {
        self.restores.load(Ordering::Acquire)
    }

    /// How often the log may have come to lack entries that the state refers to.
    pub(crate) fn backfill_requests(&self) -> u64 {
        self.restores() + self.rechecks.load(Ordering::Acquire)
    }

    /// Records that the log has all events of the state after this number of requests.
    pub(crate) fn set_backfilled(&self, requests: u64) {
        self.backfilled.store(requests, Ordering::Release);
    }

    /// Counts effects that are about to be reported. At the limit, it waits for an empty queue.
    async fn make_room(&self, bytes: usize) {
        let slots = self.effects.max_capacity();
        let bytes_max = self.queued_bytes_max.load(Ordering::Relaxed);
        if self.queued_bytes.fetch_add(bytes, Ordering::Relaxed) >= bytes_max {
            drop(self.effects.reserve_many(slots).await);
        }
        if self.effects.capacity() == slots {
            self.queued_bytes.store(bytes, Ordering::Relaxed);
        }
    }

    async fn report(&self, applied: Applied) {
        if self.listening.load(Ordering::Acquire) && self.effects.send(applied).await.is_err() {
            tracing::debug!(group = self.group, "fan-out has stopped");
        }
    }

    /// An immutable view of the whole state, or `None` on a gateway. It is cheap to take and
    /// to hold.
    pub fn whole_view(&self) -> Option<StateView> {
        self.state.read().whole().cloned()
    }

    /// Reads the state while blocking apply. This is cheaper than a view, which forces apply to
    /// copy the data that it changes.
    pub(crate) fn with_state<T>(&self, at: impl FnOnce(&LocalState) -> T) -> T {
        at(&self.state.read())
    }

    /// Reads the settings, level and fences. The caller must not read the state meanwhile.
    pub(crate) fn header(&self) -> RwLockReadGuard<'_, HeaderCopy> {
        self.header.read()
    }

    /// The caller holds the state's write lock.
    fn copy_header(&self, state: &LocalState) {
        let header = HeaderCopy::of(state);
        let mut current = self.header.write();
        // No client had rights before the initial document, so none can keep them too long.
        let has_replaced_one = current.document.version > 0 && !header.document.is_initial;
        if has_replaced_one && header.settings.lease_ms < current.settings.lease_ms {
            let former = Duration::from_millis(current.settings.lease_ms);
            let mut until = self.former_lease_until.lock();
            *until = (*until).max(Some(tokio::time::Instant::now() + former));
        }
        *current = header;
    }

    /// Whether a node that has missed a shorter lease may still trust the longer one. The leader
    /// detaches no node meanwhile, because `roomcast apply` would stop waiting for it.
    pub(crate) fn has_former_lease(&self) -> bool {
        let until = *self.former_lease_until.lock();
        until.is_some_and(|until| tokio::time::Instant::now() < until)
    }

    /// The Raft log's epoch; 0 before bootstrap.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.numbering.read().epoch()
    }

    /// Converts between offsets and the positions that are applied so far.
    #[must_use]
    pub fn numbering(&self) -> Numbering {
        self.numbering.read().clone()
    }

    /// Rejects another node's read before the bootstrap entry, and during a migration.
    pub(crate) fn check_served(&self) -> Result<(), Status> {
        let bootstrap = (self.epoch() == 0).then_some("its bootstrap");
        match self.migration.awaited().or(bootstrap) {
            Some(step) => Err(Status::unavailable(format!("the group waits for {step}"))),
            None => Ok(()),
        }
    }

    /// The offset of a stored event that was read with `numbering`. An event from copies of disks
    /// keeps the offset that it was published with.
    pub fn event_offset(&self, numbering: &Numbering, position: Position) -> Offset {
        let kept = self.state.read().kept_epoch(position.index);
        let epoch = kept.unwrap_or(numbering.epoch());
        Offset {
            epoch,
            ..numbering.offset(position)
        }
    }

    fn follow_numbering(&self, state: &StateView) {
        let (numbering, position) = (state.numbering(), state.position());
        let number = numbering.offset(position).index;
        let previous = std::mem::replace(&mut *self.numbering.write(), numbering);
        if previous.offset(position).index != number {
            let (group, index) = (self.group, position.index);
            tracing::info!(group, index, number, "offsets jump after a restart");
        }
    }

    fn apply_one(&self, committed: &Committed) -> AppliedEntry {
        let mut local = self.state.write();
        let state = local.whole_mut().expect(ONLY_EFFECTS);
        let is_checked = edge::is_simulated() && committed.index.is_multiple_of(ENTRIES_PER_CHECK);
        let before = is_checked.then(|| state.clone());
        match state.apply_entry(committed.index, &committed.command) {
            Ok(entry) => {
                if let Some(before) = before {
                    assert_eq!(
                        state.check_since(&before),
                        Ok(()),
                        "entry {}",
                        committed.index
                    );
                }
                *self.state_bytes.lock() = state.state_bytes();
                if entry.changes_header {
                    self.migration.applied(state);
                    self.follow_numbering(state);
                }
                self.updates.applied(state, &entry);
                self.idle_streams.lock().applied(state, &entry);
                if entry.changes_header {
                    self.copy_header(&local);
                }
                assert!(!is_checked || *self.header() == HeaderCopy::of(&local));
                entry
            }
            Err(error) => {
                tracing::error!(group = self.group, index = committed.index, %error,
                    "cannot apply a committed entry, so this node exits rather than diverge from \
                     the other replicas; the Raft log may have been written by a newer version");
                edge::exit(EXIT_CANNOT_APPLY);
            }
        }
    }
}

#[async_trait]
impl StateMachine for Replica {
    async fn apply(&self, entries: Vec<Committed>) {
        let mut busy = Duration::ZERO;
        for committed in entries {
            if busy >= YIELD_AFTER {
                busy = Duration::ZERO;
                tokio::task::yield_now().await;
            }
            let began = Instant::now();
            let entry = self.apply_one(&committed);
            let at = Instant::now();
            busy += at - began;
            self.apply_time.record(at - began);
            self.busy.add(at - began);
            if entry.changes_header {
                self.load_document().await;
            }
            if entry.is_tick {
                self.ticked.notify_waiters();
            }
            self.applied.send_replace(committed.index);
            self.entries_applied.increment(1);
            let bytes = committed.command.len() as u64;
            self.bytes_applied.fetch_add(bytes, Ordering::Relaxed);
            self.make_room(committed.command.len() + size_of_val(&*entry.effects))
                .await;
            self.report(Applied::Entry {
                index: committed.index,
                effects: entry.effects,
                cuts: entry.cuts,
                at,
            })
            .await;
        }
    }

    fn freeze(&self) -> Option<Box<dyn FrozenState>> {
        let view = self.whole_view().expect(ONLY_EFFECTS);
        view.is_served().then(|| Box::new(Frozen(view)) as _)
    }

    fn lacks_entries(&self) -> bool {
        self.backfilled.load(Ordering::Acquire) != self.backfill_requests()
    }

    async fn restore_from(
        &self,
        load: BoxFuture<'static, Result<Bytes, RestoreError>>,
    ) -> Result<(), RestoreError> {
        let turn = Arc::clone(&self.restore_turn).lock_owned().await;
        let snapshot = load.await?;
        // Decoding a large state is slow, so keep it off the async workers.
        let decoded = edge::spawn_blocking(move || {
            GroupState::decode(&snapshot).map_err(|error| RestoreError(error.to_string()))
        });
        let state = decoded
            .await
            .map_err(|error| RestoreError(error.to_string()))??;
        *self.numbering.write() = state.numbering();
        let index = state.position().index;
        *self.state_bytes.lock() = state.state_bytes();
        let updates = self.updates.restored(&state);
        let former = {
            let mut current = self.state.write();
            self.migration.restored(&state);
            self.idle_streams.lock().wake_all();
            let former = std::mem::replace(&mut *current, state.into());
            self.copy_header(&current);
            former
        };
        // Freeing a large state is slow too, and must not hold the state's lock.
        drop(edge::spawn_blocking(move || drop((former, updates, turn))));
        self.load_document().await;
        self.applied.send_replace(index);
        self.restores.fetch_add(1, Ordering::Release);
        self.report(Applied::Restored).await;
        Ok(())
    }

    fn log_epoch(&self) -> u64 {
        self.epoch()
    }

    async fn apply_effects(&self, encoded: Bytes) -> Result<EffectsApplied, RestoreError> {
        if !self.is_on_gateway() {
            return Err(RestoreError("a member applies no effects".to_owned()));
        }
        self.make_room(encoded.len()).await;
        let invalid = |error| RestoreError(format!("a page of effects is invalid: {error}"));
        let page = Page::decode(&encoded).map_err(invalid)?;
        drop(encoded);
        let (through, is_start) = (page.mark.through, page.is_start());
        let (has_header, at) = (page.has_header(), Instant::now());
        let (entries, before, index) = {
            let mut state = self.state.write();
            let before = state.position().index;
            let misplaced =
                || RestoreError("a page of effects does not follow the state".to_owned());
            let entries = state.apply_page(page).ok_or_else(misplaced)?;
            if let Some(copies) = &*self.copies {
                copies.follow(&mut state, is_start);
            }
            if has_header {
                *self.numbering.write() = state.numbering();
                self.copy_header(&state);
            }
            if is_start {
                self.idle_streams.lock().wake_all();
            }
            if let Some(former) = state.take_former() {
                drop(edge::spawn_blocking(move || drop(former)));
            }
            (entries, before, state.position().index)
        };
        let time = at.elapsed();
        self.apply_time.record(time);
        self.busy.add(time);
        if has_header {
            self.load_document().await;
        }
        self.applied.send_replace(index);
        let mut reported = before;
        if is_start {
            let has_restarted = self.restores.fetch_add(1, Ordering::Release) > 0;
            roomcast_platform::metrics::gateway_restarts().increment(has_restarted.into());
            self.report(Applied::Restored).await;
            reported = index;
        }
        self.entries_applied.increment(entries.len() as u64);
        for entry in entries {
            if let Some(requests) = entry.requests {
                self.report(Applied::Requests(requests)).await;
            }
            reported = entry.index;
            self.report(Applied::Entry {
                index: entry.index,
                effects: entry.effects,
                cuts: WindowCuts::default(),
                at,
            })
            .await;
        }
        if index > reported {
            self.report(Applied::Through(index)).await;
        }
        Ok(EffectsApplied { through, is_start })
    }
}

struct Frozen(StateView);

impl FrozenState for Frozen {
    fn encode(&self) -> Bytes {
        self.0.encode()
    }

    fn seeded_hash(&self, seed: u64) -> u64 {
        self.0.digest(seed).digest()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::testing::{founding, loaded};

    #[tokio::test]
    async fn apply_waits_for_the_fan_out_after_a_few_large_entries() {
        let (effects, mut applied) = mpsc::channel(roomcast_types::limits::EFFECTS_MAX);
        let replica = Replica::new(0, effects).queuing(3000);
        replica.listen();
        for _ in 0..2 {
            for index in 0..3 {
                replica.make_room(1000).now_or_never().unwrap();
                replica.report(Applied::Through(index)).await;
            }
            assert!(replica.make_room(1000).now_or_never().is_none());
            assert_eq!(applied.recv_many(&mut Vec::new(), 9).await, 3);
        }
    }

    #[tokio::test]
    async fn other_nodes_read_only_a_bootstrapped_state_of_a_served_level() {
        use roomcast_state::SERVED_LEVEL_MIN;

        for feature_level in [SERVED_LEVEL_MIN - 1, SERVED_LEVEL_MIN] {
            let replica = Replica::new(0, mpsc::channel(1).0);
            assert!(replica.check_served().is_err());
            let command = founding(feature_level);
            replica.apply(vec![Committed { index: 1, command }]).await;
            let is_served = feature_level == SERVED_LEVEL_MIN;
            assert_eq!(replica.check_served().is_ok(), is_served);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn groups_restore_their_snapshots_one_at_a_time() {
        let (turn, snapshot) = (Arc::new(Mutex::new(())), GroupState::new().encode());
        let replica = Replica::new(0, mpsc::channel(1).0).restoring_in(&turn);
        let other_group = turn.lock().await;
        let unloaded = replica.restore_from(Box::pin(async { panic!("loaded too early") }));
        assert!(futures_util::FutureExt::now_or_never(unloaded).is_none());
        let mut restore = replica.restore_from(loaded(snapshot.clone()));
        let early = tokio::time::timeout(Duration::from_secs(60), &mut restore).await;
        assert!(early.is_err());
        drop(other_group);
        restore.await.unwrap();
        replica.restore_from(loaded(snapshot)).await.unwrap();
        assert_eq!(replica.restores(), 2);
    }
}
