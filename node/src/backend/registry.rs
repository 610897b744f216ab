//! The cluster's backends as known to this node, and the choice of a backend for each socket.
//!
//! If the backend that authorizes connects is down, connects wait. Other backends that serve the
//! same namespace cannot admit clients. A node remembers the authorizing backend by name, until a
//! backend with that name registers without `admits`. A node that has just started does not have
//! this knowledge, so the other backends declare it in their registration (`guarded`). Without this
//! rule, every client would be admitted while the authorizing backend restarts.
//!
//! Every choice considers only the backends whose token owns the namespace.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::RwLock;
use roomcast_proto::api::to_backend;
use roomcast_types::ids::{NodeId, SocketId};
use roomcast_types::limits;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::Xxh3;

use super::assignment::Assignments;
use super::channels::Channels;
use super::description::{Description, Registered};
use super::pattern_map::PatternMap;
use super::stream::BackendStream;
use super::tunnel::Tunnel;
use crate::config::{Derived, Fit};
use crate::socketio::ServedBy;

/// A connected backend.
#[derive(Debug)]
pub(super) struct Backend {
    pub(super) id: String,
    /// The node to which the backend is connected.
    pub(super) node: NodeId,
    /// The name of the backend's API token. Empty if it has none.
    pub(super) token: String,
    /// The name to which sockets are bound: that of the process if it has one, or else `id`.
    pub(super) key: Arc<str>,
    description: RwLock<Arc<Description>>,
    /// The channels to this node's sockets, if the backend uses channels.
    pub(super) channels: Option<Arc<Channels>>,
    /// Set from a temporary failure of a logged operation until the backend's retry.
    pub(super) awaits_retry: AtomicBool,
    /// Set when the backend is unregistered.
    grace_ends: OnceLock<Instant>,
    pub(super) transport: Transport,
    /// One permit per open call from this node. The stream's own window counts the calls of all
    /// nodes.
    pub(super) window: Arc<Semaphore>,
    /// One permit per operation in flight.
    pub(super) operations: Arc<Semaphore>,
    /// One permit per emit that waits for acknowledgements, which can take long.
    pub(super) ack_emits: Arc<Semaphore>,
    /// The number of open calls from this node, including those that wait for the window.
    pub(super) open: AtomicUsize,
    /// Cancelled when the backend is unregistered.
    gone: CancellationToken,
}

/// How this node reaches a backend.
#[derive(Debug)]
pub(super) enum Transport {
    /// The backend is connected to this node.
    Local(Arc<BackendStream>),
    /// The backend is connected to another node.
    Remote(Tunnel),
}

impl Transport {
    /// Sends a message that is not a call. It is lost if the stream or the tunnel has ended.
    pub(super) async fn notify(&self, message: to_backend::Message) {
        match self {
            Self::Local(stream) => stream.notify(message).await,
            Self::Remote(tunnel) => tunnel.notify(message).await,
        }
    }
}

impl Backend {
    pub(super) fn new(
        id: String,
        node: NodeId,
        token: String,
        description: Description,
        transport: Transport,
    ) -> Arc<Self> {
        Arc::new(Self {
            key: description.instance.as_deref().unwrap_or(&id).into(),
            channels: description.instance.is_some().then(Arc::default),
            awaits_retry: AtomicBool::new(false),
            grace_ends: OnceLock::new(),
            id,
            node,
            token,
            window: Arc::new(Semaphore::new(description.window as usize)),
            operations: Arc::new(Semaphore::new(limits::BACKEND_OPERATIONS_MAX)),
            ack_emits: Arc::new(Semaphore::new(limits::BACKEND_OPERATIONS_MAX)),
            open: AtomicUsize::new(0),
            gone: CancellationToken::new(),
            description: RwLock::new(Arc::new(description)),
            transport,
        })
    }

    pub(super) fn description(&self) -> Arc<Description> {
        Arc::clone(&self.description.read())
    }

    /// Returns the time until which the process of a broken stream may return to its sockets.
    pub(super) fn return_deadline(&self) -> Option<Instant> {
        let may_return = self.channels.is_some() && !self.description().is_draining;
        self.grace_ends.get().copied().filter(|_| may_return)
    }

    fn may_still_return(&self) -> bool {
        self.return_deadline()
            .is_some_and(|deadline| Instant::now() < deadline)
    }

    /// Starts the time for the process's return, unless it has started already.
    pub(super) fn start_grace(&self, grace: Duration) {
        self.grace_ends.get_or_init(|| Instant::now() + grace);
    }

    /// Returns a token that is cancelled when the backend is unregistered.
    pub(super) fn gone(&self) -> &CancellationToken {
        &self.gone
    }

    /// Whether the backend has been unregistered.
    pub(super) fn is_gone(&self) -> bool {
        self.gone.is_cancelled()
    }
}

/// A backend together with one of its registrations.
#[derive(Debug, Clone)]
pub(super) struct Binding {
    pub(super) backend: Arc<Backend>,
    registered: Arc<Registered>,
    fit: Fit,
}

impl Binding {
    pub(super) fn registered(&self) -> &Registered {
        &self.registered
    }

    /// Returns `None` if the backend has not registered the namespace.
    fn of(backend: &Arc<Backend>, namespace: &str) -> Option<Self> {
        let description = backend.description();
        let (fit, registered) = description.best_match(namespace)?;
        Some(Self {
            backend: Arc::clone(backend),
            registered: Arc::clone(registered),
            fit,
        })
    }
}

/// The connected backends, and the patterns that backends have served since this node started.
#[derive(Debug)]
pub(super) struct Registry {
    inner: RwLock<Inner>,
    assignments: Derived<Assignments>,
    /// Incremented on every change.
    changes: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Inner {
    backends: Vec<Arc<Backend>>,
    /// The unregistered backends whose process may still open another stream.
    returning: Vec<Arc<Backend>>,
    /// The patterns served since this node started.
    seen: PatternMap<Seen>,
}

/// A pattern that was served since this node started.
#[derive(Debug, Default)]
struct Seen {
    /// The tokens and names of the backends whose latest registration admits clients. An entry
    /// stays while its backend is disconnected, so that no client bypasses admission.
    admitting: BTreeSet<(String, String)>,
    /// When a backend of this pattern last disconnected.
    lost: Option<Instant>,
}

impl Inner {
    /// Records a connected backend's registrations. A backend stops counting as admitting only if
    /// it has a name and no connected backend with that name still admits.
    fn remember(&mut self, backend: &Backend) {
        let description = backend.description();
        let key = (backend.token.clone(), description.name.clone());
        let of_token = self.backends.iter().filter(|it| it.token == backend.token);
        let mut namesakes: Vec<_> = of_token.map(|it| it.description()).collect();
        namesakes.retain(|other| other.name == description.name);
        for (pattern, registered) in description.registrations.iter() {
            if self.seen.get(pattern).is_none() {
                self.seen.insert(pattern.clone(), Seen::default());
            }
            let seen = self.seen.get_mut(pattern).expect("the entry exists");
            let admits = |other: &Arc<Description>| {
                other.registrations.get(pattern).is_some_and(|it| it.admits)
            };
            if registered.admits {
                seen.admitting.insert(key.clone());
            } else if !description.name.is_empty() && !namesakes.iter().any(admits) {
                seen.admitting.remove(&key);
            }
            while seen.admitting.len() > limits::BACKENDS_MAX {
                seen.admitting.pop_last();
            }
        }
        if self.seen.iter().len() > limits::BACKEND_PATTERNS_REMEMBERED_MAX {
            self.evict();
        }
    }

    /// Limits the patterns that no backend serves. Those without admission go first, oldest first.
    fn evict(&mut self) {
        let connected: Vec<_> = self.backends.iter().map(|it| it.description()).collect();
        let is_served = |pattern| {
            connected
                .iter()
                .any(|it| it.registrations.get(pattern).is_some())
        };
        let unserved = self.seen.iter().filter(|(pattern, _)| !is_served(pattern));
        let unserved = unserved
            .map(|(pattern, seen)| (!seen.admitting.is_empty(), seen.lost, pattern.clone()));
        let mut unserved: Vec<_> = unserved.collect();
        unserved.sort_unstable();
        for (.., pattern) in unserved
            .iter()
            .rev()
            .skip(limits::BACKEND_PATTERNS_REMEMBERED_MAX)
        {
            self.seen.remove(pattern);
        }
    }

    fn lose(&mut self, backend: &Backend) {
        let now = Instant::now();
        for (pattern, _) in backend.description().registrations.iter() {
            if let Some(seen) = self.seen.get_mut(pattern) {
                seen.lost = Some(now);
            }
        }
    }

    /// Returns the remembered patterns that match `namespace`, with their specificity.
    fn seen<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = (Fit, &'a Seen)> {
        self.seen.matching(namespace)
    }
}

impl Registry {
    pub(super) fn new(assignments: Derived<Assignments>) -> Self {
        Self {
            inner: RwLock::default(),
            assignments,
            changes: watch::Sender::new(0),
        }
    }

    /// Whether the backends of `token` may serve `namespace`. Callers ask this last, so that a
    /// namespace without backends costs no lookup.
    fn is_owner(&self, token: &str, namespace: &str) -> bool {
        let assignments = self.assignments.get();
        assignments.permits(&assignments.get(namespace), token)
    }

    /// Returns `None` if the backend does not serve the namespace, or may not.
    fn binding(&self, backend: &Arc<Backend>, namespace: &str) -> Option<Binding> {
        Binding::of(backend, namespace).filter(|_| self.is_owner(&backend.token, namespace))
    }

    /// Subscribes to future changes.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Returns all connected backends.
    pub(super) fn all(&self) -> Vec<Arc<Backend>> {
        self.inner.read().backends.clone()
    }

    /// Returns the backends that are connected to `node`.
    pub(super) fn at(&self, node: NodeId) -> Vec<Arc<Backend>> {
        let mut all = self.all();
        all.retain(|backend| backend.node == node);
        all
    }

    /// Registers a backend. Of several streams of one process, only the latest stays.
    pub(super) fn add(&self, backend: Arc<Backend>) {
        let (key, description) = (Arc::clone(&backend.key), backend.description());
        tracing::info!(
            backend = backend.id,
            node = backend.node,
            name = description.name,
            "backend registered"
        );
        let mut inner = self.inner.write();
        inner.backends.push(Arc::clone(&backend));
        inner.remember(&backend);
        let mut streams = inner.backends.clone();
        drop(inner);
        streams.retain(|other| other.key == key);
        streams.sort_by_key(|other| other.description().attempt);
        for replaced in streams.iter().rev().skip(1) {
            self.remove(|other| other.id == replaced.id);
            if let Transport::Local(stream) = &replaced.transport {
                stream.end();
            }
        }
        self.changed();
    }

    /// Replaces a backend's registrations.
    pub(super) fn update(&self, backend: &Backend, description: Description) {
        let mut inner = self.inner.write();
        let description = Arc::new(description);
        *backend.description.write() = Arc::clone(&description);
        inner.remember(backend);
        if description.is_draining {
            inner.lose(backend);
        }
        drop(inner);
        self.changed();
    }

    /// Returns the IDs of a namespace's backends whose process is between two streams.
    pub(super) fn returning(&self, namespace: &str) -> Vec<String> {
        let inner = self.inner.read();
        let returning = inner.returning.iter().filter(|backend| {
            backend.may_still_return()
                && inner.backends.iter().all(|other| other.key != backend.key)
                && self.binding(backend, namespace).is_some()
        });
        returning.map(|backend| backend.id.clone()).collect()
    }

    /// Returns the backend with this key, even if it is draining.
    pub(super) fn by_key(&self, key: &str, namespace: &str) -> Option<Binding> {
        let inner = self.inner.read();
        let backend = inner.backends.iter().find(|backend| *backend.key == *key)?;
        self.binding(backend, namespace)
    }

    /// Unregisters the backends that match, and returns their number.
    pub(super) fn remove(&self, matches: impl Fn(&Backend) -> bool) -> usize {
        let mut inner = self.inner.write();
        let (gone, remaining) = std::mem::take(&mut inner.backends)
            .into_iter()
            .partition::<Vec<_>, _>(|backend| matches(backend));
        inner.backends = remaining;
        for backend in &gone {
            backend.start_grace(limits::BACKEND_RETURN_GRACE);
            inner.returning.push(Arc::clone(backend));
            backend.gone.cancel();
            inner.lose(backend);
            tracing::info!(
                backend = backend.id,
                node = backend.node,
                name = backend.description().name,
                "backend unregistered"
            );
        }
        inner.returning.retain(|backend| backend.may_still_return());
        drop(inner);
        if !gone.is_empty() {
            self.changed();
        }
        gone.len()
    }

    /// Returns when a backend of this namespace last disconnected.
    pub(super) fn lost(&self, namespace: &str) -> Option<Instant> {
        let inner = self.inner.read();
        inner
            .seen(namespace)
            .filter_map(|(_, seen)| seen.lost)
            .max()
    }

    /// Whether any backend has served this namespace since this node started.
    pub(super) fn has_seen(&self, namespace: &str) -> bool {
        self.inner.read().seen(namespace).next().is_some()
    }

    /// Whether any backend accepts new sockets of this namespace now.
    pub(super) fn serves(&self, namespace: &str) -> bool {
        !self.accepting(namespace).is_empty()
    }

    /// Returns the backends with the most specific registration that matches `namespace`.
    pub(super) fn serving(&self, namespace: &str) -> Vec<Binding> {
        let inner = self.inner.read();
        let backends = inner.backends.iter();
        let mut serving: Vec<_> = backends
            .filter_map(|backend| self.binding(backend, namespace))
            .collect();
        let best = serving.iter().map(|binding| binding.fit).max();
        serving.retain(|binding| Some(binding.fit) == best);
        serving
    }

    /// Like [`Self::serving`], without the backends that are draining.
    fn accepting(&self, namespace: &str) -> Vec<Binding> {
        let mut serving = self.serving(namespace);
        serving.retain(|binding| !binding.backend.description().is_draining);
        serving
    }

    /// Chooses the backend for a socket. It prefers the backend to which the socket is bound, or
    /// the one that admitted the client if all backends admit. Otherwise the choice is a hash,
    /// which is equal on all nodes while the set of backends is unchanged.
    pub(super) fn for_socket(
        &self,
        namespace: &str,
        socket: SocketId,
        served_by: Option<&ServedBy>,
    ) -> Option<Binding> {
        let serving = self.serving(namespace);
        let all_admit = || serving.iter().all(|binding| binding.registered().admits);
        let served_by = served_by.filter(|by| by.admitted.is_none() || all_admit());
        let bound = served_by.and_then(|by| {
            let bound = self.by_key(&by.backend, namespace)?;
            let is_best = serving.first().is_some_and(|best| best.fit == bound.fit);
            (is_best || bound.backend.channels.is_some()).then_some(bound)
        });
        bound.or_else(|| rendezvous(self.accepting(namespace), socket))
    }

    /// Chooses the backend that decides about a connect, skipping the `busy` ones. If all backends
    /// admit, it is the one that would serve the socket. Returns `Ok(None)` if no backend,
    /// connected or disconnected, wants to decide.
    pub(super) fn for_connect(
        &self,
        namespace: &str,
        socket: SocketId,
        busy: &[String],
    ) -> Result<Option<Binding>, NotServed> {
        let serving = self.accepting(namespace);
        let fit = serving.first().ok_or(NotServed)?.fit;
        let is_guarded = serving.iter().any(|binding| binding.registered().guarded);
        let may =
            |binding: &Binding| binding.registered().admits && !busy.contains(&binding.backend.id);
        let admitting = serving.into_iter().filter(may);
        match rendezvous(admitting, socket) {
            None if is_guarded || self.has_admitter(namespace, Some(fit)) => Err(NotServed),
            admitting => Ok(admitting),
        }
    }

    /// Whether a backend, even a disconnected one, decides about connects to `namespace`. Patterns
    /// less specific than `least` are ignored.
    pub(super) fn has_admitter(&self, namespace: &str, least: Option<Fit>) -> bool {
        let inner = self.inner.read();
        let mut seen = inner.seen(namespace);
        let is_owner = |(token, _): &(String, String)| self.is_owner(token, namespace);
        seen.any(|(fit, seen)| Some(fit) >= least && seen.admitting.iter().any(is_owner))
    }

    /// Makes sockets check their bindings.
    pub(super) fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }
}

/// Picks a backend by rendezvous hashing. Sockets spread evenly, and when a backend disconnects,
/// only its sockets move.
fn rendezvous(backends: impl IntoIterator<Item = Binding>, socket: SocketId) -> Option<Binding> {
    let weight = |binding: &Binding| {
        let mut hash = Xxh3::new();
        hash.update(&socket.0);
        hash.update(binding.backend.key.as_bytes());
        hash.digest()
    };
    backends.into_iter().max_by_key(weight)
}

/// No backend serves the namespace, or no serving backend can decide about the connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NotServed;

#[cfg(test)]
mod tests;
