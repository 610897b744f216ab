//! Converts the acknowledgements of an emit to protobuf.

use roomcast_cluster::CollectedAcks;
use roomcast_proto::api;

use super::event::text;
use crate::socketio::ServerAnswers;

/// Converts the acknowledgements of sockets.
pub(crate) fn answers(answers: CollectedAcks) -> api::EmitWithAckResponse {
    let given = answers.answers.into_iter();
    api::EmitWithAckResponse {
        answers: given
            .map(|(socket, ack)| api::emit_with_ack_response::Answer {
                socket: socket.to_string(),
                args: text(&ack.data),
                attachments: ack.attachments,
            })
            .collect(),
        missing: answers.missing.iter().map(ToString::to_string).collect(),
        omitted: answers.omitted.iter().map(ToString::to_string).collect(),
    }
}

/// Converts the acknowledgements of other nodes.
pub(crate) fn server_answers(answers: &ServerAnswers) -> api::ServerSideEmitResponse {
    let given = answers.answers.iter();
    api::ServerSideEmitResponse {
        answers: given
            .map(|(&node_id, data)| api::server_side_emit_response::Answer {
                node_id,
                args: text(data),
            })
            .collect(),
        missing: answers.missing.clone(),
    }
}
