//! Removes a socket from this node when an applied entry ends it or moves it elsewhere.

use roomcast_engine::CloseReason;
use roomcast_platform::edge::is_planted;
use roomcast_platform::probe;
use roomcast_state::Effect;
use roomcast_types::ids::SocketId;

use super::{Fanout, SocketHooks};

impl<S: SocketHooks> Fanout<S> {
    /// Handles an effect that removes a socket, if this node has that socket.
    pub(super) fn depart(&mut self, effect: Effect) {
        match effect {
            Effect::Fenced {
                socket,
                owner,
                generation,
                is_takeover,
                ..
            } if self.has(socket, owner) => self.fence(socket, generation, is_takeover),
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
                roomcast_platform::metrics::sessions_crowded_out().increment(1);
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
                    roomcast_platform::metrics::subscribers_ended(limit.word()).increment(1);
                }
                if self.has(socket, owner) {
                    // A limit ends a subscriber that fell too far behind.
                    self.end(socket, limit.map(|_| CloseReason::SlowConsumer));
                }
            }
            _ => {}
        }
    }

    /// Stops a socket whose session is disconnected or has ended. With a `reason`, also closes the
    /// transport, because the client does not know yet.
    fn end(&mut self, id: SocketId, reason: Option<CloseReason>) {
        let Some(socket) = self.remove(id) else {
            return;
        };
        socket.stop();
        if let Some(reason) = reason {
            socket.session.close(reason);
        }
    }

    /// A takeover is final, because two clients that reconnect would fence each other forever.
    fn fence(&mut self, id: SocketId, generation: u64, is_takeover: bool) {
        if is_planted("resume-without-fence") {
            return;
        }
        if self
            .index
            .get(id)
            .is_some_and(|socket| socket.generation <= generation)
            && let Some(socket) = self.remove(id)
        {
            probe!("socket fenced during its replay", !socket.is_live());
            if is_takeover && !socket.is_stopped() {
                return socket.end_taken_over(self.replica.epoch());
            }
            socket.stop();
            socket.session.close(CloseReason::Fenced);
        }
    }
}
