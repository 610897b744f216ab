//! Sends events between the backends of a namespace. They are not logged, and are ordered per
//! sender.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use prost::Message as _;
use roomcast_platform::memory::{Pool, Reservation};
use roomcast_proto::api::operation::Tell;
use roomcast_proto::api::{
    BackendEvent, EmitWithAckResponse, PublishResponse, done, emit_with_ack_response::Answer,
    from_backend, result, to_backend,
};
use roomcast_types::limits;
use tokio::time::timeout;

use super::call::call_reserved;
use super::executor::Executor;
use super::hub::Hub;
use super::registry::Backend;
use crate::api::messages;
use crate::socketio::{Io, Refusal};

/// Sends an event to the namespace's other backends. The future completes when all have replied or
/// the timeout expires. Nothing is sent before its first poll.
///
/// This function waits for memory, which pauses the sender's stream.
pub(super) async fn send(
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
    let (bytes, copies) = (event.encoded_len(), others.len());
    let mut memory = reserve_copies(&hub.event_copies, io.namespace(), bytes, copies).await;
    let replies = others.into_iter().map(|binding| {
        let response = send_to_one(
            Arc::clone(hub),
            io.clone(),
            binding.backend.clone(),
            event.clone(),
            memory.pop(),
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

/// Waits for the memory of all copies at once. Each copy releases its own part.
async fn reserve_copies(
    pool: &Arc<Pool>,
    owner: &str,
    bytes: usize,
    copies: usize,
) -> Vec<Reservation> {
    if bytes * copies <= limits::UPLOAD_ALLOWANCE_BYTES {
        return Vec::new();
    }
    let _all = pool.reserve(owner, bytes * copies).await;
    (0..copies).map(|_| pool.charge(owner, bytes)).collect()
}

/// Sends the event to one backend and returns its acknowledgement.
fn send_to_one(
    hub: Arc<Hub>,
    io: Io,
    backend: Arc<Backend>,
    event: BackendEvent,
    memory: Option<Reservation>,
) -> BoxFuture<'static, Option<done::Answer>> {
    Box::pin(async move {
        let executor = Executor::for_server(&hub, io, &backend);
        let wants_answer = event.wants_answer;
        let event = to_backend::Message::BackendEvent(event);
        match call_reserved(&hub, &backend, event, &executor, memory).await {
            Ok((from_backend::Message::Done(done), _)) => match done.outcome {
                Some(done::Outcome::Answer(response)) => Some(response),
                _ => (!wants_answer).then(done::Answer::default),
            },
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_event_waits_for_memory_but_not_for_the_slowest_backend() {
        let pool = Pool::new("requests", 1_500_000);
        let mut first = reserve_copies(&pool, "/", 100_000, 8).await;
        let mut second = reserve_copies(&pool, "/", 100_000, 8).boxed();
        assert!(futures_util::poll!(&mut second).is_pending());
        first.truncate(1);
        assert_eq!(second.now_or_never().unwrap().len(), 8);
    }
}
