//! The sections of `ServeConfig`.

use std::fmt;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use http::Uri;
use roomcast_platform::https::redacted;
use roomcast_platform::rates::Rate;
use roomcast_proto::command;
use roomcast_proto::socketio::Parser;
use roomcast_types::ids::NodeId;

use super::view::{View, view};
use crate::auth::jwt::Expected;
use crate::auth::tokens::{JwtSettings, TokenCookie};
use crate::config::cluster::ClusterSection;
use crate::config::engine::EngineSection;
use crate::config::observing::ObservingSection;
use crate::config::overrides::NamespaceRetentions;
use crate::config::tls::{CertificateFiles, TlsSection};
use crate::config::{
    BackendsSection, CorsOrigins, CountedAddresses, HttpSection, Member, NamespacePattern,
    NodeConfig, Policy, RatesSection, Webhook, WebhookSecret, WebhooksSection,
};

/// The defaults, for the methods of a section that stands alone.
static DEFAULTS: LazyLock<NodeConfig> = LazyLock::new(NodeConfig::defaults);

/// `--initial-cluster`, sorted by ID. After bootstrap it only provides addresses to try.
///
/// It also carries the node's settings for which [`ServeConfig`](crate::ServeConfig) has no field.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InitialCluster {
    members: Vec<Member>,
    pub(super) remainder: Option<Box<NodeConfig>>,
}

#[doc(hidden)]
impl View<Vec<Member>> for InitialCluster {
    fn of(members: &Vec<Member>) -> Self {
        Self {
            members: members.clone(),
            remainder: None,
        }
    }

    fn over(&self, _: Vec<Member>) -> Vec<Member> {
        self.members.clone()
    }
}

impl InitialCluster {
    /// The members, sorted by ID.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Finds a member.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Formats the list independently of its input order. Bootstrapping nodes compare this text.
    #[must_use]
    pub fn canonical(&self) -> String {
        let members = self
            .members
            .iter()
            .map(|member| format!("{}={}", member.id, member.address));
        members.collect::<Vec<_>>().join(",")
    }
}

/// Retention overrides, keyed by a namespace name or by a prefix that ends in `*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionByNamespace {
    namespaces: NamespaceRetentions,
    /// The replicated settings without a field. [`ClusterSettings::to_proto`] needs them.
    pub(super) remainder: Option<Box<ClusterSection>>,
}

impl View<NamespaceRetentions> for RetentionByNamespace {
    fn of(namespaces: &NamespaceRetentions) -> Self {
        Self {
            namespaces: namespaces.clone(),
            remainder: None,
        }
    }

    fn over(&self, _: NamespaceRetentions) -> NamespaceRetentions {
        self.namespaces.clone()
    }
}

/// The replicated settings that this node proposes. The state machine never reads them from here
/// (docs/internals/design.md, "Settings").
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSettings {
    /// How long each namespace retains events, in log time.
    pub retention: Duration,
    /// Overrides of the retention for specific namespaces.
    pub retention_by_namespace: RetentionByNamespace,
    /// How long events are retained even if every session has acknowledged them, in log time.
    pub retention_min: Duration,
    /// The maximum bytes of events retained per namespace.
    pub retention_bytes: u64,
    /// The maximum number of events retained per namespace.
    pub retention_count: u64,
    /// How long a disconnected session can be recovered, in log time.
    pub resume_window: Duration,
    /// How long an idempotency key is remembered, in log time.
    pub key_window: Duration,
    /// The maximum number of idempotency keys per namespace. The oldest is evicted first.
    pub keys_max: u32,
    /// Largest event with its attachments, in bytes; at most 4,000,000
    /// (docs/internals/design.md, "P11: bounded").
    pub event_bytes_max: u32,
    /// The maximum number of rooms per socket, including the room named after its ID.
    pub rooms_per_socket_max: u32,
    /// The longest room name, in bytes. It is at least 22, because a socket ID is a room name.
    pub room_name_bytes_max: u32,
    /// The maximum number of namespaces per group that have a session, a retained event or a key.
    pub namespaces_max: u32,
    /// How long a durable subscriber can stay disconnected, in log time.
    pub subscriber_window: Duration,
    /// The maximum number of events retained for one durable subscriber beyond the retention.
    pub subscriber_events: u64,
    /// The maximum bytes of events retained for one durable subscriber.
    pub subscriber_bytes: u64,
    /// The maximum number of durable subscribers per namespace.
    pub subscribers_max: u32,
    /// The maximum number of sessions per identity and namespace; 0 means unlimited.
    pub sessions_per_identity_max: u32,
    /// What happens when an identity exceeds `sessions_per_identity_max`.
    pub sessions_per_identity_policy: command::CrowdPolicy,
    /// The number of session lifecycle records that a group retains.
    pub lifecycle_records: u32,
    /// How long an unresponsive incarnation keeps its sessions
    /// (docs/internals/design.md, "Leases").
    pub lease: Duration,
}

view! {
    ClusterSettings of ClusterSection:
    retention, retention_by_namespace, retention_min, retention_bytes, retention_count,
    resume_window, key_window, keys_max, event_bytes_max, rooms_per_socket_max, room_name_bytes_max,
    namespaces_max, subscriber_window, subscriber_events, subscriber_bytes, subscribers_max,
    sessions_per_identity_max, sessions_per_identity_policy, lifecycle_records, lease
}

impl ClusterSettings {
    /// Converts the settings to the form that is proposed to the Raft log.
    #[must_use]
    pub fn to_proto(&self) -> command::Settings {
        self.section().to_proto()
    }

    pub(super) fn section(&self) -> ClusterSection {
        let remainder = self.retention_by_namespace.remainder.as_deref();
        self.over(remainder.unwrap_or(&DEFAULTS.cluster).clone())
    }
}

/// Limits and timings of this node's sessions and connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineConfig {
    /// The packet encoding that all clients of this node use.
    pub parser: Parser,
    /// The time from a pong to the next ping.
    pub ping_interval: Duration,
    /// The time that a client has to respond to a ping.
    pub ping_timeout: Duration,
    /// The largest message from a client, in bytes. A larger one closes the connection.
    pub max_payload: usize,
    /// Unsent bytes at which a session counts as a slow consumer.
    pub outbox_bytes_max: usize,
    /// Unsent frames at which a session counts as a slow consumer.
    pub outbox_frames_max: usize,
    /// The maximum number of Engine.IO sessions on this node. Further handshakes get HTTP 503.
    pub sessions_max: usize,
    /// How long a session may live without joining a namespace.
    pub connect_timeout: Duration,
    /// Sessions closed per second while draining.
    pub drain_pace: u32,
    /// How long draining may take.
    pub drain_timeout: Duration,
}

view! {
    EngineConfig of EngineSection:
    parser, ping_interval, ping_timeout, max_payload, outbox_bytes_max, outbox_frames_max,
    sessions_max, connect_timeout, drain_pace, drain_timeout
}

/// HTTP settings of the client port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpConfig {
    /// The path prefix of Engine.IO requests. It ends with a slash unless `path-slash` is
    /// `optional`.
    pub path: String,
    /// The allowed CORS origins. With `None`, the mode decides.
    pub cors_origins: Option<CorsOrigins>,
    /// How long a browser may cache a preflight response. `None` omits the header.
    pub cors_max_age: Option<Duration>,
    /// The name of a cookie that carries the session ID in the polling handshake response.
    pub cookie: Option<String>,
    /// The size from which responses to polling GETs are compressed. `None` disables compression.
    pub compression_bytes_min: Option<usize>,
    /// The directory of the browser bundles. With `None`, they are not served.
    pub client_bundle_dir: Option<PathBuf>,
    /// The minimum time for which an idle connection is kept open between requests.
    pub idle_timeout: Duration,
    /// Whether every client gets offsets unless it opts out, whichever library it uses.
    pub offsets_to_all: bool,
}

view! {
    HttpConfig of HttpSection:
    path, cors_origins, cors_max_age, cookie, compression_bytes_min, client_bundle_dir,
    idle_timeout, offsets_to_all
}

/// Rate limits; `None` means unlimited. In development mode all limits are off by default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RatesConfig {
    /// The client addresses that the per-address limits apply to.
    pub counted_addresses: CountedAddresses,
    /// Concurrent Engine.IO sessions per address. HTTP connections have the same limit.
    pub sessions_per_address: Option<usize>,
    /// Handshakes per address.
    pub handshakes_per_address: Option<Rate>,
    /// CONNECT packets per connection.
    pub connects_per_connection: Option<Rate>,
    /// Messages per connection.
    pub events_per_connection: Option<Rate>,
    /// Bytes received per connection.
    pub bytes_per_connection: Option<Rate>,
    /// Publishes per identity through the built-in handler.
    pub publishes_per_identity: Option<Rate>,
    /// Publishes per namespace through the built-in handler.
    pub publishes_per_namespace: Option<Rate>,
    /// Rooms that clients of the built-in handler can create in one namespace.
    pub rooms_per_namespace: Option<usize>,
}

view! {
    RatesConfig of RatesSection:
    counted_addresses, sessions_per_address, handshakes_per_address, connects_per_connection,
    events_per_connection, bytes_per_connection, publishes_per_identity, publishes_per_namespace,
    rooms_per_namespace
}

/// TLS settings of the client and API ports. A port without a certificate uses plaintext.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// The client port's certificate.
    pub client_port: Option<CertificateFiles>,
    /// The API port's certificate.
    pub api_port: Option<CertificateFiles>,
}

view! {
    TlsConfig of TlsSection:
    client_port, api_port
}

/// The sources of verification keys for client tokens, and the claims that tokens must have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtConfig {
    /// The identity providers, each written as the `iss` claim of its tokens.
    pub issuers: Vec<String>,
    /// The accepted audiences. A token must match one of them, unless the list is empty.
    pub audience: Vec<Expected>,
    /// The file with the secrets that the application's server signs tokens with.
    pub secret_file: Option<PathBuf>,
    /// The file with public keys that verify tokens.
    pub key_file: Option<PathBuf>,
    /// The cookie that may carry a token.
    pub cookie: Option<TokenCookie>,
}

view! {
    JwtConfig of JwtSettings:
    issuers, audience, secret_file, key_file, cookie
}

impl JwtConfig {
    /// Whether any source of keys is configured. Without one, tokens are disabled.
    #[must_use]
    pub fn is_given(&self) -> bool {
        self.over(DEFAULTS.jwt.clone()).is_given()
    }
}

/// How this node treats backends, which serve namespaces over a gRPC stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackendConfig {
    /// The configured fallbacks, in the order given.
    pub policies: Vec<(NamespacePattern, Policy)>,
    /// How long clients wait for a backend.
    pub wait: Duration,
    /// How long a backend may take for one call.
    pub call_timeout: Duration,
}

view! {
    BackendConfig of BackendsSection:
    policies, wait, call_timeout
}

impl BackendConfig {
    /// Returns the configured fallback of the most specific pattern that matches `namespace`.
    #[must_use]
    pub fn policy(&self, namespace: &str) -> Option<Policy> {
        self.over(DEFAULTS.backends.clone()).policy(namespace)
    }
}

/// Which namespaces are served by webhooks, and how.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebhooksConfig {
    /// The configured webhooks.
    pub hooks: Vec<Webhook>,
    /// The signing secrets. Every request is signed with each of them.
    pub secrets: Vec<WebhookSecret>,
    /// How long one attempt may take.
    pub timeout: Duration,
    /// How long all attempts may take while a client waits.
    pub deadline: Duration,
}

view! {
    WebhooksConfig of WebhooksSection:
    hooks, secrets, timeout, deadline
}

impl WebhooksConfig {
    /// The webhooks in matching order: exact names first, then patterns from longest to shortest.
    #[must_use]
    pub fn closest_first(&self) -> Vec<Webhook> {
        self.over(DEFAULTS.webhooks.clone()).closest_first()
    }
}

/// Settings for traces and the Socket.IO Admin UI.
#[derive(Clone, PartialEq, Eq)]
pub struct ObservingConfig {
    /// The collector that receives event traces, by OTLP over HTTP.
    pub trace_endpoint: Option<Uri>,
    /// The sampling rate: one event in this many is traced.
    pub trace_one_in: u32,
    /// The namespace to which Socket.IO's Admin UI connects.
    pub admin_ui: Option<String>,
}

view! {
    ObservingConfig of ObservingSection:
    trace_endpoint, trace_one_in, admin_ui
}

/// Hides the credentials in the collector's URL.
impl fmt::Debug for ObservingConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObservingConfig")
            .field(
                "trace_endpoint",
                &self.trace_endpoint.as_ref().map(redacted),
            )
            .field("trace_one_in", &self.trace_one_in)
            .field("admin_ui", &self.admin_ui)
            .finish()
    }
}
