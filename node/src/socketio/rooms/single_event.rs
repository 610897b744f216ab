//! Reads one event by its offset, whatever its rooms are.

use std::sync::Arc;

use roomcast_cluster::Wait;
use roomcast_proto::offset::Offset;
use roomcast_state::queries::{FindEvent, FoundEvent};
use roomcast_state::{Event, Numbering};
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
        let group = self.group();
        let position = group.position_of(at).await?;
        let (numbering, mut found) = (group.numbering(), None);
        if let Some(position) = position {
            let query = FindEvent {
                namespace: Arc::clone(&self.namespace),
                position,
            };
            let offset = group.replica.event_offset(&numbering, position);
            found = self.query(query).await?.1.map(|event| (offset, event));
        }
        self.check_current(&numbering)?;
        Ok(found)
    }

    /// Reads an event, unless it is deleted or no longer retained.
    pub(crate) async fn read_event(
        &self,
        at: Offset,
    ) -> Result<Option<(Offset, Event)>, OperationError> {
        let numbering = self.group().numbering();
        let found = self.find_event(at).await?;
        let Some((offset, _)) = found.filter(|(_, event)| !event.is_deleted) else {
            return Ok(None);
        };
        let work = self.admission().history.enter(&self.namespace, READ_UNITS);
        let work = work.await.ok_or(OperationError::Overloaded)?;
        let positions = [numbering.position(at).ok_or(OperationError::Unavailable)?];
        let history = &self.group().history;
        let events = history.page(&self.namespace, &positions, Wait::Limited);
        let event = events.await?.pop().ok_or(OperationError::Unavailable)?;
        self.take_turn_later(entry_bytes(&event) / limits::PAGE_UNIT_BYTES, Some(work));
        self.check_current(&numbering)?;
        Ok(Some((offset, event)))
    }

    /// Rejects a read that may be outdated: the namespace is moving, the node has no lease, or the
    /// log may have been rolled back since the read began.
    fn check_current(&self, read_with: &Numbering) -> Result<(), OperationError> {
        let is_same_log = self.group().numbering().log_id() == read_with.log_id();
        match self.check_readable().is_ok() && self.is_available() && is_same_log {
            true => Ok(()),
            false => Err(OperationError::Unavailable),
        }
    }
}
