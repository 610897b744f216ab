//! Reads one event by its offset, whatever its rooms are.

use std::sync::Arc;

use roomcast_cluster::Wait;
use roomcast_proto::offset::Offset;
use roomcast_state::Event;
use roomcast_state::queries::{FindEvent, FoundEvent};
use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::history::entry_bytes;
use crate::socketio::io::Io;
use crate::socketio::operation::OperationError;

/// The read counts like the smallest page of history.
const READ_UNITS: usize = 4;

impl Io {
    /// Finds a retained event, even if it is deleted. Also returns its offset as readers get it.
    pub(crate) async fn find_event(
        &self,
        at: Offset,
    ) -> Result<Option<(Offset, FoundEvent)>, OperationError> {
        let (group, position) = (self.group(), Position::new(at.index, at.op));
        let epoch = group.epoch();
        let mut found = None;
        if group.with_state(|state| state.has_offset(at.epoch, at.index)) {
            if !group.history.reaches(at.index).await {
                return Err(OperationError::Unavailable);
            }
            let query = FindEvent {
                namespace: Arc::clone(&self.namespace),
                position,
            };
            (_, found) = self.query(query).await?;
        }
        self.check_current(epoch)?;
        Ok(found.map(|event| (group.replica.event_offset(epoch, position), event)))
    }

    /// Reads an event, unless it is deleted or no longer retained.
    pub(crate) async fn read_event(
        &self,
        at: Offset,
    ) -> Result<Option<(Offset, Event)>, OperationError> {
        let epoch = self.group().epoch();
        let found = self.find_event(at).await?;
        let Some((offset, _)) = found.filter(|(_, event)| !event.is_deleted) else {
            return Ok(None);
        };
        let work = self.admission().history.enter(&self.namespace, READ_UNITS);
        let work = work.await.ok_or(OperationError::Overloaded)?;
        let positions = [Position::new(at.index, at.op)];
        let history = &self.group().history;
        let events = history.page(&self.namespace, &positions, Wait::Limited);
        let event = events.await?.pop().ok_or(OperationError::Unavailable)?;
        self.take_turn_later(entry_bytes(&event) / limits::PAGE_UNIT_BYTES, Some(work));
        self.check_current(epoch)?;
        Ok(Some((offset, event)))
    }

    /// Rejects a read that may be outdated: the namespace is moving, the node has no lease, or the
    /// log has been rolled back since the read began.
    fn check_current(&self, epoch: u64) -> Result<(), OperationError> {
        match self.check_readable().is_ok() && self.is_available() && self.group().epoch() == epoch
        {
            true => Ok(()),
            false => Err(OperationError::Unavailable),
        }
    }
}
