//! The table of settings. Each row defines one setting: its section, its flag, its field, its
//! syntax with its range and default, and its help. The variable, the file key, `--help`, the
//! reference page and the chart's schema follow from the row. A row of the cluster's document has
//! no flag and no variable.
//!
//! The rows are grouped into structs. `ServeConfig` holds each `…Section` as it is. A `…Keys`
//! struct has values that depend on each other, and the module of its subject combines them.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use roomcast_platform::rates::Rate;
use roomcast_platform::tls::ClusterSecret;
use roomcast_proto::command::{CrowdPolicy, RoomRetention};
use roomcast_proto::socketio::Parser;
use roomcast_state::{FEATURE_LEVEL, SERVED_LEVEL_MIN};
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use roomcast_types::units::{show_bytes, show_duration};

use super::key::table;
use super::node_id::node_id;
use super::overrides::{NamespaceRetentions, RETENTION};
use super::syntax::{choice, count, custom, size, switch, text, time};
use super::{
    ApiOpen, BackendOwners, CorsOrigins, CountedAddresses, ForwardedHeader, Member, Mode, Role,
    TrustedProxies, Webhook, cluster, dev, http, identity, jwt, listen, node, observing, rates,
    room_rules, tls, webhooks,
};
use crate::auth::jwt::Expected;

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(86_400);
/// The range of a rate limit. To allow more, turn the limit off.
const LIMIT: RangeInclusive<u64> = 1..=100_000_000;

table! {
    /// What the node is.
    NodeKeys {
        Node "mode" => mode: Mode = choice("mode", Mode::NAMES).default("production"),
            "Access mode: production denies clients whatever is not explicitly allowed; \
             development serves the built-in handler on every namespace, to loopback hosts and \
             origins";
        Node "role" => role: Role = choice("role", Role::NAMES).default("all"),
            "Role of this node: all (votes, stores data and serves clients), core (serves no \
             clients) or gateway (serves clients, without a vote or a disk)";
        Node "zone" => zone: Option<String> = custom("NAME", node::zone).optional(),
            "Availability zone of this node, shown in its status";
        Node "memory-limit" => memory_limit: Option<u64> =
            size(limits::MEMORY_LIMIT_MIN..=1 << 50).optional(),
            "Memory that this node may use. Near it, work waits or is rejected as overloaded \
             [default: the container's limit or the machine's memory, which is also the maximum]";
        Node "backup-max-age" => backup_max_age: Option<Duration> =
            time(SECOND..=366 * DAY).optional(),
            "Raise an alert if the last good backup is older than this, for example 26h for daily \
             backups [default: no alert]";
        Node "document" => document: Option<PathBuf> = text("FILE").map(PathBuf::from).optional(),
            "The cluster's document, which a single node applies at its start and after each \
             change. With several nodes, run `roomcast apply` instead";
        Node "create" => creates: bool = switch().default("off"),
            "Whether a single node creates a cluster if its data directory is empty. Use it only \
             for the first start, so that a missing disk is noticed";
    }

    /// Which node this is, and how it discovers its cluster.
    IdentityKeys {
        Node "node-id" => node_id: NodeId = custom("N", node_id).or_empty(),
            "ID of this node, starting at 1, or the name of its StatefulSet pod (chat-0 is node \
             1). Never reuse the ID of a node whose disk was lost";
        Node "data-dir" => data_dir: Option<PathBuf> =
            custom("DIR", identity::creatable_directory).optional(),
            "Directory for the Raft log and snapshots. It is created on the first start";
        Node "initial-cluster" => initial_cluster: Vec<Member> =
            custom("ID=HOST:PORT,…", identity::initial_cluster).or_empty(),
            "IDs and peer addresses of the nodes that bootstrap the cluster, including this node. \
             After bootstrap, the list only provides addresses to try";
        Node "seeds" => seeds: Vec<String> = custom("HOST:PORT,…", identity::seeds).or_empty(),
            "Peer addresses at which to discover the cluster. Replaces --node-id and \
             --initial-cluster; the cluster assigns the ID";
        Node "bootstrap-expect" => bootstrap_expect: Option<usize> =
            count(1..=limits::VOTERS_MAX as u64).optional(),
            "Number of seeds, counted from the start of --seeds, that bootstrap a new cluster \
             [default: all]";
        Node "advertise-peer" => advertise_peer: Option<String> =
            custom("HOST:PORT", listen::host_port).optional(),
            "Address at which other nodes reach this node's peer port [default: this node's entry \
             in --initial-cluster]";
    }

    /// The addresses of the three ports.
    #[derive(Debug, Clone, PartialEq, Eq)]
    ListenSection {
        Node "client-addr" => client: SocketAddr =
            custom("IP:PORT", listen::address).default("127.0.0.1:3000"),
            "Listen address of the client port, which serves /socket.io/, /healthz and /readyz";
        Node "api-addr" => api: SocketAddr =
            custom("IP:PORT", listen::address).default("127.0.0.1:4000"),
            "Listen address of the API port for operators and backends, which serves /v1/ and \
             /metrics";
        Node "peer-addr" => peer: SocketAddr =
            custom("IP:PORT", listen::address).default("127.0.0.1:5000"),
            "Listen address of the peer port, for traffic between nodes";
    }

    /// The cluster secret and the certificates.
    TlsKeys {
        Node "secret" => secret: Option<ClusterSecret> =
            custom("SECRET,…", tls::secret).optional(),
            "Secret with which the nodes of a cluster authenticate each other: at least 32 random \
             characters. A node uses the first one, and accepts all. Only a single node needs none";
        Node "client-tls-cert-file" => client_certificate: Option<PathBuf> =
            tls::certificate_file().optional(),
            "PEM certificate chain for the client port. With it, clients connect over https and \
             wss";
        Node "client-tls-key-file" => client_key: Option<PathBuf> = tls::key_file().optional(),
            "Private key for --client-tls-cert-file. Both files are reloaded when they change";
        Node "api-tls-cert-file" => api_certificate: Option<PathBuf> =
            tls::certificate_file().optional(),
            "PEM certificate chain for the API port. With it, the API port requires TLS";
        Node "api-tls-key-file" => api_key: Option<PathBuf> = tls::key_file().optional(),
            "Private key for --api-tls-cert-file. Both files are reloaded when they change";
        Node "derived-tls" => is_derived: bool = switch().default("off"),
            "Whether a client or API port without certificate files uses TLS with a certificate \
             that is derived from the secret. `roomcast ca` prints its CA";
        Node "outgoing-ca-file" => outgoing_ca_file: Option<PathBuf> = tls::ca_file().optional(),
            "PEM file with CAs to trust for identity providers, webhooks and the trace collector, \
             in addition to the system's CAs";
    }

    /// Replication and storage.
    #[derive(Debug, Clone, PartialEq, Eq)]
    RaftSection {
        Node "groups" => groups: u32 = count(1..=256).default(4),
            "Number of Raft groups (shards) that namespaces are spread over. It is fixed when the \
             cluster is bootstrapped";
        Node "disk-reserve-bytes" => disk_reserve_bytes: u64 = size(0..=1 << 40).default("256MiB"),
            "Minimum free space on the data disk. Below it, the node accepts no new writes";
        Node "transfer-bytes-per-second" => transfer_bytes_per_second: u64 =
            size(limits::TRANSFER_BYTES_PER_SECOND_MIN..=1 << 40).default("64MiB"),
            "Rate limit for sending snapshots and past events to nodes that are catching up";
        Node "peer-round-trip" => peer_round_trip: Duration =
            time(MILLISECOND..=limits::PEER_ROUND_TRIP_MAX)
                .default(show_duration(limits::REGIONAL_ROUND_TRIP)),
            "Longest expected round trip between nodes; higher values slow down failover";
        Node "feature-level-max" => feature_level_max: Option<u32> =
            count(SERVED_LEVEL_MIN.into()..=FEATURE_LEVEL.into()).optional(),
            "Highest feature level that this node lets the cluster reach. It keeps a rollback \
             possible after an upgrade [default: the newest level]";
        Test "test-snapshot-entries" => snapshot_every_entries: u64 =
            count(100..=100_000).default(100_000),
            "Number of log entries after which a Raft group takes a snapshot. Snapshots above 1 \
             MiB in total also wait until the Raft log has grown by twice their size";
    }

    /// Access to the API port.
    #[derive(Debug, Clone, PartialEq, Eq)]
    ApiSection {
        Node "api-open" => open: ApiOpen =
            custom("WHAT,…", ApiOpen::parse).default("metrics,openapi"),
            "API endpoints that need no token: none, or a list of metrics and openapi";
    }

    /// The verification of client tokens.
    JwtKeys {
        Document "jwt-issuers" => issuers: Option<String> = text("URL,…").optional(),
            "Identity providers whose client tokens are accepted. Their keys are fetched through \
             OpenID discovery";
        Document "jwt-jwks-urls" => jwks_urls: Option<String> = text("[ISSUER=]URL,…").optional(),
            "URL of an issuer's key set (JWKS), which replaces OpenID discovery. It needs HTTPS, \
             except on loopback. With several issuers, write ISSUER=URL";
        Document "jwt-identity-claim" => identity_claim: String =
            custom("CLAIM", jwt::identity_claim).default("sub"),
            "Claim of a client token that identifies the user. Its value is a string or an integer";
        Document "jwt-identity-prefixes" => identity_prefixes: Option<String> =
            text("ISSUER=PREFIX,…").optional(),
            "Text that precedes the identities of each issuer, so that equal names are different \
             users. Required with several issuers. A prefix may be empty";
        Document "jwt-audience" => audience: Vec<Expected> =
            custom("AUDIENCE,…", jwt::audience).or_empty(),
            "Accepted audiences of client tokens: a value of the aud claim, or CLAIM=VALUE for \
             another claim. A token must match one of them. Required with any token key";
        Document "jwt-secret-file" => secret_file: Option<String> = text("FILE").optional(),
            "File with the HS256 secrets that your server signs client tokens with, one per line. \
             Every listed secret is accepted";
        Document "jwt-key-file" => key_file: Option<String> = text("FILE").optional(),
            "File with the public keys that verify client tokens, as PEM or JWKS";
        Document "jwt-cookie" => cookie: Option<String> = custom("NAME", http::cookie).optional(),
            "Cookie that may carry the client token. It is accepted only from the same origin or \
             from an origin listed in cors_origins";
        Document "jwt-lifetime-max" => lifetime_max: Duration =
            time(SECOND..=jwt::LIFETIME_MAX).default("30d"),
            "Longest lifetime of a client token, from iat to exp. A revocation lasts this long";
    }

    /// The proxies in front of the client port.
    ProxyKeys {
        Node "trusted-proxies" => proxies: TrustedProxies =
            custom("ADDRESS,…", TrustedProxies::parse).or_empty(),
            "Proxies that are trusted to report the client's IP address, as addresses or CIDR \
             ranges. Example: 10.0.0.7,192.168.0.0/16,fd00::/8 [default: none]";
        Node "forwarded-header" => header: ForwardedHeader =
            custom("HEADER", ForwardedHeader::parse).default("auto"),
            "The HTTP header in which trusted proxies report the client's IP address: \
             x-forwarded-for, forwarded, none, or auto, which accepts either header unless they \
             name different clients";
    }

    /// The calls of this node to webhooks.
    #[derive(Debug, Clone, PartialEq, Eq)]
    WebhooksSection {
        Node "webhook-deadline" => deadline: Duration =
            time(100 * MILLISECOND..=MINUTE).default("30s"),
            "Time limit for all webhook attempts for one connect or event, during which the client \
             waits. One attempt gets half of it";
    }

    /// The calls of this node to backends.
    #[derive(Debug, Clone, PartialEq, Eq)]
    BackendsSection {
        Node "backend-call-timeout" => call_timeout: Duration =
            time(SECOND..=10 * MINUTE).default("20s"),
            "Timeout for one call to a backend";
        Test "test-backend-wait" => wait: Duration =
            time(Duration::ZERO..=10 * SECOND).default("10s"),
            "How long a client waits for a backend of its namespace";
    }

    /// The Socket.IO Admin UI.
    #[derive(Debug, Clone, PartialEq, Eq)]
    ObservingSection {
        Node "admin-ui" => admin_ui: Option<String> =
            custom("NAMESPACE", observing::namespace).optional(),
            "Namespace that the Socket.IO Admin UI connects to, for example /admin [default: \
             disabled]";
    }

    /// The callers and the applications that the document admits.
    AccessKeys {
        Document "api-token-file" => api_token_file: Option<String> = text("FILE").optional(),
            "File with the tokens for the API port, each on a line NAME SCOPES TOKEN [default: no \
             tokens, so production serves only the operator]";
        Document "cors-origins" => cors_origins: Option<CorsOrigins> =
            custom("ORIGIN,…", http::origins).optional(),
            "Origins that may use long-polling from a browser (CORS): off, * or a list. \
             Development mode serves only loopback and these origins and their hosts [default: \
             loopback in development, off in production]";
        Document "backends" => backends: BackendOwners =
            custom("NAMESPACE=TOKENS,…", BackendOwners::parse).or_empty(),
            "Namespaces that backends serve, each with the names of the API tokens that may do so, \
             or embedded for a Rust application. Their clients always wait for such a backend";
        Document "webhooks" => webhooks: Vec<Webhook> =
            custom("NAMESPACE=URL,…", webhooks::hooks).or_empty(),
            "Namespaces to serve through webhooks, each with its URL. A * in a namespace matches \
             any characters";
        Document "webhook-secret-file" => webhook_secret_file: Option<String> =
            text("FILE").optional(),
            "File with the secrets that sign webhook requests, one per line, as whsec_BASE64. \
             Webhooks require it in production";
    }

    /// The settings of the state machine, which receives them with each version of the document.
    /// Their times are log time.
    #[derive(Debug, Clone, PartialEq, Eq)]
    ClusterSection {
        Document "retention" => retention: Duration = time(RETENTION).default("10m"),
            "How long each namespace retains events";
        Document "retention-by-namespace" => retention_by_namespace: NamespaceRetentions =
            custom("NAME=TIME,…", NamespaceRetentions::parse).or_empty(),
            "Retention for specific namespaces, as PATTERN=RETENTION or PATTERN=RETENTION/MINIMUM, \
             where MINIMUM is these namespaces' retention_min. Example: /chat*=5m,/audit=7d";
        Document "retention-by-room" => retention_by_room: Vec<RoomRetention> =
            custom("NAMESPACE#ROOM=RULE,…", room_rules::parse).or_empty(),
            "Longer retention for specific rooms. RULE is a time, last:COUNT for each room's \
             newest events without a time limit, or TIME/last:COUNT. Example: \
             /#inbox:*=7d,/#gauge:*=last:1";
        Document "retention-min" => retention_min: Option<Duration> =
            time(RETENTION).or_off().default("off"),
            "Age from which an event is removed early if every session of its namespace has \
             acknowledged it. This saves space, but history then covers only this time";
        Document "retention-grace" => retention_grace: Duration =
            time(Duration::ZERO..=366 * DAY).or_off().map(Option::unwrap_or_default).default("3d"),
            "How long events stay stored after a shorter retention time or a removed rule has \
             hidden them, so that the change can be undone; 0s or off deletes them at once";
        Document "retention-bytes" => retention_bytes: u64 =
            size(1 << 10..=1 << 40).default("256MiB"),
            "Maximum size of the events retained per namespace, including their room names";
        Document "retention-count" => retention_count: u64 =
            count(1..=100_000_000).default(1_000_000),
            "Maximum number of events retained per namespace";
        Document "resume-window" => resume_window: Duration = time(SECOND..=30 * DAY).default("2m"),
            "How long a disconnected session can be recovered";
        Document "key-window" => key_window: Duration = time(SECOND..=DAY).default("5m"),
            "How long an idempotency key is remembered";
        Document "keys-max" => keys_max: u32 = count(1..=10_000_000).default(100_000),
            "Maximum number of idempotency keys per namespace, for the server and again for all \
             clients. The identity with the most keys loses its oldest first";
        Document "event-bytes-max" => event_bytes_max: u32 =
            size(1 << 10..=4_000_000).default("1MB"),
            "Maximum size of an event, including binary attachments. A message from a client may \
             be 64KiB larger";
        Document "rooms-per-socket-max" => rooms_per_socket_max: u32 =
            count(1..=100_000).default(2_000),
            "Maximum number of rooms that a socket can be in";
        Document "namespaces-max" => namespaces_max: u32 = count(1..=1_000_000).default(10_000),
            "Maximum number of namespaces per Raft group. Beyond it, connecting to a new namespace \
             is rejected. The second half is reserved for identities that have few";
        Document "subscriber-window" => subscriber_window: Duration =
            time(SECOND..=365 * DAY).default("7d"),
            "How long a durable subscriber can stay disconnected before it expires";
        Document "subscriber-events" => subscriber_events: u64 =
            count(1..=100_000_000).default(10_000),
            "Maximum number of events retained for one durable subscriber beyond the namespace's \
             retention";
        Document "subscriber-bytes" => subscriber_bytes: u64 =
            size(1 << 10..=1 << 40).default("64MiB"),
            "Maximum size of the events retained for one durable subscriber. A subscriber that \
             needs more expires";
        Document "subscribers-max" => subscribers_max: u32 = count(1..=100_000).default(1_000),
            "Maximum number of durable subscribers per namespace. Further subscribers are \
             rejected. The second half is reserved for identities that have few";
        Document "sessions-per-identity-max" => sessions_per_identity_max: u32 =
            count(0..=1_000).default(0),
            "Maximum number of sessions per identity and namespace, across the cluster; 0 means \
             unlimited";
        Document "sessions-per-identity-policy" => sessions_per_identity_policy: CrowdPolicy =
            choice("policy", cluster::CROWD_POLICIES).default("oldest-out"),
            "What happens beyond sessions_per_identity_max: oldest-out ends the oldest session, \
             refuse rejects the new one";
        Document "lifecycle-records" => lifecycle_records: u32 =
            count(0..=1_000_000).default(50_000),
            "Number of lifecycle records (connects, joins, leaves and so on) that each Raft group \
             retains for stream consumers; 0 disables them";
        Document "lease" => lease: Duration = time(SECOND..=MINUTE).default("5s"),
            "How long an unresponsive node keeps its sessions before they count as disconnected. \
             A peer_round_trip above its default lengthens the default";
    }

    /// This node's Engine.IO sessions.
    #[derive(Debug, Clone, PartialEq, Eq)]
    EngineSection {
        Engine "parser" => parser: Parser =
            choice("parser", Parser::ALL.map(|it| (it.name(), it))).default("json"),
            "Packet encoding that all clients of this node use: json, or msgpack \
             (socket.io-msgpack-parser)";
        Engine "ping-interval-ms" => ping_interval: Duration =
            count(100..=600_000).map(Duration::from_millis)
                .default(limits::PING_INTERVAL.as_millis()),
            "Milliseconds between a client's pong and the next ping (Socket.IO's pingInterval)";
        Engine "ping-timeout-ms" => ping_timeout: Duration =
            count(100..=600_000).map(Duration::from_millis)
                .default(limits::PING_TIMEOUT.as_millis()),
            "Milliseconds to wait for a pong before closing the connection (Socket.IO's \
             pingTimeout)";
        Engine "sessions-max" => sessions_max: usize = count(1..=10_000_000).default(100_000),
            "Maximum number of client connections on this node. Further handshakes get HTTP 503";
        Engine "connect-timeout" => connect_timeout: Duration =
            time(SECOND..=10 * MINUTE).default(show_duration(limits::CONNECT_TIMEOUT)),
            "How long a connection can stay open without connecting to a namespace";
        Engine "drain-pace" => drain_pace: u32 = count(1..=1_000_000).default(500),
            "Number of client connections closed per second while the node drains";
        Engine "drain-timeout" => drain_timeout: Duration =
            time(SECOND..=60 * MINUTE).default("25s"),
            "Maximum duration of a drain, after which the node stops regardless";
        Test "test-outbox-bytes" => outbox_bytes_max: usize =
            size(16 << 10..=limits::OUTBOX_BYTES_MAX as u64).default(limits::OUTBOX_BYTES_MAX),
            "Size of a connection's send queue, in bytes, at which the client counts as a slow \
             consumer";
        Test "test-outbox-frames" => outbox_frames_max: usize =
            count(16..=limits::OUTBOX_FRAMES_MAX as u64).default(limits::OUTBOX_FRAMES_MAX),
            "Length of a connection's send queue, in frames, at which the client counts as a slow \
             consumer";
    }

    /// HTTP on the client port.
    #[derive(Debug, Clone, PartialEq, Eq)]
    HttpSection {
        Engine "path" => path: String = custom("PATH", http::path).default("/socket.io/"),
            "Path prefix of Socket.IO requests (Socket.IO's path option). Without its last slash, \
             requests may omit that slash too (Socket.IO's addTrailingSlash)";
        Engine "cookie" => cookie: Option<String> = custom("NAME", http::cookie).optional(),
            "Name of a cookie that carries the session ID in the response to a long-polling \
             handshake [default: no cookie]";
        Engine "client-bundle-dir" => client_bundle_dir: Option<PathBuf> =
            custom("DIR", http::bundle_directory).optional(),
            "Directory with socket.io.js and the other browser bundles, to serve them under \
             --path. The demo page then uses this client";
        Engine "http-compression" => compression_bytes_min: Option<usize> =
            size(0..=1 << 30).or_off().default(show_bytes(limits::COMPRESSION_BYTES_MIN as u64)),
            "Minimum size at which long-polling responses are compressed; off disables compression";
        Engine "offsets" => offsets_to_all: bool =
            choice("value", [("known", false), ("all", true)]).default("known"),
            "Which clients receive offsets for session recovery: known (client libraries that are \
             known to support it) or all";
        // With a shorter timeout, polling clients would open a connection for each request.
        Engine "http-idle-timeout" => idle_timeout: Duration =
            time(SECOND..=DAY).default(show_duration(limits::HTTP_IDLE_TIMEOUT)),
            "How long an idle HTTP connection stays open. Keep it longer than your load balancer's \
             idle timeout. A blocked response is aborted after this time plus 10 s";
    }

    /// The optional wire formats.
    WireKeys {
        Engine "websocket-compression" => compression_bytes_min: Option<u32> =
            size(0..=1 << 30).or_off().default("off"),
            "Minimum size at which WebSocket messages are compressed (permessage-deflate), for \
             example 1KiB; off disables compression in both directions";
        // A longer interval would delay events visibly, and save few further writes.
        Engine "write-interval" => write_interval: Duration =
            time(Duration::ZERO..=250 * MILLISECOND).default("0ms"),
            "How long events for a busy WebSocket may wait so that they share one write, for \
             example 20ms. A quiet WebSocket and acknowledgements never wait; 0ms disables the \
             wait";
        Engine "allow-eio3" => allow_eio3: bool = switch().default("off"),
            "Whether Socket.IO 2 clients (Engine.IO 3) may connect, like Socket.IO's allowEIO3. \
             These clients may send their token in the URL";
    }

    /// The limits on each connection, address, identity and namespace. `None` is unlimited.
    #[derive(Debug, Clone, PartialEq, Eq)]
    RatesSection {
        Engine "counted-addresses" => counted_addresses: CountedAddresses =
            choice("value", CountedAddresses::NAMES).default("public"),
            "Client IPs that the per-address limits apply to: public exempts private IPs, which \
             may belong to a load balancer; all exempts none";
        Engine "sessions-per-address" => sessions_per_address: Option<usize> =
            count(LIMIT).or_off().in_production(10_000),
            "Maximum number of client connections, and separately of HTTP connections, per IP \
             address or IPv6 /64";
        Engine "handshakes-per-address" => handshakes_per_address: Option<Rate> =
            count(LIMIT).map(Rate::per_second).or_off().in_production(500),
            "Maximum handshakes per second per IP address";
        Engine "events-per-connection" => events_per_connection: Option<Rate> =
            count(LIMIT).map(rates::of_connection).or_off().in_production(200),
            "Maximum messages per second per connection. Excess messages are delayed";
        Engine "bytes-per-connection" => bytes_per_connection: Option<Rate> =
            size(1 << 10..=1 << 40).map(rates::of_connection).or_off().in_production("1MiB"),
            "Maximum bytes per second that a connection can send. Excess messages are delayed";
        Engine "publishes-per-identity" => publishes_per_identity: Option<Rate> =
            count(LIMIT).map(Rate::per_second).or_off().in_production(1_000),
            "Maximum publishes per second per identity through the built-in handler of this node";
        Engine "publishes-per-namespace" => publishes_per_namespace: Option<Rate> =
            count(LIMIT).map(Rate::per_second).or_off().default("off"),
            "Maximum publishes per second per namespace through the built-in handler of this node";
        Engine "rooms-per-namespace" => rooms_per_namespace: Option<usize> =
            count(LIMIT).or_off().in_production(1_000_000),
            "Maximum number of rooms that clients of the built-in handler can create in a \
             namespace";
        Test "test-connect-rate" => connects_per_connection: Option<Rate> =
            count(1..=100).map(Rate::per_second).or_off().in_production(100),
            "Maximum namespace connects per second per connection. Excess connects are delayed";
    }

    /// `roomcast dev`.
    DevKeys {
        Dev "nodes" => node_count: u16 = count(1..=dev::NODES_MAX).default(3),
            "Number of nodes to start";
        Dev "port" => port: u16 = count(1..=dev::PORT_MAX).default(3000),
            "Port of the load balancer. Node i uses PORT+i for clients, PORT+1000+i for the API \
             and PORT+2000+i for peers";
        Dev "bind" => bind: IpAddr = custom("IP", dev::bind).default("127.0.0.1"),
            "Listen address of the load balancer and the mock login server. With 0.0.0.0, they are \
             reachable from the network and from outside a container. The nodes stay on 127.0.0.1";
        Dev "restart" => restart: Option<Duration> =
            time(Duration::ZERO..=60 * MINUTE).or_off().default("5s"),
            "Delay before a node that exited is restarted; off disables restarts";
    }
}

#[cfg(test)]
mod tests;
