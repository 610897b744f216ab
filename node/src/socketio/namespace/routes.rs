//! Dispatches each connect and event through the middlewares to its handler.

use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use tower::service_fn;
use tower::util::{BoxCloneSyncService, ServiceExt};

use super::call::{Call, Connect, Outcome};
use super::handlers::{ConnectHandler, DisconnectHandler, ExpireHandler};
use super::middleware::{ConnectService, EventService};
use crate::socketio::handler::{
    ConnectRequest, Decision, Event, ExpiredSession, Handler, Known, Rejection, Unadmitted,
};
use crate::socketio::io::Io;
use crate::socketio::refusal::{Code, Refusal};
use crate::socketio::socket::Socket;
use crate::socketio::socket::ack::Ack;

/// A type-erased event handler.
pub(super) type Route = Arc<dyn Fn(Call) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// A type-erased handler for events from other nodes.
pub(super) type ServerRoute = Arc<dyn Fn(Io, Event) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// A layer that has not been applied to its inner service yet.
type Wrap<S> = Box<dyn FnOnce(S) -> S + Send>;

/// The handlers of a namespace.
#[derive(Default, Clone)]
pub(super) struct Handlers {
    pub(super) connect: Option<Arc<dyn ConnectHandler>>,
    /// Handlers by event name.
    pub(super) events: BTreeMap<String, Route>,
    /// The handler for all other events.
    pub(super) any: Option<Route>,
    pub(super) disconnect: Option<Arc<dyn DisconnectHandler>>,
    pub(super) expire: Option<Arc<dyn ExpireHandler>>,
    /// Handlers for events from other nodes, by name.
    pub(super) server_events: BTreeMap<String, ServerRoute>,
    /// Error codes that are not sent to clients.
    pub(super) unanswered: Vec<Code>,
}

impl fmt::Debug for Handlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handlers")
            .field("connect", &self.connect.is_some())
            .field("events", &self.events.keys())
            .field("any", &self.any.is_some())
            .field("disconnect", &self.disconnect.is_some())
            .field("expire", &self.expire.is_some())
            .finish()
    }
}

/// The [`Handler`] that [`Namespace::build`](super::Namespace::build) returns.
pub struct Routes {
    /// The connect middlewares. The innermost service admits every client that reaches it.
    connects: ConnectService,
    /// The event middlewares. The innermost service calls the event's handler.
    events: EventService,
    connect: Option<Arc<dyn ConnectHandler>>,
    disconnect: Option<Arc<dyn DisconnectHandler>>,
    expire: Option<Arc<dyn ExpireHandler>>,
    server_events: BTreeMap<String, ServerRoute>,
    unanswered: Vec<Code>,
}

impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Routes")
    }
}

impl Routes {
    pub(super) fn new(
        handlers: Handlers,
        connect_layers: Vec<Wrap<ConnectService>>,
        event_layers: Vec<Wrap<EventService>>,
    ) -> Self {
        let admit = service_fn(|connect: Connect| ready(Ok(connect.admission)));
        let mut connects = BoxCloneSyncService::new(admit);
        // Apply the layers in reverse, so that the first one added is outermost.
        for wrap in connect_layers.into_iter().rev() {
            connects = wrap(connects);
        }
        let (connect, disconnect) = (handlers.connect, handlers.disconnect);
        let (expire, server_events) = (handlers.expire, handlers.server_events);
        let unanswered = handlers.unanswered;
        let (routes, any) = (Arc::new(handlers.events), handlers.any);
        let route = service_fn(move |call: Call| {
            let route = routes.get(&call.event.name).or(any.as_ref()).cloned();
            async move {
                match route {
                    Some(route) => route(call).await,
                    None if call.socket.may_acknowledge(&call.event) => {
                        let ack = call.take_ack();
                        call.socket.take_acknowledgement(&call.event, ack);
                        Ok(None)
                    }
                    None => Err(Refusal::unknown_event(&call.event.name)),
                }
            }
        });
        let mut events = BoxCloneSyncService::new(route);
        for wrap in event_layers.into_iter().rev() {
            events = wrap(events);
        }
        Self {
            connects,
            events,
            connect,
            disconnect,
            expire,
            server_events,
            unanswered,
        }
    }
}

#[async_trait]
impl Handler for Routes {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        let admitted = self.connects.clone().oneshot(Connect::new(request));
        match admitted.await {
            // A middleware's error type cannot express a temporary failure in another way.
            Err(rejection) if rejection == Rejection::internal() => Err(Unadmitted::Later),
            admitted => Ok(admitted?.into()),
        }
    }

    fn has_connect_handler(&self) -> bool {
        self.connect.is_some()
    }

    async fn on_connect(&self, socket: &Socket) {
        let Some(handler) = &self.connect else { return };
        if let Err(refusal) = handler.call(socket.clone()).await {
            tracing::warn!(socket = socket.id(), %refusal, "a connection handler failed");
            match refusal.code.is_deliberate() {
                true => socket.disconnect(false),
                false => socket.retry_connect(),
            }
        }
    }

    async fn on_event(&self, socket: &Socket, event: Event, ack: Option<Ack>) {
        let call = Call::new(socket.clone(), event, ack);
        let outcome = self.events.clone().oneshot(call.clone()).await;
        match (outcome, call.take_ack()) {
            (Ok(Some(answer)), Some(ack)) => ack.send_raw(&answer.data, answer.attachments),
            (Ok(_), _) => {}
            (Err(refusal), Some(ack)) if !self.unanswered.contains(&refusal.code) => {
                ack.refuse(&refusal);
            }
            (Err(refusal), _) => refusal.count(),
        }
    }

    async fn on_disconnect(&self, socket: &Socket, reason: &str) {
        if let Some(handler) = &self.disconnect {
            handler.call(socket.clone(), reason.to_owned()).await;
        }
    }

    async fn on_expire(&self, io: &Io, session: ExpiredSession) {
        if let Some(handler) = &self.expire {
            handler.call(io.clone(), session).await;
        }
    }

    async fn on_server_event(&self, io: &Io, event: Event) -> Outcome {
        match self.server_events.get(&event.name) {
            Some(route) => route(io.clone(), event).await,
            None => Err(Refusal::unknown_event(&event.name)),
        }
    }
}
