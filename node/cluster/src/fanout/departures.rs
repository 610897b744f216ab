//! Removes a socket from this node when an applied entry ends it or moves it elsewhere.

use roomcast_engine::CloseReason;
use roomcast_platform::edge::is_planted;
use roomcast_platform::probe;
use roomcast_state::{Effect, Fence};
use roomcast_types::ids::SocketId;

use super::{Fanout, SocketHooks};
use crate::socket::{Kick, SERVER_DISCONNECT};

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
                    member.kick(close, SERVER_DISCONNECT, &self.replica.numbering());
                }
            }
            Effect::Revoked { socket, owner, .. } if self.has(socket, owner) => {
                self.end(socket, Some(("token_revoked", CloseReason::TokenRevoked)));
            }
            Effect::CrowdedOut { socket, owner, .. } => {
                roomcast_platform::metrics::sessions_crowded_out().increment(1);
                if self.has(socket, owner)
                    && let Some(member) = self.remove(socket)
                {
                    member.kick(false, "too_many_sessions", &self.replica.numbering());
                }
            }
            Effect::Excluded {
                socket,
                owner,
                fence,
                ..
            } if self.has(socket, owner) => self.exclude(socket, fence),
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
                    self.end(
                        socket,
                        limit.map(|_| ("subscriber_limit", CloseReason::SlowConsumer)),
                    );
                }
            }
            _ => {}
        }
    }

    /// Stops a socket whose session is disconnected or has ended. With a `reason`, also closes the
    /// transport, because the client does not know yet.
    fn end(&mut self, id: SocketId, reason: Option<(&str, CloseReason)>) {
        let Some(socket) = self.remove(id) else {
            return;
        };
        if let Some((reason, close)) = reason {
            socket.close_with_reason(reason, close, &self.replica.numbering());
        }
        socket.stop();
    }

    /// Removes a socket of a fenced namespace. Its client reconnects if the namespace is moving.
    fn exclude(&mut self, id: SocketId, fence: Fence) {
        if !matches!(fence, Fence::Closed) {
            self.end(id, Some((fence.code(), CloseReason::Fenced)));
        } else if let Some(socket) = self.remove(id).filter(|socket| !socket.is_stopped()) {
            socket.end_resumable(fence.code(), Kick::Socket, &self.replica.numbering());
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
                return socket.end_resumable(
                    "taken_over",
                    Kick::Takeover,
                    &self.replica.numbering(),
                );
            }
            socket.stop();
            socket.session.close(CloseReason::Fenced);
        }
    }
}
