//! The cluster's backends as known to this node, and the choice of a backend for each socket.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::RwLock;
use roomcast_core::ids::{NodeId, SocketId};
use roomcast_core::limits;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::Xxh3;

use super::description::{Description, Registered};
use super::stream::BackendStream;
use super::tunnel::Tunnel;
use crate::config::{Fit, NamespacePattern};
use crate::socketio::ServedBy;

/// A connected backend.
#[derive(Debug)]
pub(super) struct Backend {
    pub(super) id: String,
    /// The node to which the backend is connected.
    pub(super) node: NodeId,
    pub(super) description: Description,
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

impl Backend {
    pub(super) fn new(
        id: String,
        node: NodeId,
        description: Description,
        transport: Transport,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            node,
            window: Arc::new(Semaphore::new(description.window as usize)),
            operations: Arc::new(Semaphore::new(limits::BACKEND_OPERATIONS_MAX)),
            ack_emits: Arc::new(Semaphore::new(limits::BACKEND_OPERATIONS_MAX)),
            open: AtomicUsize::new(0),
            gone: CancellationToken::new(),
            description,
            transport,
        })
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
    index: usize,
}

impl Binding {
    pub(super) fn registered(&self) -> &Registered {
        &self.backend.description.registrations[self.index]
    }
}

/// The connected backends, and the patterns that backends have served since this node started.
#[derive(Debug)]
pub(super) struct Registry {
    inner: RwLock<Inner>,
    /// Incremented on every change.
    changes: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Inner {
    backends: Vec<Arc<Backend>>,
    /// The patterns served since this node started, oldest first.
    seen: VecDeque<Seen>,
}

/// A pattern that was served since this node started.
#[derive(Debug)]
struct Seen {
    pattern: NamespacePattern,
    /// The names of the backends whose latest registration admits clients. A name stays while its
    /// backend is disconnected, so that no client bypasses admission.
    admitting: BTreeSet<String>,
    /// When a backend of this pattern last disconnected.
    lost: Option<Instant>,
}

impl Inner {
    /// Records a registration. A backend stops counting as admitting only if it has a name and no
    /// connected backend with that name still admits.
    fn remember(&mut self, name: &str, registered: &Registered) {
        let pattern = &registered.pattern;
        let mut described = self.backends.iter().map(|backend| &backend.description);
        let others_admit = described
            .any(|other| other.name == name && other.registers(pattern, |theirs| theirs.admits));
        let mut seen = self.seen.iter_mut();
        let known = seen.find(|seen| seen.pattern == registered.pattern);
        let seen = match known {
            Some(known) => known,
            None => {
                self.evict_if_full();
                self.seen.push_back(Seen {
                    pattern: registered.pattern.clone(),
                    admitting: BTreeSet::new(),
                    lost: None,
                });
                self.seen.back_mut().expect("an entry was just pushed")
            }
        };
        if registered.admits {
            seen.admitting.insert(name.to_owned());
        } else if !name.is_empty() && !others_admit {
            seen.admitting.remove(name);
        }
        while seen.admitting.len() > limits::BACKENDS_MAX {
            seen.admitting.pop_last();
        }
    }

    /// Makes room in a full list. Prefers the oldest pattern that no backend serves or admits for.
    fn evict_if_full(&mut self) {
        if self.seen.len() < limits::BACKEND_PATTERNS_REMEMBERED_MAX {
            return;
        }
        let is_needed = |seen: &Seen| {
            let mut described = self.backends.iter().map(|backend| &backend.description);
            !seen.admitting.is_empty() || described.any(|of| of.registers(&seen.pattern, |_| true))
        };
        let oldest = self.seen.iter().position(|seen| !is_needed(seen));
        self.seen.remove(oldest.unwrap_or_default());
    }

    fn lose(&mut self, backend: &Backend) {
        for seen in &mut self.seen {
            if backend.description.registers(&seen.pattern, |_| true) {
                seen.lost = Some(Instant::now());
            }
        }
    }

    /// Returns the remembered patterns that match `namespace`, with their specificity.
    fn seen<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = (Fit, &'a Seen)> {
        let seen = self.seen.iter();
        seen.filter_map(|seen| Some((seen.pattern.fit(namespace)?, seen)))
    }
}

impl Registry {
    pub(super) fn new() -> Self {
        Self {
            inner: RwLock::default(),
            changes: watch::Sender::new(0),
        }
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

    pub(super) fn add(&self, backend: Arc<Backend>) {
        let mut inner = self.inner.write();
        for registered in &backend.description.registrations {
            inner.remember(&backend.description.name, registered);
        }
        tracing::info!(
            backend = backend.id,
            node = backend.node,
            name = backend.description.name,
            "backend registered"
        );
        inner.backends.push(backend);
        drop(inner);
        self.changed();
    }

    /// Unregisters the backends that match, and returns their number.
    pub(super) fn remove(&self, matches: impl Fn(&Backend) -> bool) -> usize {
        let mut inner = self.inner.write();
        let (gone, remaining) = std::mem::take(&mut inner.backends)
            .into_iter()
            .partition::<Vec<_>, _>(|backend| matches(backend));
        inner.backends = remaining;
        for backend in &gone {
            backend.gone.cancel();
            inner.lose(backend);
            tracing::info!(
                backend = backend.id,
                node = backend.node,
                name = backend.description.name,
                "backend unregistered"
            );
        }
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

    /// Whether any backend serves this namespace now.
    pub(super) fn serves(&self, namespace: &str) -> bool {
        let inner = self.inner.read();
        let mut descriptions = inner.backends.iter().map(|backend| &backend.description);
        descriptions.any(|description| description.best_match(namespace).is_some())
    }

    /// Returns the backends with the most specific registration that matches `namespace`.
    pub(super) fn serving(&self, namespace: &str) -> Vec<Binding> {
        let inner = self.inner.read();
        let mut best = None;
        let mut serving = Vec::new();
        for backend in &inner.backends {
            let Some((fit, index)) = backend.description.best_match(namespace) else {
                continue;
            };
            if best.is_some_and(|best| fit < best) {
                continue;
            }
            if best.is_none_or(|best| fit > best) {
                best = Some(fit);
                serving.clear();
            }
            let backend = Arc::clone(backend);
            serving.push(Binding { backend, index });
        }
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
            let mut serving = serving.iter();
            serving
                .find(|binding| *binding.backend.id == *by.backend)
                .cloned()
        });
        bound.or_else(|| rendezvous(serving, socket))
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
        let serving = self.serving(namespace);
        let pattern = serving.first().map(|binding| &binding.registered().pattern);
        let fit = pattern.ok_or(NotServed)?.closeness();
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
        seen.any(|(fit, seen)| Some(fit) >= least && !seen.admitting.is_empty())
    }

    fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }
}

/// Picks a backend by rendezvous hashing. Sockets spread evenly, and when a backend disconnects,
/// only its sockets move.
fn rendezvous(backends: impl IntoIterator<Item = Binding>, socket: SocketId) -> Option<Binding> {
    let weight = |binding: &Binding| {
        let mut hash = Xxh3::new();
        hash.update(&socket.0);
        hash.update(binding.backend.id.as_bytes());
        hash.digest()
    };
    backends.into_iter().max_by_key(weight)
}

/// No backend serves the namespace, or no serving backend can decide about the connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NotServed;

#[cfg(test)]
mod tests;
