//! How a socket ends on this node because the log says so.

use super::{Fanout, Sockets};
use roomcast_core::ids::SocketId;
use roomcast_engine::CloseReason;
use roomcast_state::Effect;

impl<S: Sockets> Fanout<S> {
    /// What becomes of a socket that leaves, if this node has it.
    pub(super) fn depart(&mut self, effect: Effect) {
        match effect {
            Effect::Fenced {
                socket,
                owner,
                generation,
                ..
            } if self.has(socket, owner) => self.fence(socket, generation),
            Effect::Kicked {
                socket,
                owner,
                close,
                ..
            } if self.has(socket, owner) => {
                if let Some(member) = self.remove(socket) {
                    member.kick(close);
                }
            }
            Effect::Revoked { socket, owner, .. } if self.has(socket, owner) => {
                self.end(socket, Some(CloseReason::TokenRevoked));
            }
            Effect::CrowdedOut { socket, owner, .. } => {
                roomcast_base::metrics::sessions_crowded_out().increment(1);
                if self.has(socket, owner)
                    && let Some(member) = self.remove(socket)
                {
                    member.kick(false);
                }
            }
            Effect::WentAway { socket, owner, .. } if self.has(socket, owner) => {
                self.end(socket, None);
            }
            Effect::Ended {
                socket,
                owner,
                limit,
                ..
            } => {
                if let Some(limit) = limit {
                    roomcast_base::metrics::subscribers_ended(limit.word()).increment(1);
                }
                if self.has(socket, owner) {
                    // It has not kept up with what it is owed, and is owed nothing more.
                    self.end(socket, limit.map(|_| CloseReason::SlowConsumer));
                }
            }
            _ => {}
        }
    }

    /// A session has no transport any more, or is at its end; with a reason its client does not
    /// know yet.
    fn end(&mut self, id: SocketId, reason: Option<CloseReason>) {
        let Some(socket) = self.remove(id) else {
            return;
        };
        socket.stop();
        if let Some(reason) = reason {
            socket.session.close(reason);
        }
    }

    fn fence(&mut self, id: SocketId, generation: u64) {
        if self
            .index
            .get(id)
            .is_some_and(|socket| socket.generation <= generation)
            && let Some(socket) = self.remove(id)
        {
            socket.stop();
            socket.session.close(CloseReason::Fenced);
        }
    }
}
