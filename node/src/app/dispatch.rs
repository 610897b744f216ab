//! Chooses between the built-in handler and a backend.
//!
//! A backend can register for a namespace at any time and on any node, without configuration. It
//! then takes over the sockets that are already connected. The choice is therefore made for each
//! handler call, and the built-in handler's sockets are tracked too. Namespaces that the
//! application or a webhook serves have their own handlers.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::backend::{BackendHandler, Backends, Routed};
use crate::socketio::{
    Ack, Answer, Callbacks, ConnectAttempt, Decision, Event, ExpiredSession, Io, Namespaces,
    Outcome, Refusal, Resolver, SharedCallbacks, Socket, Unadmitted,
};

/// The handler of every namespace that the built-in handler or a backend serves.
struct Dispatcher {
    builtin: SharedCallbacks,
    backends: BackendHandler,
}

impl Callbacks for Dispatcher {
    fn is_expected(&self, namespace: &str) -> bool {
        self.backends.knows(namespace)
    }

    fn admit<'a>(
        &'a self,
        attempt: &'a ConnectAttempt<'a>,
    ) -> BoxFuture<'a, Result<Decision, Unadmitted>> {
        Box::pin(async move {
            let (backends, namespace) = (&self.backends, attempt.request.namespace);
            let is_builtin =
                !backends.serves(namespace) && backends.falls_back_to_builtin(namespace);
            // Boxed, so that a connect without a backend does not pay for this future.
            if !is_builtin && let Some(decision) = Box::pin(backends.admit(attempt)).await? {
                return Ok(decision);
            }
            self.builtin.admit(attempt).await
        })
    }

    fn has_connect_handler(&self, namespace: &str) -> bool {
        self.backends.serves(namespace)
            || !self.backends.falls_back_to_builtin(namespace)
            || self.builtin.has_connect_handler(namespace)
    }

    fn on_connect<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let tracked = self.backends.track(socket);
            let mut locked = self.backends.lock(&tracked).await;
            if let Routed::ToBuiltin(()) = locked.on_connect(socket).await {
                self.builtin.on_connect(socket).await;
            }
            locked.rebind().await;
        })
    }

    fn on_renewed<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if self.backends.falls_back_to_builtin(socket.namespace()) {
                self.builtin.on_renewed(socket).await;
            }
        })
    }

    fn on_event<'a>(
        &'a self,
        socket: &'a Socket,
        event: Event,
        ack: Option<Ack>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let falls_back = self.backends.falls_back_to_builtin(socket.namespace());
            let tracked = self.backends.track(socket);
            let mut locked = self.backends.lock(&tracked).await;
            let routed = locked.on_event(socket, &event, ack, falls_back).await;
            if let Routed::ToBuiltin(ack) = routed {
                self.builtin.on_event(socket, event, ack).await;
            }
            // A backend may have connected or disconnected while the socket was locked.
            locked.rebind().await;
        })
    }

    fn on_channel_ack<'a>(&'a self, socket: &'a Socket, id: u64, ack: Answer) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let tracked = self.backends.track(socket);
            let mut locked = self.backends.lock(&tracked).await;
            locked.on_channel_ack(socket, id, ack).await;
            locked.rebind().await;
        })
    }

    fn on_disconnect<'a>(&'a self, socket: &'a Socket, reason: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Routed::ToBuiltin(()) = self.backends.on_disconnect(socket, reason).await {
                self.builtin.on_disconnect(socket, reason).await;
            }
        })
    }

    fn on_expire<'a>(&'a self, io: &'a Io, session: ExpiredSession) -> BoxFuture<'a, ()> {
        Box::pin(self.backends.on_expire(io, session))
    }

    fn on_server_event<'a>(&'a self, _: &'a Io, event: Event) -> BoxFuture<'a, Outcome> {
        Box::pin(async move { Err(Refusal::unknown_event(&event.name)) })
    }
}

impl Resolver for Arc<Dispatcher> {
    fn resolve(&self, name: &str) -> Option<SharedCallbacks> {
        let is_open = self.backends.claims(name);
        is_open.then(|| Arc::clone(self) as SharedCallbacks)
    }

    fn knows(&self, name: &str) -> bool {
        self.backends.knows(name)
    }

    fn last_resort(&self, name: &str) -> Option<SharedCallbacks> {
        let is_open = self.backends.claims_as_last_resort(name);
        is_open.then(|| Arc::clone(self) as SharedCallbacks)
    }
}

impl Backends {
    /// Lets backends serve the namespaces that they register.
    #[must_use]
    pub(crate) fn open(&self, namespaces: Namespaces) -> Namespaces {
        namespaces.with_resolver(self.dispatcher())
    }

    /// Like [`Self::open`], but also opens every other namespace. The built-in handler serves those
    /// that no backend has ever served.
    #[must_use]
    pub(crate) fn open_all(&self, namespaces: Namespaces) -> Namespaces {
        self.open(namespaces).with_every_other(self.dispatcher())
    }

    fn dispatcher(&self) -> Arc<Dispatcher> {
        let (backends, builtin) = self.handlers();
        Arc::new(Dispatcher { builtin, backends })
    }
}
