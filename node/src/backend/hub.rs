//! The shared state for backends on this node, and its public handles.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roomcast_cluster::{BackendPeers, Cluster};
use roomcast_platform::late::Late;
use roomcast_platform::metrics;
use roomcast_platform::shutdown::Tasks;
use roomcast_proto::api::Route;
use roomcast_proto::api::backend_server::BackendServer;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::time::{Instant, timeout};

use super::active_namespaces::{self, ActiveNamespaces};
use super::announce::Announcement;
use super::binding::{SocketTable, rebind_on_changes};
use super::description::Description;
use super::handler::BackendHandler;
use super::registry::{Backend, Registry, Transport};
use super::service::Service;
use super::{channels, discovery};
use crate::api::messages::BackendReport;
use crate::config::{BackendConfig, Policy};
use crate::pubsub::Presence;
use crate::socketio::SharedHandler;

/// The settings for [`Backends::start`].
#[derive(Clone)]
pub struct BackendSettings {
    /// The operator's configuration.
    pub config: BackendConfig,
    /// The fallback policy for namespaces that have no configured one.
    pub policy: Policy,
    /// The time after startup during which clients of an unknown namespace wait for a backend
    /// instead of being rejected.
    pub start_grace: Duration,
    /// The built-in handler.
    pub builtin: SharedHandler,
}

impl std::fmt::Debug for BackendSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackendSettings")
            .field("config", &self.config)
            .field("policy", &self.policy)
            .field("start_grace", &self.start_grace)
            .finish_non_exhaustive()
    }
}

/// Whether the permission policy lists a namespace.
pub(crate) type Listed = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// All backend state of this node. It is created after the node has joined its cluster.
pub(super) struct Hub {
    pub(super) cluster: Arc<Cluster>,
    pub(super) config: BackendConfig,
    /// The route by which backends reach this node's sockets.
    pub(super) route: Route,
    policy: Policy,
    started: Instant,
    start_grace: Duration,
    builtin: SharedHandler,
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
    draining: AtomicBool,
}

impl std::fmt::Debug for Hub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Hub").field(&self.registry).finish()
    }
}

impl Hub {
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

    /// See [`BackendHandler::claims`].
    pub(super) fn claims(&self, namespace: &str) -> bool {
        self.config.policy(namespace).is_some()
            || self.registry.serves(namespace)
            || self.registry.has_admitter(namespace, None)
            || self.recently_lost(namespace)
    }

    /// See [`BackendHandler::claims_as_last_resort`].
    pub(super) fn claims_as_last_resort(&self, namespace: &str) -> bool {
        self.started.elapsed() < self.start_grace || self.knows(namespace)
    }

    /// See [`BackendHandler::knows`].
    pub(super) fn knows(&self, namespace: &str) -> bool {
        // A zero grace period means that no backend can connect.
        (self.is_listed)(namespace)
            || self.registry.has_seen(namespace)
            || !self.start_grace.is_zero() && self.active_namespaces.knows(&self.cluster, namespace)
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

    fn announce(&self) -> u64 {
        let here = || {
            let here = self.registry.at(self.node());
            metrics::backends().set(here.len() as f64);
            here
        };
        self.announcement.replace(here)
    }
}

/// The backends of the whole cluster, as seen by this node.
#[derive(Debug, Clone)]
pub struct Backends(Arc<Hub>);

impl Backends {
    /// Starts exchanging backend lists with the other nodes.
    #[must_use]
    pub fn start(cluster: Arc<Cluster>, settings: BackendSettings) -> Self {
        Self::start_with_policy(cluster, settings, Arc::new(|_| false))
    }

    /// Like [`Self::start`], with a permission policy. The built-in handler serves the namespaces
    /// that the policy lists, unless a backend serves them or another fallback is configured.
    pub(crate) fn start_with_policy(
        cluster: Arc<Cluster>,
        settings: BackendSettings,
        is_listed: Listed,
    ) -> Self {
        let hub = Arc::new(Hub {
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
            is_listed,
            registry: Registry::new(),
            active_namespaces: ActiveNamespaces::default(),
            announcement: Arc::new(Announcement::new()),
            sockets: SocketTable::default(),
            presence: Presence::default(),
            tunnels: Tasks::new(),
            draining: AtomicBool::new(false),
        });
        let peers: Arc<dyn BackendPeers> = Arc::<Hub>::clone(&hub);
        hub.cluster.serve_backends(peers);
        tokio::spawn(discovery::run(Arc::clone(&hub)));
        tokio::spawn(rebind_on_changes(Arc::clone(&hub)));
        tokio::spawn(active_namespaces::learn(Arc::clone(&hub)));
        Self(hub)
    }

    /// Returns the backends' handler and the built-in handler, for `crate::app::dispatch`.
    pub(crate) fn handlers(&self) -> (BackendHandler, SharedHandler) {
        let hub = &self.0;
        (BackendHandler(Arc::clone(hub)), Arc::clone(&hub.builtin))
    }

    /// Returns all backends that this node knows.
    #[must_use]
    pub fn status(&self) -> Vec<BackendReport> {
        let backends = self.0.registry.all().into_iter();
        let report = |backend: Arc<Backend>| BackendReport {
            id: backend.id.clone(),
            name: backend.description().name.clone(),
            node: backend.node,
            namespaces: backend.description().namespaces(),
            open_calls: match &backend.transport {
                Transport::Local(stream) => stream.open_calls(),
                Transport::Remote(_) => backend.open.load(Ordering::Relaxed),
            },
        };
        backends.map(report).collect()
    }

    /// Rejects new backends from now on.
    pub fn begin_drain(&self) {
        self.0.draining.store(true, Ordering::Release);
    }

    /// Ends the streams of local backends after their open calls finish, or after a timeout. The
    /// backends then connect to another node, and other nodes have no calls in flight to this one.
    pub async fn drain(&self) {
        self.begin_drain();
        let hub = &self.0;
        let here = hub.registry.at(hub.node());
        hub.registry.remove(|backend| backend.node == hub.node());
        hub.announcement.wait_until_acked(hub.announce()).await;
        let streams = here.iter().filter_map(|backend| match &backend.transport {
            Transport::Local(stream) => Some(stream),
            Transport::Remote(_) => None,
        });
        let settled = futures_util::future::join_all(streams.clone().map(|s| s.settle()));
        if timeout(limits::BACKEND_DRAIN_DEADLINE, settled)
            .await
            .is_err()
        {
            tracing::warn!("draining backends timed out; aborting their open calls");
        }
        for stream in streams {
            stream.end();
        }
        let tunnels = timeout(limits::BACKEND_DRAIN_DEADLINE, hub.tunnels.ended()).await;
        if tunnels.is_err() {
            tracing::warn!("another node did not close its tunnel to this node's backends in time");
        }
    }
}

/// The backend service on the API port. It rejects backends until this node serves.
#[derive(Debug, Clone, Default)]
pub struct BackendDoor(Arc<Late<Backends>>);

impl BackendDoor {
    /// Starts accepting backends.
    pub fn unlock(&self, backends: &Backends) {
        self.0.set(backends.clone());
    }

    /// Returns the backends, or `None` until this node serves.
    #[must_use]
    pub fn backends(&self) -> Option<&Backends> {
        self.0.get()
    }

    pub(super) fn hub(&self) -> Option<&Arc<Hub>> {
        self.0.get().map(|backends| &backends.0)
    }

    /// Returns the service's gRPC routes.
    pub fn router(&self) -> axum::Router {
        let service = BackendServer::new(Service(self.clone()))
            .max_decoding_message_size(limits::BACKEND_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::BACKEND_MESSAGE_BYTES_MAX);
        let routes = tonic::service::Routes::from(axum::Router::new());
        routes.add_service(service).into_axum_router()
    }
}
