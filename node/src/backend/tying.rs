//! Binds a socket to a backend.

use std::sync::Arc;

use futures_util::StreamExt;
use roomcast_proto::api::{Connected, done, from_backend, to_backend};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::ask::{Unanswered, ask};
use super::binding::{Bound, Turn};
use super::convert;
use super::executor::Operator;
use super::handler::BackendHandler;
use super::hub::Hub;
use super::registry::Tie;
use crate::config::Policy;
use crate::socketio::{ServedBy, Socket, Unadmitted};
use roomcast_base::logging::Seldom;
use roomcast_base::metrics;
use roomcast_core::limits;

static AWAITED: Seldom = Seldom::new();

/// The reason why a socket has no backend.
pub(super) enum Untied {
    /// No backend serves the namespace.
    NotServed,
    /// The chosen backend has too many open calls.
    Overloaded,
    /// The backend asked for the client to reconnect, or the socket has ended.
    Unwanted,
}

/// Waits for a backend to disconnect after it has returned a call unread. Returns `false` if it is
/// still connected after the call timeout.
pub(super) async fn goes(hub: &Hub, tie: &Tie) -> bool {
    let gone = tie.backend.gone().cancelled();
    timeout(hub.config.call_timeout, gone).await.is_ok()
}

impl BackendHandler {
    /// Waits until `is_there` holds, checking it after each change of the registry.
    pub(super) async fn comes(
        &self,
        namespace: &str,
        deadline: Instant,
        is_there: impl Fn() -> bool + Send,
    ) -> Result<(), Unadmitted> {
        if !is_there() {
            metrics::backend_waits().increment(1);
            AWAITED.count(namespace, |namespace, count| {
                tracing::warn!(
                    namespace,
                    count,
                    "clients are waiting for a backend to connect"
                );
            });
        }
        let mut changes = self.0.registry.changes();
        let comes = async {
            while !is_there() {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        timeout_at(deadline, comes)
            .await
            .map_err(|_| Unadmitted::Later)
    }

    /// Returns the socket's backend. If that backend has disconnected, this binds the socket to
    /// another one, which receives `Connected` before any other call.
    pub(super) async fn tie(&self, bound: &Bound, turn: &mut Turn) -> Result<Tie, Untied> {
        let (hub, socket, known) = (&self.0, &bound.socket, turn.told);
        if turn.over {
            return Err(Untied::Unwanted);
        }
        if let (true, Some(tie)) = (turn.is_tied(), &turn.tie) {
            return Ok(tie.clone());
        }
        loop {
            let by: Option<ServedBy> = socket.extensions().get();
            let tie = hub
                .registry
                .of_socket(socket.namespace(), socket.local.id, by.as_ref());
            let tie = tie.ok_or(Untied::NotServed)?;
            let connected = to_backend::Message::Connected(connected(socket, &tie, by, known));
            let operator = Operator::of_socket(hub, socket.clone(), &tie.backend);
            // Boxed, so that it does not enlarge the future of every event.
            match Box::pin(ask(hub, &tie.backend, connected, &operator)).await {
                Ok(from_backend::Message::Done(done)) => match done.outcome {
                    Some(done::Outcome::Error(error)) => {
                        let (socket_id, code) = (socket.id(), error.code);
                        tracing::debug!(socket_id, code, "a backend rejected a connected socket");
                        // The backend receives `Disconnected` as for any other socket.
                        socket.disconnect(false);
                    }
                    Some(done::Outcome::Reconnect(_)) => {
                        socket.close_for_retry();
                        turn.over = true;
                        return Err(Untied::Unwanted);
                    }
                    Some(done::Outcome::Unread(_)) if goes(hub, &tie).await => continue,
                    _ => {}
                },
                // The backend received `Connected`, whatever its reply was.
                Ok(_) | Err(Unanswered::TimedOut) => {}
                Err(Unanswered::NotWritten | Unanswered::Lost) => {
                    sleep(limits::BACKEND_RETRY_PAUSE).await;
                    continue;
                }
                Err(Unanswered::Overloaded) => return Err(Untied::Overloaded),
            }
            if known {
                metrics::backend_rebinds().increment(1);
            }
            socket.extensions().insert(ServedBy {
                backend: tie.backend.id.as_str().into(),
                admitted: None,
            });
            turn.tie = Some(tie.clone());
            turn.told = true;
            return Ok(tie);
        }
    }

    /// Keeps the backend of a connection that moved from another node. That backend knows the
    /// socket.
    pub(super) fn keep_tie(&self, bound: &Bound, turn: &mut Turn) {
        let (hub, socket) = (&self.0, &bound.socket);
        let by: Option<ServedBy> = socket.extensions().get();
        let Some(by) = by.filter(|by| by.admitted.is_none()) else {
            return;
        };
        turn.told = true;
        let (namespace, id) = (socket.namespace(), socket.local.id);
        let tie = hub.registry.of_socket(namespace, id, Some(&by));
        turn.tie = tie.filter(|tie| *tie.backend.id == *by.backend);
    }

    /// Like [`Self::tie`], but waits for a backend if the namespace's fallback policy says so.
    pub(super) async fn find(&self, bound: &Bound, turn: &mut Turn) -> Result<Tie, Untied> {
        let (hub, namespace) = (&self.0, bound.socket.namespace());
        loop {
            let tied = self.tie(bound, turn).await;
            if !matches!(tied, Err(Untied::NotServed)) || hub.policy(namespace) != Policy::Wait {
                return tied;
            }
            let is_served = || hub.registry.serves(namespace);
            let deadline = hub.awaited_until(namespace);
            let comes = Box::pin(self.comes(namespace, deadline, is_served));
            if comes.await.is_err() {
                return tied;
            }
        }
    }
}

/// Binds unbound sockets whenever the set of backends changes. A socket that is in a call is
/// skipped, because it rebinds itself afterwards.
pub(super) async fn bind_anew(hub: Arc<Hub>) {
    let mut changes = hub.registry.changes();
    let handler = BackendHandler(Arc::clone(&hub));
    while changes.changed().await.is_ok() {
        let bound = futures_util::stream::iter(hub.bindings.all());
        bound
            .for_each_concurrent(limits::BACKEND_REBINDS_MAX, async |bound| {
                if let Ok(mut turn) = bound.turn.try_lock()
                    && !turn.over
                    && !turn.is_tied()
                    && handler.tie(&bound, &mut turn).await.is_err()
                {
                    tracing::trace!(socket = bound.socket.id(), "no backend for a socket");
                }
            })
            .await;
    }
}

/// Builds the `Connected` message for a socket.
fn connected(socket: &Socket, tie: &Tie, by: Option<ServedBy>, known: bool) -> Connected {
    let by = by.filter(|by| *by.backend == *tie.backend.id);
    let admitted = by.and_then(|by| by.admitted);
    Connected {
        socket: Some(convert::remote_socket(socket)),
        namespace: socket.namespace().to_owned(),
        handshake: Some(convert::handshake(socket.handshake())),
        recovered: socket.recovered(),
        known,
        auth: convert::auth(socket.auth()),
        admitted: admitted.map_or_else(String::new, |id| id.to_string()),
        connection: socket.local.generation,
    }
}
