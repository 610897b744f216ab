//! Applies acknowledgements, and reads the cursors (see `node/state/src/sessions/cursors.rs`).

use roomcast_proto::command;
use roomcast_types::ids::{Position, SocketId};

use super::{GroupState, OpContext, StateView};
use crate::effects::{OpResult, Refusal};
use crate::namespaces::NamespaceState;
use crate::producers::Release;
use crate::sessions::{Cursors, Session};

/// The most exceptions that one `AcknowledgeAll` may list. Part of the format.
pub const ACKNOWLEDGE_EXCEPT_MAX: usize = 1_000;

impl GroupState {
    /// Changes a session's cursor, owner, presence or hold, and updates the indexes that depend on
    /// them. Once a session is counted in its namespace, these fields must be changed only here.
    /// `change` must not alter the session's footprint.
    pub(super) fn change_session(&mut self, id: &SocketId, change: impl FnOnce(&mut Session)) {
        let session = &self.data.sessions[id];
        let reached = self.data.producers.effective_cursor(session);
        let (key_before, held_before) = (session.cursor_key(), session.held_by());
        let session = self.data.sessions.change(id, |session| {
            change(session);
            if session.follows() != key_before.0 {
                session.cursor = session.cursor.max(reached);
            }
        });
        if session.cursor_key() != key_before
            && let Some(namespace) = self.data.namespaces.get_mut(&session.namespace)
        {
            namespace.sessions.update_cursor(session, key_before);
        }
        if session.held_by() != held_before {
            self.data.producers.unhold(id, held_before);
            self.data.producers.hold(id, session.held_by());
        }
        if self.data.sessions.pinning().contains(id) && !self.allowance().is_available() {
            self.data.sessions.defer_unpin(*id);
        } else {
            self.unpin_acknowledged(id);
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        ctx: OpContext,
        acknowledge: command::Acknowledge,
    ) -> Result<OpResult, Refusal> {
        let session = self.owned_session(ctx, acknowledge.socket.as_ref())?;
        let offset = acknowledge.offset.ok_or(Refusal::Invalid)?;
        let handled = self.position_of(offset).filter(|at| *at <= ctx.position);
        let handled = handled.ok_or(Refusal::Invalid)?;
        let id = session.id;
        let point = self.replay_point(handled, acknowledge.replayed);
        let handled = point.map_or(handled, |point| session.completed_at(point));
        if handled > session.cursor {
            self.change_session(&id, |session| session.cursor = handled);
        }
        // An `ack` of the session's first offset confirms a loss although it moves no cursor.
        if handled >= self.data.sessions[&id].connected_at
            && let Some(subscription) = &mut self.data.sessions.get_mut(&id).subscription
        {
            subscription.loss = None;
        }
        if let Some(point) = point
            && let Some(replays) = &mut self.data.sessions.get_mut(&id).replays
        {
            replays.acknowledged = replays.acknowledged.max(point);
        }
        Ok(OpResult::Done)
    }

    /// Applies a node's report of what its sessions have received; see [`crate::sessions`].
    /// Exceptions for sessions that the sender no longer owns are skipped.
    pub(super) fn acknowledge_all(
        &mut self,
        ctx: OpContext,
        report: &command::AcknowledgeAll,
    ) -> Result<OpResult, Refusal> {
        let through = checked_position(ctx, report.through)?;
        if report.incarnation != ctx.incarnation {
            return Err(Refusal::Invalid);
        }
        if report.except.len() > ACKNOWLEDGE_EXCEPT_MAX {
            return Err(Refusal::Limit);
        }
        for except in &report.except {
            checked_position(ctx, except.cursor)?;
        }
        for except in &report.except {
            let Ok(session) = self.owned_session(ctx, except.socket.as_ref()) else {
                continue;
            };
            if session.manual {
                continue;
            }
            let (id, cursor) = (session.id, checked_position(ctx, except.cursor)?);
            self.change_session(&id, |session| {
                session.cursor = session.cursor.max(cursor);
                session.held = session.held.max(Some(through));
            });
        }
        if !report.more && self.data.producers.advance_cursor(ctx.incarnation, through) {
            self.release_acknowledged();
        }
        Ok(OpResult::Done)
    }

    /// Releases the held sessions and the pinned events that cursors have passed, within the
    /// entry's allowance. Until then a held session's cursor lags, which is always safe.
    pub(super) fn release_acknowledged(&mut self) {
        while self.work.backlog.is_available() {
            match self.data.producers.next_release() {
                Some(Release::Session(id)) => {
                    self.change_session(&id, |session| session.held = None)
                }
                Some(Release::Finished(incarnation)) => {
                    self.data.sessions.defer_unpins_of(incarnation)
                }
                None => match self.data.sessions.pop_deferred_unpin() {
                    Some(id) => self.unpin_acknowledged(&id),
                    None => return,
                },
            }
            self.work.backlog.spend(2);
        }
    }
}

impl StateView {
    /// Returns the lag of the slowest session, in microseconds of log time.
    ///
    /// The lag is the age of the oldest event that some session of its namespace has not
    /// acknowledged, whether or not the event is addressed to that session.
    #[must_use]
    pub fn lag_us(&self) -> u64 {
        let lag = |namespace: &NamespaceState| {
            let all = [
                namespace.sessions.cursors(),
                namespace.sessions.subscriber_cursors(),
            ];
            let least = all.into_iter().filter_map(|cursors| self.least_of(cursors));
            let event = namespace.events.first_after(least.min()?)?;
            Some(self.log.time_us().saturating_sub(event.at_us))
        };
        self.namespaces
            .iter()
            .filter_map(lag)
            .max()
            .unwrap_or_default()
    }

    /// Returns the position up to which a session is known to have received all its events.
    #[must_use]
    pub fn cursor(&self, socket: &SocketId) -> Option<Position> {
        Some(self.producers.effective_cursor(self.sessions.get(socket)?))
    }

    /// Returns the lowest cursor among the namespace's sessions, excluding durable subscribers.
    /// Returns `None` if there is no such session.
    #[must_use]
    pub fn acknowledged(&self, namespace: &str) -> Option<Position> {
        self.least_of(self.namespaces.get(namespace)?.sessions.cursors())
    }

    pub(super) fn least_of(&self, cursors: &Cursors) -> Option<Position> {
        cursors.least(|incarnation| self.producers.cursor_of(incarnation))
    }
}

/// Converts a position, rejecting one that is missing or later than the operation.
pub(super) fn checked_position(
    ctx: OpContext,
    position: Option<command::Position>,
) -> Result<Position, Refusal> {
    let position = position.ok_or(Refusal::Invalid)?;
    let position = Position::new(position.index, position.op);
    if position > ctx.position {
        return Err(Refusal::Invalid);
    }
    Ok(position)
}
