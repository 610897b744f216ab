//! Chooses between the built-in handler, a backend and a webhook.
//!
//! The document assigns a namespace when a client connects, and the socket is closed if that
//! assignment ends. In development, a backend can also register for an unowned namespace, and then
//! takes over the sockets that are already connected. The choice between a backend and the built-in
//! handler is therefore made for each call.
//!
//! An application's exact names precede the document's entries. Its patterns follow them, unless
//! the entry's owner is `embedded`.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::backend::{Assignment, BackendHandler, Backends, Routed};
use crate::socketio::{
    Ack, Answer, Callbacks, ConnectAttempt, Decision, Event, ExpiredSession, Io, Namespaces,
    Outcome, Refusal, Resolver, SharedCallbacks, Socket, Unadmitted,
};

/// The handler of a namespace that the built-in handler or a backend serves.
struct Dispatcher {
    builtin: SharedCallbacks,
    backends: BackendHandler,
    assignment: Assignment,
}

impl Dispatcher {
    fn falls_back(&self, namespace: &str) -> bool {
        (self.backends).falls_back_to_builtin(namespace, &self.assignment)
    }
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
            if backends.is_reassigned(namespace, &self.assignment) {
                return Err(Unadmitted::Later);
            }
            let is_builtin = !backends.serves(namespace) && self.falls_back(namespace);
            // Boxed, so that a connect without a backend does not pay for this future.
            if !is_builtin
                && let Some(decision) = Box::pin(backends.admit(attempt, &self.assignment)).await?
            {
                return Ok(decision);
            }
            self.builtin.admit(attempt).await
        })
    }

    fn has_connect_handler(&self, namespace: &str) -> bool {
        self.backends.serves(namespace)
            || !self.falls_back(namespace)
            || self.builtin.has_connect_handler(namespace)
    }

    fn on_connect<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let tracked = self.backends.track(socket, &self.assignment);
            let mut locked = self.backends.lock(&tracked).await;
            if let Routed::ToBuiltin(()) = locked.on_connect(socket).await {
                self.builtin.on_connect(socket).await;
            }
            locked.rebind().await;
        })
    }

    fn on_renewed<'a>(&'a self, socket: &'a Socket) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if self.falls_back(socket.namespace()) {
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
            let falls_back = self.falls_back(socket.namespace());
            let tracked = self.backends.track(socket, &self.assignment);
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
            let tracked = self.backends.track(socket, &self.assignment);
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

/// Resolves the namespaces that the application does not serve by name.
struct ByDocument {
    /// The handler that all unowned namespaces share.
    unowned: Arc<Dispatcher>,
    /// Whether every namespace is open, as in development.
    opens_all: bool,
}

impl ByDocument {
    fn handler(&self, assignment: Assignment) -> SharedCallbacks {
        match assignment {
            Assignment::Unowned => Arc::<Dispatcher>::clone(&self.unowned),
            Assignment::Webhook(webhook) => self.unowned.backends.webhook(webhook),
            Assignment::Unknown | Assignment::Backends(_) => Arc::new(Dispatcher {
                builtin: Arc::clone(&self.unowned.builtin),
                backends: self.unowned.backends.clone(),
                assignment,
            }),
        }
    }
}

impl Resolver for ByDocument {
    fn resolve(&self, name: &str) -> Option<SharedCallbacks> {
        let backends = &self.unowned.backends;
        let assignment = backends.assignment(name);
        let is_claimed = match &assignment {
            Assignment::Unowned => backends.has_backend(name),
            Assignment::Backends(it) if it.allows_embedded() => backends.has_backend(name),
            Assignment::Unknown | Assignment::Backends(_) | Assignment::Webhook(_) => true,
        };
        is_claimed.then(|| self.handler(assignment))
    }

    fn knows(&self, name: &str) -> bool {
        self.last_resort(name).is_some()
    }

    fn owner(&self, name: &str, socket: Option<&Socket>) -> String {
        self.unowned.backends.owner(name, socket).to_string()
    }

    fn last_resort(&self, name: &str) -> Option<SharedCallbacks> {
        let backends = &self.unowned.backends;
        let assignment = backends.assignment(name);
        let is_open = self.opens_all || assignment != Assignment::Unowned || backends.knows(name);
        is_open.then(|| self.handler(assignment))
    }
}

impl Backends {
    /// Adds the namespaces that the document assigns or lists, and those that backends register.
    /// With `opens_all`, the built-in handler serves all others.
    #[must_use]
    pub(crate) fn open(&self, namespaces: Namespaces, opens_all: bool) -> Namespaces {
        let (backends, builtin) = self.handlers();
        let unowned = Arc::new(Dispatcher {
            builtin,
            backends,
            assignment: Assignment::Unowned,
        });
        namespaces.with_resolver(ByDocument { unowned, opens_all })
    }
}
