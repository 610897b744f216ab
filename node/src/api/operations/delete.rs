//! Deletes an event.

use roomcast_proto::api::{DeleteEventRequest, DeleteEventResponse};
use roomcast_state::Feature;

use super::{Operations, check_feature};
use crate::api::messages;
use crate::socketio::Refusal;

impl Operations {
    /// Removes an event from history and replay. Fails with `not_found` if it is not retained.
    pub(crate) async fn delete_event(
        &self,
        request: DeleteEventRequest,
    ) -> Result<DeleteEventResponse, Refusal> {
        let io = self.io(request.namespace)?;
        let offset = messages::event_offset("offset", &request.offset)?;
        check_feature(&io, Feature::Moderation)?;
        let is_deleted = io.delete_with_notice(offset).await?;
        is_deleted
            .then_some(DeleteEventResponse {})
            .ok_or_else(messages::no_such_event)
    }
}
