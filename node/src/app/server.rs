//! A node with an application in it: built, started, asked, ended.

mod statefulset;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{Extensions, HeaderMap};
use tokio::net::TcpListener;
use tokio::signal::unix::Signal;

use super::clients::ClientAccess;
use super::{
    Front, Node, Secured, ServeError, adapter_start, backends, end, exposure, listen, observing,
    own_settings, secrets, serve_api,
};
use crate::adapter::{Adapter, SettingsMemory};
use crate::backend::Backends;
use crate::backend::webhook;
use crate::config::{ConfigErrors, Mode, Role, ServeConfig};
use crate::socketio::{Gate, Io, Namespace, Namespaces, Routes};
use roomcast_base::process::{self, EndSignals};
use roomcast_base::shutdown::Tasks;
use roomcast_core::ids::Entropy;
use roomcast_core::limits;
use roomcast_engine::{Forbidden, Handshake};

/// How often a node that waits for its readiness is looked at.
const READY_STEP: Duration = Duration::from_millis(5);

/// See [`ServerBuilder::reload`].
struct Reload(Box<dyn Fn() -> Result<ServeConfig, ConfigErrors> + Send + Sync>);

impl std::fmt::Debug for Reload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Reload")
    }
}

/// Builds a [`Server`]. What is wrong with a namespace is said when it starts.
#[must_use = "a server is started by `start` or `run`"]
#[derive(Debug)]
pub struct ServerBuilder {
    config: ServeConfig,
    /// The application's; none: what `roomcast serve` opens.
    namespaces: Option<Namespaces>,
    names: BTreeSet<String>,
    /// What its handlers share, by type.
    state: Extensions,
    /// Who decides about handshakes.
    gate: Option<Gate>,
    /// Whether the log is left to the application.
    without_log: bool,
    /// The peer port, if somebody has bound it.
    peer: Option<TcpListener>,
    /// Reads the configuration anew.
    reload: Option<Reload>,
    /// The first thing that is wrong.
    error: Option<ServeError>,
}

impl ServerBuilder {
    /// Serves one namespace; `name` begins with a slash.
    pub fn namespace(mut self, name: &str, namespace: Namespace) -> Self {
        let wrong = if !name.starts_with('/') {
            Some("its name begins with a slash")
        } else if name.len() > limits::NAMESPACE_NAME_BYTES_MAX {
            Some("its name is too long")
        } else if !self.names.insert(name.to_owned()) {
            Some("it was given twice")
        } else {
            None
        };
        if let Some(wrong) = wrong {
            let name = name.to_owned();
            return self.fail(ServeError::NamespaceName { name, wrong });
        }
        self.open(name, namespace, |all, handler| all.open(name, handler))
    }

    /// Serves every namespace whose name `matches`: those not served by name are tried in the order
    /// of these calls. How many may exist is a setting of the cluster, `namespaces_max`.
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

    /// Serves namespaces with handlers of any kind, [`crate::pubsub::Pubsub`] for one, beside those
    /// that are added later.
    pub fn namespaces(mut self, namespaces: Namespaces) -> Self {
        self.namespaces = Some(namespaces);
        self
    }

    /// Something that all handlers need, a pool of database connections for one: they get a clone
    /// by [`crate::Socket::state`] or [`Io::state`]. One of each type.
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

    /// Decides about every client before it has a session, as `allowRequest` of Socket.IO: a
    /// refusal is answered with 403 and its words; the headers that `allow` gives are those of the
    /// answer. It has [`limits::ALLOW_DEADLINE`]. Who a client is in a namespace is decided by
    /// [`Namespace::connect_layer`].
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

    /// Leaves the log to the application. By default [`ServerBuilder::start`] sends it to stderr,
    /// as [`roomcast_base::process::start_log`] does, unless there is a subscriber of `tracing` already;
    /// one that is set up later finds the place taken.
    pub fn without_log(mut self) -> Self {
        self.without_log = true;
        self
    }

    /// Serves its peers on a port that is bound already, in place of `peer_addr`: for whoever hands
    /// sockets over, and for clusters within one process.
    pub fn peer_listener(mut self, listener: TcpListener) -> Self {
        self.peer = Some(listener);
        self
    }

    /// How the configuration is read anew when the process gets SIGHUP: what changed in the
    /// cluster's settings is proposed at once. Other keys need a restart.
    pub fn reload(
        mut self,
        read: impl Fn() -> Result<ServeConfig, ConfigErrors> + Send + Sync + 'static,
    ) -> Self {
        self.reload = Some(Reload(Box::new(read)));
        self
    }

    /// Starts the node; done when it is a member of its cluster and serves. With more than one node
    /// that waits for the others.
    ///
    /// # Errors
    /// A namespace that is not as it should be, before anything is opened; a port that is taken;
    /// the data directory: see [`ServeError`].
    pub async fn start(self) -> Result<Server, ServeError> {
        self.starting().await
    }

    /// An `async fn` is compiled in the crate that awaits it, with all that it spawns. Behind this
    /// box the node is compiled here, once, and not again in every program that starts one.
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
        let mut config = numbered(self.config, &entropy);
        let (opened, state) = (self.namespaces, self.state);
        let clients = ClientAccess::open(&config)?;
        let metrics = roomcast_base::metrics::install()?;
        let tls = Secured::open(&config)?;
        open_files(config.engine.sessions_max);
        let client = listen("client-addr", config.client_addr)?;
        let api = listen("api-addr", config.api_addr)?;
        let peer = match self.peer {
            Some(bound) => bound,
            None => listen("peer-addr", config.peer_addr)?,
        };
        let api_addr = api.local_addr()?;
        let tasks = Tasks::new();
        tls.watch(&tasks);
        let node = Node::new(&config, metrics, tls);
        let gate = serve_api(&config, &node, api, &tasks)?;
        exposure::tell(&config, &clients.permissions());
        tracing::info!(node = config.node_id, client = %config.client_addr, api = %api_addr,
            peer = %config.peer_addr, "node starts");

        // In development, what no application serves is the built-in handler's.
        let opens_all = opened.is_none() && config.mode == Mode::Development;
        let opened = opened.unwrap_or_else(Namespaces::closed);
        let opened = open_webhooks(&config, &tasks, opened)?;
        let front = Front::start(
            &config,
            &node,
            entropy.clone(),
            client,
            self.gate,
            tasks.child(),
        )?;
        let remembered = remembered(&config);
        let (start, outside) = adapter_start(&config, peer, entropy, &node);
        let adapter = Adapter::start_seen(start, outside).await?;
        // One that came by seeds has its id only now.
        config.node_id = adapter.consensus().node_id();
        front.port.engine().is_of(config.node_id);
        observing::trace(&config, &tasks)?;
        adapter.keep_settings(own_settings(&config), remembered);
        node.knows(&adapter);
        clients.start(&tasks);
        let backends = backends(&config, &adapter, &clients);
        let opened = open_to(&backends, opened, opens_all);
        node.backends.unlock(&backends);
        let opened = observing::open_admin_ui(&config, &node, opened, gate);
        let opened = opened.with_state(state).behind(clients.guard());
        front.accept_clients(&config, &node, &adapter, opened);
        node.operations
            .unlock(Io::new(Arc::clone(&adapter), "/".into()));
        let cluster = adapter.consensus().cluster_id();
        tracing::info!(node = config.node_id, cluster, "node serves");
        Ok(Server {
            config,
            node,
            front,
            adapter,
            api_addr,
            tasks,
            reload: self.reload,
        })
    }

    /// Starts the node and runs it as `roomcast serve` does: until SIGINT, SIGTERM, or until its
    /// API is asked to drain it.
    ///
    /// # Errors
    /// See [`ServerBuilder::start`].
    pub async fn run(self) -> Result<(), ServeError> {
        let mut signals = EndSignals::take()?;
        let hangups = process::take_hangups()?;
        let server = tokio::select! {
            biased;
            signal = signals.next() => {
                tracing::info!(signal, "told to end while starting");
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

/// A gateway has another id at each start.
fn numbered(config: ServeConfig, entropy: &Entropy) -> ServeConfig {
    let node_id = match config.role {
        Role::All | Role::Core => config.node_id,
        Role::Gateway => roomcast_raft::gateway_id(entropy),
    };
    ServeConfig { node_id, ..config }
}

fn remembered(config: &ServeConfig) -> SettingsMemory {
    match config.role {
        Role::All | Role::Core => SettingsMemory::open(&config.data_dir),
        Role::Gateway => SettingsMemory::of_gateway(),
    }
}

/// In development every namespace is open.
fn open_to(backends: &Backends, opened: Namespaces, opens_all: bool) -> Namespaces {
    match opens_all {
        true => backends.open_all(opened),
        false => backends.open(opened),
    }
}

fn open_webhooks(
    config: &ServeConfig,
    tasks: &Tasks,
    opened: Namespaces,
) -> Result<Namespaces, ServeError> {
    let signing = secrets::of_webhooks(config, tasks)?;
    let opened = webhook::open_signed(&config.webhooks, signing, opened);
    opened.map_err(ServeError::Webhooks)
}

/// Takes as many open files as this process may have: a connection is one. Says so when they are
/// fewer than the sessions that it is to serve.
fn open_files(sessions_max: usize) {
    roomcast_base::metrics::sessions_max().set(sessions_max as f64);
    let files = process::raise_open_files();
    roomcast_base::metrics::open_files_max().set(files as f64);
    let clients = process::client_files_max();
    if usize::try_from(clients).is_ok_and(|clients| clients < sessions_max) {
        tracing::warn!(
            files,
            clients,
            sessions_max,
            "this process may open too few files for sessions-max: more connections than `clients` \
             are refused; raise the hard limit (ulimit -Hn, LimitNOFILE)"
        );
    }
}

/// A node that serves: everything that `roomcast serve` runs, with the application's namespaces.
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
    front: Front,
    adapter: Arc<Adapter>,
    api_addr: SocketAddr,
    tasks: Tasks,
    reload: Option<Reload>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server")
            .field("node", &self.config.node_id)
            .field("client_addr", &self.client_addr())
            .finish_non_exhaustive()
    }
}

impl Server {
    /// A server with this configuration: [`crate::serve_config`] reads it from flags, variables and
    /// a file; [`ServeConfig::single_node`] is for tests and first steps.
    pub fn builder(config: ServeConfig) -> ServerBuilder {
        ServerBuilder {
            config,
            namespaces: None,
            names: BTreeSet::new(),
            state: Extensions::new(),
            gate: None,
            without_log: false,
            peer: None,
            reload: None,
            error: None,
        }
    }

    /// The namespace `/` of the whole cluster; [`Io::of`] leads to the others.
    #[must_use]
    pub fn io(&self) -> Io {
        Io::new(Arc::clone(&self.adapter), "/".into())
    }

    /// Where clients find it.
    #[must_use]
    pub fn client_addr(&self) -> SocketAddr {
        self.front.port.local_addr()
    }

    /// Where its API port is: status, metrics, probes.
    #[must_use]
    pub fn api_addr(&self) -> SocketAddr {
        self.api_addr
    }

    /// Waits until it is ready: every group has a leader, and this node may accept work for it.
    pub async fn ready(&self) {
        while self.adapter.serves().is_err() {
            tokio::time::sleep(READY_STEP).await;
        }
    }

    /// Runs until SIGINT, SIGTERM, or until its API is asked to drain it; then shuts it down.
    ///
    /// # Errors
    /// When the system refuses to tell of signals.
    pub async fn run(self) -> Result<(), ServeError> {
        self.until(EndSignals::take()?, process::take_hangups()?)
            .await;
        Ok(())
    }

    /// Ends it in good order: no new sessions, leadership handed over, sessions closed at the
    /// configured pace so that their clients resume elsewhere, what was accepted settled.
    pub async fn shutdown(self) {
        let backends = self.node.backends.backends();
        end(&self.config, &self.adapter, &self.front.port, backends).await;
        self.tasks.stop();
    }

    async fn until(self, mut signals: EndSignals, mut hangups: Signal) {
        let reload = async {
            while hangups.recv().await.is_some() {
                self.read_anew();
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = reload => {}
            () = statefulset::remove_leftovers(&self.adapter) => {}
            signal = signals.next() => tracing::info!(signal, "draining"),
            () = self.node.admin.drain_asked() => {
                tracing::info!("draining, as the API was asked to");
            }
            () = self.adapter.consensus().removed() => tracing::info!("draining for the last time"),
        }
        statefulset::finish_scale_down(&self.adapter).await;
        self.shutdown().await;
    }

    fn read_anew(&self) {
        let Some(Reload(read)) = &self.reload else {
            return tracing::info!("SIGHUP: this program does not read its configuration anew");
        };
        match read() {
            Ok(config) => {
                let needs_restart = self.config.needs_restart_for(&config);
                tracing::info!(needs_restart, "SIGHUP: the configuration was read anew");
                self.adapter.change_settings(own_settings(&config));
            }
            Err(errors) => tracing::error!(%errors, "SIGHUP: nothing has changed"),
        }
    }
}
