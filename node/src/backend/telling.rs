//! Sends events between the backends of a namespace. They are not logged, and are ordered per
//! sender.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use roomcast_proto::api::operation::Tell;
use roomcast_proto::api::{
    BackendEvent, EmitWithAckResponse, PublishResponse, done, emit_with_ack_response::Answer,
    from_backend, result, to_backend,
};
use tokio::time::timeout;

use super::ask::ask;
use super::executor::Operator;
use super::hub::Hub;
use super::registry::Backend;
use crate::api::messages;
use crate::socketio::{Io, Refusal};

/// Sends an event to the namespace's other backends. The future completes when all have replied or
/// the timeout expires. Nothing is sent before its first poll.
pub(super) fn tell(
    hub: &Arc<Hub>,
    io: &Io,
    teller: &Arc<Backend>,
    tell: Tell,
) -> Result<BoxFuture<'static, result::Outcome>, Refusal> {
    messages::payload(tell.event.clone())?;
    let deadline = messages::timeout(tell.timeout_ms)?;
    let event = BackendEvent {
        namespace: io.namespace().to_owned(),
        from: teller.id.clone(),
        event: tell.event,
        wants_answer: tell.with_ack,
    };
    let others = hub.registry.serving(io.namespace()).into_iter();
    let others = others.filter(|tie| tie.registered().hears && tie.backend.id != teller.id);
    let told = others.map(|tie| {
        let answer = one(
            Arc::clone(hub),
            io.clone(),
            tie.backend.clone(),
            event.clone(),
        );
        async move { (tie.backend.id.clone(), timeout(deadline, answer).await) }
    });
    let told = join_all(told);
    Ok(async move {
        let told = told.await;
        if !event.wants_answer {
            return result::Outcome::Done(PublishResponse::default());
        }
        let mut response = EmitWithAckResponse::default();
        for (backend, answered) in told {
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
fn one(
    hub: Arc<Hub>,
    io: Io,
    backend: Arc<Backend>,
    event: BackendEvent,
) -> BoxFuture<'static, Option<done::Answer>> {
    Box::pin(async move {
        let operator = Operator::of_server(&hub, io, &backend);
        let event = to_backend::Message::BackendEvent(event);
        match ask(&hub, &backend, event, &operator).await {
            Ok(from_backend::Message::Done(done)) => match done.outcome {
                Some(done::Outcome::Answer(answer)) => Some(answer),
                _ => None,
            },
            _ => None,
        }
    })
}
