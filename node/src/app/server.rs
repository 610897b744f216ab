//! [`Server`] and its builder: a node with an embedded application.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{Extensions, HeaderMap};
use roomcast_cluster::Cluster;
use roomcast_engine::{Forbidden, Handshake};
use roomcast_platform::edge::{Signal, TcpListener};
use roomcast_platform::process::{self, EndSignals};
use roomcast_platform::shutdown::Tasks;
use roomcast_types::ids::Entropy;
use roomcast_types::limits;

use super::documents::{self, Holders};
use super::memory_watch::{self, MemoryLimits};
use super::preflight::Preflight;
use super::provider_keys::DiskAndPeers;
use super::{
    ClientSide, Node, ServeError, backends, cluster_startup, config_report, listen, notify,
    observing, serve_api, shut_down, stored_state,
};
use crate::api::http::ApiAuth;
use crate::auth::TokenLifetime;
use crate::client_port::Readiness;
use crate::config::{LIFETIME_MAX, Role, ServeConfig};
use crate::document::Service;
use crate::kubernetes::statefulset;
use crate::socketio::{Gate, Io, Namespace, Namespaces, Routes};

/// The polling interval of [`Server::ready`].
const READY_STEP: Duration = Duration::from_millis(5);

/// Builds a [`Server`]. Errors in namespaces are reported when the server starts.
#[must_use = "a server is started by `start` or `run`"]
#[derive(Debug)]
pub struct ServerBuilder {
    config: ServeConfig,
    /// The application's namespaces. `None` means the defaults of `roomcast serve`.
    namespaces: Option<Namespaces>,
    names: BTreeSet<String>,
    /// The state that handlers share, keyed by type.
    state: Extensions,
    /// The handshake filter.
    gate: Option<Gate>,
    /// Whether the application sets up logging itself.
    without_log: bool,
    /// Whether other code of this process can use memory beyond `memory_limit`.
    shares_process: bool,
    /// The peer port, if the caller has already bound it.
    peer: Option<TcpListener>,
    /// The first error.
    error: Option<ServeError>,
}

impl ServerBuilder {
    /// Serves one namespace. `name` must begin with a slash.
    pub fn namespace(mut self, name: &str, namespace: Namespace) -> Self {
        let wrong = if !name.starts_with('/') {
            Some("the name must begin with a slash")
        } else if name.len() > limits::NAMESPACE_NAME_BYTES_MAX {
            Some("the name is too long")
        } else if !self.names.insert(name.to_owned()) {
            Some("the name is used twice")
        } else {
            None
        };
        if let Some(wrong) = wrong {
            let name = name.to_owned();
            return self.fail(ServeError::NamespaceName { name, wrong });
        }
        self.open(name, namespace, |all, handler| all.open(name, handler))
    }

    /// Serves every namespace whose name `matches`. Exact names take precedence, and patterns are
    /// tried in the order of these calls. The cluster setting `namespaces_max` limits how many
    /// namespaces can exist.
    pub fn namespace_matching(
        self,
        matches: impl Fn(&str) -> bool + Send + Sync + 'static,
        namespace: Namespace,
    ) -> Self {
        self.open("of a pattern", namespace, |all, handler| {
            all.open_matching(matches, handler)
        })
    }

    /// Serves every namespace that is not served by name or pattern.
    pub fn every_other_namespace(self, namespace: Namespace) -> Self {
        self.open("every other", namespace, Namespaces::open_every_other)
    }

    /// Serves namespaces with arbitrary handlers. Namespaces
    /// from later calls are added to these.
    pub fn namespaces(mut self, namespaces: Namespaces) -> Self {
        self.namespaces = Some(namespaces);
        self
    }

    /// Shares a value with all handlers, such as a database connection pool. Handlers get a clone
    /// from [`crate::Socket::state`] or [`Io::state`]. One value is stored per type.
    ///
    /// ```
    /// use roomcast::{Namespace, Reply, ServeConfig, Server, Socket};
    ///
    /// #[derive(Clone)]
    /// struct Greeting(&'static str);
    ///
    /// let main = Namespace::new().on("greet", |socket: Socket| async move {
    ///     let Greeting(words) = socket.state();
    ///     Reply(words)
    /// });
    /// let server = Server::builder(ServeConfig::single_node("data"))
    ///     .state(Greeting("good day"))
    ///     .namespace("/", main);
    /// ```
    pub fn state<T: Clone + Send + Sync + 'static>(mut self, state: T) -> Self {
        self.state.insert(state);
        self
    }

    /// Filters every handshake before a session exists, like Socket.IO's `allowRequest`.
    ///
    /// A rejection becomes a 403 response with its message. The headers that `allow` returns are
    /// added to the handshake response. `allow` must finish within [`limits::ALLOW_DEADLINE`]. To
    /// authenticate a client for a namespace, use [`Namespace::connect_layer`].
    ///
    /// ```
    /// use http::HeaderMap;
    /// use roomcast::{Forbidden, ServeConfig, Server};
    ///
    /// let server = Server::builder(ServeConfig::single_node("data"))
    ///     .allow_request(|handshake| async move {
    ///         if handshake.header("x-api-key") != Some("k1") {
    ///             return Err(Forbidden { message: "no key".to_owned() });
    ///         }
    ///         Ok(HeaderMap::new())
    ///     });
    /// ```
    pub fn allow_request<F, R>(mut self, allow: F) -> Self
    where
        F: Fn(Handshake) -> R + Send + Sync + 'static,
        R: Future<Output = Result<HeaderMap, Forbidden>> + Send + 'static,
    {
        self.gate = Some(Gate::new(allow));
        self
    }

    /// Leaves logging setup to the application. By default, [`ServerBuilder::start`] logs to stderr
    /// like `roomcast serve`, unless a `tracing` subscriber is already installed. A
    /// subscriber cannot be installed after that.
    pub fn without_log(mut self) -> Self {
        self.without_log = true;
        self
    }

    /// Uses an already bound listener as the peer port, instead of `peer_addr`. This is for socket
    /// activation and for clusters within one process.
    pub fn peer_listener(mut self, listener: TcpListener) -> Self {
        self.peer = Some(listener);
        self
    }

    /// Declares that the process runs only this node, so that `memory_limit` bounds all its memory.
    pub(crate) fn alone_in_process(mut self) -> Self {
        self.shares_process = false;
        self
    }

    /// Starts the node, and returns when it has joined its cluster and serves. In a cluster of
    /// several nodes, this waits for the other nodes, and at first for `roomcast apply --create`.
    ///
    /// # Errors
    /// An invalid namespace (reported before anything is opened), a port in use, or a problem with
    /// the data directory. See [`ServeError`].
    pub async fn start(self) -> Result<Server, ServeError> {
        self.starting().await
    }

    /// Boxes the start future. An `async fn` and all that it spawns is compiled in the crate that
    /// awaits it. With the box, the node is compiled once here instead of in every application.
    #[inline(never)]
    fn starting(self) -> BoxFuture<'static, Result<Server, ServeError>> {
        Box::pin(self.start_parts())
    }

    async fn start_parts(self) -> Result<Server, ServeError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        if !self.without_log {
            super::logging::start_log_if_none();
        }
        let entropy = Entropy::from_os();
        let mut config = with_node_id(self.config, &entropy);
        let metrics = roomcast_platform::metrics::install()?;
        let loaded = Preflight::run(&config).map_err(|mut errors| errors.remove(0))?;
        raise_file_limit(config.engine.sessions_max);
        let [client, api, peer] = listen_all(&config, self.peer)?;
        let (api_addr, peer_addr) = (api.local_addr()?, peer.local_addr()?);
        let tasks = Tasks::new();
        loaded.tls.watch(&tasks);
        let memory_limits = MemoryLimits::new(config.memory_limit, self.shares_process);
        let limit = memory_limits.of_node();
        let node = Node::new(&config, metrics, loaded.tls, loaded.documents, limit);
        let state_record = stored_state::check(&config, &node.memory)?;
        let auth = serve_api(&config, &node, api, &tasks);
        config_report::start(&config, &node.documents, &node.diagnostics, &tasks);
        let handle = Arc::clone(&node.handle);
        let notifying = notify::run(move || handle.ready(), node.draining.clone());
        tasks.spawn(tasks.token().run_until_cancelled_owned(notifying));
        tracing::info!(node = config.identity.node_id, client = %config.listen.client,
            api = %api_addr, peer = %config.listen.peer, "node starting");

        let client_side = ClientSide::start(
            &config,
            &node,
            entropy.clone(),
            client,
            loaded.http,
            self.gate,
            tasks.child(),
        )?;
        let cluster = Cluster::join(cluster_startup(&config, peer, entropy, &node)).await?;
        // A node that joined through seeds learns its ID only now.
        let node_id = cluster.consensus().node_id();
        config.identity.node_id = node_id;
        client_side.port.engine().set_node(node_id);
        observing::trace(&config, &tasks)?;
        stored_state::watch(&cluster, state_record, &tasks);
        memory_watch::start(memory_limits, &cluster, Arc::clone(&node.clients), &tasks);
        node.joined_cluster(&cluster);
        let server = Server {
            config,
            node,
            client_side,
            cluster,
            api_addr,
            tasks,
        };
        server.open(self.namespaces, self.state, auth, peer_addr);
        let cluster_id = server.cluster.consensus().cluster_id();
        tracing::info!(node = node_id, cluster = cluster_id, "node serving");
        Ok(server)
    }

    /// Starts the node and runs it like `roomcast serve`: until SIGINT, SIGTERM or a drain request
    /// to the API.
    ///
    /// # Errors
    /// See [`ServerBuilder::start`].
    pub async fn run(self) -> Result<(), ServeError> {
        let mut signals = EndSignals::take()?;
        let hangups = process::listen_for_sighup()?;
        let server = tokio::select! {
            biased;
            signal = signals.next() => {
                tracing::info!(signal, "received a shutdown signal during startup");
                return Ok(());
            }
            server = self.start() => server?,
        };
        server.until(signals, hangups).await;
        Ok(())
    }

    fn open(
        mut self,
        name: &str,
        namespace: Namespace,
        open: impl FnOnce(Namespaces, Routes) -> Namespaces,
    ) -> Self {
        match namespace.build() {
            Ok(routes) => {
                let all = self.namespaces.take().unwrap_or_default();
                self.namespaces = Some(open(all, routes));
                self
            }
            Err(source) => {
                let name = name.to_owned();
                self.fail(ServeError::Namespace { name, source })
            }
        }
    }

    fn fail(mut self, error: ServeError) -> Self {
        self.error.get_or_insert(error);
        self
    }
}

/// Assigns the node ID. A gateway gets a new one at each start.
fn with_node_id(mut config: ServeConfig, entropy: &Entropy) -> ServeConfig {
    if config.role == Role::Gateway {
        config.identity.node_id = roomcast_raft::gateway_id(entropy);
    }
    config
}

/// Opens the client port, the API port and, unless it is given, the peer port.
fn listen_all(
    config: &ServeConfig,
    peer: Option<TcpListener>,
) -> Result<[TcpListener; 3], ServeError> {
    let client = listen("client-addr", config.listen.client)?;
    let api = listen("api-addr", config.listen.api)?;
    let peer = match peer {
        Some(bound) => bound,
        None => listen("peer-addr", config.listen.peer)?,
    };
    Ok([client, api, peer])
}

/// Raises the open file limit as far as possible, because each connection needs a descriptor. Warns
/// if the limit is still too low for `sessions_max`.
fn raise_file_limit(sessions_max: usize) {
    roomcast_platform::metrics::sessions_max().set(sessions_max as f64);
    let files = process::raise_open_files();
    roomcast_platform::metrics::open_files_max().set(files as f64);
    let clients = process::client_files_max();
    if usize::try_from(clients).is_ok_and(|clients| clients < sessions_max) {
        tracing::warn!(
            files,
            clients,
            sessions_max,
            "this process may open too few files for sessions-max: connections beyond `clients` \
             are rejected; raise the hard limit (ulimit -Hn, LimitNOFILE)"
        );
    }
}

/// A running node: everything that `roomcast serve` runs, plus the application's namespaces.
///
/// ```no_run
/// use roomcast::{Namespace, Server, Socket};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let chat = Namespace::new()
///     .on("line", |socket: Socket, text: String| socket.broadcast().emit("line", text));
/// let server = Server::builder(roomcast::serve_config()?)
///     .namespace("/chat", chat)
///     .start()
///     .await?;
/// let io = server.io().of("/chat");
/// tokio::spawn(async move { io.emit("notice", "welcome").await });
/// server.run().await?;
/// # Ok(())
/// # }
/// ```
pub struct Server {
    config: ServeConfig,
    node: Node,
    client_side: ClientSide,
    cluster: Arc<Cluster>,
    api_addr: SocketAddr,
    tasks: Tasks,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server")
            .field("node", &self.config.identity.node_id)
            .field("client_addr", &self.client_addr())
            .finish_non_exhaustive()
    }
}

impl Server {
    /// Starts building a server. [`crate::serve_config`] reads a configuration from flags,
    /// environment variables and a file. [`ServeConfig::single_node`] suits tests and first steps.
    pub fn builder(config: ServeConfig) -> ServerBuilder {
        ServerBuilder {
            config,
            namespaces: None,
            names: BTreeSet::new(),
            state: Extensions::new(),
            gate: None,
            without_log: false,
            shares_process: true,
            peer: None,
            error: None,
        }
    }

    /// Returns the cluster-wide handle of the namespace `/`. Use [`Io::of`] for other namespaces.
    #[must_use]
    pub fn io(&self) -> Io {
        Io::new(Arc::clone(&self.cluster), "/".into())
    }

    /// Returns the address of the client port.
    #[must_use]
    pub fn client_addr(&self) -> SocketAddr {
        self.client_side.port.local_addr()
    }

    /// Returns the address of the API port, which serves status and metrics.
    #[must_use]
    pub fn api_addr(&self) -> SocketAddr {
        self.api_addr
    }

    /// Waits until the node is ready: it holds a lease in every group, and has the cluster's
    /// document.
    pub async fn ready(&self) {
        while self.cluster.serves().is_err() || self.node.documents.ready().is_err() {
            tokio::time::sleep(READY_STEP).await;
        }
    }

    /// Runs until SIGINT, SIGTERM or a drain request to the API, then shuts the node down.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub async fn run(self) -> Result<(), ServeError> {
        self.until(EndSignals::take()?, process::listen_for_sighup()?)
            .await;
        Ok(())
    }

    /// Shuts the node down gracefully. The node rejects new sessions, transfers leadership and
    /// closes sessions at the configured pace, so that clients recover on other nodes. Then it
    /// waits for running handlers and for the operations that it has accepted.
    ///
    /// If a write, such as a large snapshot, needs more than two further seconds, this returns
    /// first. The data directory stays locked until that write has finished.
    pub async fn shutdown(self) {
        self.node.draining.cancel();
        let backends = self.node.backends.backends();
        shut_down(&self.config, &self.cluster, &self.client_side, backends).await;
        self.tasks.stop();
    }

    /// Admits what the document allows, to the application's namespaces and to all others.
    fn open(
        &self,
        application: Option<Namespaces>,
        mut state: Extensions,
        api: ApiAuth,
        peer_addr: SocketAddr,
    ) {
        let (config, node, cluster, tasks) = (&self.config, &self.node, &self.cluster, &self.tasks);
        let (clients, live) = (Arc::clone(&node.clients), node.documents.live().clone());
        clients.start(DiskAndPeers::new(cluster), tasks);
        let (memory, authorizer) = (&node.memory, clients.authorizer());
        let (backends, opened) = backends::start(
            config,
            cluster,
            memory,
            live.clone(),
            authorizer,
            application,
            tasks,
        );
        node.backends.unlock(&backends);
        // Without a document, the longest lifetime lets a revocation outlast any token.
        let lifetime = move || live.get().map_or(LIFETIME_MAX, |it| it.jwt.lifetime_max);
        state.insert(TokenLifetime::following(lifetime));
        let opened = observing::open_admin_ui(config, node, opened, api.clone());
        let opened = clients.protect(opened.with_state(state));
        (self.client_side).accept_clients(config, node, cluster, opened);
        (node.operations).unlock(Io::new(Arc::clone(cluster), "/".into()));
        let holders = Holders {
            config: config.clone(),
            clients,
            api,
            backends,
        };
        let service = Service::new(Arc::clone(cluster), Arc::clone(&node.documents), holders);
        let enforcing = Arc::clone(&service).run();
        tasks.spawn(tasks.token().run_until_cancelled_owned(enforcing));
        node.serve_peers(cluster, service);
        let peer = (peer_addr, &node.tls.members);
        documents::apply_own(config, cluster, &node.documents, peer, tasks);
    }

    async fn until(self, mut signals: EndSignals, mut hangups: Signal) {
        // Many daemons reload on this signal, so an operator may send it to all nodes at once.
        let ignore = async {
            while hangups.recv().await.is_some() {
                tracing::warn!("SIGHUP is ignored: run `roomcast apply`, or restart this node");
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = ignore => {}
            () = statefulset::remove_leftovers(&self.cluster) => {}
            signal = signals.next() => tracing::info!(signal, "draining"),
            () = self.node.handle.drain_requested() => {
                tracing::info!("draining at the request of the API");
            }
            () = self.cluster.consensus().removed() => tracing::info!(
                "draining: this node was removed from the cluster"),
        }
        statefulset::finish_scale_down(&self.cluster).await;
        self.shutdown().await;
    }
}
