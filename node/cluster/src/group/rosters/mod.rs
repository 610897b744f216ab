//! Keeps copies of rooms' member lists up to date, with one read for all watched rooms of a group.
//!
//! - `inboxes`: the changes that wait for each watch.
//! - `reader`: the task that reads the changes and distributes them.
//!
//! A room whose members do not change costs nothing. A watch reads its room separately only at its
//! start, and when the shared read cannot tell the changes: after a gap in the lifecycle records,
//! after a node's death, or if the namespace has exceeded its share of that read. Those reads wait
//! for the namespace's turns, so a storm delays only its own namespace.

mod inboxes;
mod reader;

use std::collections::BTreeMap;
use std::sync::Arc;

use inboxes::{Inboxes, Pending};
use parking_lot::{Mutex, MutexGuard};
use roomcast_platform::memory::Pool;
use roomcast_platform::{edge, metrics};
use roomcast_proto::offset::Offset;
use roomcast_state::queries::{RoomChanges, RoomMembers, RoomUpdate, RosterMember};
use roomcast_state::thin::LocalState;
use roomcast_types::ids::{Position, SocketId};
use roomcast_types::limits;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

use super::Group;
use crate::replica::remote::ReadFailure;
use crate::socket::LocalSocket;

/// The watched rooms of one group.
#[derive(Debug, Default)]
pub(crate) struct Rosters {
    inboxes: Mutex<Inboxes>,
    /// Wakes the reader for a refresh, or after the last watch has ended.
    wanted: Notify,
}

/// Why a watch has no update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WatchFailure {
    /// A later call may succeed.
    #[error(transparent)]
    Read(#[from] ReadFailure),
    /// The member list does not fit in the namespace's share of the memory.
    #[error("the room's member list does not fit in this node's memory")]
    TooLarge,
}

/// Supplies the updates for one copy of a room's members, including away ones.
#[derive(Debug)]
pub struct RoomWatch {
    group: Arc<Group>,
    id: u64,
    namespace: Arc<str>,
    room: Arc<str>,
    signal: Arc<Notify>,
    memory: Arc<Pool>,
}

impl Group {
    /// Starts to watch a room. Changes and pages that wait for the caller are charged to `memory`.
    pub fn watch_room(
        self: &Arc<Self>,
        namespace: Arc<str>,
        room: Arc<str>,
        memory: Arc<Pool>,
    ) -> RoomWatch {
        let mut inboxes = self.inboxes();
        if !std::mem::replace(&mut inboxes.has_reader, true) {
            inboxes.through = self.with_state(LocalState::position);
            edge::spawn(Arc::clone(self).read_rosters());
        }
        let (id, signal) = inboxes.add(&namespace, &room, &memory);
        RoomWatch {
            group: Arc::clone(self),
            id,
            namespace,
            room,
            signal,
            memory,
        }
    }

    /// Locks the inboxes. If the state or its log has been replaced, all positions are forgotten.
    fn inboxes(&self) -> MutexGuard<'_, Inboxes> {
        let mut inboxes = self.rosters.inboxes.lock();
        let log = (self.replica.restores(), self.epoch());
        if inboxes.log != log {
            inboxes.restart(log, self.with_state(LocalState::position));
        }
        inboxes
    }

    /// The memory of a copy of so many members. A replica shares their contents with its state.
    #[must_use]
    pub fn roster_bytes(&self, count: usize, content_bytes: usize) -> usize {
        let is_gateway = self.history.consensus.is_gateway();
        count * limits::PRESENCE_MEMBER_BYTES + if is_gateway { content_bytes } else { 0 }
    }
}

impl RoomWatch {
    /// Waits until [`Self::read`] may have an update, or a socket has stopped. Cancel safe.
    pub async fn changed(&self) {
        if self.group.inboxes().is_current(self.id) {
            self.signal.notified().await;
        }
    }

    /// Ends [`Self::changed`] when a socket stops, unless the result has been dropped.
    pub fn wake_after(&self, socket: Arc<LocalSocket>) -> AbortOnDropHandle<()> {
        let signal = Arc::clone(&self.signal);
        AbortOnDropHandle::new(edge::spawn(async move {
            let _stopped = socket.unless_stopped(std::future::pending::<()>()).await;
            signal.notify_one();
        }))
    }

    /// Waits until [`Self::read`] has every change that this node has applied or read so far.
    /// Otherwise, changes become known with a delay.
    ///
    /// # Errors
    /// If no member responds.
    pub async fn refresh(&self) -> Result<(), ReadFailure> {
        let Some(refreshed) = self.group.inboxes().request_refresh(self.id) else {
            return Ok(());
        };
        self.group.rosters.wanted.notify_one();
        refreshed.await.unwrap_or(Err(ReadFailure::Unavailable))
    }

    /// Returns the next update and its offset, or `None` if the copy is current. The first update
    /// lists all members. The caller must apply each update, and must not cancel the call.
    ///
    /// # Errors
    /// See [`WatchFailure`].
    pub async fn read(&mut self) -> Result<Option<(Offset, RoomUpdate)>, WatchFailure> {
        let (pending, log) = {
            let mut inboxes = self.group.inboxes();
            (inboxes.take(self.id), inboxes.log)
        };
        let (position, update) = match pending {
            Pending::Nothing => return Ok(None),
            Pending::Changes(position, changes) => {
                return Ok(Some((
                    self.group.numbering().offset(position),
                    RoomUpdate::Changes(changes),
                )));
            }
            Pending::Unknown(Some(after)) => self.changes_after(after).await?,
            Pending::Unknown(None) => Box::pin(self.all_members()).await?,
        };
        let mut inboxes = self.group.inboxes();
        if inboxes.log != log {
            return Err(ReadFailure::Unavailable.into());
        }
        inboxes.set_read(self.id, position);
        Ok(Some((self.group.numbering().offset(position), update)))
    }

    /// Makes the next update list all members, because the caller has discarded its copy.
    pub fn forget_copy(&mut self) {
        self.group.inboxes().forget_copy(self.id);
    }

    async fn changes_after(&self, after: Position) -> Result<(Position, RoomUpdate), ReadFailure> {
        metrics::presence_reads("room").increment(1);
        let query = RoomChanges {
            namespace: Arc::clone(&self.namespace),
            room: self.room.to_string(),
            after: Some(after),
        };
        self.group.query_for(&self.namespace, query).await
    }

    /// Reads the members in pages. If the log advances meanwhile, the changes since the first page
    /// make the list exact at one position.
    async fn all_members(&self) -> Result<(Position, RoomUpdate), WatchFailure> {
        let (first, mut members, mut next) = self.page(None).await?;
        let (mut last, mut memory, mut counted) = (first, Vec::new(), 0);
        while next.is_some() {
            let page = &members[counted..];
            let content_bytes = page.iter().map(RosterMember::bytes).sum();
            let bytes = self.group.roster_bytes(page.len(), content_bytes);
            let reserved = self.memory.try_reserve(&self.namespace, bytes);
            memory.push(reserved.ok_or(WatchFailure::TooLarge)?);
            let admission = &self.group.history.consensus.peers().memory.admission;
            let units = page.len() / limits::PRESENCE_ITEMS_PER_UNIT;
            let owner = || Arc::clone(&self.namespace);
            admission.turns.take(units, owner).await;
            counted = members.len();
            let page;
            (last, page, next) = self.page(next).await?;
            members.extend(page);
        }
        if last == first {
            return Ok((last, RoomUpdate::All(members)));
        }
        let (position, changes) = match self.changes_after(first).await? {
            (position, RoomUpdate::Changes(changes)) => (position, changes),
            all @ (_, RoomUpdate::All(_)) => return Ok(all),
        };
        let paged = members.into_iter().map(|member| (member.id, Some(member)));
        let mut by_id = BTreeMap::from_iter(paged);
        by_id.extend(changes);
        let members = by_id.into_values().flatten().collect();
        Ok((position, RoomUpdate::All(members)))
    }

    /// Returns a page of members with its position, and the start of the next page.
    async fn page(
        &self,
        after: Option<SocketId>,
    ) -> Result<(Position, Vec<RosterMember>, Option<SocketId>), ReadFailure> {
        metrics::presence_reads("room").increment(1);
        let query = RoomMembers {
            namespace: Arc::clone(&self.namespace),
            room: self.room.to_string(),
            after,
            limit: limits::MEMBERS_PAGE_MAX,
            bytes_max: limits::PAGE_BYTES_MAX,
            include_away: true,
        };
        let (position, (page, statuses)) = self.group.query_for(&self.namespace, query).await?;
        let members = page.members.into_iter().zip(statuses);
        let members = members.map(|(member, status)| RosterMember { member, status });
        Ok((position, members.collect(), page.next))
    }
}

impl Drop for RoomWatch {
    fn drop(&mut self) {
        let mut inboxes = self.group.rosters.inboxes.lock();
        inboxes.remove(self.id, &self.namespace, &self.room);
        if inboxes.is_empty() {
            self.group.rosters.wanted.notify_one();
        }
    }
}
