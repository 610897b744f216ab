//! The [`Handler`] trait that serves a namespace, and the types that it receives and returns.
//!
//! - `callbacks`: the private trait through which the server calls every handler.
//! - `gate`: the application's filter for Engine.IO handshakes.
//! - `named_rooms`: the rooms that a client names in its connect.
//! - `namespaces`: maps namespace names to handlers.
//! - `catch_panic`: contains panics in handlers.

pub(super) mod callbacks;
pub(super) mod catch_panic;
pub(super) mod gate;
pub(super) mod named_rooms;
pub(super) mod namespaces;

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use roomcast_engine::Handshake;
use roomcast_proto::peer::SenderRooms;
use roomcast_proto::socketio::args;
use roomcast_types::ids::SocketId;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::named_rooms::{GrantedRooms, RoomGranter};
use super::arguments::{self, ArgumentError};
use super::io::Io;
use super::namespace::Outcome;
use super::refusal::Refusal;
use super::socket::Socket;
use super::socket::ack::Ack;
use crate::auth::jwt::Claims;

/// The callbacks that serve one namespace.
///
/// Most applications build a handler from closures with [`Namespace`](super::Namespace). Implement
/// this trait to wrap another handler, to use a token's claims when admitting a client, or to
/// choose the client's rooms.
///
/// An implementation must provide [`decide_with`](Handler::decide_with), `on_connect`, `on_event`
/// and `on_disconnect`. The callbacks of one socket run one at a time and in order, so a slow
/// callback delays only its own socket.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Decides whether a client may connect, who it is, and which rooms it is in.
    ///
    /// The server calls this once per CONNECT packet, after it has verified the client's token.
    /// That includes session recovery, which succeeds only if the decision yields the session's
    /// identity again. If the decision leaves them unset, the identity is the token's `sub` claim
    /// and the data is its `data` claim.
    ///
    /// Return `Ok(Decision::default())` to admit every client.
    ///
    /// # Errors
    /// [`Unadmitted::Rejected`] sends a CONNECT_ERROR, after which a Socket.IO client does not
    /// retry. For a temporary failure, return [`Unadmitted::Later`] instead.
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted>;

    /// Called after the client has sent a fresh token, so [`Socket::claims`] may have changed. The
    /// default does nothing.
    async fn on_renewed(&self, socket: &Socket) {
        let _: &Socket = socket;
    }

    /// Called when the socket has connected, before its first event. [`Socket::recovered`] tells
    /// whether it continues a previous session.
    async fn on_connect(&self, socket: &Socket);

    /// Whether [`Self::on_connect`] may change the session. If so, a new session can be recovered
    /// only after that call has returned, which costs one more operation in the log. The
    /// default is true.
    fn has_connect_handler(&self) -> bool {
        true
    }

    /// Called for each event from the client. `ack` is present if the client requested an
    /// acknowledgement.
    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>);

    /// Called when the socket's transport has closed or the socket was disconnected. `reason` is
    /// one of Socket.IO's disconnect reasons.
    async fn on_disconnect(&self, socket: &Socket, reason: &str);

    /// Called when a disconnected session has ended, because its recovery window ran out or its
    /// durable subscriber reached a limit. The default does nothing.
    ///
    /// It is called on one node of the cluster, at most once. The call is lost if that node stops
    /// or is overloaded. To see every expiry, use [`Io::follow`].
    async fn on_expire(&self, io: &Io, session: ExpiredSession) {
        let _: (&Io, ExpiredSession) = (io, session);
    }

    /// Called for an event that the application on another node sent with [`Io::server_side_emit`].
    ///
    /// # Errors
    /// The error to send back. The default rejects every event with `unknown_event`.
    async fn on_server_event(&self, io: &Io, event: Event) -> Outcome {
        let _: &Io = io;
        Err(Refusal::unknown_event(&event.name))
    }
}

/// A session that ended while its client was disconnected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpiredSession {
    /// The socket's ID.
    pub id: String,
    /// The namespace, with its leading slash.
    pub namespace: String,
    /// The identity that the session was admitted with, if any.
    pub identity: Option<String>,
    /// The data that the application attached to the session.
    pub data: Option<Value>,
}

/// A client's request to connect to a namespace.
#[derive(Debug)]
pub struct ConnectRequest<'a> {
    /// The namespace, with its leading slash.
    pub namespace: &'a str,
    /// The client's `auth` object, without `pid` and `offset`. The client controls its content.
    pub auth: &'a Value,
    /// The Engine.IO handshake.
    pub handshake: &'a Arc<Handshake>,
}

/// What the node has established about a connecting client. Passed to [`Handler::decide_with`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Known<'a> {
    /// The claims of the client's verified token. `None` for a guest, or if the node does not check
    /// tokens.
    pub claims: Option<&'a Claims>,
    /// The ID that the client's socket is expected to get.
    pub socket: Option<SocketId>,
}

/// The result of admitting a client: who it is, and which rooms it is in.
///
/// Start from `Decision::default()` or convert an [`Admission`] with `into()`, and then set the
/// fields that you need.
#[derive(Debug, Clone, Default)]
pub struct Decision {
    /// The client's identity, data and recovery mode.
    pub admission: Admission,
    /// The rooms that a new session starts in.
    pub rooms: Vec<String>,
    /// The rooms that a recovered session may stay in, or `None` for all.
    ///
    /// The session leaves its other rooms as part of the recovery, and gets no further events from
    /// them. Rooms that the server joined it to are kept.
    pub may_stay: Option<RoomSet>,
    /// Set by the built-in handler, which decides about the rooms that the client has named.
    pub(crate) room_granter: Option<Arc<dyn RoomGranter>>,
    /// Those of them that it has granted.
    pub(crate) named_rooms: Option<GrantedRooms>,
    /// The backend that made the decision.
    pub(crate) served_by: Option<ServedBy>,
    /// Set if that backend uses channels.
    pub(crate) channel: Option<ChannelOptions>,
    /// The rooms in which the client sees who published an event.
    pub(crate) senders: SenderRooms,
    /// Whether the policy forbids the client to be a durable subscriber.
    pub(crate) denies_subscriber: bool,
    /// Whether the policy has made the decision.
    pub(crate) has_policy: bool,
}

/// How the socket of a backend with channels starts.
#[derive(Debug, Clone)]
pub(crate) struct ChannelOptions {
    /// Unless it is empty, a new session starts in the room with this prefix and its ID.
    pub(crate) room_prefix: String,
}

/// The backend that a socket is bound to. It is stored with the connection, and moves with it to
/// another node.
#[derive(Debug, Clone)]
pub(crate) struct ServedBy {
    /// The ID of the backend's stream.
    pub(crate) backend: Arc<str>,
    /// The socket ID under which the backend admitted the client. `None` after the backend has been
    /// told that the socket is connected.
    pub(crate) admitted: Option<SocketId>,
}

/// A set of rooms, given by exact names and by prefixes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RoomSet {
    /// Exact room names.
    pub names: Vec<String>,
    /// Prefixes. Every room whose name starts with one of them is in the set.
    pub beginnings: Vec<String>,
}

impl From<Admission> for Decision {
    fn from(admission: Admission) -> Self {
        Self {
            admission,
            ..Self::default()
        }
    }
}

/// The identity and settings that the application assigns to an admitted client.
#[derive(Debug, Clone, Default)]
pub struct Admission {
    /// The client's identity, such as a user ID. A session can be recovered only with the same
    /// identity.
    pub identity: Option<String>,
    /// JSON data that member lists show.
    pub data: Option<Value>,
    /// Whether the client may recover its session after a disconnect.
    pub recovery: Recovery,
}

/// Which clients get a `pid` and offsets, with which they can recover their session.
///
/// The offset is sent as an extra last argument of each logged event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Recovery {
    /// Clients that ask for recovery, and clients whose handshake shows that they support it,
    /// unless they decline. The JavaScript and Roomcast clients support it.
    /// `docs/guides/clients.md` covers the others.
    #[default]
    Offered,
    /// Only clients that ask, with `auth: {recovery: true}` or with `recovery=1` in the query.
    /// Other clients receive exactly the arguments that were sent.
    OptIn,
    /// No client. All clients receive exactly the arguments that were sent.
    Off,
    /// Every client that does not decline, whatever its library.
    Always,
}

/// Why a client was not admitted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unadmitted {
    /// A permanent rejection. The client gets a CONNECT_ERROR and does not retry automatically.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// A temporary failure. The transport is closed, and the client reconnects automatically.
    #[error("the connect cannot be decided now")]
    Later,
}

/// The rejection of a connect. The client receives it as a `connect_error` event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    /// The error's `message`.
    pub message: String,
    /// The error's `data`, if any.
    pub data: Option<Value>,
}

impl Rejection {
    /// Creates a rejection with a message and no data.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            data: None,
        }
    }

    /// Adds machine-readable `data` for the client.
    #[must_use]
    pub fn with_data(mut self, data: Value) -> Self {
        self.data = Some(data);
        self
    }

    /// The rejection for an internal failure. It reveals no details.
    pub(crate) fn internal() -> Self {
        Self::new("internal error")
    }
}

/// Unwraps a boxed [`Rejection`] from a `tower` layer. Any other error is logged. If a connect
/// middleware fails with such an error, the client reconnects and does not see its text.
impl From<tower::BoxError> for Rejection {
    fn from(error: tower::BoxError) -> Self {
        match error.downcast::<Self>() {
            Ok(rejection) => *rejection,
            Err(error) => {
                tracing::warn!(error, "a connect middleware failed");
                Self::internal()
            }
        }
    }
}

/// An event from a client.
#[derive(Debug, Clone)]
pub struct Event {
    /// The event's name.
    pub name: String,
    /// The arguments after the name, each as the JSON text that the client sent.
    pub args: Vec<Bytes>,
    /// Binary attachments, in the order of their placeholders.
    pub attachments: Vec<Bytes>,
}

impl Event {
    /// Deserializes the arguments. A tuple reads several arguments, and any other type reads the
    /// first.
    ///
    /// # Errors
    /// If the arguments do not match `T`. The message is suitable for the client.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, ArgumentError> {
        arguments::read(&self.args, &self.attachments)
    }

    /// Encodes the event as a JSON array with a different name.
    pub(super) fn renamed(&self, name: &str) -> Bytes {
        let name = Bytes::from(Value::from(name).to_string());
        let args = self.args.iter().cloned();
        args::join(&[name].into_iter().chain(args).collect::<Vec<_>>())
    }
}

/// A namespace's handler, shared by its sockets.
pub type SharedHandler = Arc<dyn Handler>;
