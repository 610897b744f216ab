//! Chooses between the built-in handler and a backend.
//!
//! A backend can register for a namespace at any time and on any node, without configuration. It
//! then takes over the sockets that are already connected. The choice is therefore made for each
//! handler call, and the built-in handler's sockets are tracked too. Namespaces that the
//! application or a webhook serves have their own handlers.

use std::sync::Arc;

use async_trait::async_trait;

use crate::backend::{BackendHandler, Backends, Routed};
use crate::socketio::Answer;
use crate::socketio::{
    Ack, ConnectRequest, Decision, Event, ExpiredSession, Handler, Io, Known, Namespaces, Opener,
    SharedHandler, Socket, Unadmitted,
};

/// The handler of every namespace that the built-in handler or a backend serves.
struct Dispatcher {
    builtin: SharedHandler,
    backends: BackendHandler,
}

#[async_trait]
impl Handler for Dispatcher {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        known: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        let (backends, namespace) = (&self.backends, request.namespace);
        let is_builtin = !backends.serves(namespace) && backends.falls_back_to_builtin(namespace);
        if !is_builtin && let Some(decision) = backends.admit(request, &known).await? {
            return Ok(decision);
        }
        self.builtin.decide_with(request, known).await
    }

    async fn on_connect(&self, socket: &Socket) {
        let tracked = self.backends.track(socket);
        let mut locked = self.backends.lock(&tracked).await;
        if let Routed::ToBuiltin(()) = locked.on_connect(socket).await {
            self.builtin.on_connect(socket).await;
        }
        locked.rebind().await;
    }

    async fn on_renewed(&self, socket: &Socket) {
        if self.backends.falls_back_to_builtin(socket.namespace()) {
            self.builtin.on_renewed(socket).await;
        }
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        let falls_back = self.backends.falls_back_to_builtin(socket.namespace());
        let tracked = self.backends.track(socket);
        let mut locked = self.backends.lock(&tracked).await;
        let routed = locked.on_event(socket, &event, ack, falls_back).await;
        if let Routed::ToBuiltin(ack) = routed {
            self.builtin.on_event(socket, event, ack).await;
        }
        // A backend may have connected or disconnected while the socket was locked.
        locked.rebind().await;
    }

    async fn on_channel_ack(&self, socket: &Socket, id: u64, ack: Answer) {
        let tracked = self.backends.track(socket);
        let mut locked = self.backends.lock(&tracked).await;
        locked.on_channel_ack(socket, id, ack).await;
        locked.rebind().await;
    }

    async fn on_disconnect(&self, socket: &Socket, reason: &str) {
        if let Routed::ToBuiltin(()) = self.backends.on_disconnect(socket, reason).await {
            self.builtin.on_disconnect(socket, reason).await;
        }
    }

    async fn on_expire(&self, io: &Io, session: ExpiredSession) {
        self.backends.on_expire(io, session).await;
    }
}

/// Resolves namespaces to the [`Dispatcher`].
struct DispatchOpener(Arc<Dispatcher>);

impl Opener for DispatchOpener {
    fn open(&self, name: &str) -> Option<SharedHandler> {
        let is_open = self.0.backends.claims(name);
        is_open.then(|| Arc::clone(&self.0) as SharedHandler)
    }

    fn knows(&self, name: &str) -> bool {
        self.0.backends.knows(name)
    }

    fn open_at_last(&self, name: &str) -> Option<SharedHandler> {
        let is_open = self.0.backends.claims_as_last_resort(name);
        is_open.then(|| Arc::clone(&self.0) as SharedHandler)
    }
}

impl Backends {
    /// Lets backends serve the namespaces that they register.
    #[must_use]
    pub fn open(&self, namespaces: Namespaces) -> Namespaces {
        namespaces.open_from(Arc::new(DispatchOpener(Arc::new(self.dispatcher()))))
    }

    /// Like [`Self::open`], but also opens every other namespace. The built-in handler serves those
    /// that no backend has ever served.
    #[must_use]
    pub fn open_all(&self, namespaces: Namespaces) -> Namespaces {
        self.open(namespaces).open_every_other(self.dispatcher())
    }

    fn dispatcher(&self) -> Dispatcher {
        let (backends, builtin) = self.handlers();
        Dispatcher { builtin, backends }
    }
}
