//! Closes the sessions that a revocation or `disconnectSockets` has selected.
//!
//! The sessions that do not fit the entry wait in the backlog, and the operation has no result
//! until they are closed. A waiting session that is to end is *cut off*: its node has stopped
//! delivering to it, and it can neither act nor resume.
//!
//! A revocation or `disconnectSockets` selects its sessions at one position. The sessions that do
//! not fit the entry end in the backlog, even if the caller's node fails. The batch stays suspended
//! until the backlog has no such session left, so that no list shows one after the result. The
//! node's later operations in this group wait too. A revoked room token loses its grants at once,
//! but each of its sessions receives events until its own turn.

use roomcast_types::ids::SocketId;

use super::sessions::Ending;
use super::{GroupState, OpContext};
use crate::backlog::Closure;
use crate::budget::Budget;
use crate::effect::Effect;
use crate::features::Feature;

impl GroupState {
    pub(super) fn is_cut_off(&self, socket: &SocketId) -> bool {
        let closure = self.backlog.closing.get(socket);
        closure.is_some_and(|closure| *closure != Closure::GrantRevoked)
    }

    /// Closes one of the `count` sessions of an operation, or leaves it to the backlog.
    pub(super) fn close_or_defer(
        &mut self,
        ctx: OpContext,
        (socket, count): (SocketId, usize),
        closure: Closure,
        effects: &mut Vec<Effect>,
    ) {
        if self.allowance().has_work() && count <= self.closures_max() {
            return self.close(ctx, socket, closure, effects);
        }
        self.work += 1;
        self.awaits_closures = true;
        if !self.is_cut_off(&socket) {
            self.backlog.closing.insert(socket, closure);
        }
    }

    /// Closes sessions of the backlog within a budget, and returns the rest of the budget.
    pub(super) fn continue_closures(
        &mut self,
        ctx: OpContext,
        mut budget: Budget,
        effects: &mut Vec<Effect>,
    ) -> Budget {
        let mut sessions_left = self.closures_max();
        while let Some(&(socket, _)) = self.backlog.closing.get_min()
            && sessions_left > 0
            && budget.has_work()
        {
            sessions_left -= 1;
            let before = self.work;
            self.settle_closure(ctx, socket, effects);
            budget.spend(1 + self.work - before);
        }
        budget
    }

    /// Closes a session if it waits in the backlog.
    pub(super) fn settle_closure(
        &mut self,
        ctx: OpContext,
        socket: SocketId,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(closure) = self.backlog.closing.remove(&socket) {
            self.close(ctx, socket, closure, effects);
        }
    }

    fn closures_max(&self) -> usize {
        match self.backlog.sweep_sessions_max {
            max if max > 0 && self.features().has(Feature::BoundedEntries) => max as usize,
            _ => usize::MAX,
        }
    }

    fn close(
        &mut self,
        ctx: OpContext,
        socket: SocketId,
        closure: Closure,
        effects: &mut Vec<Effect>,
    ) {
        let reason = match closure {
            Closure::Kicked => "server namespace disconnect",
            Closure::Revoked => "token revoked",
            Closure::GrantRevoked => return self.close_transport(ctx, socket, effects),
        };
        self.end_session(ctx.position, &socket, Ending::Disconnected(reason), effects);
    }

    /// The node delivers until this position, because the session follows its cursor until then.
    fn close_transport(&mut self, mut ctx: OpContext, socket: SocketId, effects: &mut Vec<Effect>) {
        if self.is_socket_connected(&socket) {
            ctx.incarnation = self.sessions[&socket].owner;
            effects.push(Effect::Revoked {
                position: ctx.position,
                socket,
                owner: ctx.incarnation,
            });
            self.go_away(ctx, socket, effects);
        }
    }
}
