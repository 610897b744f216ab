//! Binds each of this node's sockets to a backend, and rebinds it when that backend disconnects.
//!
//! - **A backend is notified of a socket before it receives anything else about that socket.**
//!   Otherwise it would receive events from a socket that it does not know.
//! - **A socket is bound to the backend that admitted it**, because that backend's middlewares may
//!   have stored state that its handlers need. The binding travels with a session that moves to
//!   another node. Otherwise each upgrade would look like a disconnect.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::metrics;
use roomcast_proto::api::{Connected, done, from_backend, to_backend};
use roomcast_types::limits;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::acks::DeferredAcks;
use super::assignment::Assignment;
use super::call::{CallError, DeferredAck, call_deferrable};
use super::channels::{self, OpenChannel};
use super::convert;
use super::executor::Executor;
use super::hub::Hub;
use super::registry::{Backend, Binding};
use crate::socketio::{ServedBy, Socket, Unadmitted};

static AWAITED: LogThrottle = LogThrottle::new();

/// The sockets whose handler the document selects. A recovered socket has its own entry while its
/// old connection is still closing.
#[derive(Debug, Default)]
pub(super) struct SocketTable(Mutex<HashMap<usize, Arc<TrackedSocket>>>);

impl SocketTable {
    /// Returns the socket's entry, creating it if necessary.
    pub(super) fn entry(&self, socket: &Socket, assignment: &Assignment) -> Arc<TrackedSocket> {
        let mut sockets = self.0.lock();
        let tracked = sockets.entry(key(socket)).or_insert_with(|| {
            Arc::new(TrackedSocket {
                socket: socket.clone(),
                assignment: assignment.clone(),
                state: tokio::sync::Mutex::default(),
                deferred: DeferredAcks::default(),
            })
        });
        Arc::clone(tracked)
    }

    pub(super) fn get(&self, socket: &Socket) -> Option<Arc<TrackedSocket>> {
        self.0.lock().get(&key(socket)).map(Arc::clone)
    }

    /// Removes a disconnected socket's entry and returns it for the final call.
    pub(super) fn take(&self, socket: &Socket) -> Option<Arc<TrackedSocket>> {
        self.0.lock().remove(&key(socket))
    }

    pub(super) fn all(&self) -> Vec<Arc<TrackedSocket>> {
        self.0.lock().values().map(Arc::clone).collect()
    }
}

/// The address of the socket's local state. The entry keeps that state alive, so the key is unique.
fn key(socket: &Socket) -> usize {
    Arc::as_ptr(&socket.local) as usize
}

/// A socket of a backend, a webhook or the built-in handler.
#[derive(Debug)]
pub(crate) struct TrackedSocket {
    pub(super) socket: Socket,
    /// The assignment of its namespace, under which it has connected.
    pub(super) assignment: Assignment,
    /// Locked during each call, so that a socket's calls run one at a time.
    state: tokio::sync::Mutex<BindingState>,
    /// The deferred acknowledgements of the socket's events.
    pub(super) deferred: DeferredAcks,
}

impl TrackedSocket {
    pub(super) async fn lock<'a>(&'a self, hub: &'a Arc<Hub>) -> LockedSocket<'a> {
        LockedSocket {
            hub,
            tracked: self,
            state: self.state.lock().await,
        }
    }
}

/// The backend that serves a socket.
#[derive(Debug, Default)]
pub(super) struct BindingState {
    /// The backend that received `Connected` for the socket. It may have disconnected since.
    pub(super) binding: Option<Binding>,
    /// The socket's channel to that backend, if the backend uses channels.
    channel: Option<OpenChannel>,
    /// A backend or the built-in handler has been notified of the socket.
    pub(super) notified: bool,
    /// The socket's disconnect has been reported, or need not be.
    pub(super) ended: bool,
    /// Waits for the end of a connect handler that has outlasted its call.
    setup: Option<AbortOnDropHandle<()>>,
}

impl BindingState {
    /// Whether the socket is bound to a connected backend.
    fn is_bound(&self) -> bool {
        self.binding.as_ref().is_some_and(|binding| {
            let is_open = self
                .channel
                .as_ref()
                .is_some_and(|channel| !channel.is_broken());
            !binding.backend.is_gone() && (is_open || binding.backend.channels.is_none())
        })
    }

    /// Whether the socket's last backend wants failed events left unacknowledged.
    pub(super) fn is_silent(&self) -> bool {
        self.binding
            .as_ref()
            .is_some_and(|binding| binding.registered().silent)
    }
}

/// The reason why a socket has no backend.
pub(super) enum BindError {
    /// No backend serves the namespace.
    NotServed,
    /// The chosen backend has too many open calls.
    Overloaded,
    /// The client must reconnect, or the socket has ended.
    Ended,
}

/// Exclusive access to a socket's binding. No backend can take the socket over while it is held.
pub(crate) struct LockedSocket<'a> {
    pub(super) hub: &'a Arc<Hub>,
    pub(super) tracked: &'a TrackedSocket,
    pub(super) state: tokio::sync::MutexGuard<'a, BindingState>,
}

impl LockedSocket<'_> {
    /// Returns the socket's backend. If that backend has disconnected, this binds the socket to
    /// another one, which receives `Connected` before any other call.
    pub(super) async fn bind(&mut self) -> Result<Binding, BindError> {
        let (hub, tracked, known) = (self.hub, self.tracked, self.state.notified);
        let socket = &tracked.socket;
        let (namespace, id) = (socket.namespace(), socket.local.id);
        if self.state.ended {
            return Err(BindError::Ended);
        }
        if let (true, Some(binding)) = (self.state.is_bound(), &self.state.binding) {
            return Ok(binding.clone());
        }
        let previous = self.state.binding.as_ref();
        let mut last = previous.map(|binding| Arc::clone(&binding.backend));
        loop {
            if let Some(last) = &last {
                Box::pin(wait_for_return(hub, last, namespace)).await;
            }
            let by: Option<ServedBy> = socket.extensions().get();
            let binding = hub.registry.for_socket(namespace, id, by.as_ref());
            let binding = binding.ok_or(BindError::NotServed)?;
            // A new owner must not get a socket that it has not admitted.
            if hub.close_if_reassigned(tracked) {
                return Err(BindError::Ended);
            }
            last = Some(Arc::clone(&binding.backend));
            abandon_setup_if_reassigned(socket, &binding, by.as_ref());
            let mut connected = connected(hub, socket, &binding, by, known);
            // Dropping the old guard later would remove the new entry, which can have the same key.
            self.state.channel = None;
            let channel;
            (channel, connected.channel) = channels::open(hub, &binding.backend, socket).unzip();
            let connected = to_backend::Message::Connected(connected);
            let executor = Executor::for_socket(hub, socket.clone(), &binding.backend);
            // Boxed, so that it does not enlarge the future of every event.
            let call = call_deferrable(hub, &binding.backend, connected, &executor, None);
            match Box::pin(call).await {
                Ok((from_backend::Message::Done(done), late)) => match done.outcome {
                    Some(done::Outcome::Error(error)) => {
                        let (socket_id, code) = (socket.id(), error.code);
                        tracing::debug!(socket_id, code, "a backend rejected a connected socket");
                        // The backend receives `Disconnected` as for any other socket.
                        socket.disconnect(false);
                    }
                    Some(done::Outcome::Reconnect(_)) if channel.is_some() => {
                        edge::spawn(socket.clone().reconnect_when_idle());
                    }
                    Some(done::Outcome::Reconnect(_)) => {
                        socket.close_for_retry();
                        self.state.ended = true;
                        return Err(BindError::Ended);
                    }
                    Some(done::Outcome::Unread(_)) if wait_until_gone(hub, &binding).await => {
                        continue;
                    }
                    Some(done::Outcome::Unread(_)) => {}
                    Some(done::Outcome::Later(_)) => self.complete_setup_after(late),
                    _ => socket.complete_setup(),
                },
                // The backend received `Connected`, but its handler may not have ended.
                Ok(_) | Err(CallError::TimedOut) => {}
                Err(CallError::NotWritten | CallError::Lost) => {
                    sleep(limits::BACKEND_RETRY_PAUSE).await;
                    continue;
                }
                Err(CallError::Overloaded) => return Err(BindError::Overloaded),
            }
            self.record(binding.clone(), channel);
            return Ok(binding);
        }
    }

    /// Records that a backend has received `Connected`.
    fn record(&mut self, binding: Binding, channel: Option<OpenChannel>) {
        if self.state.notified {
            metrics::backend_rebinds().increment(1);
        }
        self.tracked.socket.extensions().insert(ServedBy {
            backend: Arc::clone(&binding.backend.key),
            admitted: None,
        });
        self.state.binding = Some(binding);
        self.state.channel = channel;
        self.state.notified = true;
    }

    /// Makes a new session recoverable when its backend sends the `LateAnswer` of `Connected`.
    fn complete_setup_after(&mut self, late: DeferredAck) {
        let socket = self.tracked.socket.clone();
        let waiting = tokio::spawn(async move {
            if late.response().await.is_ok() {
                socket.complete_setup();
            }
        });
        self.state.setup = Some(AbortOnDropHandle::new(waiting));
    }

    /// Keeps the backend of a connection that moved from another node. That backend knows the
    /// socket. If it uses channels, it still receives `Connected`, with the new route.
    pub(super) fn keep_binding(&mut self) {
        let (hub, tracked) = (self.hub, self.tracked);
        let socket = &tracked.socket;
        let by: Option<ServedBy> = socket.extensions().get();
        let Some(by) = by.filter(|by| by.admitted.is_none()) else {
            return;
        };
        self.state.notified = true;
        let (namespace, id) = (socket.namespace(), socket.local.id);
        let binding = hub.registry.for_socket(namespace, id, Some(&by));
        self.state.binding = binding.filter(|binding| *binding.backend.key == *by.backend);
    }

    /// Like [`Self::bind`], but waits for a backend unless the built-in handler is the fallback.
    ///
    /// The client of a channel gets no error that would make it retry. Its packets therefore wait
    /// longer, and its transport is closed if they cannot be passed on.
    pub(super) async fn bind_or_wait(&mut self) -> Result<Binding, BindError> {
        let (hub, tracked) = (self.hub, self.tracked);
        let (socket, namespace) = (&tracked.socket, tracked.socket.namespace());
        loop {
            let bound = self.bind().await;
            let Err(error) = &bound else { return bound };
            let has_channel = socket.local.channel().is_some();
            let extra = match (error, has_channel) {
                (BindError::Overloaded, true) => continue,
                (BindError::NotServed, true) => limits::BACKEND_END_DEADLINE,
                (BindError::NotServed, false) if !self.falls_back() => Duration::ZERO,
                _ => return bound,
            };
            let is_served = || hub.registry.serves(namespace);
            let deadline = hub.wait_deadline(namespace) + extra;
            if Box::pin(wait_for_backend(hub, namespace, deadline, is_served))
                .await
                .is_ok()
            {
                continue;
            }
            if has_channel {
                socket.close_for_retry();
            }
            return bound;
        }
    }

    /// Whether the built-in handler serves the socket while no backend does.
    pub(super) fn falls_back(&self) -> bool {
        let tracked = self.tracked;
        (self.hub).falls_back(tracked.socket.namespace(), &tracked.assignment)
    }

    /// Binds the socket if it has no connected backend and one is available.
    pub(crate) async fn rebind(&mut self) {
        if !self.state.ended && !self.state.is_bound() && self.bind().await.is_err() {
            tracing::trace!(socket = self.tracked.socket.id(), "a socket has no backend");
        }
    }
}

/// Binds unbound sockets whenever the set of backends changes. A locked socket is skipped, because
/// the lock's holder rebinds it after the event.
pub(super) async fn rebind_on_changes(hub: Arc<Hub>) {
    let mut changes = hub.registry.changes();
    while changes.changed().await.is_ok() {
        futures_util::stream::iter(hub.sockets.all())
            .for_each_concurrent(limits::BACKEND_REBINDS_MAX, |tracked| {
                rebind_if_idle(&hub, tracked)
            })
            .await;
    }
}

async fn rebind_if_idle(hub: &Arc<Hub>, tracked: Arc<TrackedSocket>) {
    let tracked = &*tracked;
    if let Ok(state) = tracked.state.try_lock() {
        let mut locked = LockedSocket {
            hub,
            tracked,
            state,
        };
        locked.rebind().await;
    }
}

/// Waits until `is_available` holds, checking it after each change of the registry.
pub(super) async fn wait_for_backend(
    hub: &Hub,
    namespace: &str,
    deadline: Instant,
    is_available: impl Fn() -> bool + Send,
) -> Result<(), Unadmitted> {
    if !is_available() {
        metrics::backend_waits().increment(1);
        AWAITED.count(namespace, |namespace, count| {
            tracing::warn!(
                namespace,
                count,
                "clients are waiting for a backend to connect"
            );
        });
    }
    let mut changes = hub.registry.changes();
    let connected = async {
        while !is_available() {
            if changes.changed().await.is_err() {
                return;
            }
        }
    };
    timeout_at(deadline, connected)
        .await
        .map_err(|_| Unadmitted::Later)
}

/// Waits a short time for the process of a broken stream to open another stream.
async fn wait_for_return(hub: &Hub, backend: &Backend, namespace: &str) {
    let Some(deadline) = backend.return_deadline() else {
        return;
    };
    let mut changes = hub.registry.changes();
    while hub.registry.by_key(&backend.key, namespace).is_none()
        && matches!(timeout_at(deadline, changes.changed()).await, Ok(Ok(())))
    {}
}

/// Waits for a backend to disconnect after it has returned a call unread. Returns `false` if it is
/// still connected after the call timeout.
pub(super) async fn wait_until_gone(hub: &Hub, binding: &Binding) -> bool {
    let gone = binding.backend.gone().cancelled();
    timeout(hub.config.call_timeout, gone).await.is_ok()
}

/// Only the process that began a session's setup can complete it. Another one rebuilds its own
/// state, and may assume that the session is in its rooms.
fn abandon_setup_if_reassigned(socket: &Socket, binding: &Binding, by: Option<&ServedBy>) {
    if by.is_some_and(|by| by.admitted.is_none() && *by.backend != *binding.backend.key) {
        socket.abandon_setup();
    }
}

/// Builds the `Connected` message for a socket.
fn connected(
    hub: &Hub,
    socket: &Socket,
    binding: &Binding,
    by: Option<ServedBy>,
    known: bool,
) -> Connected {
    let by = by.filter(|by| *by.backend == *binding.backend.key);
    let admitted = by.and_then(|by| by.admitted);
    Connected {
        socket: Some(convert::remote_socket(socket)),
        namespace: socket.namespace().to_owned(),
        handshake: Some(convert::handshake(socket.handshake(), hub.terminates_tls)),
        recovered: socket.recovered(),
        known,
        auth: String::from_utf8_lossy(&socket.connection.auth_text()).into_owned(),
        admitted: admitted.map_or_else(String::new, |id| id.to_string()),
        connection: socket.local.generation,
        channel: None,
    }
}
