//! How many sessions an identity may have in a namespace, in the whole cluster, and what happens
//! beyond that (docs/design.md, "Many tabs").

use super::effect::{Effect, Refusal};
use super::group::GroupState;
use super::lifecycle::Ending;
use super::session::Session;
use super::settings::CrowdPolicy;
use roomcast_core::ids::{Position, SocketId};

/// The most sessions that one connect evicts. After the limit is lowered, an identity may be far
/// above it; later connects evict the rest. Part of the format.
const ENDED_MAX: usize = 16;

/// The order of eviction: away sessions before connected ones. Durable subscribers go last, because
/// many events may be pending for them.
fn rank(session: &Session) -> (bool, bool, Position) {
    let is_subscriber = session.subscription.is_some();
    (is_subscriber, session.is_connected(), session.connected_at)
}

impl GroupState {
    /// Chooses the sessions to evict so that an identity can have one more in a namespace
    /// (docs/design.md, "Many tabs"). `replaced` ends anyway and is not counted.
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
        // If there are more sessions than this, choosing among the oldest is enough.
        let all: Vec<SocketId> = all.take(max + ENDED_MAX).collect();
        let excess = (all.len() + 1).saturating_sub(max).min(ENDED_MAX);
        let mut sessions: Vec<&Session> =
            all.iter().filter_map(|id| self.session_by_id(id)).collect();
        if self.settings.sessions_per_identity_policy == CrowdPolicy::Refuse {
            // Away sessions are still evicted: a page reload leaves one behind that never resumes.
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

    /// Ends the given sessions and notifies their clients. A client that reconnected automatically
    /// would evict another session, and so on without end.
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
