//! The reference model of the server's operations on many sockets.

use roomcast_proto::command;
use roomcast_state::{OpResult, Refusal};
use roomcast_types::ids::{Position, SocketId};

use crate::model::Model;

impl Model {
    /// Returns the sessions that a selector matches, connected or not.
    pub(crate) fn selected(&self, selector: Option<&command::Selector>) -> Vec<SocketId> {
        let selector = selector.expect("a selector");
        let mut ids = Vec::new();
        for (id, session) in &self.sessions {
            let rooms = session.rooms();
            let in_any = |names: &[String]| names.iter().any(|name| rooms.contains(name));
            let meant = selector.rooms.is_empty() || in_any(&selector.rooms);
            if session.namespace == selector.namespace && meant && !in_any(&selector.except) {
                ids.push(*id);
            }
        }
        ids
    }

    /// Closes a single session at once, and several sessions in later steps.
    pub(crate) fn close_all(
        &mut self,
        at: Position,
        ids: &[SocketId],
        ending: Option<&'static str>,
    ) {
        if let [id] = ids {
            return self.close(at, *id, ending);
        }
        for id in ids {
            let known = self.closing.entry(*id).or_default();
            *known = known.or(ending);
            self.has_deferred = true;
        }
    }

    /// Closes a session that waits for it: the given one, or else the first.
    pub(crate) fn close_waiting(&mut self, at: Position, id: Option<SocketId>) {
        let id = id.or(self.closing.keys().next().copied());
        if let Some((id, ending)) = id.and_then(|id| self.closing.remove_entry(&id)) {
            self.close(at, id, ending);
            self.noted = None;
            self.judge();
        }
    }

    /// Without an `ending`, the session only loses its transport.
    fn close(&mut self, at: Position, id: SocketId, ending: Option<&str>) {
        if let Some(ending) = ending {
            return self.end(at, id, ending);
        }
        let before = self.sessions.clone();
        if self.is_connected(&before[&id]) {
            let until_us = self.now_us + self.window_us(&before[&id]);
            self.sessions.get_mut(&id).expect("listed").away_until_us = Some(until_us);
            if !before[&id].recoverable {
                self.sessions.remove(&id);
            }
            self.note(at, &before, "disconnected (transport close)");
            self.noted = Some(self.sessions.clone());
        }
    }

    pub(crate) fn sockets_join(
        &mut self,
        at: Position,
        join: &command::SocketsJoin,
    ) -> Result<OpResult, Refusal> {
        let mut after = self.sessions.clone();
        for id in self.selected(join.sockets.as_ref()) {
            let session = after.get_mut(&id).expect("selected");
            let count = session.intervals.len();
            for room in &join.rooms {
                if !session.rooms().contains(room) {
                    session.intervals.push((room.clone(), at, None));
                }
            }
            let too_many = session.rooms().len() - 1 > self.settings.rooms_per_socket_max as usize;
            if session.intervals.len() > count && too_many {
                return Err(Refusal::Limit);
            }
            session.keep_in(&join.rooms);
        }
        self.sessions = after;
        Ok(OpResult::Done)
    }

    pub(crate) fn sockets_leave(
        &mut self,
        at: Position,
        leave: &command::SocketsLeave,
    ) -> Result<OpResult, Refusal> {
        let ids = self.selected(leave.sockets.as_ref());
        if ids.iter().any(|id| leave.rooms.contains(&id.to_string())) {
            return Err(Refusal::Invalid);
        }
        for id in ids {
            let session = self.sessions.get_mut(&id).expect("selected");
            session.leave(at, &leave.rooms, session.has_meta);
        }
        Ok(OpResult::Done)
    }
}
