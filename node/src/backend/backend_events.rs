//! Sends events between the backends of a namespace. They are not logged, and are ordered per
//! sender.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use prost::Message as _;
use roomcast_proto::api::operation::Tell;
use roomcast_proto::api::{
    BackendEvent, EmitWithAckResponse, PublishResponse, done, emit_with_ack_response::Answer,
    from_backend, result, to_backend,
};
use tokio::time::timeout;

use super::budget::reserve_calls;
use super::call::call_backend;
use super::executor::Executor;
use super::hub::Hub;
use super::registry::Backend;
use crate::api::messages;
use crate::socketio::{Code, Io, Refusal};

/// Sends an event to the namespace's other backends. The future completes when all have replied or
/// the timeout expires. Nothing is sent before its first poll.
pub(super) fn send(
    hub: &Arc<Hub>,
    io: &Io,
    sender: &Arc<Backend>,
    request: Tell,
) -> Result<BoxFuture<'static, result::Outcome>, Refusal> {
    messages::payload(request.event.clone())?;
    let deadline = messages::timeout(request.timeout_ms)?;
    let event = BackendEvent {
        namespace: io.namespace().to_owned(),
        from: sender.id.clone(),
        event: request.event,
        wants_answer: request.with_ack,
        key: request.key,
    };
    // The sender of an event with a key repeats it while a backend is missing.
    let is_repeated = !event.key.is_empty();
    let mut response = EmitWithAckResponse::default();
    if is_repeated {
        response.missing = hub.registry.returning(io.namespace());
    }
    let mut others = hub.registry.serving(io.namespace());
    others.retain(|binding| binding.registered().hears && binding.backend.id != sender.id);
    let bytes = event.encoded_len() * others.len();
    let full = |_| Refusal::new(Code::Overloaded, "too many events are waiting for backends");
    let memory = reserve_calls(&hub.cluster.memory().requests, bytes).map_err(full)?;
    let replies = others.into_iter().map(|binding| {
        let response = send_to_one(
            Arc::clone(hub),
            io.clone(),
            binding.backend.clone(),
            event.clone(),
        );
        async move {
            (
                binding.backend.id.clone(),
                timeout(deadline, response).await,
            )
        }
    });
    let replies = join_all(replies);
    Ok(async move {
        let replies = replies.await;
        drop(memory);
        if !event.wants_answer && !is_repeated {
            return result::Outcome::Done(PublishResponse::default());
        }
        for (backend, answered) in replies {
            match answered {
                Ok(Some(done::Answer {
                    args, attachments, ..
                })) => response.answers.push(Answer {
                    socket: backend,
                    args,
                    attachments,
                }),
                _ => response.missing.push(backend),
            }
        }
        result::Outcome::Answers(response)
    }
    .boxed())
}

/// Sends the event to one backend and returns its acknowledgement.
fn send_to_one(
    hub: Arc<Hub>,
    io: Io,
    backend: Arc<Backend>,
    event: BackendEvent,
) -> BoxFuture<'static, Option<done::Answer>> {
    Box::pin(async move {
        let executor = Executor::for_server(&hub, io, &backend);
        let wants_answer = event.wants_answer;
        let event = to_backend::Message::BackendEvent(event);
        match call_backend(&hub, &backend, event, &executor).await {
            Ok(from_backend::Message::Done(done)) => match done.outcome {
                Some(done::Outcome::Answer(response)) => Some(response),
                _ => (!wants_answer).then(done::Answer::default),
            },
            _ => None,
        }
    })
}
