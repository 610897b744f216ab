//! Deletes an event.

use roomcast_proto::api::{DeleteEventRequest, DeleteEventResponse};

use super::Operations;
use crate::api::messages;
use crate::socketio::Refusal;

impl Operations {
    /// Deletes an event and notifies its rooms. Fails with `not_found` if it is not retained.
    pub(crate) async fn delete_event(
        &self,
        request: DeleteEventRequest,
    ) -> Result<DeleteEventResponse, Refusal> {
        let io = self.io(request.namespace)?;
        let offset = messages::event_offset("offset", &request.offset)?;
        let deleted = io.delete_event(offset).await;
        deleted
            .map_err(|error| io.refusal(error))?
            .then_some(DeleteEventResponse {})
            .ok_or_else(messages::no_such_event)
    }
}
