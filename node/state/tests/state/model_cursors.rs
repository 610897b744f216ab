//! The reference model of acknowledgements.

use roomcast_proto::command;
use roomcast_state::{OpResult, Refusal};
use roomcast_types::ids::Position;

use crate::model::Model;

impl Model {
    pub(crate) fn acknowledge(
        &mut self,
        incarnation: u64,
        at: Position,
        ack: &command::Acknowledge,
    ) -> Result<OpResult, Refusal> {
        let id = self.owned(incarnation, &ack.socket)?;
        let offset = ack.offset.ok_or(Refusal::Invalid)?;
        let handled = self.position(&offset).ok_or(Refusal::Invalid)?;
        if handled > at {
            return Err(Refusal::Invalid);
        }
        let session = self.sessions.get_mut(&id).expect("owned");
        session.cursor = session.cursor.max(handled);
        Ok(OpResult::Done)
    }

    /// Advances every session of the incarnation individually.
    pub(crate) fn acknowledge_all(
        &mut self,
        incarnation: u64,
        at: Position,
        report: &command::AcknowledgeAll,
    ) -> Result<OpResult, Refusal> {
        let position = |p: Option<command::Position>| p.map(|p| Position::new(p.index, p.op));
        let through = position(report.through).ok_or(Refusal::Invalid)?;
        let mut cursors = report.except.iter().map(|except| position(except.cursor));
        if through > at || report.incarnation != incarnation || cursors.any(|c| c > Some(at)) {
            return Err(Refusal::Invalid);
        }
        for except in &report.except {
            if let Ok(id) = self.owned(incarnation, &except.socket) {
                let session = self.sessions.get_mut(&id).expect("owned");
                if session.manual {
                    continue;
                }
                let cursor = position(except.cursor).expect("checked");
                session.cursor = session.cursor.max(cursor);
                session.held = session.held.max(through);
            }
        }
        let reported = self.reported.entry(incarnation).or_default();
        if report.more || through <= *reported {
            return Ok(OpResult::Done);
        }
        *reported = through;
        for session in self.sessions.values_mut() {
            let owned = session.owner == incarnation && session.away_until_us.is_none();
            if owned && session.held < through && !session.manual {
                session.cursor = session.cursor.max(through);
            }
        }
        Ok(OpResult::Done)
    }
}
