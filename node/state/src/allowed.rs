//! Removes, on resume, the rooms that a client joined earlier and is no longer allowed to be in
//! (docs/design.md, "Resume").
//!
//! Such a membership is erased as if it had never existed. The replay contains none of its events,
//! not even those from before the client went away. Rooms that the server put the session in are
//! kept, because they never depended on the client's permissions.

use std::collections::BTreeSet;
use std::sync::Arc;

use roomcast_proto::command;

use super::effect::Effect;
use super::group::{GroupState, LEVEL_OF_RIGHTS};
use super::namespace::Namespace;
use super::session::Session;
use roomcast_core::ids::{Position, SocketId};

/// The rooms that a client is allowed to be in.
#[derive(Debug)]
pub(super) struct Allowed<'a> {
    rooms: BTreeSet<&'a str>,
    /// Sorted, and no prefix starts with another. Only the last prefix that sorts before a room
    /// name can match it, so each lookup is one binary search.
    prefixes: Vec<&'a str>,
}

impl<'a> Allowed<'a> {
    pub(super) fn new(allowed: &'a command::Allowed) -> Self {
        let sorted: BTreeSet<&str> = allowed.prefixes.iter().map(String::as_str).collect();
        let mut prefixes: Vec<&str> = Vec::with_capacity(sorted.len());
        for prefix in sorted {
            if prefixes.last().is_none_or(|last| !prefix.starts_with(last)) {
                prefixes.push(prefix);
            }
        }
        Self {
            rooms: allowed.rooms.iter().map(String::as_str).collect(),
            prefixes,
        }
    }

    fn contains(&self, room: &str) -> bool {
        let before = self.prefixes.partition_point(|prefix| *prefix <= room);
        let prefix = before.checked_sub(1).map(|last| self.prefixes[last]);
        self.rooms.contains(room) || prefix.is_some_and(|prefix| room.starts_with(prefix))
    }
}

impl Session {
    /// Returns the session without the memberships that are no longer allowed, or `None` if all are
    /// allowed.
    fn restricted(&self, allowed: &Allowed<'_>, namespace: &Namespace) -> Option<Self> {
        let own_room = self.id.to_string();
        let mut session = self.clone();
        session.open.retain(|interval| {
            interval.by_server || *interval.room == *own_room || allowed.contains(&interval.room)
        });
        session.closed.retain(|interval| {
            // Keep an interval without replayable events: it records what was dropped.
            let has_events = || {
                let first = namespace.first_after(interval.from);
                first.is_some_and(|event| event.position < interval.to)
            };
            interval.by_server || allowed.contains(&interval.room) || !has_events()
        });
        let has_lost =
            session.open.len() < self.open.len() || session.closed.len() < self.closed.len();
        has_lost.then_some(session)
    }
}

impl GroupState {
    /// Returns the session without the rooms that the resuming client may no longer be in, or
    /// `None` if it keeps all of them.
    pub(super) fn restricted(
        &self,
        session: &Session,
        resume: &command::Resume,
    ) -> Option<Session> {
        let allowed = resume.allowed.as_ref();
        let allowed = allowed.filter(|_| self.feature_level >= LEVEL_OF_RIGHTS)?;
        let namespace = self.namespaces.get(&session.namespace)?;
        session.restricted(&Allowed::new(allowed), namespace)
    }

    /// Replaces a session with its restricted copy, with all the side effects of a leave.
    pub(super) fn restrict(
        &mut self,
        position: Position,
        restricted: Session,
        effects: &mut Vec<Effect>,
    ) {
        let (socket, owner) = (restricted.id, restricted.owner);
        let name = Arc::clone(&restricted.namespace);
        let before = self.session_mut(&socket).rooms().cloned();
        let left: Vec<Arc<str>> = before.filter(|room| !restricted.is_in(room)).collect();
        *self.session_mut(&socket) = restricted;
        self.release_unowed(&socket);
        let namespace = self.namespace_mut(&name);
        for room in &left {
            namespace.remove_member(room, &socket);
        }
        self.note_leaver(&socket);
        if left.is_empty() {
            return;
        }
        let session = Arc::clone(&self.sessions[&socket]);
        if let Some(gateway) = self.gateway_of(&session) {
            left.iter().for_each(|room| gateway.leave(&name, room));
        }
        self.note_left(position, &session, &left);
        effects.push(Effect::Left {
            position,
            socket,
            owner,
            namespace: name,
            rooms: left,
        });
    }

    /// Unpins the events that are no longer addressed to a durable subscriber.
    fn release_unowed(&mut self, id: &SocketId) {
        let session = &self.sessions[id];
        let namespace = self.namespaces.get(&session.namespace);
        let (Some(subscription), Some(namespace)) = (&session.subscription, namespace) else {
            return;
        };
        let is_owed = |position: &Position| {
            let spared = namespace.spared.get(position);
            spared.is_some_and(|spared| session.is_owed(&spared.event))
        };
        let (owed, unowed): (Vec<Position>, Vec<Position>) =
            subscription.spared.iter().copied().partition(is_owed);
        if unowed.is_empty() {
            return;
        }
        if let Some(subscription) = &mut self.session_mut(id).subscription {
            subscription.spared = owed.into_iter().collect();
        }
        self.let_go(id, unowed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_are_allowed_by_name_and_by_how_they_begin() {
        let texts = |all: &[&str]| all.iter().map(|text| (*text).to_owned()).collect();
        let allowed = command::Allowed {
            rooms: texts(&["lobby", "team"]),
            prefixes: texts(&["team:red:", "user:", "team:red:old", "team:", "z"]),
        };
        let allowed = Allowed::new(&allowed);
        for room in [
            "lobby",
            "team",
            "team:",
            "team:red:x",
            "team:zoo",
            "user:7",
            "zz",
        ] {
            assert!(allowed.contains(room), "{room}");
        }
        for room in ["", "lobby2", "teams", "tea", "user", "user9", "y"] {
            assert!(!allowed.contains(room), "{room}");
        }
        let none = command::Allowed::default();
        assert!(!Allowed::new(&none).contains(""));
        let everything = command::Allowed {
            prefixes: texts(&["", "a"]),
            ..none
        };
        assert!(Allowed::new(&everything).contains("b"));
    }
}
