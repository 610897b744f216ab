//! Records the trials of events, and carries them across resumes (see
//! `node/state/src/sessions/failures.rs`).

use roomcast_proto::command;
use roomcast_types::ids::{Pid, Position};

use super::cursors::checked_position;
use super::replay::merge_tracks;
use super::sessions::bytes16;
use super::{GroupState, OpContext};
use crate::effects::{OpResult, Refusal};
use crate::old_rules::OldRule;
use crate::sessions::{DeliveryFailures, ReplayPoint, Session};

impl GroupState {
    pub(super) fn record_trial(
        &mut self,
        ctx: OpContext,
        trial: &command::Trial,
    ) -> Result<OpResult, Refusal> {
        // The node learns why a trial has failed when the session is already away.
        let id = match self.data.log.replays(OldRule::EveryBreakIsEvidence) {
            true => self.owned_session(ctx, trial.socket.as_ref())?.id,
            false => self.last_owned_session(ctx, trial.socket.as_ref())?.id,
        };
        let event = checked_position(ctx, trial.event)?;
        let session = self.data.sessions.get_mut(&id);
        let mut failures = session.failures.take().unwrap_or_default();
        failures.record(event, trial);
        session.failures = failures.stored();
        Ok(OpResult::Done)
    }

    /// Returns a session's failures after its client has resumed it at `start` with its pid.
    pub(super) fn failures_after_resume(
        &self,
        session: &Session,
        (start, replayed): (Position, ReplayPoint),
    ) -> Option<Box<DeliveryFailures>> {
        if self.data.log.replays(OldRule::NoTrials) {
            return None;
        }
        let previous = session.resumed_at;
        let has_made_no_progress = start < previous && {
            let pending =
                merge_tracks(session, &self.data.namespaces[&session.namespace], start, 1);
            let next = [
                pending.positions.first().copied(),
                session.next_join_replay(start),
            ];
            next.into_iter()
                .flatten()
                .any(|position| position < previous)
        };
        let mut failures = session.delivery_failures().cloned().unwrap_or_default();
        if self.data.log.replays(OldRule::EveryBreakIsEvidence) {
            failures.forget_untried(start);
        }
        let suspect_before = has_made_no_progress.then_some(previous);
        failures.resume((start, replayed), suspect_before.unwrap_or_default());
        failures.stored()
    }

    /// Returns the failures that a new session inherits from the session that it replaces.
    pub(super) fn inherited_failures(
        &self,
        connect: &command::Connect,
    ) -> Option<Box<DeliveryFailures>> {
        let previous = self
            .data
            .sessions
            .by_pid(&Pid(bytes16(&connect.previous_pid).ok()?))?;
        let is_same_client = *previous.namespace == *connect.namespace
            && previous.identity.as_deref() == connect.identity.as_deref();
        let failures = previous.delivery_failures().filter(|_| is_same_client)?;
        failures.inherited().stored()
    }
}
