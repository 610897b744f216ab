//! How many sessions an identity may have in a namespace, in the whole cluster, and what happens
//! beyond that (docs/design.md, "Many tabs").

use super::effect::{Effect, Refusal};
use super::group::GroupState;
use super::lifecycle::Ending;
use super::session::Session;
use super::settings::CrowdPolicy;
use roomcast_core::ids::{Position, SocketId};

/// Sessions that one connect ends at most: after the limit was lowered there may be many too many,
/// and the next connects go on. Part of the format.
const ENDED_MAX: usize = 16;

/// In which order sessions give way: who is away goes before who is there, and a durable subscriber
/// last of all, for much may wait for it.
fn rank(session: &Session) -> (bool, bool, Position) {
    let is_subscriber = session.subscription.is_some();
    (is_subscriber, session.is_connected(), session.connected_at)
}

impl GroupState {
    /// Who gives way to one session more of an identity. `replaced` ends anyway.
    pub(super) fn crowded_out(
        &self,
        identity: Option<&str>,
        namespace: &str,
        replaced: Option<SocketId>,
    ) -> Result<Vec<SocketId>, Refusal> {
        let max = self.settings.sessions_per_identity_max as usize;
        let Some(identity) = identity.filter(|_| max > 0) else {
            return Ok(Vec::new());
        };
        let all = self.identified.of_identity_in(identity, namespace);
        let all = all.filter(|id| Some(*id) != replaced);
        // Beyond this many the oldest are enough to choose from.
        let all: Vec<SocketId> = all.take(max + ENDED_MAX).collect();
        let excess = (all.len() + 1).saturating_sub(max).min(ENDED_MAX);
        let mut sessions: Vec<&Session> =
            all.iter().filter_map(|id| self.session_by_id(id)).collect();
        if self.settings.sessions_per_identity_policy == CrowdPolicy::Refuse {
            // A reloaded page leaves a session behind that nobody comes back to.
            sessions.retain(|session| !session.is_connected() && session.subscription.is_none());
            if sessions.len() < excess {
                return Err(Refusal::TooManySessions);
            }
        }
        sessions.sort_unstable_by_key(|session| rank(session));
        Ok(sessions
            .iter()
            .take(excess)
            .map(|session| session.id)
            .collect())
    }

    /// Ends those sessions. Their clients are told, for one that came back by itself would push out
    /// another one, and so on for ever.
    pub(super) fn crowd_out(
        &mut self,
        position: Position,
        sessions: &[SocketId],
        effects: &mut Vec<Effect>,
    ) {
        for socket in sessions {
            let Some(session) = self.session_by_id(socket) else {
                continue;
            };
            effects.push(Effect::CrowdedOut {
                position,
                socket: *socket,
                owner: session.owner,
            });
            let ending = Ending::Disconnected("too many sessions");
            self.end_session(position, socket, ending, effects);
        }
    }
}
