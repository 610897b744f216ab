//! The shared state for backends on this node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roomcast_cluster::Cluster;
use roomcast_platform::metrics;
use roomcast_platform::outages::{Activity, Affects};
use roomcast_platform::shutdown::Tasks;
use roomcast_proto::api::Route;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::time::Instant;

use super::active_namespaces::ActiveNamespaces;
use super::announce::Announcement;
use super::backend_events::Copies;
use super::binding::SocketTable;
use super::channels;
use super::description::Description;
use super::registry::{Backend, Registry};
use crate::config::{BackendsSection, Policy};
use crate::pubsub::Presence;
use crate::socketio::SharedHandler;

/// The error for a client whose namespace needs a backend.
pub(super) const NO_BACKEND: &str = "no backend is connected";

/// The settings for [`super::Backends::start_with_policy`].
pub(crate) struct HubSettings {
    /// The operator's configuration.
    pub(crate) config: BackendsSection,
    /// The fallback policy for namespaces that have no configured one.
    pub(crate) policy: Policy,
    /// The time after startup during which clients of an unknown namespace wait for a backend
    /// instead of being rejected.
    pub(crate) start_grace: Duration,
    /// The built-in handler.
    pub(crate) builtin: SharedHandler,
    /// Whether the client port uses TLS.
    pub(crate) terminates_tls: bool,
}

/// Whether the permission policy lists a namespace.
pub(crate) type Listed = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// All backend state of this node. It is created after the node has joined its cluster.
pub(super) struct Hub {
    pub(super) cluster: Arc<Cluster>,
    pub(super) config: BackendsSection,
    /// The route by which backends reach this node's sockets.
    pub(super) route: Route,
    policy: Policy,
    started: Instant,
    start_grace: Duration,
    pub(super) builtin: SharedHandler,
    pub(super) terminates_tls: bool,
    /// The namespaces that the permission policy lists. The built-in handler serves them.
    is_listed: Listed,
    pub(super) registry: Registry,
    pub(super) active_namespaces: ActiveNamespaces,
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
    pub(super) fn new(
        cluster: Arc<Cluster>,
        settings: HubSettings,
        is_listed: Listed,
    ) -> Arc<Self> {
        let event_copies = Copies::new(Arc::clone(&cluster.memory().backend_events));
        Arc::new(Self {
            route: Route {
                id: cluster.entropy().bits64() as u32,
                node_id: cluster.consensus().node_id(),
                up: true,
            },
            cluster,
            config: settings.config,
            policy: settings.policy,
            started: Instant::now(),
            start_grace: settings.start_grace,
            builtin: settings.builtin,
            terminates_tls: settings.terminates_tls,
            is_listed,
            registry: Registry::new(),
            active_namespaces: ActiveNamespaces::default(),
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

    /// Returns the fallback policy that applies while no backend serves `namespace`. Unless one is
    /// configured, clients wait after a backend has just disconnected, because it may reconnect.
    pub(super) fn policy(&self, namespace: &str) -> Policy {
        let given = self.config.policy(namespace);
        given.unwrap_or_else(|| match self.recently_lost(namespace) {
            true => Policy::Wait,
            // The permission policy must not replace an admitting backend that is disconnected.
            false if self.registry.has_admitter(namespace, None) => self.policy,
            false if (self.is_listed)(namespace) => Policy::Builtin,
            false => self.policy,
        })
    }

    /// See [`super::BackendHandler::claims`].
    pub(super) fn claims(&self, namespace: &str) -> bool {
        self.config.policy(namespace).is_some()
            || self.registry.serves(namespace)
            || self.registry.has_admitter(namespace, None)
            || self.recently_lost(namespace)
    }

    /// See [`super::BackendHandler::claims_as_last_resort`].
    pub(super) fn claims_as_last_resort(&self, namespace: &str) -> bool {
        self.started.elapsed() < self.start_grace || self.knows(namespace)
    }

    /// See [`super::BackendHandler::knows`].
    pub(super) fn knows(&self, namespace: &str) -> bool {
        // A zero grace period means that no backend can connect.
        (self.is_listed)(namespace)
            || self.registry.has_seen(namespace)
            || !self.start_grace.is_zero() && self.active_namespaces.knows(&self.cluster, namespace)
    }

    /// Reports that a client cannot connect without a backend. Any host can ask for any name, so
    /// that is an outage only if the namespace is meant to have a backend.
    pub(super) fn report_unserved(&self, namespace: &str) {
        let is_awaited = self.config.policy(namespace) == Some(Policy::Wait)
            && (self.config.names(namespace) || self.registry.all().is_empty());
        let group = self.cluster.group_of(namespace);
        // Closing a namespace is how an operator retires it.
        let is_open = group.fence(namespace).is_none();
        if is_open && (is_awaited || self.knows(namespace)) {
            group
                .outages()
                .failed(Activity::Connect, namespace, Affects::Everyone, NO_BACKEND);
        }
    }

    fn recently_lost(&self, namespace: &str) -> bool {
        let lost = self.registry.lost(namespace);
        lost.is_some_and(|lost| lost.elapsed() < self.config.wait)
    }

    /// Returns the deadline until which a namespace's events wait under [`Policy::Wait`].
    pub(super) fn wait_deadline(&self, namespace: &str) -> Instant {
        match self.registry.lost(namespace) {
            Some(lost) => lost + self.config.wait,
            None => self.started + self.config.wait.max(self.start_grace),
        }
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
