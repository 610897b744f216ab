//! The acknowledgement of an event from a client.

use std::sync::Arc;

use bytes::Bytes;
use roomcast_cluster::LocalSocket;
use roomcast_engine::Frames;
use roomcast_platform::denials::{self, DenialKind};
use roomcast_types::ids::Position;
use serde::Serialize;

use super::event_context::{self, EventContext};
use crate::socketio::Answer;
use crate::socketio::arguments;
use crate::socketio::refusal::Refusal;

/// Sends the acknowledgement of one event, at most once.
///
/// If the handler panics, dropping the `Ack` replies with the error code `internal`. In any other
/// case dropping it sends nothing, and the client waits until its timeout.
#[derive(Debug)]
pub struct Ack {
    socket: Arc<LocalSocket>,
    id: u64,
    answered: bool,
}

impl Ack {
    pub(crate) fn new(socket: Arc<LocalSocket>, id: u64) -> Self {
        socket.ack_opened();
        Self {
            socket,
            id,
            answered: false,
        }
    }

    /// Returns the client's ID for the acknowledgement.
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Sends the acknowledgement. A tuple becomes several arguments of the client's callback, and
    /// any other value becomes one.
    ///
    /// The acknowledgement is sent after all operations issued earlier on this socket have been
    /// applied (docs/internals/design.md, "Acknowledgements").
    pub fn send<A: Serialize>(self, args: A) {
        match arguments::answer(&args) {
            Ok(Answer { data, attachments }) => self.send_raw(&data, attachments),
            Err(error) => {
                tracing::error!(%error, "cannot serialize an acknowledgement as JSON");
                self.refuse(&Refusal::internal());
            }
        }
    }

    /// Like [`Ack::send`], but takes a JSON array and the binary attachments for its placeholders.
    pub fn send_raw(mut self, args: &[u8], attachments: Vec<Bytes>) {
        self.send_args(args, &attachments);
    }

    /// Replies with an error, and counts the error in the metrics.
    pub fn refuse(self, refusal: &Refusal) {
        let answer = event_context::run_with(Some(self.context()), || refusal.to_answer());
        let Answer { data, attachments } = answer;
        self.send_raw(&data, attachments);
    }

    /// Records an error that the application has formatted itself in the list of denials.
    pub(crate) fn note_refusal(&self, code: &str, message: &str) {
        denials::record(DenialKind::Event, (&self.context()).into(), code, message);
    }

    /// Returns the sender of the event. The task-local may be unset, because a handler may
    /// acknowledge from a task of its own.
    fn context(&self) -> EventContext {
        event_context::current().unwrap_or_else(|| EventContext::new(&self.socket, ""))
    }

    /// Acknowledges at a log position: after the events before it, and before the events after it.
    pub(crate) fn send_at(mut self, position: Position, args: &[u8]) {
        let frames = self.frames(args, &[]);
        self.answered = true;
        self.socket.ack_at(position, frames);
    }

    /// Acknowledges immediately, without waiting for pending operations.
    pub(crate) fn send_now(mut self, args: &[u8]) {
        let frames = self.frames(args, &[]);
        self.answered = true;
        self.socket.send_now(&frames);
    }

    fn send_args(&mut self, args: &[u8], attachments: &[Bytes]) {
        let frames = self.frames(args, attachments);
        self.answered = true;
        self.socket.ack_after_operations(frames);
    }

    fn frames(&self, args: &[u8], attachments: &[Bytes]) -> Arc<Frames> {
        let parser = self.socket.parser;
        Frames::of(parser.ack(&self.socket.namespace, self.id, args, attachments))
    }
}

impl Drop for Ack {
    fn drop(&mut self) {
        if !self.answered && std::thread::panicking() {
            let Answer { data, attachments } = Refusal::internal().to_answer();
            self.send_args(&data, &attachments);
        }
        self.socket.ack_closed();
    }
}
