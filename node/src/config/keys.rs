//! The table of configuration keys, which defines every flag, variable and file key.

pub use super::key::{FILE_KEY, Key, Section};

macro_rules! default {
    () => {
        None
    };
    ($text:literal) => {
        Some($text)
    };
}

/// Each row is: section, flag, value placeholder, optional default, help text.
macro_rules! keys_table {
    ($($section:ident $flag:literal $value:literal $(= $default:literal)? $help:literal;)+) => {
        /// Every key, in the order of `--help`.
        pub const KEYS: &[Key] = &[
            $(Key {
                flag: $flag,
                section: Section::$section,
                value: $value,
                default: default!($($default)?),
                help: $help,
            },)+
        ];
    };
}

keys_table! {
    // This node.
    Node "node-id" "N"
        "ID of this node, starting at 1, or the name of its StatefulSet pod (chat-0 is node 1). \
         Never reuse the ID of a node whose disk was lost";
    Node "data-dir" "DIR"
        "Directory for the Raft log and snapshots. It is created on the first start";
    Node "memory-limit" "BYTES"
        "Memory that this node may use; at least 128MiB. Near it, work waits or is rejected as \
         overloaded [default and maximum: the container's limit, or the machine's memory]";
    Node "disk-reserve-bytes" "BYTES" = "256MiB"
        "Minimum free space on the data disk. Below it, the node accepts no new writes";
    Node "backup-max-age" "TIME"
        "Raise an alert if the last good backup is older than this, for example 26h for daily \
         backups [default: no alert]";
    Node "snapshot-every-entries" "N" = "100000"
        "Number of log entries after which a Raft group takes a snapshot. Snapshots above 1 MiB \
         in total also wait until the Raft log has grown by twice their size";
    Node "transfer-bytes-per-second" "BYTES" = "64MiB"
        "Rate limit for sending snapshots and past events to nodes that are catching up; at least \
         1MiB";
    Node "client-addr" "IP:PORT" = "127.0.0.1:3000"
        "Listen address of the client port, which serves /socket.io/, /healthz and /readyz";
    Node "api-addr" "IP:PORT" = "127.0.0.1:4000"
        "Listen address of the API port for operators and backends, which serves /v1/ and \
         /metrics";
    Node "peer-addr" "IP:PORT" = "127.0.0.1:5000"
        "Listen address of the peer port, for traffic between nodes";
    Node "peer-round-trip" "TIME" = "100ms"
        "Longest expected round trip between nodes, up to 500ms; higher values slow down failover";
    Node "feature-level-max" "LEVEL"
        "Highest feature level that this node lets the cluster reach, from 11, or from 4 in \
         development. It keeps a rollback possible after an upgrade. Default: the newest level";
    Node "initial-cluster" "ID=HOST:PORT,…"
        "IDs and peer addresses of the nodes that bootstrap the cluster, including this node. \
         After bootstrap, the list only provides addresses to try";
    Node "secret" "SECRET,…"
        "Secret with which the nodes of a cluster authenticate each other: at least 32 random \
         characters. A node uses the first one, and accepts all. Only a single node needs none";
    Node "role" "ROLE" = "all"
        "Role of this node: all (votes, stores data and serves clients), core (serves no clients) \
         or gateway (serves clients, without a vote or a disk)";
    Node "advertise-peer" "HOST:PORT"
        "Address at which other nodes reach this node's peer port [default: this node's entry in \
         --initial-cluster]";
    Node "zone" "NAME"
        "Availability zone of this node, shown in its status";
    Node "groups" "N" = "4"
        "Number of Raft groups (shards) that namespaces are spread over. It is fixed when the \
         cluster is bootstrapped";
    Node "mode" "MODE" = "production"
        "Access mode: production denies clients whatever is not explicitly allowed; development \
         serves the built-in handler on every namespace, to loopback hosts and origins";
    Node "api-token-file" "FILE"
        "File with the tokens for the API port, each on a line NAME SCOPES TOKEN [default: no \
         tokens, so production serves only the status and commands, on loopback]";
    Node "jwt-issuers" "URL,…"
        "Identity providers whose client tokens are accepted. Their keys are fetched through \
         OpenID discovery";
    Node "jwt-jwks-urls" "[ISSUER=]URL,…"
        "URL of an issuer's key set (JWKS), which replaces OpenID discovery. It needs HTTPS, \
         except on loopback. With several issuers, write ISSUER=URL";
    Node "jwt-identity-claim" "CLAIM" = "sub"
        "Claim of a client token that identifies the user. Its value is a string or an integer";
    Node "jwt-identity-prefixes" "ISSUER=PREFIX,…"
        "Text that precedes the identities of each issuer, so that equal names are different \
         users. Required with several issuers. A prefix may be empty";
    Node "jwt-audience" "AUDIENCE,…"
        "Accepted audiences of client tokens: a value of the aud claim, or CLAIM=VALUE for \
         another claim. A token must match one of them. Required with any token key";
    Node "jwt-secret-file" "FILE"
        "File with the HS256 secrets that your server signs client tokens with, one per line. \
         Every listed secret is accepted";
    Node "jwt-key-file" "FILE"
        "File with the public keys that verify client tokens, as PEM or JWKS";
    Node "jwt-cookie" "NAME"
        "Cookie that may carry the client token. It is accepted only from the same origin or from \
         an origin listed in --cors-origins";
    Node "jwt-lifetime-max" "TIME" = "30d"
        "Longest lifetime of a client token, from iat to exp. A revocation lasts this long, so set \
         it on every node";
    Node "api-open" "WHAT,…" = "metrics,openapi"
        "API endpoints that need no token: none, or a list of metrics and openapi";
    Node "client-tls-cert-file" "FILE"
        "PEM certificate chain for the client port. With it, clients connect over https and wss";
    Node "client-tls-key-file" "FILE"
        "Private key for --client-tls-cert-file. Both files are reloaded when they change";
    Node "api-tls-cert-file" "FILE"
        "PEM certificate chain for the API port. With it, the API port requires TLS";
    Node "api-tls-key-file" "FILE"
        "Private key for --api-tls-cert-file. Both files are reloaded when they change";
    Node "trusted-proxies" "ADDRESS,…"
        "Proxies that are trusted to report the client's IP address, as addresses or CIDR ranges. \
         Example: 10.0.0.7,192.168.0.0/16,fd00::/8 [default: none]";
    Node "forwarded-header" "HEADER" = "auto"
        "The HTTP header in which trusted proxies report the client's IP address: x-forwarded-for, \
         forwarded, none, or auto, which accepts either header unless they name different clients";
    Node "seeds" "HOST:PORT,…"
        "Peer addresses at which to discover the cluster. Replaces --node-id and \
         --initial-cluster; the cluster assigns the ID";
    Node "bootstrap-expect" "N"
        "Number of seeds, counted from the start of --seeds, that bootstrap a new cluster \
         [default: all]";
    Node "policy-file" "FILE"
        "File with the built-in handler's room permissions (docs/guides/permissions.md)";
    Node "page-dir" "DIR"
        "Directory with the npm packages of the demo page; development mode only";
    Node "webhooks" "NAMESPACE=URL,…"
        "Namespaces to serve through webhooks, each with its URL. A * in a namespace matches any \
         characters";
    Node "webhook-secret-file" "FILE"
        "File with the secrets that sign webhook requests, one per line, as whsec_BASE64. \
         Webhooks require it in production";
    Node "webhook-timeout" "TIME" = "15s"
        "Timeout for one webhook attempt";
    Node "webhook-deadline" "TIME" = "30s"
        "Time limit for all webhook attempts for one connect or event, during which the client \
         waits";
    Node "backend-policies" "NS=POLICY,…"
        "What a namespace does while no backend serves it: wait, refuse or builtin. Example: \
         /chat=wait,/game-*=refuse,/lab=builtin [default: depends on --mode]";
    Node "backend-wait" "TIME" = "10s"
        "How long a client waits for a backend in a namespace with the policy wait";
    Node "backend-call-timeout" "TIME" = "20s"
        "Timeout for one call to a backend";
    Node "outgoing-ca-file" "FILE"
        "PEM file with CAs to trust for identity providers, webhooks and the trace collector, in \
         addition to the system's CAs";
    Node "trace-endpoint" "URL"
        "OpenTelemetry collector (OTLP over HTTP) that receives event traces. Example: \
         http://127.0.0.1:4318";
    Node "trace-one-in" "N" = "100"
        "Sampling rate for traces: one event in N is traced";
    Node "admin-ui" "NAMESPACE"
        "Namespace that the Socket.IO Admin UI connects to, for example /admin [default: \
         disabled]";

    // Proposed to the replicated settings.
    Cluster "retention" "TIME" = "10m"
        "How long each namespace retains events";
    Cluster "retention-by-namespace" "NAME=TIME,…"
        "Retention for specific namespaces, as PATTERN=RETENTION or PATTERN=RETENTION/MINIMUM, \
         where MINIMUM is these namespaces' --retention-min. Example: /chat*=5m,/audit=7d";
    Cluster "retention-by-room" "NAMESPACE#ROOM=RULE,…"
        "Longer retention for specific rooms. RULE is a time, last:COUNT for each room's newest \
         events without a time limit, or TIME/last:COUNT. Example: /#inbox:*=7d,/#gauge:*=last:1";
    Cluster "retention-min" "TIME|off" = "off"
        "Age from which an event is removed early if every session of its namespace has \
         acknowledged it. This saves space, but history then covers only this time";
    Cluster "retention-grace" "TIME" = "3d"
        "How long events stay stored after a shorter retention time or a removed rule has hidden \
         them, so that the change can be undone; 0s or off deletes them at once";
    Cluster "retention-bytes" "BYTES" = "256MiB"
        "Maximum size of the events retained per namespace, including their room names";
    Cluster "retention-count" "N" = "1000000"
        "Maximum number of events retained per namespace";
    Cluster "resume-window" "TIME" = "2m"
        "How long a disconnected session can be recovered";
    Cluster "key-window" "TIME" = "5m"
        "How long an idempotency key is remembered";
    Cluster "keys-max" "N" = "100000"
        "Maximum number of idempotency keys per namespace, for the server and again for all \
         clients. The identity with the most keys loses its oldest first";
    Cluster "event-bytes-max" "BYTES" = "1MB"
        "Maximum size of an event, including binary attachments; at most 4MB";
    Cluster "rooms-per-socket-max" "N" = "2000"
        "Maximum number of rooms that a socket can be in";
    Cluster "room-name-bytes-max" "N" = "255"
        "Maximum length of a room name, in bytes";
    Cluster "namespaces-max" "N" = "10000"
        "Maximum number of namespaces per Raft group. Beyond it, connecting to a new namespace is \
         rejected. The second half is reserved for identities that have few";
    Cluster "subscriber-window" "TIME" = "7d"
        "How long a durable subscriber can stay disconnected before it expires";
    Cluster "subscriber-events" "N" = "10000"
        "Maximum number of events retained for one durable subscriber beyond the namespace's \
         retention";
    Cluster "subscriber-bytes" "BYTES" = "64MiB"
        "Maximum size of the events retained for one durable subscriber. A subscriber that needs \
         more expires";
    Cluster "subscribers-max" "N" = "1000"
        "Maximum number of durable subscribers per namespace. Further subscribers are rejected. \
         The second half is reserved for identities that have few";
    Cluster "sessions-per-identity-max" "N" = "0"
        "Maximum number of sessions per identity and namespace, across the cluster; 0 means \
         unlimited";
    Cluster "sessions-per-identity-policy" "POLICY" = "oldest-out"
        "What happens beyond --sessions-per-identity-max: oldest-out ends the oldest session, \
         refuse rejects the new one";
    Cluster "lifecycle-records" "N" = "50000"
        "Number of lifecycle records (connects, joins, leaves and so on) that each Raft group \
         retains for stream consumers; 0 disables them";
    Cluster "lease" "TIME" = "5s"
        "How long an unresponsive node keeps its sessions before they count as disconnected";

    // Client connections and the client port.
    Engine "parser" "PARSER" = "json"
        "Packet encoding that all clients of this node use: json, or msgpack \
         (socket.io-msgpack-parser)";
    Engine "ping-interval-ms" "N" = "25000"
        "Milliseconds between a client's pong and the next ping (Socket.IO's pingInterval)";
    Engine "ping-timeout-ms" "N" = "20000"
        "Milliseconds to wait for a pong before closing the connection (Socket.IO's pingTimeout)";
    Engine "max-payload" "BYTES"
        "Maximum size of a message from a client [default: event-bytes-max plus 64KiB]";
    Engine "outbox-bytes-max" "BYTES" = "1MiB"
        "Size of a connection's send queue, in bytes, at which the client counts as a slow \
         consumer";
    Engine "outbox-frames-max" "N" = "4096"
        "Length of a connection's send queue, in frames, at which the client counts as a slow \
         consumer";
    Engine "sessions-max" "N" = "100000"
        "Maximum number of client connections on this node. Further handshakes get HTTP 503";
    Engine "connect-timeout" "TIME" = "45s"
        "How long a connection can stay open without connecting to a namespace";
    Engine "path" "PATH" = "/socket.io/"
        "Path prefix of Socket.IO requests (Socket.IO's path option)";
    Engine "path-slash" "RULE" = "required"
        "Whether requests need a trailing slash after --path: required or optional (Socket.IO's \
         addTrailingSlash)";
    Engine "cors-origins" "ORIGIN,…"
        "Origins that may use long-polling from a browser (CORS): off, * or a list. Development \
         mode serves only loopback and these origins and their hosts [default: loopback in \
         development, off in production]";
    Engine "cors-max-age" "TIME"
        "How long browsers may cache the response to a CORS preflight request";
    Engine "cookie" "NAME"
        "Name of a cookie that carries the session ID in the response to a long-polling handshake \
         [default: no cookie]";
    Engine "client-bundle-dir" "DIR"
        "Directory with socket.io.js and the other browser bundles, to serve them under --path";
    Engine "http-compression" "BYTES|off" = "1KiB"
        "Minimum size at which long-polling responses are compressed; off disables compression";
    Engine "websocket-compression" "BYTES|off" = "off"
        "Minimum size at which WebSocket messages are compressed (permessage-deflate), for example \
         1KiB; off disables compression in both directions";
    Engine "write-interval" "TIME" = "0ms"
        "How long events for a busy WebSocket may wait so that they share one write, for example \
         20ms. A quiet WebSocket and acknowledgements never wait; 0ms disables the wait";
    Engine "allow-eio3" "on|off" = "off"
        "Whether Socket.IO 2 clients (Engine.IO 3) may connect, like Socket.IO's allowEIO3. These \
         clients may send their token in the URL";
    Engine "offsets" "known|all" = "known"
        "Which clients receive offsets for session recovery: known (client libraries that are \
         known to support it) or all";
    Engine "http-idle-timeout" "TIME" = "75s"
        "How long an idle HTTP connection stays open. Keep it longer than your load balancer's \
         idle timeout. A blocked response is aborted after this time plus 10 s";
    Engine "counted-addresses" "public|all" = "public"
        "Client IPs that the per-address limits apply to: public exempts private IPs, which may \
         belong to a load balancer; all exempts none";
    Engine "sessions-per-address" "N|off"
        "Maximum number of client connections, and separately of HTTP connections, per IP address \
         or IPv6 /64 [default: 10000, or off in development]";
    Engine "handshakes-per-address" "N|off"
        "Maximum handshakes per second per IP address [default: 500, or off in development]";
    Engine "connects-per-connection" "N|off"
        "Maximum namespace connects per second per connection. Excess connects are delayed \
         [default: 100, or off in development]";
    Engine "events-per-connection" "N|off"
        "Maximum messages per second per connection. Excess messages are delayed [default: 200, \
         or off in development]";
    Engine "bytes-per-connection" "BYTES|off"
        "Maximum bytes per second that a connection can send. Excess messages are delayed \
         [default: 1MiB, or off in development]";
    Engine "publishes-per-identity" "N|off"
        "Maximum publishes per second per identity through the built-in handler of this node \
         [default: 1000, or off in development]";
    Engine "publishes-per-namespace" "N|off"
        "Maximum publishes per second per namespace through the built-in handler of this node \
         [default: off]";
    Engine "rooms-per-namespace" "N|off"
        "Maximum number of rooms that clients of the built-in handler can create in a namespace \
         [default: 1000000, or off in development]";
    Engine "drain-pace" "N" = "500"
        "Number of client connections closed per second while the node drains";
    Engine "drain-timeout" "TIME" = "25s"
        "Maximum duration of a drain, after which the node stops regardless";

    // `roomcast dev` only.
    Dev "nodes" "N" = "3"
        "Number of nodes to start";
    Dev "port" "PORT" = "3000"
        "Port of the load balancer. Node i uses PORT+i for clients, PORT+1000+i for the API and \
         PORT+2000+i for peers";
    Dev "bind" "IP" = "127.0.0.1"
        "Listen address of the load balancer and the mock login server. With 0.0.0.0, they are \
         reachable from the network and from outside a container. The nodes stay on 127.0.0.1";
    Dev "restart" "TIME|off" = "5s"
        "Delay before a node that exited is restarted; off disables restarts";
}

impl Key {
    /// Finds a key by its flag.
    #[must_use]
    pub fn find(flag: &str) -> Option<&'static Self> {
        KEYS.iter().find(|key| key.flag == flag)
    }
}

#[cfg(test)]
mod tests;
