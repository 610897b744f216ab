//! The shared state for backends on this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roomcast_cluster::Cluster;
use roomcast_platform::metrics;
use roomcast_platform::outages::{Activity, Affects};
use roomcast_platform::shutdown::Tasks;
use roomcast_proto::api::Route;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::time::Instant;

use super::announce::Announcement;
use super::assignment::{Assignment, Assignments};
use super::backend_events::Copies;
use super::binding::SocketTable;
use super::channels;
use super::description::Description;
use super::registry::{Backend, Registry};
use super::webhook::Webhooks;
use crate::config::{BackendsSection, Derived, LiveDocument};
use crate::pubsub::Presence;
use crate::socketio::SharedHandler;

/// The error for a client whose namespace needs a backend.
pub(super) const NO_BACKEND: &str = "no backend is connected";

/// The settings for [`super::Backends::start`].
pub(crate) struct HubSettings {
    /// The operator's configuration.
    pub(crate) config: BackendsSection,
    pub(crate) live: LiveDocument,
    pub(crate) webhooks: Webhooks,
    /// The built-in handler.
    pub(crate) builtin: SharedHandler,
    /// Whether the client port uses TLS.
    pub(crate) terminates_tls: bool,
}

/// All backend state of this node. It is created after the node has joined its cluster.
pub(super) struct Hub {
    pub(super) cluster: Arc<Cluster>,
    pub(super) config: BackendsSection,
    /// The route by which backends reach this node's sockets.
    pub(super) route: Route,
    pub(super) live: LiveDocument,
    pub(super) assignments: Derived<Assignments>,
    pub(super) webhooks: Webhooks,
    started: Instant,
    pub(super) builtin: SharedHandler,
    pub(super) terminates_tls: bool,
    pub(super) registry: Registry,
    pub(super) announcement: Arc<Announcement>,
    pub(super) sockets: SocketTable,
    /// Presence for the clients of namespaces that backends serve.
    pub(super) presence: Presence,
    /// The tasks that serve other nodes' calls to local backends.
    pub(super) tunnels: Tasks,
    /// Events between backends. They cannot wait for the node's pool, because their calls hold it.
    pub(super) event_copies: Copies,
    pub(super) draining: AtomicBool,
}

impl std::fmt::Debug for Hub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Hub").field(&self.registry).finish()
    }
}

impl Hub {
    pub(super) fn new(cluster: Arc<Cluster>, settings: HubSettings) -> Arc<Self> {
        let assignments = Assignments::following(settings.live.clone());
        let event_copies = Copies::new(Arc::clone(&cluster.memory().backend_events));
        Arc::new(Self {
            route: Route {
                id: cluster.entropy().bits64() as u32,
                node_id: cluster.consensus().node_id(),
                up: true,
            },
            cluster,
            config: settings.config,
            live: settings.live,
            webhooks: settings.webhooks,
            started: Instant::now(),
            builtin: settings.builtin,
            terminates_tls: settings.terminates_tls,
            registry: Registry::new(assignments.clone()),
            assignments,
            announcement: Arc::new(Announcement::new()),
            sockets: SocketTable::default(),
            presence: Presence::default(),
            tunnels: Tasks::new(),
            event_copies,
            draining: AtomicBool::new(false),
        })
    }

    pub(super) fn node(&self) -> NodeId {
        self.cluster.consensus().node_id()
    }

    /// Whether the built-in handler serves `namespace` while no backend does. Otherwise its clients
    /// wait. In development they also wait for a backend that has just disconnected.
    pub(super) fn falls_back(&self, namespace: &str, assignment: &Assignment) -> bool {
        *assignment == Assignment::Unowned && !self.recently_lost(namespace)
    }

    /// See [`super::BackendHandler::has_backend`].
    pub(super) fn has_backend(&self, namespace: &str) -> bool {
        self.registry.serves(namespace)
            || self.registry.has_admitter(namespace, None)
            || self.recently_lost(namespace)
    }

    /// See [`super::BackendHandler::knows`].
    pub(super) fn knows(&self, namespace: &str) -> bool {
        let assignments = self.assignments.get();
        let was_served = || self.registry.has_seen(namespace);
        assignments.lists(namespace)
            || match assignments.get(namespace) {
                Assignment::Unknown | Assignment::Webhook(_) => false,
                Assignment::Unowned => assignments.is_development && was_served(),
                Assignment::Backends(it) => it.pattern.is_name() || was_served(),
            }
    }

    /// Reports that a client cannot connect without a backend. Any host can ask for any name that
    /// matches a pattern, so that is an outage only if the namespace is known, or if its owners
    /// have no backend at all.
    pub(super) fn report_unserved(&self, namespace: &str) {
        let assignments = self.assignments.get();
        let assignment = assignments.get(namespace);
        let may_serve = |backend: &Arc<Backend>| assignments.permits(&assignment, &backend.token);
        let is_awaited = matches!(assignment, Assignment::Backends(_))
            && !self.registry.all().iter().any(may_serve);
        let group = self.cluster.group_of(namespace);
        // Closing a namespace is how an operator retires it.
        let is_open = group.fence(namespace).is_none();
        if is_open && (is_awaited || self.knows(namespace)) {
            group
                .outages()
                .failed(Activity::Connect, namespace, Affects::Everyone, NO_BACKEND);
        }
    }

    /// Whether a backend that needs no ownership has just disconnected, and may reconnect.
    fn recently_lost(&self, namespace: &str) -> bool {
        let lost = self.registry.lost(namespace);
        lost.is_some_and(|lost| lost.elapsed() < self.config.wait)
            && self.assignments.get().is_development
    }

    /// Returns the deadline until which a namespace's events wait for a backend.
    pub(super) fn wait_deadline(&self, namespace: &str) -> Instant {
        self.registry.lost(namespace).unwrap_or(self.started) + self.config.wait
    }

    /// Gives the other nodes time to discover this node, if it has just started. They would not
    /// know its backends before that.
    pub(super) async fn wait_until_discovered(&self) {
        while self.started.elapsed() < limits::BACKEND_ANNOUNCE_DEADLINE
            && !self.announcement.reaches(self.cluster.other_nodes())
        {
            tokio::time::sleep(limits::BACKEND_RETRY_PAUSE).await;
        }
    }

    /// Whether new backends are rejected.
    pub(super) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Registers a local backend, and returns the version of the list that contains it.
    pub(super) fn register(self: &Arc<Self>, backend: Arc<Backend>) -> Result<u64, String> {
        self.check_space(&backend.id, &backend.description())?;
        self.add(backend);
        Ok(self.announce())
    }

    /// Like [`Self::register`], for new registrations of a connected backend.
    pub(super) fn update(
        &self,
        backend: &Backend,
        description: Description,
    ) -> Result<u64, String> {
        self.check_space(&backend.id, &description)?;
        self.registry.update(backend, description);
        Ok(self.announce())
    }

    fn check_space(&self, id: &str, description: &Description) -> Result<(), String> {
        let mut others = self.registry.at(self.node());
        others.retain(|other| other.id != id);
        let bytes = others.iter().map(|other| other.description().encoded.len());
        let limit = if others.len() >= limits::BACKENDS_MAX {
            format!("{} backends", limits::BACKENDS_MAX)
        } else if bytes.sum::<usize>() + description.encoded.len() > limits::BACKEND_LIST_BYTES_MAX
        {
            format!("{} bytes of registrations", limits::BACKEND_LIST_BYTES_MAX)
        } else {
            return Ok(());
        };
        metrics::limits_reached("backends").increment(1);
        Err(format!(
            "this node has reached its limit of {limit}; connect to another node"
        ))
    }

    /// Adds a backend of any node to the registry, and opens this node's route to it.
    pub(super) fn add(self: &Arc<Self>, backend: Arc<Backend>) {
        channels::start(self, &backend);
        self.registry.add(backend);
    }

    /// Unregisters a local backend.
    pub(super) fn leave(&self, id: &str) {
        self.registry.remove(|backend| backend.id == id);
        self.announce();
    }

    pub(super) fn announce(&self) -> u64 {
        let here = || {
            let here = self.registry.at(self.node());
            metrics::backends().set(here.len() as f64);
            here
        };
        self.announcement.replace(here)
    }
}
