//! What an application implements for a namespace.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use roomcast_proto::socketio::args;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::ack::Ack;
use super::arguments::{self, ArgumentError};
use super::decision::{Decision, Known};
use super::io::Io;
use super::namespace::Outcome;
use super::refusal::{Code, Refusal};
use super::socket::Socket;
use roomcast_engine::Handshake;

/// One namespace's handlers. Those of one socket run in order; a slow one delays only its own
/// socket.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Decides about a connect, and says who it is. It runs before connects and resumes alike: a
    /// resume must yield the session's identity.
    ///
    /// # Errors
    /// A [`Rejection`] is sent to the client as CONNECT_ERROR, which a stock client does not retry.
    async fn admit(&self, request: &ConnectRequest<'_>) -> Result<Admission, Rejection>;

    /// As [`Handler::admit`], for handlers that may have to put a client off: what passes by itself
    /// is no [`Rejection`], which a stock client does not come back from.
    ///
    /// # Errors
    /// A rejection, or that the client had better come again.
    async fn decide(&self, request: &ConnectRequest<'_>) -> Result<Admission, Unadmitted> {
        let admitted = self.admit(request).await;
        admitted.map_err(Unadmitted::Rejected)
    }

    /// As [`Handler::decide`], for handlers that also look at what the client's token says, if it
    /// was checked, or decide about rooms. Whatever they leave open, the identity is whom the token
    /// is about, and the data its claim `data`.
    ///
    /// # Errors
    /// The same.
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        let _: Known<'_> = known;
        self.decide(request).await.map(Decision::from)
    }

    /// Called after the client has sent a fresh token, so [`Socket::claims`] may have changed. The
    /// default does nothing.
    async fn on_renewed(&self, socket: &Socket) {
        let _: &Socket = socket;
    }

    /// Called when the socket has connected, before its first event. [`Socket::recovered`] tells
    /// whether it continues a previous session.
    async fn on_connect(&self, socket: &Socket);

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
        Err(Refusal::new(
            Code::UnknownEvent,
            format!("unknown event {:?}", event.name),
        ))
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
    /// unless they decline. The JavaScript and Roomcast clients support it. `docs/clients.md`
    /// covers the others.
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

/// Unwraps a boxed [`Rejection`] from a `tower` layer. Any other error is logged, and the client
/// gets "internal error".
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
