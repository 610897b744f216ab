//! All sessions of a group, their indexes, and the work on them that waits in the backlog.
//!
//! - `session`: one session and its memberships.
//! - `status`: what a client has set for member lists.
//! - `index`, `by_namespace`: sessions by identity and token, and by namespace.
//! - `cursors`: how far sessions have acknowledged events.
//! - `gaps`: whether a session has missed a dropped event.
//! - `failures`: the events that a client has failed to receive.
//! - `removals`: the removals from rooms that a client may not know of.
//! - `join_replays`: what a session's joins with a starting point replay.
//! - `subscribers`, `pins`: durable subscribers, and the events that they keep.
//! - `copies`: the sessions on a gateway.
//! - `encoding`: sessions in snapshots and in messages.

mod by_namespace;
mod copies;
mod cursors;
mod encoding;
mod failures;
mod gaps;
mod index;
mod join_replays;
mod pins;
mod removals;
mod session;
mod status;
mod subscribers;

use std::collections::BTreeMap;
use std::ops::Index;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use roomcast_types::ids::{Pid, SocketId};

pub(crate) use self::by_namespace::NamespaceSessions;
pub(crate) use self::copies::Patch;
pub use self::copies::copied_room_bytes;
pub(crate) use self::cursors::Cursors;
pub(crate) use self::encoding::{read_session, write_session};
pub use self::failures::DeliveryFailures;
use self::index::SessionIndex;
pub use self::join_replays::ReplayPoint;
pub(crate) use self::join_replays::ReplayedInterval;
pub use self::removals::{Removal, RemovalCause};
pub(crate) use self::session::{CLOSED_INTERVALS_MAX, OpenInterval};
pub use self::session::{Member, Presence, Session};
pub use self::status::Status;
use self::subscribers::EndedByLimit;
pub(crate) use self::subscribers::{SubscriberName, Subscription};
use crate::access::{RoomGrant, Token};
use crate::collections::Timers;
use crate::footprint::SessionFootprint;
use crate::invariant::{Checked, ensure};
use crate::retention::RetainedEvents;

/// The most pids of expired sessions that are remembered, to distinguish `expired` from `unknown`.
const EXPIRED_MAX: usize = 10_000;

/// Why the server closes a session. The numbers are part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Closure {
    /// The server disconnects the socket, and the session ends.
    Kicked = 0,
    /// The session's token was revoked, and the session ends.
    Revoked = 1,
    /// One of the session's room tokens was revoked, and the session loses its transport.
    GrantRevoked = 2,
}

/// The sessions of a group, including away ones. Indexing by id panics if the session is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SessionTable {
    by_id: OrdMap<SocketId, Arc<Session>>,
    /// Sessions by the secret that a client resumes with.
    by_pid: OrdMap<Pid, SocketId>,
    index: SessionIndex,
    /// The end of each away session's resume window.
    expiries: Timers<SocketId>,
    /// Pids of expired sessions, oldest first; at most `EXPIRED_MAX`.
    expired: Vector<Pid>,
    /// The pids of `expired`, for lookup.
    expired_set: OrdSet<Pid>,
    ended_by_limit: EndedByLimit,
    /// Durable subscribers that have pinned events.
    pinning: OrdSet<SocketId>,
    /// Durable subscribers whose cursor may have passed pinned events.
    to_unpin: OrdSet<SocketId>,
    /// Durable subscribers that were found to be over their limits.
    over_limit: OrdSet<SocketId>,
    /// Sessions that an operation has selected, but not closed yet.
    closing: OrdMap<SocketId, Closure>,
    /// The sessions that may have changed, each as its namespace counts it. Empty between
    /// operations.
    changed: BTreeMap<SocketId, SessionFootprint>,
}

impl Index<&SocketId> for SessionTable {
    type Output = Arc<Session>;

    fn index(&self, id: &SocketId) -> &Arc<Session> {
        &self.by_id[id]
    }
}

impl SessionTable {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn get(&self, id: &SocketId) -> Option<&Arc<Session>> {
        self.by_id.get(id)
    }

    pub(crate) fn contains(&self, id: &SocketId) -> bool {
        self.by_id.contains_key(id)
    }

    /// Iterates over the sessions in order of id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.by_id.values()
    }

    pub(crate) fn by_pid(&self, pid: &Pid) -> Option<&Arc<Session>> {
        self.by_id.get(self.by_pid.get(pid)?)
    }

    /// Returns the index by identity and by token.
    pub(crate) fn lookup(&self) -> &SessionIndex {
        &self.index
    }

    /// Whether a session with this pid has expired recently.
    pub(crate) fn has_expired(&self, pid: &Pid) -> bool {
        self.expired_set.contains(pid)
    }

    pub(crate) fn ended_by_limit(&self) -> &EndedByLimit {
        &self.ended_by_limit
    }

    /// The names belong to no session any more, so callers may change them directly.
    pub(crate) fn ended_by_limit_mut(&mut self) -> &mut EndedByLimit {
        &mut self.ended_by_limit
    }

    /// Adds a session. Returns false if another session had its id.
    pub(crate) fn insert(&mut self, session: Session) -> bool {
        let id = session.id;
        self.index.insert(&session);
        self.by_pid.extend(session.pid.map(|pid| (pid, id)));
        if let Some(expires_us) = session.expires_us() {
            self.expiries.arm(expires_us, id);
        }
        if session.spared_count() > 0 {
            self.pinning.insert(id);
        }
        self.by_id.insert(id, Arc::new(session)).is_none()
    }

    /// Removes a session that has no pins, and returns it with the memory that it was counted for.
    pub(crate) fn remove(&mut self, id: &SocketId) -> Option<(Arc<Session>, SessionFootprint)> {
        let session = self.by_id.remove(id)?;
        self.closing.remove(id);
        self.index.remove(&session);
        if let Some(pid) = session.pid {
            self.by_pid.remove(&pid);
        }
        if let Some(expires_us) = session.expires_us() {
            self.expiries.cancel(expires_us, *id);
        }
        let counted = self
            .changed
            .remove(id)
            .unwrap_or_else(|| session.footprint());
        Some((session, counted))
    }

    /// Returns a session that is known to exist, and has its memory counted again. Its presence,
    /// owner and cursor must be changed with [`Self::change`] instead.
    pub(crate) fn get_mut(&mut self, id: &SocketId) -> &mut Session {
        let session = self
            .by_id
            .get_mut(id)
            .expect("the caller has checked that the session exists");
        self.changed
            .entry(*id)
            .or_insert_with(|| session.footprint());
        Arc::make_mut(session)
    }

    /// Changes a session that is known to exist, and moves its expiry timer. `change` must not
    /// alter the session's footprint.
    pub(crate) fn change(&mut self, id: &SocketId, change: impl FnOnce(&mut Session)) -> &Session {
        let session = self
            .by_id
            .get_mut(id)
            .expect("the caller has checked that the session exists");
        let session = Arc::make_mut(session);
        let before_us = session.expires_us();
        change(session);
        self.expiries.rearm(before_us, session.expires_us(), *id);
        session
    }

    /// Returns a session from [`Self::get_mut`], and the memory that it was counted for.
    pub(crate) fn pop_changed(&mut self) -> Option<(&Session, SessionFootprint)> {
        let (id, counted) = self.changed.pop_first()?;
        Some((&self.by_id[&id], counted))
    }

    /// Discards the past memberships of a session that no replay needs.
    pub(crate) fn prune(&mut self, id: &SocketId, events: &RetainedEvents) {
        self.get_mut(id).prune(events);
    }

    pub(crate) fn replace_token(&mut self, id: &SocketId, token: Option<Box<Token>>) {
        let session = &self.by_id[id];
        if session.token != token {
            self.index.remove(session);
            self.get_mut(id).token = token;
            self.index.insert(&self.by_id[id]);
        }
    }

    /// Gives a session another pid, which no session may have yet.
    pub(crate) fn replace_pid(&mut self, id: &SocketId, pid: Pid) {
        if let Some(previous) = self.get_mut(id).pid.replace(pid) {
            self.by_pid.remove(&previous);
        }
        let is_new = self.by_pid.insert(pid, *id).is_none();
        debug_assert!(is_new, "the caller has checked the pid");
    }

    /// Adds a grant for a room that has none.
    pub(crate) fn add_grant(&mut self, id: &SocketId, grant: RoomGrant) {
        self.index.insert_grant(*id, &grant);
        let session = self.get_mut(id);
        let (Ok(at) | Err(at)) = session.find_grant(&grant.room);
        session.grants.insert(at, grant);
    }

    pub(crate) fn remove_grant(&mut self, id: &SocketId, room: &str) -> Option<RoomGrant> {
        let at = self.by_id[id].find_grant(room).ok()?;
        let grant = self.get_mut(id).grants.remove(at);
        self.index.remove_grant(*id, &grant);
        Some(grant)
    }

    pub(crate) fn next_expiry_us(&self) -> Option<u64> {
        self.expiries.next_due_us()
    }

    /// Returns a session whose resume window ends at or before a log time. The caller must end it,
    /// or give it a new window.
    pub(crate) fn pop_expiry(&mut self, until_us: u64) -> Option<SocketId> {
        self.expiries.pop_due(until_us)
    }

    pub(crate) fn remember_expired(&mut self, pid: Option<Pid>) {
        if let Some(pid) = pid
            && self.expired_set.insert(pid).is_none()
        {
            self.expired.push_back(pid);
            if self.expired.len() > EXPIRED_MAX
                && let Some(oldest) = self.expired.pop_front()
            {
                self.expired_set.remove(&oldest);
            }
        }
    }

    /// Leaves a session's closure to the backlog. An ending is never replaced.
    pub(crate) fn defer_closure(&mut self, id: SocketId, closure: Closure) {
        if !self.is_cut_off(&id) {
            self.closing.insert(id, closure);
        }
    }

    pub(crate) fn is_closing(&self, id: &SocketId) -> bool {
        self.closing.contains_key(id)
    }

    /// Whether a session waits in the backlog for its end.
    pub(crate) fn is_cut_off(&self, id: &SocketId) -> bool {
        self.closing
            .get(id)
            .is_some_and(|closure| *closure != Closure::GrantRevoked)
    }

    pub(crate) fn next_closing(&self) -> Option<SocketId> {
        self.closing.get_min().map(|(id, _)| *id)
    }

    pub(crate) fn take_closure(&mut self, id: &SocketId) -> Option<Closure> {
        self.closing.remove(id)
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.to_unpin.is_empty() || !self.over_limit.is_empty() || !self.closing.is_empty()
    }

    /// Checks that the indexes are those of the sessions.
    pub(crate) fn check(&self) -> Checked {
        ensure!(
            self.changed.is_empty(),
            "the memory of a changed session was not counted"
        );
        let mut rebuilt = Self::default();
        for (id, session) in &self.by_id {
            ensure!(
                session.id == *id && session.is_in(&id.to_string()),
                "session {id} has another id, or is not in its private room"
            );
            rebuilt.insert(Session::clone(session));
        }
        ensure!(
            rebuilt.by_pid == self.by_pid,
            "the pids differ from the sessions"
        );
        ensure!(
            rebuilt.index == self.index,
            "the index by identity and token differs from the sessions"
        );
        ensure!(
            rebuilt.expiries == self.expiries,
            "the expiry timers differ from the away sessions"
        );
        ensure!(
            rebuilt.pinning == self.pinning,
            "the list of subscribers with pins differs from the sessions"
        );
        ensure!(
            self.expired.len() == self.expired_set.len()
                && self.expired.iter().all(|pid| self.has_expired(pid)),
            "the two lists of expired pids differ"
        );
        Ok(())
    }
}
