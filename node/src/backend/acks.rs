//! Acknowledges a client's event with the backend's immediate or deferred reply, or with an error.

use std::collections::VecDeque;

use parking_lot::Mutex;
use roomcast_platform::metrics;
use roomcast_proto::api::{self, done};
use roomcast_proto::offset::Offset;
use roomcast_types::limits;
use serde_json::json;
use tokio::task::AbortHandle;

use super::call::{CallError, DeferredAck};
use crate::api::messages::{self, EventArguments};
use crate::socketio::{Ack, Code, Refusal, Socket, error_json};

/// The deferred acknowledgements of one socket, oldest first. Dropping this cancels them.
#[derive(Debug, Default)]
pub(super) struct DeferredAcks(Mutex<VecDeque<AbortHandle>>);

impl DeferredAcks {
    /// Waits for a deferred acknowledgement in a task, so that later events are not blocked.
    pub(super) fn wait_for(
        &self,
        deferred: DeferredAck,
        socket: Socket,
        ack: Ack,
        is_silent: bool,
    ) {
        let waiting = tokio::spawn(async move {
            match deferred.response().await {
                Ok(response) => send_in_order(&socket, ack, response).await,
                Err(_) if is_silent => drop(ack),
                Err(error) => ack.refuse(&call_refusal(error)),
            }
        });
        let mut open = self.0.lock();
        while open.front().is_some_and(AbortHandle::is_finished) {
            open.pop_front();
        }
        if open.len() >= limits::LATE_ANSWERS_MAX {
            open.retain(|waiting| !waiting.is_finished());
        }
        if open.len() >= limits::LATE_ANSWERS_MAX
            && let Some(oldest) = open.pop_front()
        {
            metrics::limits_reached("late_answers_per_socket").increment(1);
            oldest.abort();
        }
        open.push_back(waiting.abort_handle());
    }
}

impl Drop for DeferredAcks {
    fn drop(&mut self) {
        for waiting in self.0.lock().drain(..) {
            waiting.abort();
        }
    }
}

/// Acknowledges an event with the outcome that the backend returned.
pub(super) fn respond(socket: &Socket, ack: Option<Ack>, outcome: Option<done::Outcome>) {
    let Some(ack) = ack else { return };
    match outcome {
        Some(done::Outcome::Answer(response)) if response.after.is_empty() => send(ack, response),
        Some(done::Outcome::Answer(response)) => {
            let socket = socket.clone();
            tokio::spawn(async move { send_in_order(&socket, ack, response).await });
        }
        Some(done::Outcome::Error(error)) => reject_with_backend_error(ack, &error),
        // The client gets no acknowledgement.
        _ => drop(ack),
    }
}

/// Sends an acknowledgement after the client has received the events up to `answer.after`.
async fn send_in_order(socket: &Socket, ack: Ack, response: done::Answer) {
    match response.after.parse::<Offset>() {
        Ok(after) => socket.wait_for_fanout(after).await,
        Err(_) if response.after.is_empty() => {}
        Err(wrong) => tracing::warn!(%wrong,
            "a backend's acknowledgement has an invalid `after` offset"),
    }
    send(ack, response);
}

fn send(ack: Ack, response: done::Answer) {
    match messages::json("answer", response.args, response.attachments) {
        Ok(EventArguments { json, attachments }) => ack.send_raw(&json, attachments),
        Err(wrong) => {
            tracing::warn!(%wrong, "a backend's acknowledgement is invalid");
            ack.refuse(&Refusal::new(Code::Internal, "the handler failed"));
        }
    }
}

/// Rejects an event with the backend's own error code. The metric uses one label for all such
/// codes.
fn reject_with_backend_error(ack: Ack, error: &api::Error) {
    metrics::refusals("backend").increment(1);
    ack.note_refusal(&error.code, &error.message);
    let mut object = error_json(&error.code, &error.message);
    if let Some(ms) = error.retry_after_ms {
        object["retry_after_ms"] = ms.into();
    }
    if let Some(reason) = &error.reason {
        object["reason"] = reason.as_str().into();
    }
    ack.send(json!({ "ok": false, "error": object }));
}

pub(super) fn reject(ack: Option<Ack>, refusal: &Refusal) {
    match ack {
        Some(ack) => ack.refuse(refusal),
        None => metrics::refusals(refusal.code.word()).increment(1),
    }
}

/// Returns the error for an event whose call failed.
pub(super) fn call_refusal(error: CallError) -> Refusal {
    match error {
        CallError::NotWritten => Refusal::new(Code::Unavailable, "the backend disconnected"),
        CallError::Lost => Refusal::new(
            Code::UnknownOutcome,
            "the backend disconnected and may have handled the event",
        ),
        CallError::Overloaded => Refusal::new(Code::Overloaded, "the backend has too many calls"),
        CallError::TimedOut => Refusal::new(Code::Timeout, "the backend did not respond in time"),
    }
}
