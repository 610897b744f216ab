//! The bodies of `OldRule::LateAttemptsAccepted`.

use roomcast_proto::command::Resume;
use roomcast_types::ids::Position;

use crate::effects::Refusal;
use crate::group::GroupState;
use crate::group::resume::is_late;
use crate::old_rules::OldRule;
use crate::sessions::Session;

impl GroupState {
    /// A late resume is accepted if it keeps the rooms and the token. It is no takeover, because it
    /// may be an earlier attempt of the client that is connected.
    pub(in crate::group) fn old_check_attempt(
        &self,
        session: &Session,
        resume: &Resume,
    ) -> Result<bool, Refusal> {
        let seen = (resume.seen_index, resume.generation);
        if !is_late(session, session.attached_at(), seen) {
            return Ok(session.subscription.is_some() && !resume.moved);
        }
        let identity = resume.identity.as_deref();
        let token = self
            .data
            .access
            .check_token(identity, resume.token.as_ref())?;
        let keeps_all =
            self.restricted(session, resume).is_none() && token.as_deref() == session.token();
        match keeps_all && !resume.moved {
            true => Ok(false),
            false => Err(Refusal::Stale),
        }
    }

    /// Only a durable subscriber stores the position of its last resume.
    pub(in crate::group) fn old_resumed_at(&self, session: &Session, now: Position) -> Position {
        match session.subscription.is_none() || self.data.log.replays(OldRule::UnreportedLosses) {
            true => session.resumed_at,
            false => now,
        }
    }
}
