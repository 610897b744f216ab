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
use crate::effects::Effect;
use crate::old_rules::OldRule;
use crate::sessions::Closure;
use crate::work::Allowance;

impl GroupState {
    /// Closes one of the `count` sessions of an operation, or leaves it to the backlog.
    pub(super) fn close_or_defer(
        &mut self,
        ctx: OpContext,
        (socket, count): (SocketId, usize),
        closure: Closure,
        effects: &mut Vec<Effect>,
    ) {
        if self.allowance().is_available() && count <= self.closures_max() {
            return self.close(ctx, socket, closure, effects);
        }
        self.work.count(1);
        self.notes.awaits_closures = true;
        self.data.sessions.defer_closure(socket, closure);
    }

    /// Closes sessions of the backlog within an allowance, and returns the rest of the allowance.
    pub(super) fn continue_closures(
        &mut self,
        ctx: OpContext,
        mut allowance: Allowance,
        effects: &mut Vec<Effect>,
    ) -> Allowance {
        let mut sessions_left = self.closures_max();
        while let Some(socket) = self.data.sessions.next_closing()
            && sessions_left > 0
            && allowance.is_available()
        {
            sessions_left -= 1;
            let before = self.work.counted();
            self.settle_closure(ctx, socket, effects);
            allowance.spend(1 + self.work.counted() - before);
        }
        allowance
    }

    /// Closes a session if it waits in the backlog.
    pub(super) fn settle_closure(
        &mut self,
        ctx: OpContext,
        socket: SocketId,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(closure) = self.data.sessions.take_closure(&socket) {
            self.close(ctx, socket, closure, effects);
        }
    }

    fn closures_max(&self) -> usize {
        if self.data.log.replays(OldRule::UnboundedEntries) {
            return usize::MAX;
        }
        self.data.producers.sweep_sessions_max()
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
            ctx.incarnation = self.data.sessions[&socket].owner;
            effects.push(Effect::Revoked {
                position: ctx.position,
                socket,
                owner: ctx.incarnation,
            });
            self.go_away(ctx, socket, effects);
        }
    }
}
