//! The table of configuration keys: the one place that names flags, variables and file keys.

pub use super::key::{FILE_KEY, Key, Section};

macro_rules! default {
    () => {
        None
    };
    ($text:literal) => {
        Some($text)
    };
}

/// Section, flag, what stands for the value, the default if there is one; then the help.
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
        "This node's number in the cluster, from 1, or its pod's name (chat-0 is 1); never used \
         again once its disk is gone";
    Node "data-dir" "DIR"
        "Directory of the log and the state; made on first start, reused on the next";
    Node "disk-reserve-bytes" "BYTES" = "256MiB"
        "Free space of the data directory's disk below which nothing new is written";
    Node "snapshot-every-entries" "N" = "100000"
        "Entries of a group's log after which its state is written; what a restart reads at most";
    Node "transfer-bytes-per-second" "BYTES" = "64MiB"
        "How fast this node sends snapshots and old events to others that lack them; from 1MiB";
    Node "client-addr" "IP:PORT" = "127.0.0.1:3000"
        "Where clients connect: /socket.io/, /healthz, /readyz";
    Node "api-addr" "IP:PORT" = "127.0.0.1:4000"
        "Where operators and backends connect: /v1/, /metrics";
    Node "peer-addr" "IP:PORT" = "127.0.0.1:5000"
        "Where the other nodes connect";
    Node "peer-round-trip" "TIME" = "100ms"
        "Longest expected round trip between nodes, up to 500ms; higher values slow down failover";
    Node "initial-cluster" "ID=HOST:PORT,…"
        "Peer addresses of all founding nodes, this one too; later only addresses to try";
    Node "role" "ROLE" = "all"
        "all: votes, stores, serves clients; core: takes none; gateway: serves them without a disk";
    Node "advertise-peer" "HOST:PORT"
        "How others reach this node's peer port [default: its entry in --initial-cluster]";
    Node "zone" "NAME"
        "Failure zone of this node, shown in its status";
    Node "groups" "N" = "4"
        "Raft groups of the cluster; read when it is founded, ignored later";
    Node "mode" "MODE" = "production"
        "production: nothing open until allowed; development: pubsub everywhere, any origin";
    Node "api-token-file" "FILE"
        "Tokens that open the API port, one a line [default: only development is open]";
    Node "jwt-issuers" "URL,…"
        "Providers whose tokens clients may bring; their keys are found by OpenID discovery";
    Node "jwt-audience" "AUDIENCE,…"
        "What a token must be for: its aud, or another claim by CLAIM=VALUE; one of them is enough";
    Node "jwt-secret-file" "FILE"
        "Secrets that your own server signs clients' tokens with (HS256), one a line, all valid";
    Node "jwt-key-file" "FILE"
        "Public keys of clients' tokens, as PEM or JWKS";
    Node "jwt-cookie" "NAME"
        "Cookie that may bring a token, from pages of this origin or of cors-origins";
    Node "jwt-recheck" "TIME|off" = "15m"
        "How long a connection lives at least before its token's end closes it";
    Node "api-open" "WHAT,…" = "status,metrics,openapi"
        "What the API port tells without a token: none, or some of these";
    Node "client-tls-cert-file" "FILE"
        "Certificate of the client port, in PEM with its chain: clients connect by wss and https";
    Node "client-tls-key-file" "FILE"
        "Its private key; both are read again when they change";
    Node "api-tls-cert-file" "FILE"
        "The same for the API port";
    Node "api-tls-key-file" "FILE"
        "Its private key";
    Node "peer-tls-cert-file" "FILE"
        "Certificate that this node shows the others, and they it, in PEM with its chain";
    Node "peer-tls-key-file" "FILE"
        "Its private key";
    Node "peer-tls-ca-file" "FILE"
        "The CA of the nodes: who shows a certificate of it is a member";
    Node "peer-tls" "RULE" = "required"
        "With these files: required, or optional, which also takes nodes without TLS";
    Node "trusted-proxies" "ADDRESS,…"
        "Proxies that say who the client is: 10.0.0.7,192.168.0.0/16,fd00::/8 [default: none]";
    Node "seeds" "HOST:PORT,…"
        "In place of node-id and initial-cluster: peer addresses at which to find the cluster";
    Node "bootstrap-expect" "N"
        "How many of the first seeds found a cluster, the first time [default: all]";
    Node "policy-file" "FILE"
        "Who may do what in which rooms of the built-in handler (docs/permissions.md)";
    Node "page-dir" "DIR"
        "Directory of the demo page's npm packages; development mode only";
    Node "webhooks" "NAMESPACE=URL,…"
        "Applications that serve namespaces over HTTP; a name may have a *";
    Node "webhook-secret-file" "FILE"
        "What webhooks are signed with, a line each: whsec_ and base64; required in production";
    Node "webhook-timeout" "TIME" = "15s"
        "How long one attempt of a webhook may take";
    Node "webhook-deadline" "TIME" = "30s"
        "How long all attempts may take for a connect or an event, whose client waits";
    Node "backend-policies" "NS=POLICY,…"
        "Without a backend: /chat=wait,/game-*=refuse,/lab=builtin [default: by mode]";
    Node "backend-wait" "TIME" = "10s"
        "How long clients of such a namespace wait for a backend";
    Node "backend-call-timeout" "TIME" = "20s"
        "How long a backend may take for one call";
    Node "trace-endpoint" "URL"
        "Collector of OpenTelemetry that gets traces of events: http://127.0.0.1:4318";
    Node "trace-one-in" "N" = "100"
        "One event in so many is traced";
    Node "admin-ui" "NAMESPACE"
        "Where Socket.IO's Admin UI connects, for example /admin [default: nowhere]";

    // Proposed to the replicated settings.
    Cluster "retention" "TIME" = "10m"
        "How long events are kept, per namespace";
    Cluster "retention-by-namespace" "NAME=TIME,…"
        "The same for some, for example /chat*=5m,/audit=7d/7d; behind / its own retention-min";
    Cluster "retention-min" "TIME" = "2m"
        "How long events are kept that every client has acknowledged, unless a limit takes them";
    Cluster "retention-bytes" "BYTES" = "256MiB"
        "How many bytes of events are kept, names of rooms included, per namespace";
    Cluster "retention-count" "N" = "1000000"
        "How many events are kept, per namespace";
    Cluster "resume-window" "TIME" = "2m"
        "How long a session without a connection can be resumed";
    Cluster "key-window" "TIME" = "5m"
        "How long an idempotency key is remembered";
    Cluster "keys-max" "N" = "100000"
        "How many idempotency keys a namespace remembers, oldest out first";
    Cluster "event-bytes-max" "BYTES" = "1MB"
        "Largest event with its attachments; 4MB at most";
    Cluster "rooms-per-socket-max" "N" = "1000"
        "How many rooms a socket may be in";
    Cluster "room-name-bytes-max" "N" = "255"
        "Longest room name, in bytes";
    Cluster "namespaces-max" "N" = "10000"
        "How many namespaces may exist at once in a group; a connect to one more is refused";
    Cluster "subscriber-window" "TIME" = "7d"
        "How long a durable subscriber may be away before it ends";
    Cluster "subscriber-events" "N" = "10000"
        "How many events are kept for one durable subscriber beyond the namespace's retention";
    Cluster "subscriber-bytes" "BYTES" = "64MiB"
        "How many bytes of such events; a subscriber that would need more ends";
    Cluster "subscribers-max" "N" = "1000"
        "How many durable subscribers a namespace may have; one more is refused";
    Cluster "sessions-per-identity-max" "N" = "0"
        "How many sessions an identity may have in a namespace, on all nodes; 0: any number";
    Cluster "sessions-per-identity-policy" "POLICY" = "oldest-out"
        "What one more does: oldest-out (the oldest one ends) or refuse (it does not connect)";
    Cluster "lifecycle-records" "N" = "50000"
        "How many connects, joins, leaves and so on a group remembers for followers; 0: none";
    Cluster "lease" "TIME" = "5s"
        "How long a silent node keeps its sessions";

    // Sessions of this node, and its client port.
    Engine "parser" "PARSER" = "json"
        "How all clients of this node speak: json, or msgpack (socket.io-msgpack-parser)";
    Engine "ping-interval-ms" "N" = "25000"
        "Milliseconds between a PONG and the next PING";
    Engine "ping-timeout-ms" "N" = "20000"
        "Milliseconds a client has to answer a PING";
    Engine "max-payload" "BYTES"
        "Largest message of a client [default: event-bytes-max and 64KiB]";
    Engine "outbox-bytes-max" "BYTES" = "1MiB"
        "Unsent bytes of a session at which it counts as slow";
    Engine "outbox-frames-max" "N" = "4096"
        "Unsent frames of a session at which it counts as slow";
    Engine "sessions-max" "N" = "100000"
        "Sessions of this node; above, a handshake gets 503 and goes elsewhere";
    Engine "connect-timeout" "TIME" = "45s"
        "How long a session may live without joining a namespace";
    Engine "path" "PATH" = "/socket.io/"
        "What the path of an Engine.IO request begins with";
    Engine "path-slash" "RULE" = "required"
        "Whether the slash behind it is: required, or optional (addTrailingSlash of the reference)";
    Engine "cors-origins" "ORIGIN,…"
        "Pages that may use polling: off, *, or a list [default: any in development, else off]";
    Engine "cors-max-age" "TIME"
        "How long browsers may keep what a preflight request was told";
    Engine "cookie" "NAME"
        "Cookie with the session's id on the answer to a polling handshake [default: none]";
    Engine "client-bundle-dir" "DIR"
        "Directory of socket.io.js and its variants, to be served below the path";
    Engine "http-compression" "BYTES|off" = "1KiB"
        "From which size on answers to polling clients are compressed";
    Engine "offsets" "known|all" = "known"
        "Which clients get offsets to resume with: those known to use them, or all";
    Engine "http-idle-timeout" "TIME" = "75s"
        "How long a connection is kept between two requests; longer than a balancer keeps its own";
    Engine "counted-addresses" "public|all" = "public"
        "Which addresses the next two count; behind a private one may be a balancer with everybody";
    Engine "sessions-per-address" "N|off"
        "Sessions of one address (IPv6: /64), as many HTTP connections [default: 10000]";
    Engine "handshakes-per-address" "N|off"
        "New sessions of one address in a second [default: 500]";
    Engine "connects-per-connection" "N|off"
        "Namespaces that a client may join in a second; above, it waits [default: 100]";
    Engine "events-per-connection" "N|off"
        "Messages that a client may send in a second; above, it waits [default: 200]";
    Engine "bytes-per-connection" "BYTES|off"
        "Their bytes in a second; above, it waits [default: 1MiB]";
    Engine "publishes-per-identity" "N|off"
        "Publishes of one user in a second to the built-in handler [default: 1000]";
    Engine "publishes-per-namespace" "N|off"
        "The same in one namespace of this node [default: off]";
    Engine "rooms-per-namespace" "N|off"
        "Rooms that its clients may open [default: 1000000; in development all these are off]";
    Engine "drain-pace" "N" = "500"
        "Sessions closed per second while draining";
    Engine "drain-timeout" "TIME" = "25s"
        "How long draining may take before the node ends anyway";

    // `roomcast dev` alone.
    Dev "nodes" "N" = "3"
        "How many nodes to start";
    Dev "port" "PORT" = "3000"
        "Port of the balancer; node i has PORT+i, API PORT+1000+i, peers PORT+2000+i";
    Dev "restart" "TIME|off" = "5s"
        "When a node that died is started again";
}

#[cfg(test)]
mod tests;
