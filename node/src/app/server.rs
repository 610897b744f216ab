//! [`Server`] and its builder: a node with an embedded application.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{Extensions, HeaderMap};
use roomcast_cluster::{Cluster, SettingsMemory};
use roomcast_engine::{Forbidden, Handshake};
use roomcast_platform::edge::{Signal, TcpListener};
use roomcast_platform::memory::Memory;
use roomcast_platform::process::{self, EndSignals};
use roomcast_platform::shutdown::Tasks;
use roomcast_types::ids::Entropy;
use roomcast_types::limits;

use super::memory_watch::{self, MemoryLimits};
use super::preflight::Preflight;
use super::provider_keys::DiskAndPeers;
use super::{
    ClientSide, Node, ServeError, backends, cluster_startup, listen, observing, own_settings,
    secrets, serve_api, shut_down, stored_state,
};
use crate::backend::Backends;
use crate::backend::webhook;
use crate::config::{ConfigErrors, Mode, Role, ServeConfig};
use crate::diagnostics::exposure;
use crate::kubernetes::statefulset;
use crate::socketio::{Gate, Io, Namespace, Namespaces, Routes};

/// The polling interval of [`Server::ready`].
const READY_STEP: Duration = Duration::from_millis(5);

/// See [`ServerBuilder::reload`].
struct Reload(Box<dyn Fn() -> Result<ServeConfig, ConfigErrors> + Send + Sync>);

impl std::fmt::Debug for Reload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Reload")
    }
}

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
    /// Reloads the configuration.
    reload: Option<Reload>,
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

    /// Sets the function that reloads the configuration on SIGHUP. Changed cluster settings are
    /// proposed immediately. Other keys need a restart.
    pub fn reload(
        mut self,
        read: impl Fn() -> Result<ServeConfig, ConfigErrors> + Send + Sync + 'static,
    ) -> Self {
        self.reload = Some(Reload(Box::new(read)));
        self
    }

    /// Starts the node, and returns when it has joined its cluster and serves. In a cluster of
    /// several nodes, this waits for the other nodes.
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
        let (opened, mut state) = (self.namespaces, self.state);
        state.insert(crate::auth::TokenLifetime(config.jwt.lifetime_max));
        let metrics = roomcast_platform::metrics::install()?;
        let loaded = Preflight::run(&config).map_err(|mut errors| errors.remove(0))?;
        let Preflight { clients, tls, http } = loaded;
        raise_file_limit(config.engine.sessions_max);
        let [client, api, peer] = listen_all(&config, self.peer)?;
        let api_addr = api.local_addr()?;
        let tasks = Tasks::new();
        tls.watch(&tasks);
        let memory_limits = MemoryLimits::new(config.memory_limit, self.shares_process);
        let limit = memory_limits.of_node();
        let node = Node::new(&config, metrics, tls, &clients, limit);
        let state_record = stored_state::check(&config, &node.memory)?;
        let auth = serve_api(&config, &node, api, &tasks)?;
        node.config_report.watch_key_files(&tasks);
        exposure::log(&config, &clients.permissions());
        tracing::info!(node = config.identity.node_id, client = %config.listen.client,
            api = %api_addr, peer = %config.listen.peer, "node starting");

        // In development without application namespaces, the built-in handler serves them all.
        let opens_all = opened.is_none() && config.mode == Mode::Development;
        let opened = open_webhooks(&config, &node.memory, &tasks, opened)?;
        let client_side = ClientSide::start(
            &config,
            &node,
            entropy.clone(),
            client,
            http,
            self.gate,
            tasks.child(),
        )?;
        let remembered = remembered(&config);
        let start = cluster_startup(&config, peer, entropy, &node);
        let cluster = Cluster::join(start).await?;
        // A node that joined through seeds learns its ID only now.
        let node_id = cluster.consensus().node_id();
        config.identity.node_id = node_id;
        client_side.port.engine().set_node(node_id);
        observing::trace(&config, &tasks)?;
        cluster.keep_settings(own_settings(&config), remembered);
        stored_state::watch(&cluster, state_record, &tasks);
        memory_watch::start(memory_limits, &cluster, clients.tokens.clone(), &tasks);
        node.joined_cluster(&cluster, &clients);
        clients.start(DiskAndPeers::new(&cluster), &node.config_report, &tasks);
        let backends = backends(&config, &cluster, &clients);
        let opened = open_to(&backends, opened, opens_all);
        node.backends.unlock(&backends);
        let opened = observing::open_admin_ui(&config, &node, opened, auth);
        let opened = clients.protect(opened.with_state(state));
        client_side.accept_clients(&config, &node, &cluster, opened);
        (node.operations).unlock(Io::new(Arc::clone(&cluster), "/".into()));
        let cluster_id = cluster.consensus().cluster_id();
        tracing::info!(node = node_id, cluster = cluster_id, "node serving");
        Ok(Server {
            config,
            node,
            client_side,
            cluster,
            api_addr,
            tasks,
            reload: self.reload,
        })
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

fn remembered(config: &ServeConfig) -> SettingsMemory {
    match config.role {
        Role::All | Role::Core => SettingsMemory::open(&config.identity.data_dir),
        Role::Gateway => SettingsMemory::of_gateway(),
    }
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

/// In development, every namespace is open.
fn open_to(backends: &Backends, opened: Namespaces, opens_all: bool) -> Namespaces {
    match opens_all {
        true => backends.open_all(opened),
        false => backends.open(opened),
    }
}

fn open_webhooks(
    config: &ServeConfig,
    memory: &Memory,
    tasks: &Tasks,
    opened: Option<Namespaces>,
) -> Result<Namespaces, ServeError> {
    let opened = opened.unwrap_or_else(Namespaces::closed);
    let signing = secrets::of_webhooks(config, tasks)?;
    let ca_file = config.tls.outgoing_ca_file.as_deref();
    let opened = webhook::open_signed(&config.webhooks, signing, ca_file, memory, opened);
    opened.map_err(ServeError::Webhooks)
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
    reload: Option<Reload>,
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
            reload: None,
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

    /// Waits until the node is ready: every group has a leader, and this node holds a lease for it.
    pub async fn ready(&self) {
        while self.cluster.serves().is_err() {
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

    async fn until(self, mut signals: EndSignals, mut hangups: Signal) {
        let reload = async {
            while hangups.recv().await.is_some() {
                self.reload_config();
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = reload => {}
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

    fn reload_config(&self) {
        let Some(Reload(read)) = &self.reload else {
            return tracing::info!("SIGHUP: this application does not reload its configuration");
        };
        let outcome = read();
        roomcast_platform::metrics::file_refused("config").set(f64::from(outcome.is_err()));
        match outcome {
            Ok(config) => {
                let needs_restart = self.config.needs_restart_for(&config);
                tracing::info!(needs_restart, "SIGHUP: configuration reloaded");
                self.cluster.change_settings(own_settings(&config));
            }
            Err(errors) => tracing::error!(%errors,
                "SIGHUP: the configuration is invalid and was not applied; correct it before a \
                 restart"),
        }
    }
}
