//! Turns each Socket.IO handler call into a call to a backend.
//!
//! While no backend is connected, the clients of an owned namespace wait. A call for the built-in
//! handler, which serves the other namespaces and the events that a backend leaves to it, is
//! returned to `app::dispatch`.

use std::sync::Arc;

use futures_util::future::OptionFuture;
use roomcast_engine::{CloseReason, SessionHandle};
use roomcast_platform::outages::{Activity, Affects};
use roomcast_proto::api::{self, Admit, Disconnected, Expired, SocketEvent};
use roomcast_proto::api::{admission, done, from_backend, to_backend};
use roomcast_types::limits;
use tokio::time::{Instant, sleep, timeout};

use super::acks::{call_refusal, reject, respond};
use super::assignment::Assignment;
use super::binding::{BindError, LockedSocket, TrackedSocket, wait_for_backend, wait_until_gone};
use super::call::{CallError, DeferredAck, call_backend, call_deferrable};
use super::convert;
use super::executor::Executor;
use super::hub::{Hub, NO_BACKEND};
use super::registry::{Backend, Binding, NotServed};
use super::webhook;
use crate::api::messages;
use crate::config::Webhook;
use crate::pubsub::retries_by_reconnect;
use crate::socketio::{
    Ack, ChannelOptions, Code, ConnectAttempt, Decision, Event, ExpiredSession, Io, Refusal,
    ServedBy, SharedCallbacks, Socket, Unadmitted, has_numeric_name,
};

/// The maximum number of backends that are tried, one after another, for an expired session.
const EXPIRED_ATTEMPTS_MAX: usize = 2;

/// The result of offering a handler call to the backends.
#[must_use]
pub(crate) enum Routed<T = ()> {
    /// The call is finished.
    Handled,
    /// The built-in handler must handle the call.
    ToBuiltin(T),
}

/// The backends' side of a namespace's handler.
#[derive(Debug, Clone)]
pub(crate) struct BackendHandler(pub(super) Arc<Hub>);

impl BackendHandler {
    /// Returns who serves `namespace` according to the document in effect.
    pub(crate) fn assignment(&self, namespace: &str) -> Assignment {
        self.0.assignments.get().get(namespace)
    }

    /// Whether a newer document has taken `namespace` from the handler of `assignment`.
    pub(crate) fn is_reassigned(&self, namespace: &str, assignment: &Assignment) -> bool {
        self.0.is_reassigned(namespace, assignment)
    }

    /// The assignment of `namespace`, or that of a `socket` which a new document is about to close.
    pub(crate) fn owner(&self, namespace: &str, socket: Option<&Socket>) -> Assignment {
        let current = self.assignment(namespace);
        match socket.and_then(|it| self.0.sockets.get(it)) {
            Some(tracked) if !current.continues(&tracked.assignment) => tracked.assignment.clone(),
            _ => current,
        }
    }

    /// Returns the handler that calls a webhook.
    pub(crate) fn webhook(&self, webhook: Arc<Webhook>) -> SharedCallbacks {
        webhook::handler(Arc::clone(&self.0), webhook)
    }

    /// Whether `namespace` has a backend, even one that is reconnecting.
    pub(crate) fn has_backend(&self, namespace: &str) -> bool {
        self.0.has_backend(namespace)
    }

    /// Whether the document names `namespace`, its policy lists it, or a backend has served it.
    pub(crate) fn knows(&self, namespace: &str) -> bool {
        self.0.knows(namespace)
    }

    /// Whether a connected backend serves `namespace`.
    pub(crate) fn serves(&self, namespace: &str) -> bool {
        self.0.registry.serves(namespace)
    }

    /// Whether the built-in handler is the current fallback for `namespace`.
    pub(crate) fn falls_back_to_builtin(&self, namespace: &str, assignment: &Assignment) -> bool {
        self.0.falls_back(namespace, assignment)
    }

    /// Returns the socket's entry, through which a backend can take it over at any time.
    pub(crate) fn track(&self, socket: &Socket, assignment: &Assignment) -> Arc<TrackedSocket> {
        self.0.sockets.entry(socket, assignment)
    }

    /// Waits for the socket's current call to finish, and locks its binding.
    pub(crate) async fn lock<'a>(&'a self, tracked: &'a TrackedSocket) -> LockedSocket<'a> {
        tracked.lock(&self.0).await
    }

    /// Asks a backend whether a client may connect. Returns `None` if the built-in handler must
    /// decide.
    pub(crate) async fn admit(
        &self,
        attempt: &ConnectAttempt<'_>,
        assignment: &Assignment,
    ) -> Result<Option<Decision>, Unadmitted> {
        let hub = &self.0;
        let (namespace, socket) = (attempt.request.namespace, attempt.socket);
        let latest = Instant::now() + hub.config.wait.max(hub.config.call_timeout);
        let mut busy = Vec::new();
        let is_reassigned = || hub.is_reassigned(namespace, assignment);
        while Instant::now() < latest && !is_reassigned() {
            let admitting = match hub.registry.for_connect(namespace, socket, &busy) {
                Ok(Some(binding)) => binding,
                _ if !busy.is_empty() => break,
                Ok(None) => return Ok(Some(Decision::default())),
                // If a backend serves the namespace, it would get a socket that it did not admit.
                Err(NotServed)
                    if hub.falls_back(namespace, assignment) && !hub.registry.serves(namespace) =>
                {
                    return Ok(None);
                }
                Err(NotServed) => {
                    let deadline = Instant::now() + hub.config.wait;
                    wait_for_backend(hub, namespace, deadline, || {
                        hub.registry.for_connect(namespace, socket, &[]).is_ok() || is_reassigned()
                    })
                    .await
                    .inspect_err(|_| hub.report_unserved(namespace))?;
                    continue;
                }
            };
            match Box::pin(ask_to_admit(hub, &admitting.backend, attempt)).await {
                // The backend reports a temporary failure.
                Ok(from_backend::Message::Admission(reply)) if reply.decision.is_none() => break,
                Ok(from_backend::Message::Admission(reply)) => {
                    if let Some(admission::Decision::Unread(_)) = reply.decision {
                        wait_until_gone(hub, &admitting).await;
                        continue;
                    }
                    let channel = channel_options(&admitting, &reply);
                    let admission = convert::decision(reply);
                    return Ok(Some(Decision {
                        channel,
                        admission: admission.ok_or_else(|| invalid_admission(&admitting))??,
                        served_by: Some(ServedBy {
                            backend: Arc::clone(&admitting.backend.key),
                            admitted: Some(socket),
                        }),
                        ..Decision::default()
                    }));
                }
                Ok(_) => return Err(invalid_admission(&admitting)),
                Err(CallError::NotWritten | CallError::Lost) => {
                    sleep(limits::BACKEND_RETRY_PAUSE).await;
                }
                Err(CallError::Overloaded) => busy.push(admitting.backend.id.clone()),
                Err(CallError::TimedOut) => break,
            }
        }
        Err(Unadmitted::Later)
    }

    /// Reports a disconnect to the socket's backend.
    pub(crate) async fn on_disconnect(&self, socket: &Socket, reason: &str) -> Routed {
        let Some(tracked) = self.0.sockets.take(socket) else {
            return Routed::Handled;
        };
        if socket.local.resumable && socket.local.channel().is_some() {
            // The backend cannot exclude this socket from its next broadcast, because the session
            // may resume. The broadcast would wait for the socket's acknowledgement.
            socket.wait_until_away().await;
        }
        let continues = socket.continues_elsewhere(reason).await;
        let mut locked = self.lock(&tracked).await;
        let routed = locked.on_disconnect(socket, reason, continues).await;
        locked.state.ended = true;
        routed
    }

    /// Reports an expired session to one backend. Another one is tried only if the first did not,
    /// or may not have, read the call.
    pub(crate) async fn on_expire(&self, io: &Io, session: ExpiredSession) {
        let hub = &self.0;
        for _ in 0..EXPIRED_ATTEMPTS_MAX {
            let mut bindings = hub.registry.serving(&session.namespace).into_iter();
            let Some(binding) = bindings.find(|binding| binding.registered().disconnects) else {
                return;
            };
            let data = session.data.as_ref();
            let expired = to_backend::Message::Expired(Expired {
                namespace: session.namespace.clone(),
                socket: session.id.clone(),
                identity: session.identity.clone(),
                data: data.map_or_else(String::new, ToString::to_string),
            });
            let executor = Executor::for_server(hub, io.clone(), &binding.backend);
            match call_backend(hub, &binding.backend, expired, &executor).await {
                Err(CallError::NotWritten | CallError::Lost) => {
                    sleep(limits::BACKEND_RETRY_PAUSE).await;
                }
                Ok(reply) if is_unread(&reply) && wait_until_gone(hub, &binding).await => {}
                _ => return,
            }
        }
    }
}

impl LockedSocket<'_> {
    /// Binds a newly connected socket to a backend.
    pub(crate) async fn on_connect(&mut self, socket: &Socket) -> Routed {
        socket.defer_setup();
        if self.hub.close_if_reassigned(self.tracked) {
            // The events that the client has already sent must not reach the former handler.
            self.state.ended = true;
            return Routed::Handled;
        }
        self.keep_binding();
        match self.bind().await {
            Ok(_) | Err(BindError::Ended) => {}
            Err(BindError::NotServed) if self.falls_back() => {
                self.state.notified = true;
                socket.complete_setup();
                return Routed::ToBuiltin(());
            }
            // The socket is bound when a backend connects.
            Err(BindError::NotServed) => {
                tracing::debug!(socket = socket.id(), "a socket has no backend yet");
            }
            // No backend would learn of the socket before its first event, so make it reconnect.
            Err(BindError::Overloaded) => socket.close_for_retry(),
        }
        Routed::Handled
    }

    /// Sends an event to the socket's backend, or returns `ack` for the built-in handler.
    pub(crate) async fn on_event(
        &mut self,
        socket: &Socket,
        event: &Event,
        ack: Option<Ack>,
        falls_back_to_builtin: bool,
    ) -> Routed<Option<Ack>> {
        let hub = self.hub;
        let refusal = loop {
            let binding = match self.bind_or_wait().await {
                Ok(binding) => binding,
                Err(BindError::NotServed) if falls_back_to_builtin => {
                    return Routed::ToBuiltin(ack);
                }
                Err(BindError::NotServed) => {
                    break Refusal::new(Code::Unavailable, NO_BACKEND);
                }
                Err(BindError::Overloaded) => break call_refusal(CallError::Overloaded),
                Err(BindError::Ended) => return Routed::Handled,
            };
            let registered = binding.registered();
            let is_acknowledgement = registered.leaves_acknowledgement(socket, event);
            let is_wanted = !is_acknowledgement && registered.wants(&event.name);
            let _permit = OptionFuture::from(is_wanted.then(|| socket.call_permit())).await;
            if is_acknowledgement {
                socket.take_acknowledgement(event, ack);
            } else if is_wanted && socket.was_revoked().await {
                // The event has waited for its backend or its permit since the last check.
                return Routed::Handled;
            } else if is_wanted && binding.backend.channels.is_some() {
                if !Box::pin(self.forward_event(binding, socket, event, ack.as_ref())).await {
                    continue;
                }
            } else if is_wanted {
                // Boxed, so that it does not enlarge the futures of the built-in handler's events.
                match Box::pin(self.send_event(&binding, socket, event, ack.is_some())).await {
                    Ok((Some(done::Outcome::Later(_)), deferred)) => {
                        if let Some(ack) = ack {
                            let acks = &self.tracked.deferred;
                            acks.wait_for(deferred, socket.clone(), ack, registered.silent);
                        }
                    }
                    Ok((Some(done::Outcome::Unread(_)), _)) => {
                        if wait_until_gone(hub, &binding).await {
                            continue;
                        }
                        break call_refusal(CallError::NotWritten);
                    }
                    Ok((done, _)) => respond(socket, ack, done),
                    Err(CallError::NotWritten) => {
                        sleep(limits::BACKEND_RETRY_PAUSE).await;
                        continue;
                    }
                    Err(error) => break call_refusal(error),
                }
            } else if registered.leaves_presence(&event.name) {
                Box::pin(hub.presence.answer_member(socket, event, ack)).await;
            } else if registered.builtin || falls_back_to_builtin {
                match registered.check_builtin(event) {
                    Ok(()) => return Routed::ToBuiltin(ack),
                    Err(message) => reject(ack, &Refusal::new(Code::Forbidden, message)),
                }
            } else {
                let name = &event.name;
                let message = format!("this namespace has no handler for the event {name:?}");
                break Refusal::new(Code::UnknownEvent, message);
            }
            socket
                .outages()
                .succeeded(Activity::Call, socket.namespace());
            return Routed::Handled;
        };
        report_failed_call(socket, refusal.code);
        // A silent backend's client gets no acknowledgement and runs into its own timeout.
        if !retries_by_reconnect(socket, event, &refusal) && !self.state.is_silent() {
            reject(ack, &refusal);
        }
        Routed::Handled
    }

    /// `continues` means that the session continues on another connection.
    async fn on_disconnect(&mut self, socket: &Socket, reason: &str, continues: bool) -> Routed {
        let deadline = Instant::now() + limits::BACKEND_END_DEADLINE;
        if self.state.ended || continues {
            // The session's new backend knows the socket. Notify only a backend that it has left.
            while let Some(binding) = self.left_behind(socket, reason)
                && Instant::now() < deadline
                && !self.send_disconnected(&binding, socket, reason).await
            {}
            return Routed::Handled;
        }
        while self.state.binding.is_some() && Instant::now() < deadline {
            let binding = match self.bind().await {
                Ok(binding) => binding,
                Err(BindError::NotServed) => break,
                Err(BindError::Overloaded) => continue,
                Err(BindError::Ended) => return Routed::Handled,
            };
            if self.send_disconnected(&binding, socket, reason).await {
                break;
            }
        }
        if self.state.binding.is_none() && self.falls_back() {
            return Routed::ToBuiltin(());
        }
        Routed::Handled
    }

    /// Returns the socket's backend if the session continues with a different one. A connection
    /// that moved to another node keeps its backend.
    fn left_behind(&self, socket: &Socket, reason: &str) -> Option<Binding> {
        if self.state.ended || reason == CloseReason::Moved.disconnect_reason() {
            return None;
        }
        let binding = self
            .state
            .binding
            .clone()
            .filter(|binding| !binding.backend.is_gone())?;
        if binding.backend.channels.is_some() {
            // Such a backend ignores the end of an earlier connection.
            return Some(binding);
        }
        let (namespace, id) = (socket.namespace(), socket.local.id);
        let next = self.hub.registry.for_socket(namespace, id, None)?;
        (next.backend.id != binding.backend.id).then_some(binding)
    }

    /// Sends `Disconnected` to a backend. Returns `false` if the call must be retried.
    async fn send_disconnected(&self, binding: &Binding, socket: &Socket, reason: &str) -> bool {
        if !binding.registered().disconnects {
            return true;
        }
        let gone = to_backend::Message::Disconnected(Disconnected {
            socket: socket.id().to_owned(),
            reason: reason.to_owned(),
            connection: socket.local.generation,
        });
        let executor = Executor::for_socket(self.hub, socket.clone(), &binding.backend);
        match call_backend(self.hub, &binding.backend, gone, &executor).await {
            // No client waits for this call, so it is also retried if the backend is busy.
            Err(CallError::NotWritten | CallError::Lost | CallError::Overloaded) => {
                sleep(limits::BACKEND_RETRY_PAUSE).await;
                false
            }
            _ => true,
        }
    }

    /// Sends an event to a backend. Returns the outcome and the handle for a deferred
    /// acknowledgement.
    async fn send_event(
        &self,
        binding: &Binding,
        socket: &Socket,
        event: &Event,
        wants_answer: bool,
    ) -> Result<(Option<done::Outcome>, DeferredAck), CallError> {
        let message = to_backend::Message::Event(SocketEvent {
            socket: socket.id().to_owned(),
            event: Some(messages::handled_event_of(event.clone())),
            wants_answer,
            numeric_name: has_numeric_name(),
            ..SocketEvent::default()
        });
        let executor = Executor::for_socket(self.hub, socket.clone(), &binding.backend);
        let (reply, deferred) =
            call_deferrable(self.hub, &binding.backend, message, &executor, None).await?;
        let outcome = match reply {
            from_backend::Message::Done(done) => done.outcome,
            other => {
                tracing::warn!(
                    backend = binding.backend.id,
                    ?other,
                    "a backend sent an unexpected reply to an event; expected: Done"
                );
                let refusal = Refusal::new(Code::Internal, "the handler failed");
                Some(done::Outcome::Error(messages::error_of(&refusal)))
            }
        };
        Ok((outcome, deferred))
    }
}

/// Calls a backend with `Admit`. A backend with channels is notified if the call times out. A
/// client that leaves meanwhile counts as a timeout.
async fn ask_to_admit(
    hub: &Arc<Hub>,
    backend: &Arc<Backend>,
    attempt: &ConnectAttempt<'_>,
) -> Result<from_backend::Message, CallError> {
    let ConnectAttempt {
        request,
        claims,
        socket,
        session,
        ..
    } = attempt;
    let io = Io::new(Arc::clone(&hub.cluster), request.namespace.into());
    let executor = Executor::for_server(hub, io, backend);
    let id = hub.cluster.entropy().bits64() as u32;
    let admit = to_backend::Message::Admit(Admit {
        namespace: request.namespace.to_owned(),
        auth: convert::auth(request.auth),
        handshake: Some(convert::handshake(request.handshake, hub.terminates_tls)),
        claims: claims.map_or_else(String::new, convert::claims),
        socket: socket.to_string(),
        websocket: session.is_websocket(),
        id,
    });
    let watched = backend.channels.is_some().then_some(*session);
    let closed = OptionFuture::from(watched.map(SessionHandle::closed));
    let reply = tokio::select! {
        biased;
        Some(_) = closed => Err(CallError::TimedOut),
        reply = call_backend(hub, backend, admit, &executor) => reply,
    };
    if let (Some(_), Err(CallError::TimedOut)) = (watched, &reply) {
        // The send queue of a backend that hangs can be full.
        let abandoned = backend.transport.notify(to_backend::Message::Abandoned(id));
        timeout(limits::BACKEND_WINDOW_DEADLINE, abandoned)
            .await
            .ok();
    }
    reply
}

fn channel_options(binding: &Binding, reply: &api::Admission) -> Option<ChannelOptions> {
    binding.backend.channels.as_ref()?;
    let Some(admission::Decision::Accept(accept)) = &reply.decision else {
        return None;
    };
    Some(ChannelOptions {
        room_prefix: accept.room_prefix.clone(),
    })
}

pub(super) fn is_unread(reply: &from_backend::Message) -> bool {
    let from_backend::Message::Done(done) = reply else {
        return false;
    };
    matches!(done.outcome, Some(done::Outcome::Unread(_)))
}

/// Logs an invalid admission. The backend can be fixed, so the client is told to retry.
fn invalid_admission(binding: &Binding) -> Unadmitted {
    let backend = &binding.backend;
    tracing::warn!(
        backend = backend.id,
        name = backend.description().name,
        "a backend's admission is missing, or its data is too long or not valid JSON"
    );
    Unadmitted::Later
}

/// Reports that a client's event has not been handled, for the detection of outages.
fn report_failed_call(socket: &Socket, code: Code) {
    let (affects, reason) = match code {
        _ if code.is_deliberate() => return,
        Code::Unavailable => (Affects::Everyone, NO_BACKEND),
        // The client's own event may be the cause.
        _ => (socket.affected(), "the backend does not respond in time"),
    };
    socket
        .outages()
        .failed(Activity::Call, socket.namespace(), affects, reason);
}
