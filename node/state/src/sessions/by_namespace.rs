//! The sessions of one namespace, by presence, by cursor and by subscriber name.

use imbl::{OrdMap, OrdSet};
use roomcast_types::ids::SocketId;

use super::cursors::{CursorKey, Cursors};
use super::session::Session;
use super::subscribers::SubscriberName;
use crate::collections::Members;

/// It is derived from the sessions, so snapshots omit it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NamespaceSessions {
    /// All sessions, including away ones.
    all: Members,
    away: OrdSet<SocketId>,
    /// The cursors of all sessions except durable subscribers.
    cursors: Cursors,
    subscribers: OrdMap<SubscriberName, SocketId>,
    subscriber_cursors: Cursors,
    /// The durable subscribers that have closed membership intervals.
    leavers: OrdSet<SocketId>,
}

impl NamespaceSessions {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn all(&self) -> &Members {
        &self.all
    }

    pub(crate) fn away(&self) -> &OrdSet<SocketId> {
        &self.away
    }

    pub(crate) fn subscribers(&self) -> &OrdMap<SubscriberName, SocketId> {
        &self.subscribers
    }

    /// Returns the durable subscribers that may have pending events in rooms that they have left.
    pub(crate) fn leavers(&self) -> &OrdSet<SocketId> {
        &self.leavers
    }

    /// Returns the cursors of all sessions except durable subscribers.
    pub(crate) fn cursors(&self) -> &Cursors {
        &self.cursors
    }

    pub(crate) fn subscriber_cursors(&self) -> &Cursors {
        &self.subscriber_cursors
    }

    /// Adds a session. Returns false if another durable subscriber had its name.
    pub(crate) fn insert(&mut self, session: &Session) -> bool {
        let id = session.id;
        self.all.insert(id);
        self.cursors_mut(session).add(session.cursor_key());
        if !session.is_connected() {
            self.away.insert(id);
        }
        let Some(name) = session.subscriber_name() else {
            return true;
        };
        if session.is_leaver() {
            self.leavers.insert(id);
        }
        self.subscribers.insert(name, id).is_none()
    }

    pub(crate) fn remove(&mut self, session: &Session) {
        self.all.remove(&session.id);
        self.away.remove(&session.id);
        self.cursors_mut(session).remove(session.cursor_key());
        if let Some(name) = session.subscriber_name() {
            self.subscribers.remove(&name);
            self.leavers.remove(&session.id);
        }
    }

    /// Must be called after a session has gone away or resumed.
    pub(crate) fn update_presence(&mut self, session: &Session) {
        if session.is_connected() {
            self.away.remove(&session.id);
        } else {
            self.away.insert(session.id);
        }
    }

    /// Must be called after a session's [`Session::cursor_key`] has changed.
    pub(crate) fn update_cursor(&mut self, session: &Session, before: CursorKey) {
        let cursors = self.cursors_mut(session);
        cursors.remove(before);
        cursors.add(session.cursor_key());
    }

    /// Must be called after [`Session::is_leaver`] has changed.
    pub(crate) fn update_leaver(&mut self, session: &Session) {
        if session.is_leaver() {
            self.leavers.insert(session.id);
        } else {
            self.leavers.remove(&session.id);
        }
    }

    fn cursors_mut(&mut self, session: &Session) -> &mut Cursors {
        if session.subscription.is_some() {
            &mut self.subscriber_cursors
        } else {
            &mut self.cursors
        }
    }
}

impl Session {
    /// Whether this is a durable subscriber with past memberships.
    pub(crate) fn is_leaver(&self) -> bool {
        self.subscription.is_some() && !self.closed.is_empty()
    }
}
