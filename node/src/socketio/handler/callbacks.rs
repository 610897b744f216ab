//! The private trait through which the server calls every handler.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use roomcast_cluster::Group;
use roomcast_engine::SessionHandle;
use roomcast_platform::limiter::Customer;
use roomcast_types::ids::SocketId;
use serde_json::Value;

use super::named_rooms::NamedRooms;
use super::{ConnectRequest, Decision, Event, ExpiredSession, Known, SharedHandler, Unadmitted};
use crate::auth::jwt::Claims;
use crate::socketio::{Ack, Answer, Io, OpenWork, Outcome, Socket};

/// Everything that the node knows about a client that asks to connect.
pub(crate) struct ConnectAttempt<'a> {
    pub(crate) request: ConnectRequest<'a>,
    /// The claims of the client's verified token.
    pub(crate) claims: Option<&'a Claims>,
    /// The ID that the client's socket is expected to get.
    pub(crate) socket: SocketId,
    pub(crate) session: &'a SessionHandle,
    /// The rooms that the client has named, and the Raft group of the namespace.
    pub(crate) named_rooms: Option<(&'a Value, &'a Group)>,
}

/// Serves one namespace. [`Handler`](super::Handler) describes the methods of the same names.
///
/// The methods return boxed futures, so that a handler's future is passed on without a second box.
pub(crate) trait Callbacks: Send + Sync + 'static {
    /// Returns the customer whose share of the node's connections a namespace uses, if any.
    fn customer(&self, _namespace: &str) -> Option<Customer> {
        None
    }
    /// Whether the namespace is meant to work. Any host can ask for a namespace that only matches a
    /// pattern, so a failed connect to it is not an outage.
    fn is_expected(&self, _namespace: &str) -> bool {
        true
    }
    /// Returns the work that a switch of the policy waits for, if a policy applies.
    fn open_work(&self) -> Option<&OpenWork> {
        None
    }
    /// Called for a socket that has moved here, before its previous node is told so.
    fn on_moved(&self, _socket: &Socket) {}
    /// Decides whether a client may connect, who it is, and which rooms it is in.
    fn admit<'a>(
        &'a self,
        attempt: &'a ConnectAttempt<'a>,
    ) -> BoxFuture<'a, Result<Decision, Unadmitted>>;
    fn has_connect_handler(&self, namespace: &str) -> bool;
    fn on_connect<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()>;
    fn on_renewed<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()>;
    fn on_event<'a>(
        &'a self,
        socket: &'a Socket,
        event: Event,
        ack: Option<Ack>,
    ) -> BoxFuture<'a, ()>;
    fn on_disconnect<'a>(&'a self, socket: &'a Socket, reason: &'a str) -> BoxFuture<'a, ()>;
    fn on_expire<'a>(&'a self, io: &'a Io, session: ExpiredSession) -> BoxFuture<'a, ()>;
    fn on_server_event<'a>(&'a self, io: &'a Io, event: Event) -> BoxFuture<'a, Outcome>;
    /// Handles the client's acknowledgement of a packet from a backend's channel.
    fn on_channel_ack<'a>(&'a self, socket: &'a Socket, id: u64, ack: Answer) -> BoxFuture<'a, ()>;
}

/// A namespace's callbacks, shared by its sockets.
pub(crate) type SharedCallbacks = Arc<dyn Callbacks>;

/// Returns the callbacks that call a [`Handler`](super::Handler).
pub(crate) fn callbacks(handler: SharedHandler) -> SharedCallbacks {
    Arc::new(HandlerCallbacks(handler))
}

struct HandlerCallbacks(SharedHandler);

impl Callbacks for HandlerCallbacks {
    fn admit<'a>(
        &'a self,
        attempt: &'a ConnectAttempt<'a>,
    ) -> BoxFuture<'a, Result<Decision, Unadmitted>> {
        let known = Known {
            claims: attempt.claims,
            socket: Some(attempt.socket),
        };
        let deciding = self.0.decide_with(&attempt.request, known);
        let Some((field, group)) = attempt.named_rooms else {
            return deciding;
        };
        Box::pin(async move {
            let mut decision = deciding.await?;
            if let Some(granter) = decision.room_granter.take() {
                let mut rooms = NamedRooms::read(attempt, group, field, &decision.rooms);
                rooms.fetch_count().await;
                decision.named_rooms = granter.grant(rooms);
            }
            Ok(decision)
        })
    }

    fn has_connect_handler(&self, _: &str) -> bool {
        self.0.has_connect_handler()
    }

    fn on_connect<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        self.0.on_connect(socket)
    }

    fn on_renewed<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        self.0.on_renewed(socket)
    }

    fn on_event<'a>(
        &'a self,
        socket: &'a Socket,
        event: Event,
        ack: Option<Ack>,
    ) -> BoxFuture<'a, ()> {
        self.0.on_event(socket, event, ack)
    }

    fn on_disconnect<'a>(&'a self, socket: &'a Socket, reason: &'a str) -> BoxFuture<'a, ()> {
        self.0.on_disconnect(socket, reason)
    }

    fn on_expire<'a>(&'a self, io: &'a Io, session: ExpiredSession) -> BoxFuture<'a, ()> {
        self.0.on_expire(io, session)
    }

    fn on_server_event<'a>(&'a self, io: &'a Io, event: Event) -> BoxFuture<'a, Outcome> {
        self.0.on_server_event(io, event)
    }

    /// Only a backend has channels.
    fn on_channel_ack<'a>(&'a self, _: &'a Socket, _: u64, _: Answer) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }
}
