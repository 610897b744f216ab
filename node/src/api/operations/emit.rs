//! Emits that can be acknowledged: by sockets, or by the application on other nodes.

use roomcast_cluster::DecidedBy;
use roomcast_proto::api::{
    EmitWithAckRequest, EmitWithAckResponse, ServerSideEmitRequest, ServerSideEmitResponse,
};
use roomcast_types::limits;

use super::{Operations, to_refusal};
use crate::api::messages;
use crate::socketio::{Code, Refusal};

/// The reason why the state machine rejects an emit that passed validation here.
const INVALID: &str = "the cluster has reached its limit of namespaces";

impl Operations {
    /// Emits an event to the target's connected sockets and waits for their acknowledgements.
    pub(crate) async fn emit_with_ack(
        &self,
        request: EmitWithAckRequest,
    ) -> Result<EmitWithAckResponse, Refusal> {
        let io = self.io(request.namespace)?;
        let target = messages::target(request.target)?;
        io.check_target(&target)?;
        let timeout = messages::timeout(request.timeout_ms)?;
        let event = messages::payload(request.event)?;
        let broadcast = io.publish(target).timeout(timeout);
        let acks = broadcast.collect_acks(event.json, event.attachments);
        match acks.await {
            Ok(answers) => Ok(messages::answers(answers.with_away_missing())),
            Err((_, DecidedBy::Fence(fence))) => Err(Refusal::fenced(fence)),
            Err((error, _)) => Err(to_refusal(&io, error, INVALID)),
        }
    }

    /// Sends an event to the application on the other nodes.
    pub(crate) async fn server_side_emit(
        &self,
        request: ServerSideEmitRequest,
    ) -> Result<ServerSideEmitResponse, Refusal> {
        let io = self.io(request.namespace)?;
        io.check_writable()?;
        let timeout = messages::timeout(request.timeout_ms)?;
        let event = messages::payload(request.event)?;
        if !event.attachments.is_empty() {
            return Err(Refusal::invalid(
                "a server-side event cannot have attachments",
            ));
        }
        if event.json.len() > limits::SERVER_EVENT_BYTES_MAX {
            let max = limits::SERVER_EVENT_BYTES_MAX;
            let message = format!("a server-side event must have at most {max} bytes");
            return Err(Refusal::new(Code::TooLarge, message));
        }
        if !request.with_ack {
            io.server_side_emit_raw(event.json)?;
            return Ok(ServerSideEmitResponse::default());
        }
        let answers = io.server_side_emit_with_ack_raw(event.json, timeout);
        Ok(messages::server_answers(&answers.await?))
    }
}
