//! What `roomcast serve` runs with, and the rules between its keys.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::api_open::ApiOpen;
use super::backends::BackendConfig;
use super::error::ConfigErrors;
use super::http::HttpConfig;
use super::jwt::JwtConfig;
use super::keys::Section;
use super::observing::ObservingConfig;
use super::place::{InitialCluster, Place};
use super::proxies::TrustedProxies;
use super::rates::RatesConfig;
use super::reader::{Reader, Wrong};
use super::role::{self, Role};
use super::sections::{ClusterSettings, EngineConfig};
use super::sources::Sources;
use super::tls::TlsConfig;
use super::tokens::ApiTokens;
use super::webhooks::WebhooksConfig;
use crate::auth::policy::Permissions;
use roomcast_core::ids::NodeId;
use roomcast_core::limits;

/// What is open without being allowed explicitly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Nothing.
    Production,
    /// The `pubsub` handler on every namespace, any origin, the demo page.
    Development,
}

/// The checked configuration of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServeConfig {
    /// This node's id, from 1; 0 for a gateway, which gets one when it starts.
    pub node_id: NodeId,
    /// Directory of log and state; perhaps not there yet. Empty for a gateway.
    pub data_dir: PathBuf,
    /// Bytes of its disk that are left free.
    pub disk_reserve_bytes: u64,
    /// Entries after which a group's state is written as a snapshot.
    pub snapshot_every_entries: u64,
    /// Bytes of snapshots and history that it sends to other nodes per second.
    pub transfer_bytes_per_second: u64,
    /// Client port.
    pub client_addr: SocketAddr,
    /// API port.
    pub api_addr: SocketAddr,
    /// Peer port.
    pub peer_addr: SocketAddr,
    /// The founding list; contains `node_id`. Empty for a gateway.
    pub initial_cluster: InitialCluster,
    /// What this node does in its cluster.
    pub role: Role,
    /// Where a gateway looks for its cluster, `host:port`; empty for others.
    pub seeds: Vec<String>,
    /// So many of them found a cluster.
    pub bootstrap_expect: usize,
    /// `host:port` at which others reach this node's peer port.
    pub advertise_peer: String,
    /// Failure zone, for the status.
    pub zone: Option<String>,
    /// Raft groups; read when the cluster is founded.
    pub groups: u32,
    /// What is open.
    pub mode: Mode,
    /// Who may use the API port; none: in development everybody, in production operators alone.
    pub api_tokens: Option<ApiTokens>,
    /// The tokens that clients may bring.
    pub jwt: JwtConfig,
    /// Who may do what in which rooms of the built-in handler; read again when it changes.
    pub policy_file: Option<PathBuf>,
    /// What the API port tells without a token.
    pub api_open: ApiOpen,
    /// Certificates of the ports.
    pub tls: TlsConfig,
    /// Who is believed about a client's address.
    pub trusted_proxies: TrustedProxies,
    /// Where the demo page's npm packages are; development mode only.
    pub page_dir: Option<PathBuf>,
    /// To be proposed, not used.
    pub cluster: ClusterSettings,
    /// Flags of `[cluster]` keys that somebody gave: a node that was told nothing proposes nothing.
    pub cluster_given: Vec<&'static str>,
    /// Sessions and connections of this node.
    pub engine: EngineConfig,
    /// What its clients may do in a second.
    pub rates: RatesConfig,
    /// How its client port speaks HTTP.
    pub http: HttpConfig,
    /// Namespaces that applications serve over HTTP.
    pub webhooks: WebhooksConfig,
    /// Where the secrets of `webhooks` are from: they are read again when it changes.
    pub webhook_secret_file: Option<PathBuf>,
    /// What becomes of clients whose namespace is served by programs of their own.
    pub backends: BackendConfig,
    /// What else tells of it: traces, and Socket.IO's Admin UI.
    pub observing: ObservingConfig,
}

impl ServeConfig {
    /// Checks everything. Opens nothing.
    ///
    /// # Errors
    /// All refusals at once.
    pub fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        Reader::check(sources, Self::read)
    }

    /// The longest expected round trip between nodes. Raft's timeouts are derived from it.
    pub(crate) fn peer_round_trip(&self) -> Duration {
        let given = self.initial_cluster.round_trip;
        given.unwrap_or(limits::REGIONAL_ROUND_TRIP)
    }

    /// Whether a client's message may be as large as the largest event that the cluster takes,
    /// whatever that is at the time: unless somebody chose a `max-payload`.
    pub(crate) fn messages_follow_events(&self) -> bool {
        let event_bytes_max = self.cluster.event_bytes_max as usize;
        self.engine.max_payload == event_bytes_max + limits::MESSAGE_FRAMING_BYTES
    }

    /// Whether `new` has other changes than those of cluster settings, which are proposed.
    pub(crate) fn needs_restart_for(&self, new: &Self) -> bool {
        let mut present = Self {
            cluster: new.cluster.clone(),
            cluster_given: new.cluster_given.clone(),
            ..self.clone()
        };
        if self.messages_follow_events() && new.messages_follow_events() {
            present.engine.max_payload = new.engine.max_payload;
        }
        // These files are read again by themselves.
        let file = |config: &Self| config.api_tokens.as_ref()?.file().map(str::to_owned);
        if file(self) == file(new) && file(self).is_some() {
            present.api_tokens.clone_from(&new.api_tokens);
        }
        if self.webhook_secret_file == new.webhook_secret_file {
            present.webhooks.secrets.clone_from(&new.webhooks.secrets);
        }
        present != *new
    }

    /// A whole cluster of one node on free ports of this machine, in development mode and with
    /// every other key at its default: for tests and first steps. Whoever wants a certain port sets
    /// it.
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
            // Stands for the port that the system will choose.
            ("initial-cluster", "1=127.0.0.1:1"),
            ("mode", "development"),
        ];
        let flags = flags.map(|(flag, text)| (flag, text.to_owned()));
        let config = Self::check(Sources::collect(&flags, &|_| None));
        let config = config.expect("these keys and the defaults are right");
        Self {
            data_dir: data_dir.into(),
            ..config
        }
    }

    fn read(reader: &mut Reader) -> Self {
        let role = reader.value("role", role::role);
        let peer_addr = reader.listen("peer-addr");
        let place = Place::read(reader, role, peer_addr);
        let rates = limits::TRANSFER_BYTES_PER_SECOND_MIN..=1 << 40;
        let round_trips = Duration::from_millis(1)..=limits::PEER_ROUND_TRIP_MAX;
        let mode = reader.value("mode", mode);
        let cluster = ClusterSettings::read(reader);
        let http = HttpConfig::read(reader);
        let (policy_file, permissions) = reader.optional("policy-file", policy_file).unzip();
        let mut config = Self {
            node_id: place.node_id,
            data_dir: place.data_dir,
            disk_reserve_bytes: reader.bytes("disk-reserve-bytes", 0..=1 << 40),
            snapshot_every_entries: reader.number("snapshot-every-entries", 100..=10_000_000),
            transfer_bytes_per_second: reader.bytes("transfer-bytes-per-second", rates),
            client_addr: reader.listen("client-addr"),
            api_addr: reader.listen("api-addr"),
            peer_addr,
            initial_cluster: place.initial_cluster,
            role,
            seeds: place.seeds,
            bootstrap_expect: place.bootstrap_expect,
            advertise_peer: place.address,
            zone: reader.optional("zone", zone),
            groups: reader.small("groups", 1..=256),
            mode,
            api_tokens: reader.optional("api-token-file", ApiTokens::read),
            jwt: JwtConfig::read(reader, mode, http.cors_origins.as_ref()),
            policy_file,
            api_open: ApiOpen::read(reader),
            tls: TlsConfig::read(reader),
            trusted_proxies: reader
                .optional("trusted-proxies", TrustedProxies::parse)
                .unwrap_or_default(),
            page_dir: reader.directory("page-dir"),
            engine: EngineConfig::read(reader, cluster.event_bytes_max),
            cluster,
            cluster_given: reader.given_in(Section::Cluster),
            http,
            rates: RatesConfig::read(reader, mode),
            webhooks: WebhooksConfig::read(reader, mode),
            webhook_secret_file: reader.given_text("webhook-secret-file").map(PathBuf::from),
            backends: BackendConfig::read(reader),
            observing: ObservingConfig::read(reader),
        };
        let round_trip = reader.duration("peer-round-trip", round_trips);
        config.initial_cluster.round_trip =
            Some(round_trip).filter(|it| *it != limits::REGIONAL_ROUND_TRIP);
        config.extend_default_lease();
        config.refuse_equal_ports(reader);
        if let Some(permissions) = permissions {
            config.refuse_a_policy_for_nobody(reader, &permissions);
        }
        if config.page_dir.is_some() && mode != Mode::Development {
            let wrong = "is only for development".to_owned();
            let right = "leave it out, or --mode development".to_owned();
            reader.refuse_beside("page-dir", &["mode"], (wrong, right));
        }
        config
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

    /// Without anything that checks tokens, guests alone come in.
    fn refuse_a_policy_for_nobody(&self, reader: &mut Reader, permissions: &Permissions) {
        let is_for_tokens = self.jwt.is_given() || self.mode == Mode::Development;
        let mut namespaces = permissions.namespaces();
        if !is_for_tokens && !namespaces.any(|name| permissions.takes_guests(name)) {
            let wrong = "takes no guests, and nothing checks tokens: nobody would get in";
            let right = "jwt-issuers, jwt-secret-file or jwt-key-file, or a table of guests";
            let others = ["mode", "jwt-issuers", "jwt-secret-file", "jwt-key-file"];
            reader.refuse_beside("policy-file", &others, (wrong.to_owned(), right.to_owned()));
        }
    }

    /// Port 0 means any free one, so only given ports can clash.
    fn refuse_equal_ports(&self, reader: &mut Reader) {
        let (client, api, peer) = (self.client_addr, self.api_addr, self.peer_addr);
        for (flag, address, other, taken) in [
            ("api-addr", api, "client-addr", client),
            ("peer-addr", peer, "client-addr", client),
            ("peer-addr", peer, "api-addr", api),
        ] {
            if address == taken && address.port() != 0 {
                let wrong = format!("`{address}` is also {}", other.replace('-', "_"));
                let right = "an address of its own".to_owned();
                reader.refuse_beside(flag, &[other], (wrong, right));
            }
        }
    }
}

/// Read to be checked; whoever uses it reads it again.
fn policy_file(text: &str) -> Result<(PathBuf, Permissions), Wrong> {
    let path = PathBuf::from(text);
    match Permissions::read(&path) {
        Ok(permissions) => Ok((path, permissions)),
        Err(wrong) => {
            let right = "a file with a line [\"/\"] and below it rooms, for example \
                         \"lobby\" = \"join publish history\"";
            Err((format!("`{text}` {wrong}"), right.to_owned()))
        }
    }
}

pub(super) fn mode(text: &str) -> Result<Mode, Wrong> {
    match text {
        "production" => Ok(Mode::Production),
        "development" => Ok(Mode::Development),
        _ => Err((
            format!("`{text}` is no mode"),
            "production or development".to_owned(),
        )),
    }
}

fn zone(text: &str) -> Result<String, Wrong> {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    if (1..=63).contains(&text.len()) && text.bytes().all(fits) {
        return Ok(text.to_owned());
    }
    let right = "1 to 63 letters, digits, dots, dashes or underscores, for example eu-west-1a";
    Err((format!("`{text}` is no zone"), right.to_owned()))
}
