//! Detaches an incarnation at once, and marks its sessions as away in slices.
//!
//! An *orphan* is a session that is still marked as connected although its owner is detached.
//! Readers and operations treat an orphan as away. The *sweep* writes its lifecycle record and
//! starts its resume window, or ends it if it is not recoverable.

use roomcast_types::ids::{Incarnation, Position, SocketId};

use super::{GroupState, OpContext};
use crate::effect::Effect;
use crate::producer::Producer;
use crate::session::Session;

/// The most detached incarnations that are remembered. A late `Register` must not revive one,
/// because its old batches would then be applied again.
const RETIRED_MAX: usize = 1024;

impl GroupState {
    pub(super) fn detach(
        &mut self,
        ctx: OpContext,
        incarnation: Incarnation,
        effects: &mut Vec<Effect>,
    ) {
        let Some(producer) = self.producers.remove(&incarnation) else {
            return;
        };
        let (position, node) = (ctx.position, producer.node);
        self.routes.gateway_count -= usize::from(producer.gateway.is_some());
        self.retired.push_back(incarnation);
        if self.retired.len() > RETIRED_MAX {
            self.retired.pop_front();
        }
        // Its sessions still need its cursor.
        let detached = &mut self.backlog.detached;
        detached.insert(incarnation, (position, producer));
        if !self.budget.is_sliced {
            self.sweep(ctx, effects);
        }
        effects.push(Effect::Detached {
            position,
            node,
            incarnation,
        });
    }

    /// Marks orphans as away, within the entry's budget.
    pub(super) fn sweep(&mut self, ctx: OpContext, effects: &mut Vec<Effect>) {
        let mut sessions_left = match self.backlog.sweep_sessions_max {
            max if max > 0 && self.budget.is_sliced => max,
            _ => u32::MAX,
        };
        while let Some(socket) = self.next_orphan()
            && sessions_left > 0
            && self.budget.has_work()
        {
            sessions_left -= 1;
            self.budget.spend(self.sessions[&socket].work());
            self.settle_orphan(ctx, &socket, effects);
        }
    }

    /// Returns the next orphan to sweep.
    fn next_orphan(&mut self) -> Option<SocketId> {
        self.forget_swept();
        let (_, (_, producer)) = self.backlog.detached.get_min()?;
        producer.sessions.get_min().copied()
    }

    /// Forgets the detached incarnations before the first one that still has orphans.
    pub(super) fn forget_swept(&mut self) {
        while let Some(&(incarnation, (_, ref producer))) = self.backlog.detached.get_min()
            && producer.sessions.is_empty()
        {
            self.backlog.detached.remove(&incarnation);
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

    pub(super) fn is_orphan(&self, session: &Session) -> bool {
        session.is_connected() && self.backlog.detached.contains_key(&session.owner)
    }

    /// Whether a registered node holds the session's connection. Unlike
    /// [`Session::is_connected`], it is false from the position of the owner's detach.
    #[must_use]
    pub fn is_connected(&self, session: &Session) -> bool {
        session.is_connected() && !self.is_orphan(session)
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
        self.backlog.detached.values().any(|(at, _)| *at > after)
    }

    /// Returns an incarnation that is registered or still has orphans.
    pub(super) fn owner(&self, incarnation: Incarnation) -> Option<&Producer> {
        let detached = || Some(&self.backlog.detached.get(&incarnation)?.1);
        self.producers.get(&incarnation).or_else(detached)
    }

    pub(super) fn owner_mut(&mut self, incarnation: Incarnation) -> Option<&mut Producer> {
        match self.producers.get_mut(&incarnation) {
            None => Some(&mut self.backlog.detached.get_mut(&incarnation)?.1),
            registered => registered,
        }
    }
}
