//! The traits that let functions and closures serve as handlers.

use std::future::{Future, IntoFuture};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use roomcast_proto::offset::Offset;
use roomcast_proto::socketio::args;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::call::{Call, Outcome};
use crate::socketio::Answer;
use crate::socketio::arguments::{self, ArgumentError};
use crate::socketio::handler::{Event, ExpiredSession};
use crate::socketio::io::Io;
use crate::socketio::refusal::Refusal;
use crate::socketio::socket::Socket;
use crate::socketio::socket::ack::Ack;

/// A function that handles an event. It is async or returns an [`Operation`](crate::Operation).
///
/// These signatures are accepted, where `A` implements [`FromEvent`] and `R` implements
/// [`IntoOutcome`]:
///
/// - `async fn(Socket) -> R`
/// - `async fn(Socket, A) -> R`
/// - `async fn(Socket, A, Option<Ack>)`, which sends the acknowledgement itself, at any time
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a valid event handler",
    label = "expected `async fn(Socket, A) -> R`, or one of its shorter or longer forms",
    note = "annotate its arguments: `|socket: Socket, (a, b): (String, u8)| async move {{}}`",
    note = "arguments must be owned (`String`, not `&str`), or be an `Event`",
    note = "the handler must be async or return an `Operation`",
    note = "return `()`, a `Reply<T>`, or a `Result` of one whose error converts to `Refusal`",
    note = "a handler with `Option<Ack>` as its third argument must return `()`"
)]
pub trait EventHandler<Form>: Send + Sync + 'static {
    /// Calls the handler.
    fn call(&self, call: Call) -> BoxFuture<'static, Outcome>;
}

impl<F, R, Out> EventHandler<(Socket,)> for F
where
    F: Fn(Socket) -> R + Send + Sync + 'static,
    R: IntoFuture<Output = Out>,
    R::IntoFuture: Send + 'static,
    Out: IntoOutcome + 'static,
{
    fn call(&self, call: Call) -> BoxFuture<'static, Outcome> {
        outcome(self(call.socket))
    }
}

impl<F, A, R, Out> EventHandler<(Socket, A)> for F
where
    F: Fn(Socket, A) -> R + Send + Sync + 'static,
    A: FromEvent,
    R: IntoFuture<Output = Out>,
    R::IntoFuture: Send + 'static,
    Out: IntoOutcome + 'static,
{
    fn call(&self, call: Call) -> BoxFuture<'static, Outcome> {
        match A::from_event(call.event) {
            Ok(args) => outcome(self(call.socket, args)),
            Err(error) => invalid_arguments(&error),
        }
    }
}

impl<F, A, R> EventHandler<(Socket, A, Option<Ack>)> for F
where
    F: Fn(Socket, A, Option<Ack>) -> R + Send + Sync + 'static,
    A: FromEvent,
    R: Future<Output = ()> + Send + 'static,
{
    fn call(&self, call: Call) -> BoxFuture<'static, Outcome> {
        // Take the `Ack` only if the handler runs. Otherwise it must carry the error.
        match A::from_event(call.event.clone()) {
            Ok(args) => {
                let ack = call.take_ack();
                self(call.socket, args, ack).map(|()| Ok(None)).boxed()
            }
            Err(error) => invalid_arguments(&error),
        }
    }
}

/// Converts the future or operation that a handler returned to an outcome.
fn outcome<R>(running: R) -> BoxFuture<'static, Outcome>
where
    R: IntoFuture,
    R::IntoFuture: Send + 'static,
    R::Output: IntoOutcome + 'static,
{
    let running = running.into_future();
    running.map(IntoOutcome::into_outcome).boxed()
}

fn invalid_arguments(error: &ArgumentError) -> BoxFuture<'static, Outcome> {
    let refusal = Refusal::invalid(error.to_string());
    std::future::ready(Err(refusal)).boxed()
}

/// A function that handles an event from another node: `async fn(Io, A) -> R`, with `A` and `R` as
/// for [`EventHandler`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a valid handler for server-side events",
    note = "expected `|io: Io, (a, b): (String, u8)| async move {{}}`"
)]
pub trait ServerHandler<Form>: Send + Sync + 'static {
    /// Calls the handler.
    fn call(&self, io: Io, event: Event) -> BoxFuture<'static, Outcome>;
}

impl<F, A, R, Out> ServerHandler<(Io, A)> for F
where
    F: Fn(Io, A) -> R + Send + Sync + 'static,
    A: FromEvent,
    R: IntoFuture<Output = Out>,
    R::IntoFuture: Send + 'static,
    Out: IntoOutcome + 'static,
{
    fn call(&self, io: Io, event: Event) -> BoxFuture<'static, Outcome> {
        match A::from_event(event) {
            Ok(args) => outcome(self(io, args)),
            Err(error) => invalid_arguments(&error),
        }
    }
}

/// A type that a handler can take as an event's arguments: any deserializable type, or the raw
/// [`Event`].
///
/// A tuple reads several arguments, `()` reads none, and any other type reads the first. Trailing
/// `Option` arguments may be missing. Extra arguments are ignored.
pub trait FromEvent: Sized + Send + 'static {
    /// Converts the event.
    ///
    /// # Errors
    /// If the arguments do not match. The message is sent to the client.
    fn from_event(event: Event) -> Result<Self, ArgumentError>;
}

impl<T: DeserializeOwned + Send + 'static> FromEvent for T {
    fn from_event(event: Event) -> Result<Self, ArgumentError> {
        event.read()
    }
}

impl FromEvent for Event {
    fn from_event(event: Event) -> Result<Self, ArgumentError> {
        Ok(event)
    }
}

/// A type that a handler can return. It becomes the acknowledgement, if the client requested one.
///
/// Returning `()` sends an acknowledgement without arguments when the handler finishes.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a valid return type for a handler",
    note = "return `()`, `Reply(value)`, or a `Result` of one of them whose error is a `Refusal`"
)]
pub trait IntoOutcome {
    /// Converts the return value.
    ///
    /// # Errors
    /// The error to send to the client.
    fn into_outcome(self) -> Outcome;
}

/// A handler's return value that is sent as the acknowledgement. A tuple becomes several arguments
/// of the client's callback, and any other value becomes one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reply<T>(pub T);

impl IntoOutcome for () {
    fn into_outcome(self) -> Outcome {
        Reply(()).into_outcome()
    }
}

impl<T: Serialize> IntoOutcome for Reply<T> {
    fn into_outcome(self) -> Outcome {
        match arguments::answer(&self.0) {
            Ok(answer) => Ok(Some(answer)),
            Err(error) => {
                tracing::error!(%error, "cannot serialize a handler's reply as JSON");
                Err(Refusal::internal())
            }
        }
    }
}

/// Acknowledges with the event's own arguments and attachments.
impl IntoOutcome for Event {
    fn into_outcome(self) -> Outcome {
        Ok(Some(Answer {
            data: args::join(&self.args),
            attachments: self.attachments,
        }))
    }
}

/// Acknowledges with the offset as a string.
impl IntoOutcome for Offset {
    fn into_outcome(self) -> Outcome {
        Reply(self.to_string()).into_outcome()
    }
}

impl<T: IntoOutcome, E: Into<Refusal>> IntoOutcome for Result<T, E> {
    fn into_outcome(self) -> Outcome {
        self.map_err(Into::into)?.into_outcome()
    }
}

/// A function that runs when a socket connects or [recovers](Socket::recovered): `async fn(Socket)
/// -> R`, with `R` as for [`EventHandler`]. An error disconnects the socket. The client
/// reconnects after `overloaded`, `unavailable`, `unknown_outcome`, `timeout` and `internal`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a valid connect handler",
    note = "expected `|socket: Socket| async move {{}}` that returns `()` or `Result<(), E>`"
)]
pub trait ConnectHandler: Send + Sync + 'static {
    /// Calls the handler.
    fn call(&self, socket: Socket) -> BoxFuture<'static, Outcome>;
}

impl<F, R, Out> ConnectHandler for F
where
    F: Fn(Socket) -> R + Send + Sync + 'static,
    R: IntoFuture<Output = Out>,
    R::IntoFuture: Send + 'static,
    Out: IntoOutcome + 'static,
{
    fn call(&self, socket: Socket) -> BoxFuture<'static, Outcome> {
        outcome(self(socket))
    }
}

/// A function that runs when a socket disconnects: `async fn(Socket, String)`. The string is one of
/// Socket.IO's disconnect reasons.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a valid disconnect handler",
    note = "expected `|socket: Socket, reason: String| async move {{}}`"
)]
pub trait DisconnectHandler: Send + Sync + 'static {
    /// Calls the handler.
    fn call(&self, socket: Socket, reason: String) -> BoxFuture<'static, ()>;
}

impl<F, R> DisconnectHandler for F
where
    F: Fn(Socket, String) -> R + Send + Sync + 'static,
    R: Future<Output = ()> + Send + 'static,
{
    fn call(&self, socket: Socket, reason: String) -> BoxFuture<'static, ()> {
        self(socket, reason).boxed()
    }
}

/// A function that runs when a disconnected session expires: `async fn(Io, ExpiredSession)`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a valid expiry handler",
    note = "expected `|io: Io, session: ExpiredSession| async move {{}}`"
)]
pub trait ExpireHandler: Send + Sync + 'static {
    /// Calls the handler.
    fn call(&self, io: Io, session: ExpiredSession) -> BoxFuture<'static, ()>;
}

impl<F, R> ExpireHandler for F
where
    F: Fn(Io, ExpiredSession) -> R + Send + Sync + 'static,
    R: Future<Output = ()> + Send + 'static,
{
    fn call(&self, io: Io, session: ExpiredSession) -> BoxFuture<'static, ()> {
        self(io, session).boxed()
    }
}
