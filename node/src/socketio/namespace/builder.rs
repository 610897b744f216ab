//! The builder that registers a namespace's handlers and middlewares.

use std::fmt;
use std::sync::Arc;

use roomcast_proto::socketio::args::RESERVED_EVENT_NAMES;
use tower::{Layer, Service};

use super::call::{Call, Connect};
use super::handlers::{
    ConnectHandler, DisconnectHandler, EventHandler, ExpireHandler, ServerHandler,
};
use super::middleware::{ConnectService, EventService, wrap};
use super::routes::{Handlers, Routes};
use crate::socketio::Answer;
use crate::socketio::handler::{Admission, Rejection};
use crate::socketio::refusal::{Code, Refusal};

/// A builder for a namespace's event handlers and middlewares.
///
/// The handlers of one socket run one at a time, in the order of its events. Handlers of different
/// sockets run concurrently. Serve the namespace with [`crate::ServerBuilder::namespace`].
///
/// ```
/// use roomcast::{Namespace, OperationError, Reply, Socket};
///
/// async fn join(socket: Socket, room: String) -> Result<Reply<usize>, OperationError> {
///     socket.join(&room).await?;
///     socket.to(&room).emit("joined", (&room, socket.id())).await?;
///     Ok(Reply(socket.rooms().len()))
/// }
///
/// let chat = Namespace::new()
///     .on_connect(|socket: Socket| socket.join("lobby"))
///     .on("join", join)
///     .on("message", |socket: Socket, (room, text): (String, String)| {
///         socket.within(&room).emit("message", (socket.identity(), text))
///     })
///     .on_disconnect(|socket: Socket, reason: String| async move {
///         println!("{} disconnected: {reason}", socket.id());
///     });
/// ```
#[must_use = "a namespace does nothing until a server serves it"]
#[derive(Default)]
pub struct Namespace {
    handlers: Handlers,
    connect_layers: Vec<Box<dyn FnOnce(ConnectService) -> ConnectService + Send>>,
    event_layers: Vec<Box<dyn FnOnce(EventService) -> EventService + Send>>,
    /// Registration errors in order of occurrence. `build` returns the first.
    errors: Vec<NamespaceError>,
}

/// An error in the definition of a [`Namespace`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NamespaceError {
    /// The event name is reserved by Socket.IO, so no client can send it.
    #[error("`{0}` is a reserved event name")]
    ReservedEvent(String),
    /// Two handlers were registered for the same event.
    #[error("the event `{0}` has two handlers")]
    TwoHandlers(String),
    /// A method such as `on_connect`, which takes a single handler, was called twice.
    #[error("there are two handlers for {0}")]
    Twice(&'static str),
}

impl fmt::Debug for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Namespace")
            .field("handlers", &self.handlers)
            .field("connect_layers", &self.connect_layers.len())
            .field("event_layers", &self.event_layers.len())
            .field("errors", &self.errors)
            .finish()
    }
}

impl Namespace {
    /// Creates a namespace that admits every client and handles no events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the handler that runs when a socket connects or recovers its session, before its first
    /// event. If the handler fails, the socket is disconnected. After a temporary error, its
    /// client reconnects.
    pub fn on_connect(self, handler: impl ConnectHandler) -> Self {
        let handler = Arc::new(handler);
        self.once("on_connect", |handlers| {
            handlers.connect.replace(handler).is_some()
        })
    }

    /// Sets the handler for events with this name. [`EventHandler`] lists the accepted signatures.
    pub fn on<Form>(mut self, event: &str, handler: impl EventHandler<Form>) -> Self {
        if RESERVED_EVENT_NAMES.contains(&event) {
            self.errors
                .push(NamespaceError::ReservedEvent(event.to_owned()));
            return self;
        }
        let route = Arc::new(move |call| handler.call(call));
        if self
            .handlers
            .events
            .insert(event.to_owned(), route)
            .is_some()
        {
            self.errors
                .push(NamespaceError::TwoHandlers(event.to_owned()));
        }
        self
    }

    /// Sets the handler for events that have no handler of their own. Without it, such events are
    /// rejected with `unknown_event`.
    pub fn on_any<Form>(self, handler: impl EventHandler<Form>) -> Self {
        let route = Arc::new(move |call| handler.call(call));
        self.once("on_any", |handlers| handlers.any.replace(route).is_some())
    }

    /// Suppresses the acknowledgement for errors with these codes. The errors are still counted,
    /// and the client waits until its timeout.
    ///
    /// Pass `[Code::UnknownEvent]` to ignore unhandled events silently, as Socket.IO does.
    pub fn unanswered(mut self, codes: impl IntoIterator<Item = Code>) -> Self {
        self.handlers.unanswered.extend(codes);
        self
    }

    /// Sets the handler for events with this name that other nodes send with
    /// [`crate::Io::server_side_emit`]. It runs concurrently with all other handlers.
    pub fn on_server<Form>(mut self, event: &str, handler: impl ServerHandler<Form>) -> Self {
        if RESERVED_EVENT_NAMES.contains(&event) {
            self.errors
                .push(NamespaceError::ReservedEvent(event.to_owned()));
            return self;
        }
        let route = Arc::new(move |io, event| handler.call(io, event));
        let routes = &mut self.handlers.server_events;
        if routes.insert(event.to_owned(), route).is_some() {
            self.errors
                .push(NamespaceError::TwoHandlers(event.to_owned()));
        }
        self
    }

    /// Sets the handler that runs once when a connected socket loses its transport or is
    /// disconnected, after all of its events. The session may still be recovered, on this node or
    /// another.
    pub fn on_disconnect(self, handler: impl DisconnectHandler) -> Self {
        let handler = Arc::new(handler);
        self.once("on_disconnect", |handlers| {
            handlers.disconnect.replace(handler).is_some()
        })
    }

    /// Sets the handler that runs when a disconnected session ends because its recovery window ran
    /// out.
    ///
    /// It runs on one node of the cluster, at most once, and concurrently with all other handlers.
    /// To see every expiry, use [`crate::Io::follow`].
    pub fn on_expire(self, handler: impl ExpireHandler) -> Self {
        let handler = Arc::new(handler);
        self.once("on_expire", |handlers| {
            handlers.expire.replace(handler).is_some()
        })
    }

    /// Adds a middleware that runs on every connect, including session recovery. Middlewares run in
    /// the order in which they were added.
    ///
    /// A middleware can reject the client with an error, or set its identity. See
    /// [`super::from_fn`].
    pub fn connect_layer<L>(mut self, layer: L) -> Self
    where
        L: Layer<ConnectService> + Send + 'static,
        L::Service: Service<Connect, Response = Admission> + Clone + Send + Sync + 'static,
        <L::Service as Service<Connect>>::Error: Into<Rejection>,
        <L::Service as Service<Connect>>::Future: Send + 'static,
    {
        self.connect_layers
            .push(Box::new(move |inner| wrap(&layer, inner)));
        self
    }

    /// Adds a middleware that runs on every event. Middlewares run in the order in which they were
    /// added.
    ///
    /// A middleware can reject, acknowledge, delay or pass on the event. Use [`super::from_fn`], or
    /// a `tower` layer such as `TimeoutLayer`.
    pub fn event_layer<L>(mut self, layer: L) -> Self
    where
        L: Layer<EventService> + Send + 'static,
        L::Service: Service<Call, Response = Option<Answer>> + Clone + Send + Sync + 'static,
        <L::Service as Service<Call>>::Error: Into<Refusal>,
        <L::Service as Service<Call>>::Future: Send + 'static,
    {
        self.event_layers
            .push(Box::new(move |inner| wrap(&layer, inner)));
        self
    }

    /// Builds the handler to pass to [`crate::socketio::Namespaces`].
    /// [`crate::ServerBuilder::namespace`] calls this for you.
    ///
    /// # Errors
    /// The first error that occurred during registration.
    pub fn build(self) -> Result<Routes, NamespaceError> {
        match self.errors.into_iter().next() {
            Some(error) => Err(error),
            None => Ok(Routes::new(
                self.handlers,
                self.connect_layers,
                self.event_layers,
            )),
        }
    }

    /// Sets a handler that may be set only once. `set` returns whether it replaced one.
    fn once(mut self, name: &'static str, set: impl FnOnce(&mut Handlers) -> bool) -> Self {
        if set(&mut self.handlers) {
            self.errors.push(NamespaceError::Twice(name));
        }
        self
    }
}
