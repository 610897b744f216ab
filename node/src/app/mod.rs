//! Assembles a node from its configuration, starts it and shuts it down.
//!
//! - `server`: the public `Server`, its builder, and the order of startup.
//! - `preflight`: the part of the startup that `roomcast config check` runs too.
//! - `config_report`: reports warnings, and the settings that wait for a restart.
//! - `documents`: enforces the cluster's document, and applies a single node's own one.
//! - `api_port`: the API port's routes and authorization.
//! - `clients`: client authentication and the permission policy.
//! - `provider_keys`: copies of the identity providers' keys, on disk and on other nodes.
//! - `dispatch`: chooses between the built-in handler and a backend.
//! - `backends`: starts the backends and the webhooks.
//! - `notify`: reports readiness to systemd.
//! - `memory_watch`: measures the memory, and follows the container's limit.
//! - `stored_state`: how much memory the replicated state needs.
//! - `tls`: the ports' certificates.
//! - `logging`: the server log.
//! - `observing`: trace export and the Admin UI.
//! - `demo`: the handler for the demo page.
//! - `page`: serves the demo page.

mod api_port;
mod backends;
mod clients;
mod config_report;
pub(crate) mod demo;
mod dispatch;
mod documents;
pub(crate) mod logging;
mod memory_watch;
mod notify;
mod observing;
mod page;
pub(crate) mod preflight;
mod provider_keys;
mod server;
pub(crate) mod stored_state;
mod tls;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use clients::ClientAccess;
pub(crate) use memory_watch::node_limit;
pub(crate) use page::chat as chat_page;
use roomcast_engine::{DrainPace, Engine};
use roomcast_platform::edge::{self, TcpListener};
use roomcast_platform::memory::Memory;
use roomcast_platform::metrics::Metrics;
use roomcast_platform::process;
use roomcast_platform::shutdown::Tasks;
use roomcast_raft::{Outside, PeerAddress, Timings};
use roomcast_state::FEATURE_LEVEL;
use roomcast_types::ids::Entropy;
use roomcast_types::limits;
pub use server::{Server, ServerBuilder};
use tls::PortTls;
use tokio_util::sync::CancellationToken;

use crate::api::http::NodeHandle;
use crate::api::http::{self, ApiListener, ForwardedRequests};
use crate::api::operations::Operations;
use crate::backend::{BackendDoor, Backends};
use crate::client_port::{ClientPort, ClientPortParts, HttpSettings, Readiness};
use crate::config::{Document, Mode, Role, ServeConfig};
use crate::diagnostics::sampler;
use crate::diagnostics::{self, Diagnostics};
use crate::document::{Documents, Responder, Service};
use crate::socketio::{Clients, Door, Gate, NamespaceError, Namespaces};
use roomcast_cluster::{Cluster, DocumentLoader, Forwarder, Startup};

/// The backends' part of the 15 s that the Helm chart allows a shutdown beyond `drain_timeout`.
/// Raft needs 4 s to stop.
const BACKENDS_TIMEOUT: Duration = Duration::from_secs(15 - 4)
    .saturating_sub(limits::HAND_OVER_DEADLINE)
    .saturating_sub(limits::SETTLE_DEADLINE);

const _: () = assert!(
    limits::BACKEND_ANNOUNCE_DEADLINE.as_millis() + limits::BACKEND_DRAIN_DEADLINE.as_millis()
        < BACKENDS_TIMEOUT.as_millis(),
    "the timeout must not shorten the time for open calls"
);

/// The reason why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// A port is in use, or an address does not belong to this machine.
    #[error("{key} {address}: {source}")]
    Listen {
        /// The configuration key.
        key: &'static str,
        /// The configured address.
        address: std::net::SocketAddr,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// Raft did not start because of bootstrap, the data directory or the peer port.
    #[error(transparent)]
    Consensus(#[from] roomcast_raft::StartError),
    /// A file of the client bundle cannot be used.
    #[error(transparent)]
    Bundle(#[from] crate::client_port::BundleError),
    /// An application namespace is invalid.
    #[error("namespace {name}: {source}")]
    Namespace {
        /// The namespace's name, or a description if it has none.
        name: String,
        /// The problem.
        source: NamespaceError,
    },
    /// A namespace name lacks its leading slash, is too long, or is used twice.
    #[error("namespace {name}: {wrong}")]
    NamespaceName {
        /// The name.
        name: String,
        /// The problem.
        wrong: &'static str,
    },
    /// A single node has no document, or an invalid one.
    #[error(transparent)]
    Document(#[from] crate::config::ConfigErrors),
    /// Metrics cannot be recorded.
    #[error(transparent)]
    Metrics(#[from] roomcast_platform::metrics::InstallError),
    /// Signal handlers cannot be installed, or the API port failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// Starts the API port. Probes and metrics work immediately, while clients get 503 until the node
/// holds a lease.
fn serve_api(
    config: &ServeConfig,
    node: &Node,
    listener: TcpListener,
    tasks: &Tasks,
) -> http::ApiAuth {
    let tasks = tasks.child();
    let looking = Arc::clone(&node.diagnostics).run();
    tasks.spawn(tasks.token().run_until_cancelled_owned(looking));
    let auth = api_port::auth(config, node.documents.live().clone()).with_memory(&node.memory);
    let router = api_port::router(node, &auth, &tasks);
    let listener = ApiListener::new(listener, http::CONNECTIONS_MAX).within(&node.memory);
    let listener = listener.secured(node.tls.api_port.clone());
    tasks.spawn(http::serve(listener, router, tasks.token()));
    auth
}

/// The client side of a node. It listens before the node joins a cluster, and admits clients after.
struct ClientSide {
    port: ClientPort,
    client_acceptor: Arc<Door>,
    forwarder: Arc<Forwarder>,
    /// The configured limit, or less if the process has too few file descriptors.
    sessions_max: usize,
    tasks: Tasks,
}

impl ClientSide {
    fn start(
        config: &ServeConfig,
        node: &Node,
        entropy: Entropy,
        listener: TcpListener,
        http: HttpSettings,
        gate: Option<Gate>,
        tasks: Tasks,
    ) -> Result<Self, ServeError> {
        let client_acceptor = Arc::new(Door::behind(gate).following(node.documents.live().clone()));
        let heartbeat = config.engine.ping_interval + config.engine.ping_timeout;
        let forwarder = Forwarder::new(heartbeat);
        let acceptor = Arc::<Door>::clone(&client_acceptor);
        let sessions = config.engine_config();
        let engine = Engine::new(config.identity.node_id, sessions, entropy, acceptor)
            .with_wire(config.wire)
            .with_memory(Arc::clone(&node.memory));
        let engine = Arc::new(engine);
        let stalls = Arc::clone(&engine).close_stalled();
        tasks.spawn(tasks.token().run_until_cancelled_owned(stalls));
        let development = config.mode == Mode::Development;
        let files_max = usize::try_from(process::client_files_max()).unwrap_or(usize::MAX);
        let sessions_max = config.engine.sessions_max.min(files_max);
        let parts = ClientPortParts {
            engine,
            readiness: Arc::<NodeHandle>::clone(&node.handle) as Arc<dyn Readiness>,
            owners: Some(Arc::<Forwarder>::clone(&forwarder)),
            http: HttpSettings {
                tls: node.tls.client_port.clone(),
                trusted_proxies: config.trusted_proxies.clone(),
                addresses: (&config.rates).into(),
                ..http
            },
            extra: development.then(|| {
                let page = page::router(config.http.client_bundle_dir.clone());
                page.merge(page::console(config.listen.api.port()))
            }),
            sessions_max,
            http_connections_max: sessions_max + limits::HTTP_CONNECTIONS_MAX,
        };
        let port = ClientPort::start(listener, parts, tasks.child())?;
        Ok(Self {
            port,
            client_acceptor,
            forwarder,
            sessions_max,
            tasks,
        })
    }

    /// Starts admitting clients and forwarding requests for other nodes' sessions. Called after the
    /// node has joined its cluster.
    fn accept_clients(
        &self,
        config: &ServeConfig,
        node: &Node,
        cluster: &Arc<Cluster>,
        namespaces: Namespaces,
    ) {
        self.forwarder.connect(cluster.consensus().clone());
        cluster.serve_sessions(self.port.engine());
        cluster.acknowledge(config.engine.ping_interval);
        let connects = config.rates.connects_per_connection;
        let clients =
            Clients::limited(Arc::clone(cluster), namespaces, connects, self.sessions_max);
        if config.role != Role::Core {
            self.client_acceptor.unlock(clients);
        }
        let (engine, metrics) = (Arc::clone(self.port.engine()), node.metrics.clone());
        let report = sampler::run(
            Arc::clone(cluster),
            Arc::clone(&node.documents),
            engine,
            metrics,
            config.raft.peer_round_trip,
            node.serves_clients,
        );
        self.tasks
            .spawn(self.tasks.token().run_until_cancelled_owned(report));
        let watch =
            Arc::clone(&node.diagnostics).watch_cluster(Arc::clone(cluster), config.backup_max_age);
        self.tasks
            .spawn(self.tasks.token().run_until_cancelled_owned(watch));
    }
}

struct Node {
    memory: Arc<Memory>,
    handle: Arc<NodeHandle>,
    diagnostics: Arc<Diagnostics>,
    documents: Arc<Documents>,
    clients: Arc<ClientAccess>,
    operations: Arc<Operations>,
    metrics: Metrics,
    backends: BackendDoor,
    tls: PortTls,
    serves_clients: bool,
    /// Cancelled when a graceful shutdown begins.
    draining: CancellationToken,
}

/// Divides a memory limit for a role. A gateway holds no whole state.
pub(crate) fn memory_of(role: Role, limit: u64) -> Arc<Memory> {
    match role {
        Role::Core => Memory::of_core(limit),
        Role::All => Memory::new(limit, true),
        Role::Gateway => Memory::new(limit, false),
    }
}

impl Node {
    fn new(
        config: &ServeConfig,
        metrics: Metrics,
        tls: PortTls,
        documents: Arc<Documents>,
        limit: u64,
    ) -> Self {
        let clients = ClientAccess::new(config, documents.live().clone(), limit);
        let (switched, asked) = (Arc::clone(&clients), Arc::clone(&clients));
        documents.before_each(move |document| switched.switch(document));
        let backends = BackendDoor::default();
        let service = backends.clone();
        let list_backends = move || service.backends().map_or(Vec::new(), Backends::status);
        let diagnostics = Arc::new(Diagnostics::new(config.identity.node_id, metrics.clone()));
        Self {
            memory: memory_of(config.role, limit),
            handle: Arc::new(NodeHandle::new(
                config,
                Arc::clone(&documents),
                move || asked.ready(),
                list_backends,
            )),
            documents,
            clients,
            diagnostics,
            operations: Arc::new(Operations::default()),
            metrics,
            backends,
            tls,
            serves_clients: config.role != Role::Core,
            draining: CancellationToken::new(),
        }
    }

    /// Connects the document, the status and the diagnostics to the cluster.
    fn joined_cluster(&self, cluster: &Arc<Cluster>) {
        self.documents.joined(cluster);
        self.handle.cluster_started(cluster);
        let (sampled, serves_clients) = (Arc::clone(cluster), self.serves_clients);
        let documents = Arc::clone(&self.documents);
        self.diagnostics.unlock(cluster, move || {
            sampler::sample_health(&sampled, &documents, serves_clients)
        });
    }

    /// Starts serving the requests that reach the peer port from other nodes and from `apply`.
    fn serve_peers(&self, cluster: &Cluster, service: Arc<Service>) {
        let next = provider_keys::Responder {
            clients: Arc::clone(&self.clients),
            next: ForwardedRequests(api_port::services(self).for_forwarded()),
        };
        cluster.serve_api_requests(self.diagnostics.responder(Responder { service, next }));
    }
}

fn listen(key: &'static str, address: std::net::SocketAddr) -> Result<TcpListener, ServeError> {
    roomcast_platform::listener::bind(address).map_err(|source| ServeError::Listen {
        key,
        address,
        source,
    })
}

/// Returns the addresses at which peers may reach this node: the advertised address, its entry in
/// the initial cluster, and the listen address if that is a specific one.
fn advertised(config: &ServeConfig, chosen: Option<&String>) -> Vec<String> {
    let listens = config.listen.peer;
    let mut members = config.identity.initial_cluster.iter();
    let own = members.find(|member| member.id == config.identity.node_id);
    let mut addresses = match chosen {
        Some(chosen) => vec![chosen.clone()],
        None => vec![config.identity.address.clone()],
    };
    addresses.extend(own.map(|own| own.address.clone()));
    if !listens.ip().is_unspecified() && listens.port() != 0 {
        // After a move, the node's entry in its own list may still be the old IP address.
        let is_listed = own.is_some_and(|own| own.address == addresses[0]);
        let may_be_old = is_listed && addresses[0].parse::<std::net::SocketAddr>().is_ok();
        let rank = if may_be_old { 0 } else { addresses.len() };
        addresses.insert(rank, listens.to_string());
    }
    let mut seen = BTreeSet::new();
    addresses.retain(|address| seen.insert(address.clone()));
    addresses
}

fn cluster_startup(
    config: &ServeConfig,
    peer: TcpListener,
    entropy: Entropy,
    node: &Node,
) -> Startup {
    let members = config.identity.initial_cluster.iter();
    // With port 0 the system chose the port, so the configured member list cannot contain it.
    let chosen = (config.listen.peer.port() == 0).then(|| peer.local_addr().ok());
    let own = chosen.flatten().map(|address| address.to_string());
    let consensus = roomcast_raft::Config {
        node_id: config.identity.node_id,
        data_dir: config.identity.data_dir.clone(),
        is_gateway: config.role == Role::Gateway,
        seeds: config.identity.seeds.clone(),
        bootstrap_expect: config.identity.bootstrap_expect,
        initial_cluster: members
            .map(|member| PeerAddress {
                id: member.id,
                address: match &own {
                    Some(own) if member.id == config.identity.node_id => own.clone(),
                    _ => member.address.clone(),
                },
            })
            .collect(),
        creates: config.may_create(),
        groups: config.raft.groups,
        timings: Timings::for_round_trip(config.raft.peer_round_trip),
        disk_reserve_bytes: config.raft.disk_reserve_bytes,
        log_cache_bytes_max: edge::tuned("log_cache_bytes", node.memory.log_cache_bytes() as u64)
            as usize,
        log_segment_bytes: edge::tuned("log_segment_bytes", limits::LOG_SEGMENT_BYTES.into())
            as u32,
        transfer_bytes_per_second: edge::tuned(
            "transfer_rate",
            config.raft.transfer_bytes_per_second,
        ),
        entropy: entropy.clone(),
        on_fatal: roomcast_raft::exit_process(),
    };
    let outside = Outside {
        advertised: advertised(config, own.as_ref()),
        waits: node.handle.waits(),
        tls: node.tls.members.clone(),
    };
    Startup {
        consensus,
        memory: Arc::clone(&node.memory),
        peer,
        snapshot_every_entries: edge::tuned("snapshot_entries", config.raft.snapshot_every_entries),
        settings: Document::default_settings(config.raft.peer_round_trip),
        loader: Some(Arc::<Documents>::clone(&node.documents) as Arc<dyn DocumentLoader>),
        outside,
        supported_level: (config.raft.feature_level_max)
            .unwrap_or(edge::tuned("feature_level", FEATURE_LEVEL.into()) as u32),
        parser: config.engine.parser,
        entropy,
    }
}

/// Shuts the node down gracefully. It becomes unready, rejects new sessions, transfers leadership,
/// closes sessions gradually, waits for their handlers, ends the backend streams, and stops Raft.
async fn shut_down(
    config: &ServeConfig,
    cluster: &Arc<Cluster>,
    client_side: &ClientSide,
    backends: Option<&Backends>,
) {
    let port = &client_side.port;
    port.begin_drain();
    if let Some(backends) = backends {
        backends.begin_drain();
    }
    cluster.hand_over().await;
    let pace = DrainPace {
        sessions_per_second: config.engine.drain_pace,
    };
    let drained = async {
        port.drain(pace).await;
        client_side.client_acceptor.wait_for_handlers().await;
    };
    if tokio::time::timeout(config.engine.drain_timeout, drained)
        .await
        .is_err()
    {
        tracing::warn!("draining timed out; ending the remaining connections and handlers");
    }
    if let Some(backends) = backends
        && tokio::time::timeout(BACKENDS_TIMEOUT, backends.drain())
            .await
            .is_err()
    {
        tracing::warn!("the streams of this node's backends did not end in time");
    }
    tokio::join!(cluster.settle(), diagnostics::announce_shutdown(cluster));
    roomcast_platform::logging::hush_consensus();
    cluster.consensus().shutdown().await;
    tracing::info!("node stopped");
}
