//! Deletes an event.

use roomcast_proto::api::{DeleteEventRequest, DeleteEventResponse};
use roomcast_state::Feature;

use super::{Operations, check_feature};
use crate::api::messages;
use crate::socketio::Refusal;
use crate::socketio::rooms::boundary;

impl Operations {
    /// Removes an event from history and replay. Fails with `not_found` if it is not retained.
    pub(crate) async fn delete_event(
        &self,
        request: DeleteEventRequest,
    ) -> Result<DeleteEventResponse, Refusal> {
        let io = self.io(request.namespace)?;
        let offset = messages::resume_offset("offset", &request.offset)?;
        check_feature(&io, Feature::UntrustedUsers)?;
        if boundary::preceding(offset).is_some() {
            return Err(messages::not_found("this offset names no stored event"));
        }
        match io.delete_event(offset.event()).await {
            Ok(true) => Ok(DeleteEventResponse {}),
            Ok(false) => Err(messages::not_found(
                "the namespace retains no event at this offset",
            )),
            Err(error) => Err(io.refusal(error)),
        }
    }
}
