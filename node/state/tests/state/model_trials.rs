//! The reference model of the events that a client cannot receive.

use std::collections::BTreeMap;

use roomcast_proto::command;
use roomcast_state::{OpResult, Refusal};
use roomcast_types::ids::Position;

use crate::model::{Model, ModelSession};

impl Model {
    pub(crate) fn trial(
        &mut self,
        incarnation: u64,
        trial: &command::Trial,
    ) -> Result<OpResult, Refusal> {
        let id = self.last_owned(incarnation, &trial.socket)?;
        let event = trial.event.expect("an event");
        let event = Position::new(event.index, event.op);
        let trials = &mut self.sessions.get_mut(&id).expect("owned").trials;
        let attempts = trials
            .remove(&event)
            .map_or(trial.attempts_max, |(left, _)| left);
        if trial.attempts_max > 0 {
            trials.insert(event, (attempts.saturating_sub(trial.cost), trial.clone()));
        }
        Ok(OpResult::Done)
    }

    pub(crate) fn inherited_trials(
        &self,
        connect: &command::Connect,
    ) -> BTreeMap<Position, (u32, command::Trial)> {
        let previous = self.sessions.values().filter(|session| {
            session.pid == connect.previous_pid
                && (&session.namespace, &session.identity)
                    == (&connect.namespace, &connect.identity)
        });
        let settled = |trial: &command::Trial| command::Trial {
            sent_at: None,
            ..trial.clone()
        };
        let failed = previous.flat_map(ModelSession::undeliverable);
        failed
            .map(|(at, trial)| (at, (0, settled(trial))))
            .collect()
    }

    /// The last entry of an offset's epoch, if that epoch ended before the latest loss of writes.
    pub(crate) fn end_before_loss(&self, offset: &command::Offset) -> Option<Position> {
        let shared = self.inherited.iter().filter(|it| it.0 == offset.epoch);
        let end = Position::new(shared.map(|it| it.1).max()?, u32::MAX);
        (end < self.loss.1).then_some(end)
    }

    /// Whether lost writes or an undeliverable event prevent the recovery of an ordinary session.
    pub(crate) fn needs_new_session(&self, session: &ModelSession, start: Position) -> bool {
        let is_pending = |(at, trial): (Position, &command::Trial)| {
            let event = self.events.iter().find(|event| event.position == at);
            at > start
                && !trial.exceeds_parser
                && event.is_some_and(|event| event.is_readable() && session.reached_by(event))
        };
        session.subscriber.is_none()
            && (start < self.loss.1 || session.undeliverable().any(is_pending))
    }
}
