//! One session: a Socket.IO socket that outlives its transports and its node (P5). Its rooms are
//! stored as membership intervals (P3).

use std::sync::Arc;

use bytes::Bytes;
use roomcast_proto::command;
use roomcast_types::ids::{Incarnation, Pid, Position, SocketId};

use super::cursors::CursorKey;
use super::failures::DeliveryFailures;
use super::join_replays::JoinReplays;
use super::removals::RemovalList;
use super::status::Status;
use super::subscribers::{SubscriberName, Subscription};
use crate::access::{AllowedRooms, RoomGrant, Token};
use crate::footprint;
use crate::footprint::SessionFootprint;
use crate::format::{wire_enum, wire_struct};
use crate::retention::{EventMeta, RetainedEvents};

/// The most closed intervals per session. Above it, the oldest is discarded as if its events had
/// been dropped. A client that joins and leaves endlessly thus loses its resume instead of using
/// server memory.
pub(crate) const CLOSED_INTERVALS_MAX: usize = 1024;

/// Pruning stops after it has passed this many intervals that are still needed. Part of the format.
const NEEDED_INTERVALS_SKIPPED_MAX: usize = 8;

/// The replicated state of one socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// The socket's id, the same for the whole life of the session.
    pub id: SocketId,
    /// The secret that the client resumes with. `None` if it connected without recovery and without
    /// a pid.
    pub pid: Option<Pid>,
    /// The namespace, with its leading slash.
    pub namespace: Arc<str>,
    /// The authenticated identity. A resume must present the same identity.
    pub identity: Option<Arc<str>>,
    /// The JSON shown in member lists, or empty.
    pub data: Bytes,
    /// What the client has set for member lists.
    pub status: Option<Status>,
    /// If false, the session ends with its transport.
    pub recoverable: bool,
    /// The position of its connect. Only a join can replay earlier events to it.
    pub connected_at: Position,
    /// The position of the last resume, not counting moves. It is zero if that is unknown.
    pub(crate) resumed_at: Position,
    /// Incremented by each resume. Operations of an older generation are rejected.
    pub generation: u64,
    /// The incarnation that owns it, or owned it before it went away.
    pub owner: Incarnation,
    /// Connected or away.
    pub presence: Presence,
    /// When `presence` last changed, in Unix milliseconds of the leader's clock. For display only.
    pub since_ms: u64,
    /// The session's own cursor. See [`super::cursors`] for the effective cursor.
    pub(crate) cursor: Position,
    /// If set, the session does not follow its owner's cursor until that passes this position.
    pub(crate) held: Option<Position>,
    /// If true, only the client's `ack` moves the cursor. It follows no owner, and a resume does
    /// not move it.
    pub manual: bool,
    /// Whether the client is known to have no metadata.
    pub(crate) lacks_meta: bool,
    /// Set if the client may not know of some removals from rooms.
    pub(super) removals: Option<Box<RemovalList>>,
    /// Set if the client may be unable to receive some events.
    pub(crate) failures: Option<Box<DeliveryFailures>>,
    /// Set if the session is a durable subscriber.
    pub(crate) subscription: Option<Box<Subscription>>,
    /// The token that the client last authenticated with, if it can be revoked.
    pub(super) token: Option<Box<Token>>,
    /// Whether `data` is a claim of the token, so that the next token replaces it.
    pub(crate) data_from_token: bool,
    /// The grants of room tokens, sorted by room name.
    pub(super) grants: Vec<RoomGrant>,
    /// The current memberships, sorted by room name.
    pub(crate) open: Vec<OpenInterval>,
    /// Past memberships, sorted by their end. Only those that may contain a replayable event are
    /// kept.
    pub(crate) closed: Vec<ClosedInterval>,
    /// Set once a join has replayed earlier events.
    pub(crate) replays: Option<Box<JoinReplays>>,
    /// The last event within discarded intervals, or the last one that was dropped before a pinned
    /// event. A resume that starts before it fails.
    pub(crate) lost_through: Position,
}

/// Whether a session has a transport.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// Its owner holds a transport, as far as the log knows.
    Connected,
    /// The transport is gone, and the session can resume until it expires.
    Away {
        /// The log time at which the session expires, in microseconds.
        expires_us: u64,
    },
}

/// A current membership, which covers the events after `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpenInterval {
    pub(crate) room: Arc<str>,
    pub(crate) from: Position,
    /// Whether the server made the session join. Such a membership does not depend on the client's
    /// permissions.
    pub(crate) by_server: bool,
}

/// A past membership, which covers the events between `from` and `to`. Both bounds are exclusive:
/// they are the positions of the join and the leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClosedInterval {
    pub(crate) room: Arc<str>,
    pub(crate) from: Position,
    pub(crate) to: Position,
    /// See [`OpenInterval::by_server`].
    pub(crate) by_server: bool,
    /// The room's last event within the interval, dropped or not. It shows later whether any event
    /// within the interval was dropped, regardless of events published after the leave.
    pub(crate) last_inside: Option<Position>,
}

impl ClosedInterval {
    /// Whether a replayable event of any room lies within the interval.
    fn has_events(&self, events: &RetainedEvents) -> bool {
        let first = events.first_after(self.from);
        first.is_some_and(|event| event.position < self.to)
    }
}

/// One member of a room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The socket's id.
    pub id: SocketId,
    /// True if connected; false if away and still able to resume.
    pub connected: bool,
    /// When the session last connected or went away, in Unix milliseconds of the leader's clock.
    pub since_ms: u64,
    /// The authenticated identity, if any.
    pub identity: Option<Arc<str>>,
    /// The session's data: JSON, or empty.
    pub data: Bytes,
}

impl Session {
    /// Creates the session of a connect at a position, without its rooms.
    pub(crate) fn new(
        (id, pid): (SocketId, Option<Pid>),
        namespace: &Arc<str>,
        connect: command::Connect,
        token: Option<Box<Token>>,
        (position, owner, wall_ms): (Position, Incarnation, u64),
    ) -> Self {
        Self {
            id,
            pid,
            namespace: Arc::clone(namespace),
            identity: connect.identity.map(Arc::from),
            // Copy the data: a slice would keep the whole entry in memory.
            data: Bytes::copy_from_slice(&connect.data),
            status: None,
            recoverable: connect.recoverable,
            connected_at: position,
            resumed_at: Position::ZERO,
            generation: 1,
            owner,
            presence: Presence::Connected,
            since_ms: wall_ms,
            cursor: position,
            held: None,
            manual: connect.manual,
            lacks_meta: !connect.has_meta,
            removals: None,
            failures: None,
            subscription: None,
            token,
            data_from_token: connect.data_from_token,
            grants: Vec::new(),
            // Space for its private room and one more, which nearly every client joins next.
            open: Vec::with_capacity(1 + connect.rooms.len().max(1)),
            closed: Vec::new(),
            replays: None,
            lost_through: Position::ZERO,
        }
    }

    /// Returns the token that the client last authenticated with, if it can be revoked.
    pub(crate) fn token(&self) -> Option<&Token> {
        self.token.as_deref()
    }

    /// Returns the position at which the session's latest connection began.
    pub(crate) fn attached_at(&self) -> Position {
        self.connected_at.max(self.resumed_at)
    }

    /// Returns what is known about the events that the client may be unable to receive.
    #[must_use]
    pub fn delivery_failures(&self) -> Option<&DeliveryFailures> {
        self.failures.as_deref()
    }

    /// Returns the log time at which the session expires, if it is away.
    pub(super) fn expires_us(&self) -> Option<u64> {
        match self.presence {
            Presence::Connected => None,
            Presence::Away { expires_us } => Some(expires_us),
        }
    }

    /// Whether the session is marked as connected. The mark can outlast the owner's detach; see
    /// [`crate::StateView::is_connected`].
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.presence == Presence::Connected
    }

    /// Returns the cost of marking the session as away or of ending it; see [`crate::work`].
    /// Part of the format.
    pub(crate) fn work(&self) -> usize {
        4 + self.open.len()
    }

    /// Returns the incarnation whose cursor the session follows.
    pub(crate) fn follows(&self) -> Option<Incarnation> {
        (self.is_connected() && self.held.is_none() && !self.manual).then_some(self.owner)
    }

    /// Returns the session's name if it is a durable subscriber.
    #[must_use]
    pub fn subscriber(&self) -> Option<&str> {
        let subscription = self.subscription.as_ref()?;
        Some(&subscription.name)
    }

    /// Whether the log has this token as the session's, so that its revocation ends the session.
    #[must_use]
    pub fn has_token(&self, token: &roomcast_proto::command::Token) -> bool {
        let other = Token::new(token);
        (self.token()).is_some_and(|own| (own.issued_s, &own.id) == (other.issued_s, &other.id))
    }

    pub(crate) fn token_subject(&self) -> Option<&Arc<str>> {
        self.token()?.subject.as_ref()
    }

    /// Counts the events that have left retention and are pinned for this session.
    #[must_use]
    pub fn spared_count(&self) -> usize {
        let subscription = self.subscription.as_ref();
        subscription.map_or(0, |subscription| subscription.pinned.len())
    }

    /// Returns the session's key in its namespace's cursors.
    pub(crate) fn cursor_key(&self) -> CursorKey {
        (self.follows(), self.cursor)
    }

    /// Returns the incarnation that a held session will follow, and the position of the hold.
    pub(crate) fn held_by(&self) -> Option<(Incarnation, Position)> {
        let at = self.held.filter(|_| self.is_connected())?;
        Some((self.owner, at))
    }

    /// Iterates over the session's rooms, including its private room, sorted by name.
    pub fn rooms(&self) -> impl Iterator<Item = &Arc<str>> {
        self.open.iter().map(|interval| &interval.room)
    }

    /// Iterates over the rooms that the client joined under its own permissions.
    pub fn rooms_by_right(&self) -> impl Iterator<Item = &Arc<str>> {
        let own = self.open.iter().filter(|interval| !interval.by_server);
        own.map(|interval| &interval.room)
    }

    /// Whether the session is in a room because the server made it join.
    #[must_use]
    pub fn is_assigned_to(&self, room: &str) -> bool {
        self.find(room)
            .is_ok_and(|index| self.open[index].by_server)
    }

    /// Returns the session's grants, including expired ones, sorted by room.
    #[must_use]
    pub fn room_grants(&self) -> &[RoomGrant] {
        &self.grants
    }

    /// Returns the grant for a room, unless it has expired.
    #[must_use]
    pub fn room_grant(&self, room: &str, now_s: u64) -> Option<&RoomGrant> {
        let grant = &self.grants[self.find_grant(room).ok()?];
        (now_s < grant.expires_s).then_some(grant)
    }

    pub(crate) fn find_grant(&self, room: &str) -> Result<usize, usize> {
        self.grants
            .binary_search_by(|grant| (*grant.room).cmp(room))
    }

    /// Returns the session as an entry of a member list.
    pub fn as_member(&self) -> Member {
        Member {
            id: self.id,
            connected: self.is_connected(),
            since_ms: self.since_ms,
            identity: self.identity.clone(),
            data: self.data.clone(),
        }
    }

    /// Whether the session is in the room now.
    #[must_use]
    pub fn is_in(&self, room: &str) -> bool {
        self.find(room).is_ok()
    }

    /// Returns the position at which the current membership of a room began.
    pub(crate) fn member_since(&self, room: &str) -> Option<Position> {
        self.find(room).ok().map(|index| self.open[index].from)
    }

    /// Whether the session was in the room at a position that is still replayable.
    #[must_use]
    pub fn was_in(&self, room: &str, position: Position) -> bool {
        self.stayed_in(room, position, position)
    }

    /// Whether the session was in one of these rooms at the position of a replayable event.
    #[must_use]
    pub fn is_excepted(&self, except: &[impl AsRef<str>], position: Position) -> bool {
        let was_in = |room: &str| self.was_in(room, position);
        except.iter().map(AsRef::as_ref).any(was_in)
    }

    /// Returns those of `rooms` that the session was in at the position of a replayable event.
    #[must_use]
    pub fn rooms_at(&self, rooms: &[Arc<str>], position: Position) -> Vec<Arc<str>> {
        let own = rooms.iter().filter(|room| self.was_in(room, position));
        own.cloned().collect()
    }

    /// Whether one membership lasted from a replayable event until a later position.
    pub(super) fn stayed_in(&self, room: &str, position: Position, until: Position) -> bool {
        if let Ok(index) = self.find(room)
            && self.open[index].from < position
        {
            return true;
        }
        let inside = |closed: &ClosedInterval| closed.from < position && until < closed.to;
        self.closed
            .iter()
            .any(|closed| inside(closed) && *closed.room == *room)
    }

    /// Starts a membership. The session must not be in the room already.
    pub(crate) fn open(&mut self, interval: OpenInterval) {
        match self.find(&interval.room) {
            Ok(_) => debug_assert!(false, "the session is not in the room yet"),
            Err(index) => self.open.insert(index, interval),
        }
    }

    /// Marks an existing membership as made by the server, and returns the room's shared name.
    pub(crate) fn mark_server_joined(&mut self, room: &str) -> Option<Arc<str>> {
        let index = self.find(room).ok()?;
        self.open[index].by_server = true;
        Some(Arc::clone(&self.open[index].room))
    }

    /// Ends a membership. `last_event` is the room's last event, dropped or not. `newest` is the
    /// namespace's newest replayable event.
    pub(crate) fn close(
        &mut self,
        room: &str,
        to: Position,
        last_event: Position,
        newest: Option<Position>,
    ) {
        let Ok(index) = self.find(room) else { return };
        if let Some(replays) = &mut self.replays {
            replays.leave(room, to);
        }
        let OpenInterval {
            room,
            from,
            by_server,
        } = self.open.remove(index);
        let last_inside = Some(last_event).filter(|&last| last > from);
        if newest.is_none_or(|newest| newest <= from) {
            // No replayable event falls within the interval, so neither targets nor exclusions need
            // it.
            self.lost_through = self.lost_through.max(last_inside.unwrap_or_default());
            return;
        }
        self.closed.push(ClosedInterval {
            room,
            from,
            to,
            by_server,
            last_inside,
        });
    }

    /// Discards the closed intervals that no longer contain a replayable event.
    pub(super) fn prune(&mut self, events: &RetainedEvents) {
        if let Some(before) = events.sparse_before() {
            self.prune_between_extended(events, before);
        }
        let oldest = events.oldest();
        let spent = self
            .closed
            .partition_point(|closed| oldest.is_none_or(|oldest| closed.to <= oldest));
        for closed in self.closed.drain(..spent) {
            self.lost_through = self
                .lost_through
                .max(closed.last_inside.unwrap_or_default());
        }
        let excess = self.closed.len().saturating_sub(CLOSED_INTERVALS_MAX);
        for closed in self.closed.drain(..excess) {
            // Exclusions within it can no longer be evaluated either, so nothing before its end is
            // replayed.
            self.lost_through = self.lost_through.max(closed.to);
        }
    }

    /// Discards the empty intervals that lie between extended events. One such event can be the
    /// oldest permanently.
    fn prune_between_extended(&mut self, events: &RetainedEvents, before: Position) {
        let mut needed = 0;
        for index in (0..self.closed.partition_point(|it| it.to <= before)).rev() {
            if !self.closed[index].has_events(events) {
                let last_inside = self.closed.remove(index).last_inside;
                self.lost_through = self.lost_through.max(last_inside.unwrap_or_default());
            } else if needed == NEEDED_INTERVALS_SKIPPED_MAX {
                return;
            } else {
                needed += 1;
            }
        }
    }

    pub(crate) fn find(&self, room: &str) -> Result<usize, usize> {
        self.open
            .binary_search_by(|interval| (*interval.room).cmp(room))
    }

    /// Returns the session's key among its namespace's durable subscribers, if it is one.
    pub(crate) fn subscriber_name(&self) -> Option<SubscriberName> {
        let subscription = self.subscription.as_ref()?;
        Some(SubscriberName {
            identity: self.identity.clone(),
            name: Arc::clone(&subscription.name),
        })
    }

    /// Whether an event is addressed to the session, acknowledged or not. Exclusions are ignored.
    pub(crate) fn is_recipient(&self, event: &EventMeta) -> bool {
        let at = event.position;
        at > self.connected_at
            && (event.rooms.is_empty() || event.rooms.iter().any(|room| self.was_in(room, at)))
    }

    /// Iterates over the memberships that may contain events after `cursor`: room, start and end.
    pub(crate) fn unfinished_intervals(
        &self,
        cursor: Position,
    ) -> impl Iterator<Item = (&Arc<str>, Position, Option<Position>)> {
        let open = self.open.iter().map(|it| (&it.room, it.from, None));
        let closed = self
            .closed
            .iter()
            .filter(move |it| it.last_inside > Some(cursor));
        open.chain(closed.map(|it| (&it.room, it.from, Some(it.to))))
    }

    /// Returns the session without the memberships that are no longer allowed, or `None` if all are
    /// allowed.
    pub(crate) fn restricted(
        &self,
        allowed: &AllowedRooms<'_>,
        events: &RetainedEvents,
        now_s: u64,
    ) -> Option<Self> {
        let is_granted = |room: &str| self.room_grant(room, now_s).is_some();
        let is_allowed =
            |room: &str| allowed.contains(room) || is_granted(room) && !allowed.is_void(room);
        let own_room = self.id.to_string();
        let mut session = self.clone();
        session.open.retain(|interval| {
            interval.by_server || *interval.room == *own_room || is_allowed(&interval.room)
        });
        session.closed.retain(|interval| {
            // Keep an interval without replayable events: it records what was dropped.
            interval.by_server || is_allowed(&interval.room) || !interval.has_events(events)
        });
        if let Some(replays) = &mut session.replays {
            replays
                .intervals
                .retain(|interval| interval.by_server || is_allowed(&interval.room));
        }
        let has_lost = session.open.len() < self.open.len()
            || session.closed.len() < self.closed.len()
            || session.replays != self.replays;
        has_lost.then_some(session)
    }
}

impl Session {
    pub(crate) fn footprint(&self) -> SessionFootprint {
        use footprint::detail;
        let replayed = self.replays.iter().flat_map(|it| &it.intervals);
        let details = (self.closed.iter().map(|it| detail(&it.room)))
            .chain(replayed.map(|it| detail(&it.room)))
            .chain(self.token.iter().map(|it| detail(&it.id)))
            .chain(self.token_subject().map(|it| detail(it)))
            .chain(self.removals().iter().map(|it| detail(&it.room)))
            .chain(self.failures.iter().map(|it| it.footprint()))
            .chain(
                self.subscription
                    .iter()
                    .map(|it| footprint::SET + detail(&it.name)),
            )
            .chain(self.grants.iter().map(RoomGrant::footprint));
        let texts = self.data.len()
            + self.status.as_deref().map_or(0, <[u8]>::len)
            + self.identity.as_deref().map_or(0, str::len);
        let rooms = self.open.len() as u64;
        let sessions = footprint::SESSION
            + footprint::text(texts)
            + footprint::MEMBERSHIP * rooms
            + details.sum::<u64>();
        SessionFootprint {
            own: sessions,
            pins: self.spared_count() as u64,
            of_user: sessions + (footprint::ROOM + footprint::SET) * rooms,
        }
    }
}

wire_struct! { Member { id, connected, since_ms, identity, data } }
wire_enum! { Presence { 0 => Connected, 1 => Away { expires_us } } }
