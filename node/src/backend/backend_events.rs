//! Sends events between the backends of a namespace. They are not logged, and are ordered per
//! sender.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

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

use super::call::call_deferrable;
use super::executor::Executor;
use super::hub::Hub;
use super::registry::Backend;
use crate::api::messages;
use crate::socketio::{Io, OperationError, Refusal};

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
    messages::check_key(Some(&request.key))?;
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
    let memory = hub
        .event_copies
        .reserve(io.namespace(), bytes, copies)
        .await;
    let mut memory = memory.ok_or(OperationError::Overloaded)?;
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

/// The memory of events that wait for their recipients.
#[derive(Debug)]
pub(super) struct Copies {
    pool: Arc<Pool>,
    /// Whether the last wait was in vain. Further events then do not wait.
    is_stalled: AtomicBool,
}

impl Copies {
    /// The paused stream may carry the replies that would free the memory.
    const WAIT_MAX: Duration = Duration::from_millis(500);

    pub(super) fn new(pool: Arc<Pool>) -> Self {
        let is_stalled = AtomicBool::new(false);
        Self { pool, is_stalled }
    }

    /// Waits for the memory of all copies at once. Each copy releases its own part.
    async fn reserve(&self, owner: &str, bytes: usize, count: usize) -> Option<Vec<Reservation>> {
        let (pool, total) = (&self.pool, bytes * count);
        if total <= limits::UPLOAD_ALLOWANCE_BYTES {
            return Some(Vec::new());
        }
        let all = match self.is_stalled.load(Relaxed) {
            true => pool.try_reserve(owner, total),
            false => timeout(Self::WAIT_MAX, pool.reserve(owner, total))
                .await
                .ok(),
        };
        self.is_stalled.store(all.is_none(), Relaxed);
        all.map(|_all| (0..count).map(|_| pool.charge(owner, bytes)).collect())
    }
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
        match call_deferrable(&hub, &backend, event, &executor, memory).await {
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
    use roomcast_platform::limiter::table;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_event_waits_briefly_for_memory_but_not_for_the_slowest_backend() {
        let copies = Copies::new(Pool::new(&table::REQUESTS, 1_500_000));
        let reserve = || copies.reserve("/", 100_000, 8).boxed();
        let (mut first, mut second) = (reserve().await.unwrap(), reserve());
        assert!(futures_util::poll!(&mut second).is_pending());
        first.truncate(1);
        let second = second.now_or_never().flatten().unwrap();
        assert!(reserve().await.is_none());
        assert!(reserve().now_or_never().unwrap().is_none());
        drop(second);
        assert_eq!(reserve().await.unwrap().len(), 8);
    }
}
