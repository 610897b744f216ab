//! Registers and detaches incarnations. A detach marks its sessions as away in slices.
//!
//! An *orphan* is a session that is still marked as connected although its owner is detached.
//! Readers and operations treat an orphan as away. The *sweep* writes its lifecycle record and
//! starts its resume window, or ends it if it is not recoverable.

use roomcast_proto::command;
use roomcast_types::ids::{Incarnation, Position, SocketId};

use super::{GroupState, OpContext, StateView};
use crate::effects::Effect;
use crate::old_rules::OldRule;
use crate::sessions::Session;

impl GroupState {
    /// Registers an incarnation, which replaces the earlier ones of its node.
    pub(super) fn register(
        &mut self,
        ctx: OpContext,
        register: &command::Register,
        effects: &mut Vec<Effect>,
    ) {
        let (node, incarnation) = (register.node_id, register.incarnation);
        if self.data.producers.is_retired(incarnation) {
            return;
        }
        if self.data.producers.get(incarnation).is_none() {
            for older in self.data.producers.select(|producer| producer.node == node) {
                self.detach(ctx, older, effects);
            }
            self.data.producers.register(register);
        }
        effects.push(Effect::Registered { node, incarnation });
    }

    pub(super) fn detach(
        &mut self,
        ctx: OpContext,
        incarnation: Incarnation,
        effects: &mut Vec<Effect>,
    ) {
        let position = ctx.position;
        let Some(node) = self.data.producers.detach(incarnation, position) else {
            return;
        };
        if self.work.replays(OldRule::UnslicedBacklog) {
            self.sweep_all(ctx, effects);
        }
        effects.push(Effect::Detached {
            position,
            node,
            incarnation,
        });
    }

    /// Marks orphans as away, within the entry's allowance.
    pub(super) fn sweep(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let mut sessions_left = self.data.producers.sweep_sessions_max();
        while let Some(socket) = self.data.producers.next_orphan()
            && sessions_left > 0
            && self.work.backlog.is_available()
        {
            sessions_left -= 1;
            self.work.backlog.spend(self.data.sessions[&socket].work());
            self.settle_orphan(ctx, &socket, effects);
        }
    }

    /// Marks all orphans as away, however many there are.
    pub(super) fn sweep_all(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        while let Some(socket) = self.data.producers.next_orphan() {
            self.settle_orphan(ctx, &socket, effects);
        }
    }

    /// Marks one orphan as away, or ends it.
    pub(super) fn settle_orphan(
        &mut self,
        ctx: OpContext,
        socket: &SocketId,
        effects: &mut Vec<Effect>,
    ) {
        self.lose_transport(ctx, socket, "node lost", effects);
    }
}

impl StateView {
    /// Whether a registered node holds the session's connection. Unlike
    /// [`Session::is_connected`], it is false from the position of the owner's detach.
    #[must_use]
    pub fn is_connected(&self, session: &Session) -> bool {
        session.is_connected() && !self.producers.is_orphan(session)
    }

    /// Whether a session with this id exists and [`Self::is_connected`].
    pub(super) fn is_socket_connected(&self, id: &SocketId) -> bool {
        let session = self.sessions.get(id);
        session.is_some_and(|session| self.is_connected(session))
    }

    /// Whether an incarnation was detached after a position, and the lifecycle records of some of
    /// its sessions are not written yet.
    #[must_use]
    pub fn has_unrecorded_detach(&self, after: Position) -> bool {
        self.producers.detached().any(|(at, _)| *at > after)
    }
}
