//! Support for presence: snapshots of a room's members, and unlogged events for individual local
//! sockets.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use roomcast_core::ids::{Position, SocketId};
use roomcast_proto::command::{SetStatus, op::Kind};
use roomcast_proto::offset::Offset;
use roomcast_state::{
    Event, FollowItem, FollowPage, FollowQuery, GroupState, LEVEL_OF_UNTRUSTED_USERS, Member,
    MembersPage, MembersQuery, Session,
};
use serde::Serialize;

use super::arguments;
use super::io::Io;
use super::operation::{Operation, OperationError};
use super::socket::Socket;
use crate::adapter::{Stamped, offset, socket_ref};

/// A room's members at one log position, including disconnected ones.
#[derive(Debug)]
pub(crate) struct Roster<'a> {
    view: GroupState,
    epoch: u64,
    namespace: &'a str,
    room: &'a str,
}

/// A member with the status that its client has set. [`Member`] is released and cannot gain fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RosterMember {
    pub(crate) member: Member,
    pub(crate) status: Option<Arc<[u8]>>,
}

impl Deref for RosterMember {
    type Target = Member;

    fn deref(&self) -> &Member {
        &self.member
    }
}

impl Socket {
    /// Replaces the socket's status with JSON text, or removes it if the text is empty. Returns
    /// `None` if a node of the cluster does not know the operation.
    pub(crate) fn set_status(&self, status: Bytes) -> Option<Operation> {
        let level = self.group.with_state(GroupState::feature_level);
        let socket = Some(socket_ref(&self.local));
        let kind = Kind::SetStatus(SetStatus { socket, status });
        (level >= LEVEL_OF_UNTRUSTED_USERS).then(|| self.operation(kind))
    }
}

impl Io {
    /// Returns the current members of a room from this node's replica.
    pub(crate) fn roster<'a>(&'a self, room: &'a str) -> Roster<'a> {
        let group = self.group();
        Roster {
            view: group.view(),
            epoch: group.epoch(),
            namespace: self.namespace(),
            room,
        }
    }

    /// Waits briefly until this node has applied an offset, and returns whether it has. Returns
    /// true for an offset of another log.
    pub(crate) async fn has_applied(&self, offset: Offset) -> bool {
        let group = self.group();
        offset.epoch != group.epoch() || group.history.reaches(offset.index).await
    }

    /// Encodes an event once, to send it to sockets individually.
    ///
    /// # Errors
    /// `Arguments` if the arguments cannot be serialized as JSON.
    pub(crate) fn local_event(
        &self,
        name: &str,
        args: impl Serialize,
    ) -> Result<LocalEvent, OperationError> {
        let event = arguments::event(name, &args);
        let (event, attachments) = event.map_err(|_| OperationError::Arguments)?;
        let event = Event {
            position: Position::ZERO,
            namespace: Arc::clone(&self.namespace),
            rooms: Vec::new(),
            except: Vec::new(),
            event,
            attachments,
            wall_ms: 0,
            request: None,
        };
        let (epoch, parser) = (self.group().epoch(), self.adapter.parser());
        let event = Stamped::new(Arc::new(event), epoch, parser);
        Ok(LocalEvent(event.not_before(self.group().fanned_out())))
    }
}

impl Roster<'_> {
    /// Returns the offset of the snapshot.
    pub(crate) fn offset(&self) -> Offset {
        offset(self.epoch, self.view.position())
    }

    /// Returns the sockets whose membership changed between `after` and the snapshot, or `None` if
    /// those records are no longer retained or not yet written.
    pub(crate) fn changed_since(&self, after: Offset) -> Option<BTreeSet<SocketId>> {
        let position = Position::new(after.index, after.op);
        if after.epoch != self.epoch || self.view.has_unrecorded_detach(position) {
            return None;
        }
        let query = FollowQuery {
            namespace: self.namespace,
            rooms: &[self.room.to_owned()],
            events: false,
            lifecycle: true,
            // One page is enough, because retention bounds the number of records.
            limit: usize::MAX - 1,
            bytes_max: 0,
        };
        let cursor = self.view.follow_cursor(position);
        let FollowPage::Told { items, .. } = self.view.follow_page(&query, cursor) else {
            return None;
        };
        let changed_since = items.iter().filter_map(|item| match item {
            FollowItem::Record(record) => Some(record.socket),
            FollowItem::Event(_) => None,
        });
        Some(changed_since.collect())
    }

    /// Returns all members in order of ID.
    pub(crate) fn members(&self) -> Vec<RosterMember> {
        self.with_status(self.page(None, usize::MAX, true).members)
    }

    /// Adds the status to each member of a page.
    pub(crate) fn with_status(&self, members: Vec<Member>) -> Vec<RosterMember> {
        let add = |member: Member| {
            let session = self.view.session_by_id(&member.id);
            let status = session.and_then(|session| session.status.clone());
            RosterMember { member, status }
        };
        members.into_iter().map(add).collect()
    }

    /// Returns up to `limit` members after the ID `after`.
    pub(crate) fn page(&self, after: Option<SocketId>, limit: usize, away: bool) -> MembersPage {
        let query = MembersQuery {
            namespace: self.namespace,
            room: Some(self.room),
            after,
            limit,
            include_away: away,
        };
        self.view.members(&query)
    }

    /// Returns one member.
    pub(crate) fn member(&self, id: &SocketId) -> Option<RosterMember> {
        let is_member =
            |session: &&Session| *session.namespace == *self.namespace && session.is_in(self.room);
        let session = self.view.session_by_id(id).filter(is_member)?;
        Some(RosterMember {
            member: self.view.as_member(session),
            status: session.status.clone(),
        })
    }
}

/// An encoded, unlogged event for sockets on this node. Each socket gets it after the events and
/// acknowledgements that were already sent to it.
#[derive(Debug)]
pub(crate) struct LocalEvent(Stamped);

impl LocalEvent {
    /// Sends the event to a socket of the namespace. Returns false if it was not sent, because the
    /// socket's send queue is full, or the socket is catching up or gone.
    pub(crate) fn send_to(&mut self, socket: &Socket) -> bool {
        socket.local.deliver_transient(&mut self.0)
    }
}
