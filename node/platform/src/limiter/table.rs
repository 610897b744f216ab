//! Every resource that a node limits per owner. The limiters are created from these rows, and
//! `make generate` copies them to the manual. Each group is in the order in which a request meets
//! its rows. `roomcast_types::limits` gives the reason for each number.

use std::marker::PhantomData;
use std::net::IpAddr;

use roomcast_types::limits::*;

use super::fairness::Fairness::{Each, Fair, FairAfterUse, FairUpTo, Fraction};
use super::limit::ExcessMetric::{ByCaller, LimitsReached, Overloads, Waits};
use super::limit::Size::{Derived, Fixed, MemoryParts, Setting};
use super::limit::{Limit, Row};
use super::{ApiToken, Customer, NamespaceKey, SocketKey, User, UserInNamespace};

/// Raises `total` until a lone owner gets exactly `per_owner` under [`FairUpTo`]: its last unit
/// must leave a quarter as many free.
const fn with_headroom(per_owner: usize, total: usize) -> usize {
    let needed = per_owner + per_owner.div_ceil(4);
    if total > needed { total } else { needed }
}

/// Defines each row, and lists each group's rows with their kind of owner for the manual.
macro_rules! limits {
    ($($group:ident { $($limit:ident: $owner:ty { $($field:tt)* })* })*) => {$(
        $(pub static $limit: Limit<$owner> = Limit {
            row: Row { $($field)* },
            owner: PhantomData,
        };)*

        #[cfg(test)]
        pub(super) static $group: &[(&Row, &str)] =
            &[$((&$limit.row, <$owner as super::Owner>::KIND)),*];
    )*};
}

limits! {
    CLIENT_LIMITS {
        CONNECTIONS_PER_ADDRESS: IpAddr {
            name: "sessions_per_address", metric: LimitsReached,
            counts: "HTTP connections",
            capacity: Setting("sessions_per_address"), fairness: Each,
            action: "The connection gets 429", file: "src/client_port/addresses.rs",
        }
        SESSIONS_PER_ADDRESS: IpAddr {
            name: "sessions_per_address", metric: LimitsReached,
            counts: "Engine.IO sessions",
            capacity: Setting("sessions_per_address"), fairness: Each,
            action: "The handshake gets 429", file: "src/client_port/addresses.rs",
        }
        UPLOADS_PER_USER: User {
            name: "uploads_per_user", metric: LimitsReached,
            counts: "Arriving messages above 8 KiB. Each 1/2,048 of `requests` counts as one.",
            capacity: Fixed(UPLOAD_UNITS_PER_USER), fairness: Each,
            action: "Waits. A larger message arrives alone.",
            file: "platform/src/memory/upload.rs",
        }
        ADMISSIONS_PER_USER: User {
            name: "admissions_per_user", metric: LimitsReached,
            counts: "Connects with a token that wait for a handler's decision",
            capacity: Fixed(ADMISSIONS_PER_USER_MAX), fairness: Each,
            action: "Waits", file: "src/socketio/socket/user.rs",
        }
        CONNECTIONS_PER_CUSTOMER: Customer {
            name: "connections_per_customer", metric: LimitsReached,
            counts: "Connections",
            capacity: Setting("sessions_max"), fairness: FairAfterUse,
            action: "The connection is closed, and the client reconnects",
            file: "src/socketio/connection/capacity.rs",
        }
        CONNECTS_PER_USER: User {
            name: "connects_per_user", metric: LimitsReached,
            counts: "Uncommitted connects",
            capacity: Fixed(CONNECTS_PER_USER_MAX), fairness: Each,
            action: "Waits", file: "src/socketio/socket/user.rs",
        }
        OPERATIONS_PER_USER: User {
            name: "operations_per_user", metric: LimitsReached,
            counts: "Uncommitted operations in one Raft group. Each 8 KiB counts as one.",
            capacity: Fixed(OPERATIONS_PER_USER_MAX), fairness: Each,
            action: "Waits", file: "cluster/src/propose/submissions.rs",
        }
        PENDING_ROOMS: NamespaceKey {
            name: "pending_rooms", metric: LimitsReached,
            counts: "Uncommitted new rooms",
            capacity: Setting("rooms_per_namespace"), fairness: Fraction(USER_SHARE_DIVISOR),
            action: "Waits", file: "src/pubsub/room_limit.rs",
        }
        ROOMS_PER_USER: UserInNamespace {
            name: "rooms_per_user", metric: LimitsReached,
            counts: "Rooms created after the namespace has half of its limit",
            capacity: Setting("rooms_per_namespace"), fairness: Fraction(USER_SHARE_DIVISOR),
            action: "`overloaded`", file: "src/pubsub/room_limit.rs",
        }
        HISTORY_READS_PER_USER: User {
            name: "history_reads_per_user", metric: LimitsReached,
            counts: "Reads of history or room members",
            capacity: Fixed(HISTORY_READS_PER_USER_MAX), fairness: Each,
            action: "Waits", file: "src/socketio/socket/user.rs",
        }
        VOLATILE_PER_USER: User {
            name: "volatile_per_user", metric: LimitsReached,
            counts: "Volatile and transient events in the first half of one queue",
            capacity: Fixed(VOLATILE_PER_USER_MAX), fairness: Each,
            action: "Is dropped", file: "cluster/src/socket/queue_shares.rs",
        }
        UNLOGGED_PER_NAMESPACE: NamespaceKey {
            name: "unlogged_per_namespace", metric: LimitsReached,
            counts: "Volatile and transient events in the second half of one queue",
            capacity: Fixed(UNLOGGED_RESERVE_PER_NAMESPACE_MAX), fairness: Each,
            action: "Is dropped", file: "cluster/src/socket/queue_shares.rs",
        }
        GATEWAY_QUERIES: NamespaceKey {
            name: "gateway_queries", metric: ByCaller("`roomcast_gateway_queries_total`"),
            counts: "A gateway's reads of one kind in one Raft group",
            capacity: Fixed(with_headroom(GATEWAY_QUERIES_MAX, 0)),
            fairness: FairUpTo(GATEWAY_QUERIES_MAX),
            action: "Waits up to five seconds, then `overloaded`",
            file: "cluster/src/replica/queries.rs",
        }
    }

    PRESENCE_LIMITS {
        PRESENCE_ROOMS_PER_SOCKET: SocketKey {
            name: "presence_rooms_per_socket", metric: LimitsReached,
            counts: "Watched rooms",
            capacity: Fixed(PRESENCE_ROOMS_PER_SOCKET_MAX), fairness: Each,
            action: "`overloaded`", file: "src/pubsub/presence/permits.rs",
        }
        PRESENCE_ROOMS_PER_USER: UserInNamespace {
            name: "presence_rooms_per_user", metric: LimitsReached,
            counts: "Different watched rooms",
            capacity: Fixed(PRESENCE_ROOMS_PER_USER_MAX), fairness: Each,
            action: "`overloaded`", file: "src/pubsub/presence/permits.rs",
        }
        PRESENCE_ROOMS_PER_USER_TOTAL: User {
            name: "presence_rooms_per_user", metric: LimitsReached,
            counts: "Different watched rooms",
            capacity: Fixed(IDENTITY_SHARES * PRESENCE_ROOMS_PER_USER_MAX), fairness: Each,
            action: "`overloaded`", file: "src/pubsub/presence/permits.rs",
        }
        PRESENCE_REQUESTS_PER_USER: UserInNamespace {
            name: "presence_requests_per_user", metric: LimitsReached,
            counts: "Pending requests",
            capacity: Fixed(PRESENCE_REQUESTS_PER_USER_MAX), fairness: Each,
            action: "`overloaded`", file: "src/pubsub/presence/permits.rs",
        }
        PRESENCE_REQUESTS_PER_USER_TOTAL: User {
            name: "presence_requests_per_user", metric: LimitsReached,
            counts: "Pending requests",
            capacity: Fixed(IDENTITY_SHARES * PRESENCE_REQUESTS_PER_USER_MAX), fairness: Each,
            action: "`overloaded`", file: "src/pubsub/presence/permits.rs",
        }
        PRESENCE_ROOMS: NamespaceKey {
            name: "presence_rooms",
            metric: ByCaller(
                "`limit=\"presence_rooms_per_namespace\"`, `limit=\"presence_rooms_per_node\"`",
            ),
            counts: "Rooms with subscriptions",
            capacity: Derived(
                |memory| with_headroom(PRESENCE_ROOMS_MAX, presence_rooms_per_node(memory)),
                "16,384 per GiB of `memory_limit`, from 5,120 to 65,536",
            ),
            fairness: FairUpTo(PRESENCE_ROOMS_MAX),
            action: "`overloaded`", file: "src/pubsub/presence/permits.rs",
        }
        PRESENCE_MEMORY: str {
            name: "presence_memory", metric: LimitsReached,
            counts: "Bytes of watched rooms: their members, subscriptions and pending changes",
            capacity: Derived(|connections| connections / 2, "half of the pool `connections`"),
            fairness: Fair,
            action: "`overloaded`. A room that outgrows it ends its subscriptions with `more`.",
            file: "src/pubsub/presence/memory.rs",
        }
    }

    SERVICE_LIMITS {
        TOKEN_REQUESTS: ApiToken {
            name: "token_requests", metric: Overloads,
            counts: "Running requests",
            capacity: Fixed(LIMITED_REQUESTS_MAX),
            fairness: FairUpTo(LIMITED_REQUESTS_MAX / LIMITED_TOKEN_PARTS),
            action: "`overloaded`", file: "src/api/http/token_limits.rs",
        }
        TOKEN_SCANS: ApiToken {
            name: "token_scans", metric: Overloads,
            counts: "Running listings of namespaces or fences",
            capacity: Fixed(LIMITED_SCANS_MAX),
            fairness: FairUpTo(LIMITED_SCANS_MAX / LIMITED_TOKEN_PARTS),
            action: "`overloaded`", file: "src/api/http/token_limits.rs",
        }
        LISTINGS: ApiToken {
            name: "listings", metric: Waits,
            counts: "Listings that hold a copy of all namespaces or fences. Tokens without a limit \
                are one owner.",
            capacity: Fixed(1), fairness: Fair,
            action: "Waits up to ten seconds, then `overloaded`",
            file: "cluster/src/cluster/mod.rs",
        }
        FENCE_CHANGES: str {
            name: "fence_changes", metric: Waits,
            counts: "Running changes of fences, which would conflict with each other",
            capacity: Fixed(1), fairness: Fair,
            action: "Waits", file: "src/socketio/fences.rs",
        }
        TOKEN_STREAMS: ApiToken {
            name: "token_streams", metric: Overloads,
            counts: "Event streams",
            capacity: Fixed(LIMITED_FOLLOWERS_MAX),
            fairness: FairUpTo(LIMITED_FOLLOWERS_MAX / LIMITED_TOKEN_PARTS),
            action: "`overloaded`", file: "src/api/http/token_limits.rs",
        }
        TOKEN_BACKENDS: ApiToken {
            name: "token_backends", metric: Overloads,
            counts: "Backends",
            capacity: Fixed(LIMITED_BACKENDS_MAX),
            fairness: FairUpTo(LIMITED_BACKENDS_MAX / LIMITED_TOKEN_PARTS),
            action: "`overloaded`", file: "src/api/http/token_limits.rs",
        }
        HEALTH_CALLS: IpAddr {
            name: "health_calls", metric: Overloads,
            counts: "Running gRPC health checks, and separately `Watch` streams",
            capacity: Fixed(HEALTH_CALLS_MAX), fairness: FairUpTo(HEALTH_CALLS_MAX / 2),
            action: "`overloaded`", file: "src/api/grpc/open_calls.rs",
        }
        REFLECTION_STREAMS: IpAddr {
            name: "reflection_streams", metric: Overloads,
            counts: "gRPC reflection streams",
            capacity: Fixed(REFLECTION_STREAMS_MAX), fairness: FairUpTo(REFLECTION_STREAMS_MAX / 2),
            action: "`overloaded`", file: "src/api/grpc/open_calls.rs",
        }
        STREAMS: NamespaceKey {
            name: "streams", metric: ByCaller("`roomcast_followers_refused_total`"),
            counts: "Event streams",
            capacity: Derived(
                followers_per_node,
                "512, or of fewer if `connections` has less than 70 MiB or is nearly full",
            ),
            fairness: FairUpTo(FOLLOWERS_MAX),
            action: "`overloaded`", file: "src/socketio/rooms/follow.rs",
        }
        CALLS_PER_USER: User {
            name: "calls_per_user", metric: LimitsReached,
            counts: "Events at backends or webhooks",
            capacity: Fixed(CALLS_PER_USER_MAX), fairness: Each,
            action: "Waits", file: "src/socketio/socket/user.rs",
        }
        WEBHOOK_REQUESTS: NamespaceKey {
            name: "webhook_requests", metric: ByCaller("`roomcast_webhooks_total`"),
            counts: "Running webhook requests",
            capacity: Fixed(with_headroom(WEBHOOKS_RUNNING_MAX, 0)),
            fairness: FairUpTo(WEBHOOKS_RUNNING_MAX),
            action: "Waits until its deadline, then `overloaded`",
            file: "src/backend/webhook/client.rs",
        }
        NOTICES_PER_USER: UserInNamespace {
            name: "notices_per_user", metric: LimitsReached,
            counts: "Undelivered `disconnect` webhooks",
            capacity: Fixed(WEBHOOK_NOTICES_PER_USER_MAX), fairness: Each,
            action: "Is dropped", file: "src/backend/webhook/mod.rs",
        }
        NOTICES_PER_USER_TOTAL: User {
            name: "notices_per_user", metric: LimitsReached,
            counts: "Undelivered `disconnect` webhooks",
            capacity: Fixed(IDENTITY_SHARES * WEBHOOK_NOTICES_PER_USER_MAX), fairness: Each,
            action: "Is dropped", file: "src/backend/webhook/mod.rs",
        }
        NOTICES: NamespaceKey {
            name: "notices", metric: ByCaller("`roomcast_webhooks_total`"),
            counts: "Undelivered `disconnect` webhooks",
            capacity: Fixed(with_headroom(WEBHOOK_NOTICES_MAX, 0)),
            fairness: FairUpTo(WEBHOOK_NOTICES_MAX),
            action: "Is dropped", file: "src/backend/webhook/mod.rs",
        }
    }

    MEMORY_POOLS {
        CONNECTIONS: str {
            name: "connections", metric: Overloads,
            counts: "Client connections and sockets",
            capacity: MemoryParts(8), fairness: Fair,
            action: "The handshake gets 503, or 429 if its address holds too much",
            file: "src/client_port/shared.rs",
        }
        THIN_GATEWAY_CONNECTIONS: str {
            name: "connections", metric: Overloads,
            counts: "Client connections, sockets, sessions and fences on a gateway",
            capacity: MemoryParts(20), fairness: Fair,
            action: "The same. Above seven eighths, a session with more than about eight rooms \
                gets `overloaded` for further ones. If the server overfills the pool with joins, \
                such sessions' connections are closed, and the gateway forgets their rooms.",
            file: "cluster/src/replica/copy_memory.rs",
        }
        REQUESTS: str {
            name: "requests", metric: Overloads,
            counts: "Large requests and responses",
            capacity: MemoryParts(2), fairness: Fair,
            action: "A client waits, and an API caller gets `overloaded`",
            file: "src/api/http/admission.rs",
        }
        PAUSED_UPLOADS: str {
            name: "paused_uploads", metric: Overloads,
            counts: "The buffers of clients that wait for `requests`",
            capacity: Derived(|bytes| bytes, "the free memory below seven eighths of the limit"),
            fairness: Fair,
            action: "The connection closes, and the client resumes",
            file: "platform/src/memory/upload.rs",
        }
        BACKEND_EVENTS: str {
            name: "requests", metric: Overloads,
            counts: "Events between backends",
            capacity: Derived(|requests| requests / 2, "half the size of `requests`"),
            fairness: Fair,
            action: "Waits up to 500 ms, then `overloaded`",
            file: "src/backend/backend_events.rs",
        }
        WEBHOOK_RESPONSES: str {
            name: "requests", metric: Overloads,
            counts: "Webhook responses above 16 KiB",
            capacity: Derived(|requests| requests / 2, "half the size of `requests`"),
            fairness: Fair,
            action: "Waits", file: "src/backend/webhook/client.rs",
        }
        ACKNOWLEDGEMENTS: str {
            name: "acknowledgements", metric: Overloads,
            counts: "Acknowledgements above 256 bytes that an emit has collected",
            capacity: Derived(|requests| requests / 2, "half of `requests`"),
            fairness: Fair,
            action: "The socket is listed in `missing` and `omitted`",
            file: "cluster/src/fanout/ack_memory.rs",
        }
        WRITES: str {
            name: "writes", metric: Overloads,
            counts: "Operations that wait for the Raft log",
            capacity: MemoryParts(2), fairness: Fair,
            action: "Uses the next row, or gets `overloaded`",
            file: "cluster/src/propose/submissions.rs",
        }
        SPARE_WRITES: str {
            name: "writes", metric: Overloads,
            counts: "Further operations, except for the publishes of busy namespaces",
            capacity: Derived(|writes| writes / 4, "a quarter of the size of `writes`"),
            fairness: Fair,
            action: "`overloaded`", file: "cluster/src/propose/submissions.rs",
        }
        READS: str {
            name: "reads", metric: Overloads,
            counts: "Events that are read from the Raft log",
            capacity: MemoryParts(1), fairness: Fair,
            action: "A replay waits. A history request waits, and then gets `overloaded`.",
            file: "cluster/src/replica/history.rs",
        }
        DISK_READS: str {
            name: "disk_reads", metric: Waits,
            counts: "Threads that read events from the disk",
            capacity: Derived(disk_read_threads, "one per 768 KiB of `reads`, and at least 4"),
            fairness: Fair,
            action: "Waits", file: "raft/src/group.rs",
        }
        STREAM_PAGES: str {
            name: "reads", metric: Overloads,
            counts: "Pages above 8 KiB that event streams hold for their consumers",
            capacity: Derived(|reads| reads, "the size of `reads`"),
            fairness: Fair,
            action: "The stream waits. A consumer that accepts nothing for three seconds is \
                disconnected, and can resume.",
            file: "src/socketio/rooms/page_memory.rs",
        }
        DELIVERIES: str {
            name: "deliveries", metric: Overloads,
            counts: "Frames for slow clients, responses, and queued volatile and transient events",
            capacity: MemoryParts(3), fairness: Fair,
            action: "A socket catches up from the log. A large volatile event is dropped. A large \
                page of `history` or `members` waits for six seconds, and then gets `overloaded`. \
                Other large responses may double the pool, and then close their connections.",
            file: "engine/src/outbox.rs",
        }
    }
}
