//! [`ServeConfig`], and its conversion from and to [`NodeConfig`].

use std::net::SocketAddr;
use std::path::PathBuf;

use roomcast_types::ids::NodeId;

use super::sections::{
    BackendConfig, ClusterSettings, EngineConfig, HttpConfig, InitialCluster, JwtConfig,
    ObservingConfig, RatesConfig, TlsConfig, WebhooksConfig,
};
use super::view::{View, view};
use crate::config::{
    ApiOpen, ApiTokens, ClusterSecret, ConfigErrors, Mode, NodeConfig, Role, Sources,
    TrustedProxies,
};

/// The validated configuration of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServeConfig {
    /// This node's ID, starting at 1; 0 for a gateway, which is assigned one when it starts.
    pub node_id: NodeId,
    /// The directory for the Raft log and snapshots, which may not exist yet. Empty for a gateway.
    pub data_dir: PathBuf,
    /// The bytes that are kept free on the data disk.
    pub disk_reserve_bytes: u64,
    /// The number of log entries after which a group takes a snapshot.
    pub snapshot_every_entries: u64,
    /// The rate limit for sending snapshots and history to other nodes.
    pub transfer_bytes_per_second: u64,
    /// Client port.
    pub client_addr: SocketAddr,
    /// API port.
    pub api_addr: SocketAddr,
    /// Peer port.
    pub peer_addr: SocketAddr,
    /// The nodes that bootstrap the cluster, including `node_id`. Empty for a gateway.
    pub initial_cluster: InitialCluster,
    /// The secret with which nodes authenticate each other. Only a single node needs none.
    pub secret: Option<ClusterSecret>,
    /// This node's role.
    pub role: Role,
    /// The `host:port` addresses at which to discover the cluster. Empty with `initial_cluster`.
    pub seeds: Vec<String>,
    /// How many of the first seeds bootstrap the cluster.
    pub bootstrap_expect: usize,
    /// `host:port` at which others reach this node's peer port.
    pub advertise_peer: String,
    /// The availability zone, which is shown in the status.
    pub zone: Option<String>,
    /// The number of Raft groups. It is read only when the cluster is bootstrapped.
    pub groups: u32,
    /// What clients can access by default.
    pub mode: Mode,
    /// The API port's tokens. Without them, development mode opens the whole API, and production
    /// mode opens only the operator endpoints.
    pub api_tokens: Option<ApiTokens>,
    /// How client tokens are verified.
    pub jwt: JwtConfig,
    /// The room permissions of the built-in handler. The file is reloaded when it changes.
    pub policy_file: Option<PathBuf>,
    /// The API endpoints that need no token.
    pub api_open: ApiOpen,
    /// Certificates of the ports.
    pub tls: TlsConfig,
    /// The proxies that are trusted to report a client's address.
    pub trusted_proxies: TrustedProxies,
    /// The directory with the demo page's npm packages; development mode only.
    pub page_dir: Option<PathBuf>,
    /// The replicated settings that this node proposes. They are never used directly.
    pub cluster: ClusterSettings,
    /// The flags of the `[cluster]` keys that were set explicitly. Defaults are not proposed.
    pub cluster_given: Vec<&'static str>,
    /// Sessions and connections of this node.
    pub engine: EngineConfig,
    /// Rate limits for clients.
    pub rates: RatesConfig,
    /// HTTP settings of the client port.
    pub http: HttpConfig,
    /// Namespaces that applications serve over HTTP.
    pub webhooks: WebhooksConfig,
    /// The file with the secrets of `webhooks`. It is reloaded when it changes.
    pub webhook_secret_file: Option<PathBuf>,
    /// Timeouts and fallbacks for namespaces that backends serve.
    pub backends: BackendConfig,
    /// Traces and the Socket.IO Admin UI.
    pub observing: ObservingConfig,
}

view! {
    ServeConfig of NodeConfig:
    role, zone, mode, jwt, policy_file, tls, trusted_proxies, cluster, cluster_given, engine, rates,
    http, webhooks, backends, observing, node_id = identity.node_id, data_dir = identity.data_dir,
    initial_cluster = identity.initial_cluster, seeds = identity.seeds,
    bootstrap_expect = identity.bootstrap_expect, groups = raft.groups, secret = tls.secret,
    disk_reserve_bytes = raft.disk_reserve_bytes,
    snapshot_every_entries = raft.snapshot_every_entries,
    transfer_bytes_per_second = raft.transfer_bytes_per_second, advertise_peer = identity.address,
    client_addr = listen.client, api_addr = listen.api, peer_addr = listen.peer,
    api_tokens = api.tokens, api_open = api.open, page_dir = http.page_dir,
    webhook_secret_file = webhooks.secret_file
}

impl ServeConfig {
    /// Validates the configuration without opening any port or data directory.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        NodeConfig::check(sources).map(Self::from)
    }

    /// Configures a single-node cluster for tests and first steps. It uses free loopback ports,
    /// development mode, and the default of every other key.
    ///
    /// ```
    /// let mut config = roomcast::ServeConfig::single_node("chat-data");
    /// config.client_addr = ([127, 0, 0, 1], 3000).into();
    /// ```
    #[must_use]
    pub fn single_node(data_dir: impl Into<PathBuf>) -> Self {
        let free = "127.0.0.1:0";
        let flags = [
            ("node-id", "1"),
            ("data-dir", "."),
            ("client-addr", free),
            ("api-addr", free),
            ("peer-addr", free),
            // A placeholder for the port that the system will choose.
            ("initial-cluster", "1=127.0.0.1:1"),
            ("mode", "development"),
        ];
        let flags = flags.map(|(flag, text)| (flag, text.to_owned()));
        let config = Self::check(Sources::collect(&flags, &|_| None));
        let config = config.expect("these flags and the defaults are valid");
        Self {
            data_dir: data_dir.into(),
            ..config
        }
    }
}

#[doc(hidden)]
impl From<NodeConfig> for ServeConfig {
    fn from(mut config: NodeConfig) -> Self {
        // An application can replace `data_dir`, and equal settings must give equal views.
        config.new_data_dir = None;
        let defaults = NodeConfig::defaults();
        let mut view = Self::of(&config);
        let cluster = std::mem::replace(&mut config.cluster, defaults.cluster.clone());
        view.cluster.retention_by_namespace.remainder =
            ClusterSettings::remainder(cluster, &defaults.cluster);
        view.initial_cluster.remainder = Self::remainder(config, &defaults);
        view
    }
}

impl From<ServeConfig> for NodeConfig {
    fn from(mut view: ServeConfig) -> Self {
        let remainder = view.initial_cluster.remainder.take();
        Self {
            cluster: view.cluster.section(),
            ..view.over(remainder.map_or_else(Self::defaults, |rest| *rest))
        }
    }
}
