//! What a client gets for its event: the backend's answer, at once or later, or why there is none.

use std::collections::VecDeque;

use parking_lot::Mutex;
use roomcast_proto::api::{self, done};
use roomcast_proto::offset::Offset;
use serde_json::json;
use tokio::task::AbortHandle;

use super::ask::{Rest, Unanswered};
use crate::api::messages::{self, Payload};
use crate::socketio::{Ack, Code, Refusal, Socket};
use roomcast_base::metrics;
use roomcast_core::limits;

/// The answers of one socket that are still to come, oldest first. They are given up with it.
#[derive(Debug, Default)]
pub(super) struct LateAnswers(Mutex<VecDeque<AbortHandle>>);

impl LateAnswers {
    /// Waits for an answer without holding up what comes behind its event.
    pub(super) fn wait_for(&self, rest: Rest, socket: Socket, ack: Ack, is_silent: bool) {
        let waiting = tokio::spawn(async move {
            match rest.answer().await {
                Ok(answer) => give(&socket, ack, answer).await,
                Err(_) if is_silent => drop(ack),
                Err(unanswered) => ack.refuse(&in_doubt(unanswered)),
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

impl Drop for LateAnswers {
    fn drop(&mut self) {
        for waiting in self.0.lock().drain(..) {
            waiting.abort();
        }
    }
}

/// Gives a client what the backend made of its event.
pub(super) fn answer(socket: &Socket, ack: Option<Ack>, outcome: Option<done::Outcome>) {
    let Some(ack) = ack else { return };
    match outcome {
        Some(done::Outcome::Answer(answer)) if answer.after.is_empty() => send(ack, answer),
        Some(done::Outcome::Answer(answer)) => {
            let socket = socket.clone();
            tokio::spawn(async move { give(&socket, ack, answer).await });
        }
        Some(done::Outcome::Error(error)) => refuse_in_its_words(ack, &error),
        // As if nobody had answered.
        _ => drop(ack),
    }
}

/// Sends an answer when its client has what comes before it.
async fn give(socket: &Socket, ack: Ack, answer: done::Answer) {
    match answer.after.parse::<Offset>() {
        Ok(after) => socket.has_passed(after).await,
        Err(_) if answer.after.is_empty() => {}
        Err(wrong) => tracing::warn!(%wrong, "the offset behind which a backend's answer comes"),
    }
    send(ack, answer);
}

fn send(ack: Ack, answer: done::Answer) {
    match messages::json("answer", answer.args, answer.attachments) {
        Ok(Payload { json, attachments }) => ack.send_raw(&json, attachments),
        Err(wrong) => {
            tracing::warn!(%wrong, "a backend's answer");
            ack.refuse(&Refusal::new(Code::Internal, "the handler failed"));
        }
    }
}

/// The code is the backend's own word: as few as it has.
fn refuse_in_its_words(ack: Ack, error: &api::Error) {
    metrics::refusals("backend").increment(1);
    ack.note_refusal(&error.code, &error.message);
    let error = json!({ "code": error.code, "message": error.message });
    ack.send(json!({ "ok": false, "error": error }));
}

pub(super) fn refuse(ack: Option<Ack>, refusal: &Refusal) {
    match ack {
        Some(ack) => ack.refuse(refusal),
        None => metrics::refusals(refusal.code.word()).increment(1),
    }
}

/// What a client is told whose event has no answer.
pub(super) fn in_doubt(unanswered: Unanswered) -> Refusal {
    match unanswered {
        Unanswered::NotWritten => Refusal::new(Code::Unavailable, "the backend has gone"),
        Unanswered::Lost => Refusal::new(
            Code::UnknownOutcome,
            "the backend has gone: perhaps handled",
        ),
        Unanswered::Overloaded => Refusal::new(Code::Overloaded, "the backend has too many calls"),
        Unanswered::TimedOut => Refusal::new(Code::Timeout, "no answer in time"),
    }
}
