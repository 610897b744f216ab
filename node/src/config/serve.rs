//! The configuration of `roomcast serve`, and the rules that span several keys.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use roomcast_engine::wire::WireOptions;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;

use super::api_open::ApiOpen;
use super::backends::BackendConfig;
use super::error::ConfigErrors;
use super::http::HttpConfig;
use super::identity::{InitialCluster, NodeIdentity};
use super::jwt::JwtConfig;
use super::keys::Section;
use super::observing::ObservingConfig;
use super::providers::ProviderConfig;
use super::proxies::TrustedProxies;
use super::rates::RatesConfig;
use super::reader::{Invalid, Reader};
use super::role::{self, Role};
use super::sections::{ClusterSettings, EngineConfig};
use super::sources::Sources;
use super::tls::TlsConfig;
use super::tokens::ApiTokens;
use super::webhooks::WebhooksConfig;
use crate::auth::policy::Permissions;

/// What clients can access by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Nothing is accessible unless it is explicitly allowed.
    Production,
    /// The `pubsub` handler serves every namespace, any origin is allowed, and the demo page is on.
    Development,
}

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

impl ServeConfig {
    /// Validates the configuration without opening any port or data directory.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        Reader::check(sources, Self::read)
    }

    /// The longest expected round trip between nodes. Raft's timeouts are derived from it.
    pub(crate) fn peer_round_trip(&self) -> Duration {
        let given = self.initial_cluster.round_trip;
        given.unwrap_or(limits::REGIONAL_ROUND_TRIP)
    }

    /// The settings for identity providers that `jwt` does not have.
    pub(crate) fn providers(&self) -> &ProviderConfig {
        &self.initial_cluster.providers
    }

    /// The optional wire formats of the client port.
    pub(crate) fn wire(&self) -> WireOptions {
        self.initial_cluster.wire
    }

    /// The highest feature level that this node agrees to.
    pub(crate) fn supported_level(&self) -> u32 {
        let given = self.initial_cluster.feature_level_max;
        given.unwrap_or(roomcast_state::FEATURE_LEVEL)
    }

    /// Whether the message size limit follows the cluster's current `event-bytes-max`. It does
    /// unless `max-payload` was set to another value.
    pub(crate) fn messages_follow_events(&self) -> bool {
        let event_bytes_max = self.cluster.event_bytes_max as usize;
        self.engine.max_payload == event_bytes_max + limits::MESSAGE_FRAMING_BYTES
    }

    /// Whether `new` changes anything other than cluster settings, which need no restart.
    pub(crate) fn needs_restart_for(&self, new: &Self) -> bool {
        let mut present = Self {
            cluster: new.cluster.clone(),
            cluster_given: new.cluster_given.clone(),
            ..self.clone()
        };
        if self.messages_follow_events() && new.messages_follow_events() {
            present.engine.max_payload = new.engine.max_payload;
        }
        // These files are reloaded automatically.
        let file = |config: &Self| config.api_tokens.as_ref()?.file().map(str::to_owned);
        if file(self) == file(new) && file(self).is_some() {
            present.api_tokens.clone_from(&new.api_tokens);
        }
        if self.webhook_secret_file == new.webhook_secret_file {
            present.webhooks.secrets.clone_from(&new.webhooks.secrets);
        }
        present != *new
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

    fn read(reader: &mut Reader) -> Self {
        let role = reader.value("role", role::role);
        let peer_addr = reader.listen("peer-addr");
        let identity = NodeIdentity::read(reader, role, peer_addr);
        let rates = limits::TRANSFER_BYTES_PER_SECOND_MIN..=1 << 40;
        let mode = reader.value("mode", mode);
        let cluster = ClusterSettings::read(reader);
        let http = HttpConfig::read(reader);
        let (policy_file, permissions) = reader.optional("policy-file", policy_file).unzip();
        let (providers, issuers) = ProviderConfig::read(reader);
        let mut config = Self {
            node_id: identity.node_id,
            data_dir: identity.data_dir,
            disk_reserve_bytes: reader.bytes("disk-reserve-bytes", 0..=1 << 40),
            snapshot_every_entries: reader.number("snapshot-every-entries", 100..=10_000_000),
            transfer_bytes_per_second: reader.bytes("transfer-bytes-per-second", rates),
            client_addr: reader.listen("client-addr"),
            api_addr: reader.listen("api-addr"),
            peer_addr,
            initial_cluster: identity.initial_cluster,
            role,
            seeds: identity.seeds,
            bootstrap_expect: identity.bootstrap_expect,
            advertise_peer: identity.address,
            zone: reader.optional("zone", zone),
            groups: reader.small("groups", 1..=256),
            mode,
            api_tokens: reader.optional("api-token-file", ApiTokens::read),
            jwt: JwtConfig::read(reader, issuers, mode, http.cors_origins.as_ref()),
            policy_file,
            api_open: ApiOpen::read(reader),
            tls: TlsConfig::read(reader),
            trusted_proxies: TrustedProxies::read(reader),
            page_dir: reader.directory("page-dir"),
            engine: EngineConfig::read(reader, cluster.event_bytes_max),
            cluster,
            cluster_given: reader.explicit_keys(Section::Cluster),
            http,
            rates: RatesConfig::read(reader, mode),
            webhooks: WebhooksConfig::read(reader, mode),
            webhook_secret_file: reader
                .explicit_text("webhook-secret-file")
                .map(PathBuf::from),
            backends: BackendConfig::read(reader),
            observing: ObservingConfig::read(reader),
        };
        config.initial_cluster.providers = providers;
        config.read_added_settings(reader);
        config.extend_default_lease();
        config.reject_equal_ports(reader);
        if let Some(permissions) = permissions {
            config.reject_unusable_policy(reader, &permissions);
        }
        if config.page_dir.is_some() && mode != Mode::Development {
            let problem = "is only allowed in development mode".to_owned();
            let expected = "page-dir unset, or --mode development".to_owned();
            reader.reject_conflict("page-dir", &["mode"], (problem, expected));
        }
        config
    }

    /// Reads the settings that have no public field.
    fn read_added_settings(&mut self, reader: &mut Reader) {
        let round_trips = Duration::from_millis(1)..=limits::PEER_ROUND_TRIP_MAX;
        let round_trip = reader.duration("peer-round-trip", round_trips);
        self.initial_cluster.round_trip =
            Some(round_trip).filter(|it| *it != limits::REGIONAL_ROUND_TRIP);
        let levels =
            roomcast_state::LEVEL_OF_BACKENDS.into()..=roomcast_state::FEATURE_LEVEL.into();
        let level = reader.optional("feature-level-max", |text| {
            super::reader::number(text, &levels)
        });
        self.initial_cluster.feature_level_max = level.map(|level| level as u32);
        self.initial_cluster.wire = super::http::wire_options(reader, self.engine.parser);
    }

    /// The lease must outlast a failover, which takes about ten round trips longer between distant
    /// nodes. It is proposed like a given setting, because a node and the leader that detaches it
    /// must use the same length. A gateway's distance does not lengthen failovers.
    fn extend_default_lease(&mut self) {
        let excess = self
            .peer_round_trip()
            .saturating_sub(limits::REGIONAL_ROUND_TRIP);
        let is_given = self.cluster_given.contains(&"lease");
        if !excess.is_zero() && !is_given && self.role != Role::Gateway {
            self.cluster.lease += excess * 10;
            self.cluster_given.push("lease");
        }
    }

    /// Rejects a policy that admits no client. Without token verification, all clients are guests.
    fn reject_unusable_policy(&self, reader: &mut Reader, permissions: &Permissions) {
        let is_for_tokens = self.jwt.is_given() || self.mode == Mode::Development;
        let mut namespaces = permissions.namespaces();
        if !is_for_tokens && !namespaces.any(|name| permissions.takes_guests(name)) {
            let problem = "allows no guests and token verification is not configured, so no client \
                could connect";
            let expected =
                "jwt-issuers, jwt-secret-file or jwt-key-file, or a guests table in the policy";
            let others = ["mode", "jwt-issuers", "jwt-secret-file", "jwt-key-file"];
            reader.reject_conflict(
                "policy-file",
                &others,
                (problem.to_owned(), expected.to_owned()),
            );
        }
    }

    /// Rejects two ports with the same address. Port 0 means any free port, so it never conflicts.
    fn reject_equal_ports(&self, reader: &mut Reader) {
        let (client, api, peer) = (self.client_addr, self.api_addr, self.peer_addr);
        for (flag, address, other, taken) in [
            ("api-addr", api, "client-addr", client),
            ("peer-addr", peer, "client-addr", client),
            ("peer-addr", peer, "api-addr", api),
        ] {
            if address == taken && address.port() != 0 {
                let problem = format!("`{address}` is already used by {}", other.replace('-', "_"));
                let expected = "a different address for each port".to_owned();
                reader.reject_conflict(flag, &[other], (problem, expected));
            }
        }
    }
}

/// Reads the policy file only to validate it. The node reads it again when it starts.
fn policy_file(text: &str) -> Result<(PathBuf, Permissions), Invalid> {
    let path = PathBuf::from(text);
    match Permissions::read(&path) {
        Ok(permissions) => Ok((path, permissions)),
        Err(problem) => {
            let expected = "a file with a table per namespace, such as [\"/\"], and a line per \
                room, such as \"lobby\" = \"join publish history\"";
            Err((format!("`{text}` {problem}"), expected.to_owned()))
        }
    }
}

pub(super) fn mode(text: &str) -> Result<Mode, Invalid> {
    match text {
        "production" => Ok(Mode::Production),
        "development" => Ok(Mode::Development),
        _ => Err((
            format!("`{text}` is not a valid mode"),
            "production or development".to_owned(),
        )),
    }
}

fn zone(text: &str) -> Result<String, Invalid> {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    if (1..=63).contains(&text.len()) && text.bytes().all(fits) {
        return Ok(text.to_owned());
    }
    let expected = "1 to 63 letters, digits, dots, dashes or underscores, for example eu-west-1a";
    Err((format!("`{text}` is not a valid zone"), expected.to_owned()))
}
