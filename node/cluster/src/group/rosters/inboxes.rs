//! The changes that wait for each watch, and the position of each watch's copy.
//!
//! The reader's rounds cover the log without a gap. A watch can also read its room separately, at
//! any position that is not before the last round. An inbox discards what that read has included.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_platform::memory::{Pool, Reservation};
use roomcast_state::queries::{RosterMember, WatchedRooms};
use roomcast_types::ids::{Position, SocketId};
use tokio::sync::{Notify, oneshot};

use crate::replica::remote::ReadFailure;

/// A socket, with `None` if it is not a member.
pub(super) type Change = (SocketId, Option<RosterMember>);
/// Namespace and room.
type Key = (Arc<str>, Arc<str>);
/// Gets the result of the next round.
type Refresh = oneshot::Sender<Result<(), ReadFailure>>;

/// The inboxes of one group.
#[derive(Debug, Default)]
pub(super) struct Inboxes {
    /// The replica's count of restores, and the epoch. All positions belong to this log.
    pub(super) log: (u64, u64),
    /// The end of the last round.
    pub(super) through: Position,
    pub(super) has_reader: bool,
    /// Ids ascend.
    by_id: BTreeMap<u64, Inbox>,
    next_id: u64,
    /// The ids of each room's inboxes. Each handler of presence has its own.
    by_room: BTreeMap<Key, Vec<u64>>,
    watched: WatchedRooms,
    /// The number of inboxes that need each bucket of `watched`.
    buckets: BTreeMap<u64, usize>,
    refreshes: Vec<Refresh>,
}

#[derive(Debug)]
struct Inbox {
    /// The copy is exact at this position. `None` means that all members must be read.
    copy_at: Option<Position>,
    /// Some changes up to this position are not in `changes`.
    unknown_through: Position,
    /// The state of each changed socket at `changed_through`.
    changes: BTreeMap<SocketId, Option<RosterMember>>,
    changed_through: Position,
    /// The memory of `changes`.
    reserved: Vec<Reservation>,
    pool: Arc<Pool>,
    signal: Arc<Notify>,
}

/// What a watch does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Pending {
    Nothing,
    /// It applies these changes, which make its copy exact at the position.
    Changes(Position, Vec<Change>),
    /// It reads the changes after this position, or all members.
    Unknown(Option<Position>),
}

/// The start of one read for all inboxes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Round {
    pub(super) from: Position,
    log: (u64, u64),
    /// The read does not cover the inboxes from this id on.
    first_new: u64,
}

/// A round whose read has ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct RoundResult {
    pub(super) round: Round,
    pub(super) through: Position,
}

impl Inbox {
    /// Whether `changes` has everything that the copy lacks.
    fn is_complete(&self) -> bool {
        self.copy_at >= Some(self.unknown_through)
    }

    fn clear(&mut self) {
        self.changes.clear();
        self.reserved = Vec::new();
    }

    /// Records that the room may have changed during a round.
    fn invalidate(&mut self, read: RoundResult) {
        if self.copy_at >= Some(read.through) {
            return;
        }
        if self.is_complete() && self.changes.is_empty() {
            // The cost of the separate read grows with the records since this position.
            self.copy_at = self.copy_at.max(Some(read.round.from));
        }
        self.clear();
        self.unknown_through = read.through;
        self.signal.notify_one();
    }
}

impl Inboxes {
    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Adds an inbox, and returns its id and its signal.
    pub(super) fn add(
        &mut self,
        namespace: &Arc<str>,
        room: &Arc<str>,
        pool: &Arc<Pool>,
    ) -> (u64, Arc<Notify>) {
        let (id, signal) = (self.next_id, Arc::new(Notify::new()));
        self.next_id += 1;
        for bucket in WatchedRooms::buckets(namespace, room) {
            *self.buckets.entry(bucket).or_default() += 1;
            self.watched.set(bucket, true);
        }
        let inbox = Inbox {
            copy_at: None,
            unknown_through: self.through,
            changes: BTreeMap::new(),
            changed_through: Position::ZERO,
            reserved: Vec::new(),
            pool: Arc::clone(pool),
            signal: Arc::clone(&signal),
        };
        self.by_id.insert(id, inbox);
        let key = (Arc::clone(namespace), Arc::clone(room));
        self.by_room.entry(key).or_default().push(id);
        (id, signal)
    }

    pub(super) fn remove(&mut self, id: u64, namespace: &Arc<str>, room: &Arc<str>) {
        self.by_id.remove(&id);
        let key = (Arc::clone(namespace), Arc::clone(room));
        match self.by_room.get_mut(&key) {
            Some(ids) if ids.len() > 1 => ids.retain(|other| *other != id),
            _ => drop(self.by_room.remove(&key)),
        }
        for bucket in WatchedRooms::buckets(namespace, room) {
            if let Some(count @ 2..) = self.buckets.get_mut(&bucket) {
                *count -= 1;
            } else {
                self.buckets.remove(&bucket);
                self.watched.set(bucket, false);
            }
        }
    }

    fn inbox(&mut self, id: u64) -> &mut Inbox {
        self.by_id.get_mut(&id).expect("a watch has an inbox")
    }

    /// Whether [`Self::take`] would return nothing.
    pub(super) fn is_current(&self, id: u64) -> bool {
        let inbox = &self.by_id[&id];
        inbox.is_complete() && inbox.changes.is_empty()
    }

    pub(super) fn take(&mut self, id: u64) -> Pending {
        let inbox = self.inbox(id);
        if !inbox.is_complete() {
            return Pending::Unknown(inbox.copy_at);
        }
        if inbox.changes.is_empty() {
            return Pending::Nothing;
        }
        let changes = std::mem::take(&mut inbox.changes).into_iter().collect();
        inbox.clear();
        inbox.copy_at = Some(inbox.changed_through);
        Pending::Changes(inbox.changed_through, changes)
    }

    /// Records that a watch has read its room separately.
    pub(super) fn set_read(&mut self, id: u64, position: Position) {
        let inbox = self.inbox(id);
        inbox.copy_at = Some(position);
        if inbox.changed_through <= position {
            inbox.clear();
        }
    }

    pub(super) fn forget_copy(&mut self, id: u64) {
        self.inbox(id).copy_at = None;
    }

    /// Returns the result of the next round, unless the watch is about to read separately anyway.
    pub(super) fn request_refresh(
        &mut self,
        id: u64,
    ) -> Option<oneshot::Receiver<Result<(), ReadFailure>>> {
        self.by_id[&id].is_complete().then(|| {
            let (refresh, refreshed) = oneshot::channel();
            self.refreshes.push(refresh);
            refreshed
        })
    }

    /// Forgets all positions, and continues at a position of another log.
    pub(super) fn restart(&mut self, log: (u64, u64), position: Position) {
        (self.log, self.through) = (log, position);
        for inbox in self.by_id.values_mut() {
            inbox.clear();
            (inbox.copy_at, inbox.unknown_through) = (None, position);
            inbox.signal.notify_one();
        }
    }

    /// Returns `None` if the reader must end.
    pub(super) fn begin_round(&mut self) -> Option<(Round, WatchedRooms, Vec<Refresh>)> {
        let refreshes = std::mem::take(&mut self.refreshes);
        self.has_reader = !self.is_empty();
        let round = Round {
            from: self.through,
            log: self.log,
            first_new: self.next_id,
        };
        self.has_reader
            .then(|| (round, self.watched.clone(), refreshes))
    }

    /// Passes on a room's changes, with their memory. `None` means that they are unknown.
    pub(super) fn deliver(
        &mut self,
        read: RoundResult,
        room: Key,
        changes: Option<(Vec<Change>, usize)>,
    ) {
        let ids = self.by_room.get(&room);
        let ids = ids.filter(|_| read.round.log == self.log);
        for id in ids.into_iter().flatten() {
            let inbox = self.by_id.get_mut(id).expect("a listed inbox exists");
            if inbox.copy_at >= Some(read.through) {
                continue;
            }
            if let Some((changes, bytes)) = &changes
                && let Some(reserved) = inbox.pool.try_reserve(&room.0, *bytes)
            {
                inbox.reserved.push(reserved);
                inbox.changes.extend(changes.iter().cloned());
                inbox.changed_through = read.through;
                inbox.signal.notify_one();
            } else {
                inbox.invalidate(read);
            }
        }
    }

    pub(super) fn invalidate_namespace(&mut self, read: RoundResult, namespace: &Arc<str>) {
        let rooms = self.by_room.range((Arc::clone(namespace), "".into())..);
        let rooms = rooms.take_while(|(key, _)| key.0 == *namespace && read.round.log == self.log);
        for id in rooms.flat_map(|(_, ids)| ids) {
            let inbox = self.by_id.get_mut(id).expect("a listed inbox exists");
            inbox.invalidate(read);
        }
    }

    /// Makes every watch read all members.
    pub(super) fn reload_all(&mut self, read: RoundResult) {
        for inbox in self.inboxes_from(0, read) {
            inbox.invalidate(read);
            inbox.copy_at.take_if(|at| *at < read.through);
        }
    }

    /// Returns false if the round belongs to a replaced log.
    pub(super) fn end_round(&mut self, read: RoundResult) -> bool {
        let uncovered = self.inboxes_from(read.round.first_new, read);
        uncovered.for_each(|inbox| inbox.invalidate(read));
        let is_valid = read.round.log == self.log;
        if is_valid {
            self.through = read.through;
        }
        is_valid
    }

    /// Iterates over the inboxes from an id on, unless the round belongs to a replaced log.
    fn inboxes_from(&mut self, id: u64, read: RoundResult) -> impl Iterator<Item = &mut Inbox> {
        let is_valid = read.round.log == self.log;
        let inboxes = self.by_id.range_mut(id..).map(|(_, inbox)| inbox);
        inboxes.take_while(move |_| is_valid)
    }
}

#[cfg(test)]
mod tests;
