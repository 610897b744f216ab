//! The `join` and `leave` events.

use std::sync::Arc;

use serde_json::Value;
use tokio::sync::oneshot;

use super::authorizer::Authorizer;
use super::reply::{Code, Refusal, error_ack, ok_offset, reply};
use super::{Pubsub, checks, request, with};
use crate::auth::policy::Grants;
use crate::socketio::{Ack, AckTiming, Event, Operation, Socket};

impl Pubsub {
    pub(super) async fn join(&self, socket: &Socket, event: &Event, ack: Option<Ack>) {
        let grants = self.grants(socket);
        let token = grants.as_ref().and_then(|_| room_token(event));
        let operation = match authorize(grants.as_deref(), socket, event, token.as_ref()).await {
            Ok(operation) => operation,
            Err(refusal) => return reply(ack, Err(refusal)),
        };
        let completed = in_order(operation, socket, ack);
        let (Some(authorizer), Some(grants)) = (&self.authorizer, grants) else {
            return;
        };
        if token.is_some() {
            // The client's next request may need the grant.
            completed.await.ok();
        }
        // A policy change between the check and the submission has not seen this join.
        let is_current = self
            .grants(socket)
            .is_some_and(|now| Arc::ptr_eq(&now, &grants));
        if token.is_some() || !is_current {
            authorizer.sync_rooms(socket);
        }
    }
}

pub(super) fn leave(grants: Option<&Grants>, socket: &Socket, event: &Event, ack: Option<Ack>) {
    let room = request::room(socket, event);
    let room = room.and_then(|room| checks::check_leave(grants, &room).map(|()| room));
    with(room, ack, |room, ack| {
        drop(in_order(socket.leave(room), socket, ack))
    });
}

/// Returns the option `token`. Released clients may send any second argument.
fn room_token(event: &Event) -> Option<Value> {
    let mut options: Value = request::argument(event, 1, "the options").ok()??;
    Some(options.get_mut("token")?.take()).filter(|token| !token.is_null())
}

async fn authorize(
    grants: Option<&Grants>,
    socket: &Socket,
    event: &Event,
    token: Option<&Value>,
) -> Result<Operation, Refusal> {
    let room = request::room(socket, event)?;
    request::check_lengths(socket, [&room])?;
    match token {
        None => checks::check_join(grants, &room).map(|()| socket.join_by_right(room)),
        Some(_) if !Authorizer::is_tracked(socket) => Err(Refusal::forbidden(
            "room tokens cannot be used in a namespace that a backend serves",
        )),
        Some(Value::String(token)) => Box::pin(socket.join_with_token(room, token)).await,
        Some(_) => Err(Refusal::invalid("the room token is not a string")),
    }
}

/// Acknowledges at the operation's position in the log. The client gets no event of a room before
/// the acknowledgement of its join, and misses none after it.
///
/// The returned channel closes when the operation has completed.
pub(super) fn in_order(
    operation: Operation,
    socket: &Socket,
    ack: Option<Ack>,
) -> oneshot::Receiver<()> {
    let (completing, completed) = oneshot::channel();
    let socket = socket.downgrade();
    operation.send_ack(ack, AckTiming::InOrder, move |result| {
        drop(completing);
        match result {
            Ok((offset, _)) => ok_offset(&offset, false),
            Err(refusal) => {
                let socket = socket.upgrade().filter(|_| refusal.code == Code::Invalid);
                error_ack(&socket.as_ref().and_then(room_limit).unwrap_or(refusal))
            }
        }
    });
    completed
}

/// Returns the error for a socket that is in as many rooms as it may be.
fn room_limit(socket: &Socket) -> Option<Refusal> {
    let max = socket
        .group
        .with_state(|state| state.settings().rooms_per_socket_max);
    let message = format!("this socket is already in {max} rooms (rooms_per_socket_max)");
    // The list includes the private room, which does not count.
    (socket.rooms().len() > max as usize).then(|| Refusal::invalid(message))
}
