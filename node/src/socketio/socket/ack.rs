//! The acknowledgement of an event from a client.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf, Bytes};
use roomcast_cluster::LocalSocket;
use roomcast_engine::Frames;
use roomcast_engine::frames::SharedPayload;
use roomcast_platform::denials::{self, DenialKind};
use roomcast_proto::socketio::{Parser, encode};
use roomcast_types::ids::Position;
use roomcast_types::limits;
use serde::Serialize;
use tokio::time::timeout;

use super::event_context::{self, EventContext};
use crate::socketio::arguments;
use crate::socketio::refusal::Refusal;
use crate::socketio::{Answer, OperationError};

/// How long a page waits for memory. The node closes the connections of stalled readers meanwhile.
const PAGE_WAIT_MAX: Duration = limits::STALL_DEADLINE.saturating_mul(2);

/// The arguments of many acknowledgements, whose frames share them if they are large.
#[derive(Debug)]
pub(crate) struct SharedArguments {
    /// A JSON array.
    pub(crate) json: String,
    payload: OnceLock<Arc<SharedPayload>>,
}

impl SharedArguments {
    pub(crate) fn new(json: String) -> Arc<Self> {
        let payload = OnceLock::new();
        Arc::new(Self { json, payload })
    }

    fn payload(&self) -> &Arc<SharedPayload> {
        self.payload.get_or_init(|| {
            let mut messages = Parser::Json.ack("/", 0, self.json.as_bytes(), &[]);
            messages.text.advance(encode::ack("/", 0, b"", 0).len());
            SharedPayload::new(messages)
        })
    }
}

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

    /// Sends the page that `read` returns, as arguments and attachments. A large page that does not
    /// fit into the pool `deliveries` is dropped, and is read again after its memory is granted.
    /// Returns false if an error was sent instead.
    pub(crate) async fn send_page<F>(mut self, read: impl Fn() -> F) -> bool
    where
        F: Future<Output = Result<(String, Vec<Bytes>), Refusal>>,
    {
        let mut grant = None;
        let refusal = loop {
            let frames = match read().await {
                Ok((args, attachments)) => self.frames(args.as_bytes(), &attachments),
                Err(refusal) => break refusal,
            };
            let account = self.socket.session.account();
            if account.try_charge(&frames, grant) {
                self.answered = true;
                self.socket.ack_after_operations(frames);
                return true;
            }
            let (owner, bytes) = (account.owner(), frames.len());
            drop(frames);
            let reserved = account.memory().deliveries.reserve(&owner, bytes);
            grant = timeout(PAGE_WAIT_MAX, reserved).await.ok();
            if grant.is_none() {
                break OperationError::Overloaded.into();
            }
        };
        self.refuse(&refusal);
        false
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

    /// Like [`Self::send_now`], for arguments that many clients get.
    pub(crate) fn send_shared(mut self, args: &SharedArguments) {
        let frames = match self.socket.parser {
            Parser::Json if args.json.len() > limits::QUEUE_ALLOWANCE_BYTES => {
                let head = encode::ack(&self.socket.namespace, self.id, b"", 0);
                Frames::around(&head, args.payload(), b"")
            }
            _ => self.frames(args.json.as_bytes(), &[]),
        };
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
