//! Queries of room members and their changes, and lists of rooms and namespaces.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use roomcast_types::ids::{Position, SocketId};

use super::counts::NamespaceCounts;
use super::members::{MembersPage, MembersQuery, contains_ignore_case};
use crate::collections::Members;
use crate::format::{wire_enum, wire_struct};
use crate::group::StateView;
use crate::group::replay::{FollowItem, FollowPage, FollowQuery};
use crate::rooms::RoomState;
use crate::sessions::{Member, Session, Status};

/// The most lifecycle records that are searched for the changes of one room: this number, plus
/// [`SEARCHED_PER_MEMBER`] for each member. Beyond that, listing the members is cheaper. Otherwise
/// each room would pay for the changes of all other rooms.
const SEARCHED_MIN: usize = 256;
const SEARCHED_PER_MEMBER: usize = 8;

impl StateView {
    /// Whether a room has members or retained events.
    #[must_use]
    pub fn is_room(&self, namespace: &str, room: &str) -> bool {
        self.room(namespace, room).is_some()
    }

    /// Whether a room is the private room of a session. It may outlive the session while its events
    /// are retained.
    pub fn is_private(&self, namespace: &str, room: &str) -> bool {
        self.room(namespace, room).is_some_and(|room| room.private)
    }

    /// Returns at most `limit` non-empty rooms after the name `after`, with their member counts,
    /// sorted by name. The sockets' private rooms are excluded.
    #[must_use]
    pub fn rooms(
        &self,
        namespace: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<(Arc<str>, usize)> {
        self.search_rooms(namespace, "", after, limit)
    }

    /// Like [`StateView::rooms`], but only rooms whose name contains `search`, ignoring case.
    #[must_use]
    pub fn search_rooms(
        &self,
        namespace: &str,
        search: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Vec<(Arc<str>, usize)> {
        let has_members = |room: &RoomState| !room.members.is_empty();
        let found = self.find_rooms(namespace, search, after, has_members);
        let counted = found.map(|(name, room)| (Arc::clone(name), room.members.len()));
        counted.take(limit).collect()
    }

    /// Iterates over the rooms after a name that `is_listed` accepts and whose name contains
    /// `search`. The sockets' private rooms are excluded.
    fn find_rooms(
        &self,
        namespace: &str,
        search: &str,
        after: Option<&str>,
        is_listed: impl Fn(&RoomState) -> bool,
    ) -> impl Iterator<Item = &(Arc<str>, RoomState)> {
        let search = search.to_lowercase();
        let namespace = self.namespaces.get(namespace);
        let rooms = namespace.map(|it| it.rooms.after(after));
        rooms.into_iter().flatten().filter(move |(name, room)| {
            !room.private && is_listed(room) && contains_ignore_case(name, &search)
        })
    }
}

/// A member with the status that its client has set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RosterMember {
    pub member: Member,
    pub status: Option<Status>,
}

wire_struct! { RosterMember { member, status } }

impl RosterMember {
    /// Returns the approximate size of the encoding, and of the contents in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        const FIXED_BYTES: usize = 32;
        let identity = self.identity.as_deref().map_or(0, str::len);
        FIXED_BYTES + identity + self.data.len() + self.status.as_deref().map_or(0, <[u8]>::len)
    }
}

impl Deref for RosterMember {
    type Target = Member;

    fn deref(&self) -> &Member {
        &self.member
    }
}

/// Lists a page of a room's members, and the status of each.
#[derive(Debug, Clone)]
pub struct RoomMembers {
    pub namespace: Arc<str>,
    pub room: String,
    pub after: Option<SocketId>,
    pub limit: usize,
    /// The page ends after the member whose data and status exceed this total.
    pub bytes_max: usize,
    pub include_away: bool,
}

wire_struct! { RoomMembers { namespace, room, after, limit, bytes_max, include_away } }

impl RoomMembers {
    pub(super) fn read(&self, state: &StateView) -> (MembersPage, Vec<Option<Status>>) {
        let mut page = state.members(&MembersQuery {
            namespace: &self.namespace,
            room: Some(&self.room),
            after: self.after,
            limit: self.limit,
            include_away: self.include_away,
        });
        let status = |member: &Member| state.session_by_id(&member.id)?.status.clone();
        let (mut statuses, mut bytes) = (Vec::new(), 0);
        for member in &page.members {
            if bytes > self.bytes_max {
                page.next = Some(page.members[statuses.len() - 1].id);
                break;
            }
            let status = status(member);
            bytes += member.data.len() + status.as_deref().map_or(0, <[u8]>::len);
            statuses.push(status);
        }
        page.members.truncate(statuses.len());
        (page, statuses)
    }
}

/// Lists the sockets whose membership of a room has changed after a position. The result is `None`
/// if those lifecycle records are no longer retained, not yet written, or too many to search.
#[derive(Debug, Clone)]
pub struct ChangedMembers {
    pub namespace: Arc<str>,
    pub room: String,
    pub after: Position,
}

wire_struct! { ChangedMembers { namespace, room, after } }

impl ChangedMembers {
    pub(super) fn read(&self, state: &StateView) -> Option<Vec<SocketId>> {
        state.changed_members(&self.namespace, &self.room, self.after)
    }
}

/// Brings a copy of a room's members, including away ones, up to date.
#[derive(Debug, Clone)]
pub struct RoomChanges {
    pub namespace: Arc<str>,
    pub room: String,
    /// The position of the copy; `None` if there is no copy yet.
    pub after: Option<Position>,
}

/// The result of [`RoomChanges`], in order of id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoomUpdate {
    /// The sockets that have changed, each with `None` if it is no longer a member.
    Changes(Vec<(SocketId, Option<RosterMember>)>),
    /// All members, because the changes are not known.
    All(Vec<RosterMember>),
}

wire_struct! { RoomChanges { namespace, room, after } }
wire_enum! { RoomUpdate { 0 => Changes(changes), 1 => All(members) } }

impl RoomChanges {
    pub(super) fn read(&self, state: &StateView) -> RoomUpdate {
        let member = |id: &SocketId| {
            let session = state.session_in(&self.namespace, &self.room, id)?;
            Some(state.as_roster_member(session))
        };
        let changed = |after| state.changed_members(&self.namespace, &self.room, after);
        match self.after.and_then(changed) {
            Some(ids) => RoomUpdate::Changes(ids.iter().map(|id| (*id, member(id))).collect()),
            None => {
                let ids = state.member_ids(&self.namespace, Some(&self.room));
                let ids = ids.into_iter().flat_map(|ids| ids.iter());
                RoomUpdate::All(ids.filter_map(member).collect())
            }
        }
    }
}

impl StateView {
    /// Returns a session, if it is a member of the room.
    pub(super) fn session_in(
        &self,
        namespace: &str,
        room: &str,
        id: &SocketId,
    ) -> Option<&Session> {
        let session = self.session_by_id(id)?;
        (*session.namespace == *namespace && session.is_in(room)).then_some(session)
    }

    pub(super) fn as_roster_member(&self, session: &Session) -> RosterMember {
        RosterMember {
            member: self.as_member(session),
            status: session.status.clone(),
        }
    }

    fn changed_members(&self, namespace: &str, room: &str, at: Position) -> Option<Vec<SocketId>> {
        let members = self.member_ids(namespace, Some(room));
        let searched_max = SEARCHED_MIN + SEARCHED_PER_MEMBER * members.map_or(0, Members::len);
        let later = self.records.retained().len() - self.records.count_through(at);
        if later > searched_max || self.has_unrecorded_detach(at) {
            return None;
        }
        let query = FollowQuery {
            namespace,
            rooms: &[room.to_owned()],
            events: false,
            lifecycle: true,
            // The number of records is bounded, so one page is enough.
            limit: usize::MAX - 1,
            bytes_max: 0,
        };
        let FollowPage::Told { items, .. } = self.follow_page(&query, self.follow_cursor(at))
        else {
            return None;
        };
        let changed = items.iter().filter_map(|item| match item {
            FollowItem::Record(record) => Some(record.socket),
            FollowItem::Event(_) => None,
        });
        Some(changed.collect::<BTreeSet<_>>().into_iter().collect())
    }
}

/// Lists a page of [`StateView::search_rooms`].
#[derive(Debug, Clone)]
pub struct RoomNames {
    pub namespace: Arc<str>,
    pub search: String,
    pub after: Option<String>,
    pub limit: usize,
}

wire_struct! { RoomNames { namespace, search, after, limit } }

impl RoomNames {
    pub(super) fn read(&self, state: &StateView) -> Vec<(Arc<str>, usize)> {
        let after = self.after.as_deref();
        state.search_rooms(&self.namespace, &self.search, after, self.limit)
    }
}

/// Like [`RoomNames`], but also lists the rooms that have replayable events and no members. Each
/// room has its number of members and its number of events.
#[derive(Debug, Clone)]
pub struct RoomSizes {
    pub page: RoomNames,
}

wire_struct! { RoomSizes { page } }

impl RoomSizes {
    pub(super) fn read(&self, state: &StateView) -> Vec<(Arc<str>, usize, usize)> {
        let page = &self.page;
        let is_used = |room: &RoomState| !room.members.is_empty() || room.track.counted_len() > 0;
        let found = state.find_rooms(
            &page.namespace,
            &page.search,
            page.after.as_deref(),
            is_used,
        );
        let sizes = found.map(|(name, room)| {
            (
                Arc::clone(name),
                room.members.len(),
                room.track.counted_len(),
            )
        });
        sizes.take(page.limit).collect()
    }
}

/// Counts a namespace's rooms, and checks which of some rooms exist.
#[derive(Debug, Clone)]
pub struct ExistingRooms {
    pub namespace: Arc<str>,
    pub rooms: Vec<String>,
}

wire_struct! { ExistingRooms { namespace, rooms } }

impl ExistingRooms {
    pub(super) fn read(&self, state: &StateView) -> (usize, Vec<bool>) {
        let exists = |room: &String| state.is_room(&self.namespace, room);
        let existing = self.rooms.iter().map(exists).collect();
        (state.room_count(&self.namespace), existing)
    }
}

/// Lists the size of each namespace.
#[derive(Debug, Clone, Copy)]
pub struct NamespaceSizes;

impl NamespaceSizes {
    pub(super) fn read(self, state: &StateView) -> Vec<NamespaceCounts> {
        state.namespace_counts().collect()
    }
}
