//! The server's main limits, each with its unit, its reason and what happens when it is reached.
//!
//! A limit that an operator can change is a `Config` field, and the constant here is its default.
//! "Node.js" refers to the Node.js Socket.IO server.

use std::time::Duration;

mod admission;
mod api_tokens;
mod backup;
mod batches;
mod buffers;
mod damage;
mod gateways;
mod insight;
mod members;
mod memory;
mod namespaces;
mod parsing;
mod restarts;
mod users;
pub use admission::*;
pub use api_tokens::*;
pub use backup::*;
pub use batches::*;
pub use buffers::*;
pub use damage::*;
pub use gateways::*;
pub use insight::*;
pub use members::*;
pub use memory::*;
pub use namespaces::*;
pub use parsing::*;
pub use restarts::*;
pub use users::*;

/// Bytes of frames queued for one client (1 MiB). At the limit a push fails and the caller decides:
/// a live socket starts catching up, and a volatile frame is dropped. An empty outbox accepts a
/// larger frame, which could otherwise never be delivered.
pub const OUTBOX_BYTES_MAX: usize = 1024 * 1024;
/// Frames queued for one client, with the same policy. Bounds the overhead of tiny frames.
pub const OUTBOX_FRAMES_MAX: usize = 4096;
/// The kernel send buffer requested per client (Linux doubles it to cover its overhead). When it is
/// full, the outbox fills. By default it would grow to megabytes for each client that does not
/// read, outside our limits. A client with a 100 ms round trip still gets 2 MB/s.
pub const SEND_BUFFER_BYTES: u32 = 128 * 1024;
/// Frames per vectored write. Linux accepts 1,024, but 64 already amortizes the cost of a write.
pub const WRITE_BATCH_FRAMES_MAX: usize = 64;

/// Bytes per read from a connection. The buffer is on the stack, so an idle connection has none.
pub const READ_CHUNK_BYTES: usize = 8 * 1024;
/// Frames per fragmented message; above this, the connection is closed. Empty fragments would
/// otherwise cost CPU time without ever reaching the size limit.
pub const FRAGMENTS_MAX: u32 = 16 * 1024;
/// The default size limit of an Engine.IO message, in bytes (Node.js: `maxHttpBufferSize`).
pub const MAX_PAYLOAD_BYTES: usize = 1_000_000;

/// The default time between a PONG and the next PING (Node.js: 25 s).
pub const PING_INTERVAL: Duration = Duration::from_secs(25);
/// The default time in which a client must send its PONG (Node.js: 20 s).
pub const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// How late a heartbeat timer may fire without shifting the heartbeat's schedule.
pub const TIMER_SLACK: Duration = Duration::from_millis(10);
/// How long a connection may stay open without joining a namespace (Node.js `connectTimeout`: 45
/// s).
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(45);
/// How long a closing connection may take to write its queued frames and its close frame. After
/// that, TCP is closed.
pub const CLOSE_FLUSH_DEADLINE: Duration = Duration::from_secs(1);
/// How long a closed connection waits for the client's end of stream. Closing with unread bytes
/// makes the kernel send a reset, which can destroy the close frame in transit.
pub const CLOSE_LINGER_DEADLINE: Duration = Duration::from_secs(1);
/// Bytes read and discarded during [`CLOSE_LINGER_DEADLINE`].
pub const CLOSE_LINGER_BYTES_MAX: usize = 256 * 1024;
/// How long a closing polling client has to fetch its queued packets and then the close packet,
/// with one GET each. A later GET gets "unknown session", which also ends the connection.
pub const POLLING_CLOSE_DEADLINE: Duration = Duration::from_secs(5);
/// Packets per response to a polling GET; the rest waits for the next GET. The Python client
/// accepts no more (engineio `payload.py`, `max_decode_packets`).
pub const PAYLOAD_PACKETS_MAX: usize = 16;
/// The same limit for clients that accept any number. It bounds the time for which a browser
/// dispatches one response, and the time for which a PING waits behind it.
pub const PAYLOAD_PACKETS_LARGE_MAX: usize = 1024;
/// Frames that may be queued on a writable connection when a volatile event arrives. Above this,
/// the event is dropped.
pub const VOLATILE_BEHIND_MAX: usize = 64;
/// "Unknown session" responses per `sid`. Above this, the TCP connection is closed instead.
pub const UNKNOWN_SID_ANSWERS_MAX: u32 = 8;
/// Session ids tracked for [`UNKNOWN_SID_ANSWERS_MAX`]. The oldest are evicted.
pub const UNKNOWN_SIDS_MAX: usize = 256;
/// Bytes of a poll's `t` parameter or request ID that are remembered. A longer value is ignored.
pub const STAMP_BYTES_MAX: usize = 64;
/// How long a close packet sent by POST waits for the client's concurrent GET.
pub const POLLING_RACE_DEADLINE: Duration = Duration::from_millis(50);
/// How long an upgrade from polling may take after the WebSocket opens (Node.js `upgradeTimeout`:
/// 10 s). After that, the WebSocket is closed and the connection stays on polling.
pub const PROBE_DEADLINE: Duration = Duration::from_secs(10);
/// Pending requests that this node has forwarded to other nodes; above this, a request gets 503. A
/// GET stays pending until there is data for it. It is below the stream limit of a peer connection.
pub const FORWARDS_IN_FLIGHT_MAX: usize = 16 * 1024;
/// How long the body of a POST for another node's connection may take to arrive. The owner's
/// heartbeat sees only the requests that have arrived.
pub const FORWARD_RECEIVE_DEADLINE: Duration = Duration::from_secs(20);
/// How much longer than the heartbeat a forwarded request may take. The heartbeat completes every
/// GET.
pub const FORWARD_SLACK: Duration = Duration::from_secs(5);
/// How long a connection that upgraded at another node has to finish its operations, handlers and
/// acknowledgements so that it can move there. After that, its bytes are proxied instead.
pub const MOVE_SETTLE_DEADLINE: Duration = Duration::from_secs(2);
/// How often a connection that is about to move is checked.
pub const MOVE_SETTLE_STEP: Duration = Duration::from_millis(1);
/// How often a node checks the state of a socket that has moved to another node.
pub const MOVE_WATCH_STEP: Duration = Duration::from_millis(20);
/// Bytes that may be queued for a connection that moves, because they travel in one message. With
/// more, its bytes are proxied instead.
pub const MOVE_OUTBOX_BYTES_MAX: usize = 6 * 1024 * 1024;
/// Ids of connections that moved to other nodes, remembered so that a late request is rejected as
/// after any upgrade. The oldest are evicted and then count as unknown.
pub const MOVED_SIDS_MAX: usize = 4096;
/// How long a connection's owner may take to decide whether a WebSocket at another node may probe.
pub const UPGRADE_BEGIN_DEADLINE: Duration = Duration::from_secs(5);
/// How long a moving connection has to attach all its sockets at the new node. After that, the old
/// owner treats its transport as lost.
pub const MOVE_DEADLINE: Duration = Duration::from_secs(8);
/// Upgrade messages in flight between two nodes. Above this, the sender waits, and so does the
/// proxied client.
pub const UPGRADE_QUEUE_MAX: usize = 4;
/// How long one direction of a proxied WebSocket may stay open after the other has ended.
pub const CARRY_END_DEADLINE: Duration = Duration::from_secs(5);
/// How long a write to the client of a proxied WebSocket may be blocked. It exceeds the default
/// ping interval plus the ping timeout.
pub const TUNNEL_WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes per message of a proxied WebSocket, and the buffer size at each end.
pub const CARRY_CHUNK_BYTES: usize = 16 * 1024;
/// The pause between responding to a probe and first releasing a pending GET. It leaves time for a
/// confirmation that was sent together with the probe.
pub const PROBE_RELEASE_AFTER: Duration = Duration::from_millis(5);
/// The pause between two releases of a pending GET during an upgrade, as in Node.js.
pub const PROBE_RELEASE_EVERY: Duration = Duration::from_millis(100);

/// The default size from which a polling response is compressed (Node.js
/// `httpCompression.threshold`: 1024).
pub const COMPRESSION_BYTES_MIN: usize = 1024;
/// Bytes compressed before yielding to other tasks (about a third of a millisecond).
pub const COMPRESSION_SLICE_BYTES: usize = 64 * 1024;

/// Bytes per file of the client bundle, which is kept in memory. A larger file prevents the node
/// from starting.
pub const CLIENT_BUNDLE_FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The default number of HTTP connections without an Engine.IO session: probes, pages and pending
/// handshakes. At the limit, a connection gets 503 without being read. They are counted separately,
/// so that a full node still responds to its probes.
pub const HTTP_CONNECTIONS_MAX: usize = 8192;
/// Connections over the limit that are being sent a 503. Above this, they are closed without one.
pub const REFUSALS_IN_FLIGHT_MAX: usize = 64;
/// How long a client has to send a request's head, from its first byte.
pub const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client has for the PROXY header and the TLS handshake.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of a PROXY header after its first 16. A longer header closes the connection.
pub const PROXY_HEADER_BYTES_MAX: usize = 4096;
/// The default idle time between two requests on a connection. It exceeds that of load balancers
/// (60 s), so that their requests do not race with the close.
pub const HTTP_IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// The burst allowed by a per-second rate limit, as a duration at that rate. All clients behind one
/// address reconnect together when a node fails.
pub const RATE_BURST: Duration = Duration::from_secs(10);
/// The burst allowed for the data that one connection sends. It is short, because pausing the
/// sender loses nothing, while a burst delays other clients.
pub const INTAKE_BURST: Duration = Duration::from_secs(2);
/// Identities or addresses whose rates are tracked at once. Further ones are not rate-limited.
pub const RATED_KEYS_MAX: usize = 128 * 1024;
/// The shortest pause in reading from a client that exceeds its rate. A timer per message would
/// cost more than the messages.
pub const READ_PAUSE_MIN: Duration = Duration::from_millis(50);
/// Headers per request; above this, the response is 431.
pub const HEADERS_MAX: usize = 64;
/// Bytes of a request's head; above this, the response is 431.
pub const HEAD_BYTES_MAX: usize = 16 * 1024;
/// Bytes of handshake headers that are kept for the application during the connection's life,
/// counting 32 extra per header. Above this, the less common headers are omitted. It equals the
/// limit on a request's head, so only a head full of small headers reaches it.
pub const HANDSHAKE_HEADER_BYTES_MAX: usize = HEAD_BYTES_MAX;
/// Headers that are parsed, so that the 431 can be sent in a form that a browser page may read.
/// Above this, hyper sends its own 431.
pub const HEADERS_READ_MAX: usize = 256;
/// Bytes of a request's head that are parsed, with the same policy as [`HEADERS_READ_MAX`].
pub const HEAD_BYTES_READ_MAX: usize = 64 * 1024;
/// How long the upgrade may take after the 101 response. It expires only if the client is gone.
pub const UPGRADE_DEADLINE: Duration = Duration::from_secs(10);
/// The `Retry-After` value, in seconds, when the node is overloaded, full or draining.
pub const RETRY_AFTER_S: u32 = 1;
/// The first and the longest pause of the accept loop when the system is out of file descriptors or
/// memory.
pub const ACCEPT_BACKOFF: (Duration, Duration) =
    (Duration::from_millis(10), Duration::from_secs(1));
/// The kernel's accept backlog. All clients of a failed node reconnect within a second.
pub const LISTEN_BACKLOG: u32 = 4096;
/// The interval of a paced drain. Each step closes its share of the connections.
pub const DRAIN_STEP: Duration = Duration::from_millis(50);

const _: () = assert!(
    OUTBOX_BYTES_MAX > MAX_PAYLOAD_BYTES,
    "the largest message must fit in an outbox"
);
const _: () = assert!(
    SOCKET_EVENTS_HELD_BYTES_MAX <= OUTBOX_BYTES_MAX / 2
        && SOCKET_EVENTS_HELD_MAX <= OUTBOX_FRAMES_MAX / 2,
    "events held for a socket must fit an outbox that is half full"
);
const _: () = assert!(
    READ_CHUNK_BYTES >= 14,
    "a frame header must fit in a read chunk"
);

// --- Between sockets and the log ---

/// Entries whose effects are queued for the fan-out. Above this, apply waits.
pub const EFFECTS_MAX: usize = 1024;
/// Unlogged events queued for a group's fan-out. Above this, a namespace has only its part of an
/// equally large reserve, and further events are dropped and counted.
pub const FANOUT_ASKS_MAX: usize = 1024;
/// Unlogged events and acknowledgements queued for one peer, with the same policy.
pub const RELAY_QUEUE_MAX: usize = 1024;
/// The largest message between nodes: an entry and its envelope.
pub const PEER_MESSAGE_BYTES_MAX: usize = 9 * 1024 * 1024;
/// How long a read waits for this node to apply the position that the caller has seen elsewhere.
/// After that it fails with `unavailable`: a node that lags more is of no use to the caller. A
/// request waits equally long for the pool `reads`, and then fails with `overloaded`.
pub const READ_WAIT_DEADLINE: Duration = Duration::from_secs(2);
/// Events per page of a replay.
pub const REPLAY_PAGE_EVENTS: usize = 256;
/// Acknowledgements, and events that request one, held for a socket that is catching up or has
/// operations in flight. Above this, its transport is closed and it resumes.
pub const SOCKET_ANSWERS_HELD_MAX: usize = 4096;
/// Bytes of those packets, with the same policy. A larger packet is held if it is the only one.
pub const SOCKET_ANSWERS_HELD_BYTES_MAX: usize = 1024 * 1024;
/// Live events held for a socket whose replay is about to finish, so that the replay has a fixed
/// end. Above this, they are dropped and replayed from the log instead. One second of a busy log is
/// enough for the last pages of any replay.
pub const SOCKET_EVENTS_HELD_MAX: usize = 1024;
/// Bytes of those events, with the same policy. A larger event is held if it is the only one.
pub const SOCKET_EVENTS_HELD_BYTES_MAX: usize = 512 * 1024;
/// Transient events held for a socket that is catching up. Above this, they are dropped and
/// counted.
pub const SOCKET_TRANSIENTS_HELD_MAX: usize = 64;
/// Bytes of those events, with the same policy. A larger event is never held.
pub const SOCKET_TRANSIENTS_HELD_BYTES_MAX: usize = 64 * 1024;
/// Events that one client has not acknowledged yet. Above this, the oldest counts as
/// unacknowledged.
pub const SOCKET_REQUESTS_MAX: usize = 1024;
/// A group's broadcasts with acknowledgements that are kept for sockets that move to this node
/// meanwhile. Above this, the oldest is evicted, and such a socket counts as not having
/// acknowledged.
pub const QUESTIONS_KEPT_MAX: usize = 4096;
/// Bytes of those broadcasts, with the same policy. A larger one is kept alone.
pub const QUESTIONS_KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Ping intervals after which a client that keeps up has confirmed an event: one until the PING
/// that follows the event, one until the next PING if more was written meanwhile, and one for the
/// PONG. A client that lags more is listed as an exception in the node's `AcknowledgeAll`.
pub const ACKNOWLEDGE_BEHIND_PERIODS: usize = 3;
/// The lower bound on the bytes of commands after which a node snapshots every group, however few
/// entries they are. The threshold is half of the bytes that the groups retain. It bounds the part
/// of the log that no retained event needs.
pub const SNAPSHOT_EVERY_BYTES_MIN: u64 = 32 * 1024 * 1024;
/// The upper bound on that threshold, per group.
pub const SNAPSHOT_EVERY_BYTES: u64 = 256 * 1024 * 1024;
/// That threshold on a nearly full disk, so that a small disk is freed of entries that only Raft
/// needs.
pub const SNAPSHOT_LOW_SPACE_BYTES: u64 = 4 * 1024 * 1024;
/// The lowest configurable rate for sending snapshots and history, in bytes per second. At a lower
/// rate, the receiver would time out during the largest entry.
pub const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 1024 * 1024;
/// Entries requested from other nodes in one step of a backfill.
pub const BACKFILL_STEP_ENTRIES: usize = 64 * 1024;
/// Lost events that one round of a backfill drops. The next round continues.
pub const LOST_EVENTS_PER_ROUND_MAX: usize = 64 * 1024;
/// Lost events of one group and alert that the server log names. Further ones are only counted.
pub const LOST_EVENTS_LOGGED_MAX: usize = 1_000;
/// Rooms with lost events that an alert names per group, and the server log per event.
pub const LOST_ROOMS_LISTED_MAX: usize = 10;
/// The rate at which a member reads its files in the background to find damage.
pub const VERIFY_BYTES_PER_SECOND: u64 = 4 * 1024 * 1024;
/// The pause between two verifications of all files.
pub const VERIFY_PAUSE: Duration = Duration::from_secs(600);
/// Bytes of log entries kept in memory, over all groups.
pub const LOG_CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes per preallocated log segment. Space is reclaimed in whole segments. A larger entry gets a
/// segment of its own.
pub const LOG_SEGMENT_BYTES: u32 = 32 * 1024 * 1024;
/// When one write takes longer than this, the node accepts no more entries, transfers leadership
/// and is not ready. A busy disk may take seconds.
pub const LOG_WRITE_MAX: Duration = Duration::from_secs(10);
/// File descriptors that clients cannot use, reserved for the log, snapshots, peers and operators.
/// At most half of the process's limit is reserved.
pub const OPEN_FILES_KEPT: u64 = 256;

// --- Socket.IO and its handlers ---

/// Bytes of framing around an event in a client's message: packet type, namespace, target, ack id
/// and quotes.
pub const MESSAGE_FRAMING_BYTES: usize = 64 * 1024;
/// Namespaces per connection; an application may use one per open document. A further connect gets
/// a CONNECT_ERROR. As many connects may be in progress; above that, reading pauses.
pub const NAMESPACES_PER_SESSION_MAX: usize = 1024;
/// Bytes of a namespace's name. A longer name is rejected as unknown.
pub const NAMESPACE_NAME_BYTES_MAX: usize = 256;
/// Rooms that the permission file may grant for the claims of one token. With more, the token is
/// rejected.
pub const GRANTED_ROOMS_MAX: usize = 10_000;
/// Bytes of a client's `auth` that are kept for handlers while the socket lives. A larger value is
/// available for the admission decision and then dropped.
pub const AUTH_BYTES_KEPT_MAX: usize = 16 * 1024;
/// Namespaces or URLs that each get their own throttled log line per minute. The rest share one
/// line.
pub const SELDOM_SUBJECTS_MAX: usize = 64;
/// Bytes of a configuration, token or secret file. A larger file is rejected.
pub const CONFIG_FILE_BYTES_MAX: u64 = 1024 * 1024;
/// Retention overrides for namespaces, and again for rooms. A longer list is rejected in the
/// configuration and ignored in a proposal. Part of the replicated format.
pub const RETENTION_OVERRIDES_MAX: usize = 64;
/// Bytes of the room pattern in such an override: the longest room name and `*`. Part of the
/// replicated format.
pub const ROOM_PATTERN_BYTES_MAX: usize = 1_025;
/// Bytes of the cluster's document with its files. It is one log entry, like the largest event, and
/// holds two API tokens for each of 10,000 customers.
pub const DOCUMENT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Events queued for a socket's handler. Above this, reading from the client pauses.
pub const SOCKET_EVENTS_QUEUED_MAX: usize = 256;
/// Bytes of those events, with the same policy. The count alone would allow a quarter of a gigabyte
/// per client.
pub const SOCKET_EVENT_BYTES_QUEUED_MAX: usize = 4 * 1024 * 1024;
/// Bytes of an identity. A token, a handler or a request that names a longer one is rejected.
pub const IDENTITY_BYTES_MAX: usize = 256;
/// The default of `jwt_lifetime_max`, and thus the time for which a token revocation is stored. It
/// exceeds the usual lifetime of a token.
pub const REVOCATION_KEPT: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// The most revocations on one page of the API. A request for more is rejected.
pub const REVOCATIONS_PAGE_MAX: usize = 1_000;
/// The longest time for which a token revocation is stored.
pub const REVOCATION_KEPT_MAX: Duration = Duration::from_secs(366 * 24 * 60 * 60);
/// Bytes of a durable subscriber's name. A connect with a longer name is rejected. Part of the
/// replicated format.
pub const SUBSCRIBER_NAME_BYTES_MAX: usize = 256;
/// Bytes of the JSON data that member lists show for a socket.
pub const MEMBER_DATA_BYTES_MAX: usize = 4096;
/// Bytes of a client's JSON status. A larger one fails with `too_large`. Part of the replicated
/// format.
pub const STATUS_BYTES_MAX: usize = 1024;
/// Nesting depth of a status, which every client must be able to parse. A deeper one is `invalid`.
pub const STATUS_DEPTH_MAX: usize = 8;
/// Members per page.
pub const MEMBERS_PAGE_MAX: usize = 1000;
/// Bytes per page of a response, beyond its first item. A page that did not fit in the outbox along
/// with the queued frames would close the transport of a client that keeps up.
pub const PAGE_BYTES_MAX: usize = 256 * 1024;
/// Events per page of history.
pub const HISTORY_PAGE_MAX: usize = 500;
/// Expired sessions queued for this node's expiry handler. Above this, they are dropped and
/// counted. It equals the sessions of a full node.
pub const EXPIRIES_QUEUED_MAX: usize = 100_000;
/// Expiry handlers running on this node. Above this, the next one waits.
pub const EXPIRIES_RUNNING_MAX: usize = 64;
/// Stream consumers of one namespace on this node. Further ones are rejected as `overloaded`.
pub const FOLLOWERS_MAX: usize = 256;
/// Rooms that one stream consumer may name. With more, the request is `invalid`.
pub const FOLLOW_ROOMS_MAX: usize = 100;
/// Events and lifecycle records that a stream consumer holds at once.
pub const FOLLOW_PAGE_MAX: usize = 256;
/// Rooms of one namespace whose presence this node tracks for clients. Above this, `presence` fails
/// with `overloaded`.
pub const PRESENCE_ROOMS_MAX: usize = 4096;
/// Rooms whose presence one socket may watch. Above this, `presence` fails with `overloaded`.
pub const PRESENCE_ROOMS_PER_SOCKET_MAX: usize = 32;
/// Requests waiting for a room's next diff. Above this, `presence` fails with `overloaded`.
pub const PRESENCE_REQUESTS_MAX: usize = 4096;
/// How long a room's changes are collected before its members are notified.
pub const PRESENCE_INTERVAL: Duration = Duration::from_millis(100);
/// Members per presence diff. With more, or above [`PAGE_BYTES_MAX`], the diff tells the client to
/// reload the list.
pub const PRESENCE_DIFF_MAX: usize = 10_000;
/// How long a `presence` request waits for pending joins if the client may watch only the rooms
/// that it is in.
pub const PRESENCE_JOIN_DEADLINE: Duration = Duration::from_secs(2);
/// The longest interval between progress marks to a stream consumer, even if no item matches.
pub const FOLLOW_MARK_EVERY: Duration = Duration::from_secs(3);
/// Handlers running on this node for server-side events from other nodes. Above this, such an event
/// is dropped and is not acknowledged.
pub const SERVER_EVENTS_RUNNING_MAX: usize = 1024;
/// How long a request for new tokens waits for the other nodes. After this, it fails with
/// `unknown_outcome`.
pub const TOKEN_REQUEST_DEADLINE: Duration = Duration::from_secs(3);
/// Bytes of a server-side event for other nodes. A larger one fails with `TooLarge`.
pub const SERVER_EVENT_BYTES_MAX: usize = 1024 * 1024;
/// The default time that an emit waits for the clients' acknowledgements. Clients that have not
/// acknowledged by then are reported.
pub const ANSWER_DEADLINE: Duration = Duration::from_secs(10);
/// How long the application may take to decide on a handshake. After that, the client is told to
/// retry.
pub const ALLOW_DEADLINE: Duration = Duration::from_secs(10);
/// How long a disconnect notification is retried for a backend that is busy or unreachable. Nothing
/// waits for it.
pub const BACKEND_END_DEADLINE: Duration = Duration::from_secs(300);
/// Webhook requests of one namespace in flight on this node. Above this, the next one waits, and so
/// does its socket.
pub const WEBHOOKS_RUNNING_MAX: usize = 256;
/// The longest pause that an application may request with `Retry-After`; longer values are capped.
/// A message whose deadline would pass during the pause fails immediately.
pub const WEBHOOK_RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
/// Bytes of a webhook response. A larger one counts as a failed attempt.
pub const WEBHOOK_ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// How long an idle connection to a webhook or another external server is kept open.
pub const WEBHOOK_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a disconnect webhook is retried. Nothing waits for it.
pub const WEBHOOK_NOTICE_DEADLINE: Duration = Duration::from_secs(300);
/// Undelivered disconnect webhooks of one namespace. Above this, they are dropped and counted.
pub const WEBHOOK_NOTICES_MAX: usize = 10_000;
/// The longest time that an API client may wait for clients' acknowledgements. It is below the API
/// port's response timeout.
pub const ANSWER_WAIT_MAX: Duration = Duration::from_secs(50);
/// Target and excluded rooms per API operation; above this, the operation is rejected. It repeats
/// the state's limit, so that the error can name the list.
pub const TARGET_NAMES_MAX: usize = 1000;
/// Publishes per API batch. A larger batch is rejected.
pub const PUBLISH_BATCH_MAX: usize = 1000;
/// Bytes of an idempotency key in an API request; above this, the publish is rejected. It repeats
/// the state's limit, so that the error can give the reason.
pub const KEY_BYTES_MAX: usize = 256;
/// Fences in one page of the API. A larger `limit` is `invalid`.
pub const FENCES_PAGE_MAX: usize = 1000;
/// Bytes of an API request, as JSON or as a gRPC message. A larger one fails with `too_large`. The
/// largest configurable event fits, with its names and its attachments in base64.
pub const API_REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Sockets or rooms per page of an API response.
pub const SOCKETS_PAGE_MAX: usize = 1000;
/// Bytes of a `publish` packet in addition to its event: its name, target and key.
pub const PACKET_OVERHEAD_BYTES_MAX: usize = 16 * 1024;

const _: () = assert!(
    2 * PAGE_BYTES_MAX <= OUTBOX_BYTES_MAX,
    "a page must fit an outbox that is half full"
);

// --- API clients and backends ---

/// The interval between HTTP/2 keepalive pings.
pub const API_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a keepalive ping may go unanswered. After that, the connection and its streams are
/// closed.
pub const API_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Concurrent calls and streams per connection. Further calls wait inside the client.
pub const API_STREAMS_MAX: u32 = (1024 + FOLLOWERS_MAX + BACKENDS_MAX) as u32;
/// Calls that a client has cancelled before this node accepted them. Above this, the connection is
/// closed. It is several times the number that can time out together on a busy machine.
pub const API_RESETS_MAX: usize = 16 * 1024;
/// The HTTP/2 flow-control window of one stream. A backend's stream is not read while it has too
/// many operations in flight.
pub const API_STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// The HTTP/2 flow-control window of one connection. It is much larger than a stream's, because the
/// HTTP/2 library closes a connection when its unread small frames, counted as 256 bytes each,
/// would take half of the window.
pub const API_CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
/// Running gRPC health checks, and separately `Watch` streams. They need no token, so they do not
/// take memory from API requests. One address gets half.
pub const HEALTH_CALLS_MAX: usize = 512;
/// Open gRPC reflection streams. A stream that is not read fills its windows in both directions.
/// One address gets half.
pub const REFLECTION_STREAMS_MAX: usize = 16;
/// Bytes of a health or reflection request, which has only the name of a service or a symbol.
pub const OPEN_CALL_MESSAGE_BYTES_MAX: usize = 1024;
/// The smallest frame payload of a backend's message: five bytes of gRPC framing, and a completed
/// call.
const BACKEND_FRAME_BYTES_MIN: u32 = 9;
/// The largest message from or to a backend. A larger one ends the stream. It fits in a message
/// between nodes.
pub const BACKEND_MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Backends connected to one node. Further ones are rejected.
pub const BACKENDS_MAX: usize = 64;
/// Bytes of a backend's name, or of an event name that it registers. A longer name is rejected.
pub const BACKEND_NAME_BYTES_MAX: usize = 256;
/// Namespaces and patterns per backend. More are rejected.
pub const BACKEND_REGISTRATIONS_MAX: usize = 64;
/// Event names per registration. More are rejected.
pub const BACKEND_EVENTS_MAX: usize = 256;
/// Formerly served namespaces and patterns that are remembered, so that their clients wait for a
/// backend instead of being told that the namespace does not exist. The oldest are evicted.
pub const BACKEND_PATTERNS_REMEMBERED_MAX: usize = 4096;
/// The default number of concurrent calls to one backend; further calls wait. It is enough to
/// saturate a backend that responds within milliseconds.
pub const BACKEND_WINDOW: u32 = 256;
/// The most concurrent calls that a backend may ask for.
pub const BACKEND_WINDOW_MAX: u32 = 4096;
/// How long a call waits for a slot in the window before it fails with `overloaded`. It blocks only
/// its own socket.
pub const BACKEND_WINDOW_DEADLINE: Duration = Duration::from_secs(5);
/// Messages queued for a backend's stream, or for the link to a backend at another node. Above
/// this, the sender waits.
pub const BACKEND_QUEUE_MAX: usize = 64;
/// Events per socket whose handler has returned but may still acknowledge them. Above this, the
/// oldest counts as unacknowledged.
pub const LATE_ANSWERS_MAX: usize = 256;
/// Messages from a backend queued within one call. Above this, reading from its stream pauses.
pub const BACKEND_CALL_QUEUE_MAX: usize = 16;
/// Operations in flight per backend and node. Above this, reading from its stream pauses, so that a
/// burst waits in the backend instead of being rejected. A backend that does not read its results
/// blocks only itself. Emits with acknowledgement are counted separately and fail with `overloaded`
/// above the limit.
pub const BACKEND_OPERATIONS_MAX: usize = 1024;
/// How long a backend has to send its Hello before its stream is closed.
pub const BACKEND_HELLO_DEADLINE: Duration = Duration::from_secs(10);
/// How long a Welcome waits for the other nodes to learn of the backend. An unreachable node learns
/// of it when it returns.
pub const BACKEND_ANNOUNCE_DEADLINE: Duration = Duration::from_secs(2);
/// How long another node may take to open a link to a backend. After that, the call is retried or
/// goes to another backend.
pub const BACKEND_REACH_DEADLINE: Duration = Duration::from_secs(3);
/// The pause before a call whose backend has disconnected looks for another one.
pub const BACKEND_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The pause before resubscribing to another node's list of backends.
pub const BACKEND_FOLLOW_PAUSE: Duration = Duration::from_millis(200);
/// How often a node looks for members whose list of backends it has not subscribed to.
pub const BACKEND_MEMBERS_EVERY: Duration = Duration::from_secs(1);
/// How long a draining node waits for its backends' open calls before it closes their streams.
pub const BACKEND_DRAIN_DEADLINE: Duration = Duration::from_secs(5);
/// Sockets that are rebound concurrently after a backend has disconnected.
pub const BACKEND_REBINDS_MAX: usize = 64;
/// Names and patterns that one backend with channels may serve. A longer list is rejected.
pub const BACKEND_NAMESPACES_MAX: usize = 65_536;
/// Bytes of the registrations of all backends on one node, which are announced in one message. A
/// registration that exceeds this is rejected.
pub const BACKEND_LIST_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How long the sockets of a broken stream wait for their process before another one gets them.
pub const BACKEND_RETURN_GRACE: Duration = Duration::from_secs(2);
/// The same if the stream's node is unreachable. The process needs time to notice that.
pub const BACKEND_FAILOVER_GRACE: Duration = Duration::from_secs(6);
/// The longest wait of a backend with channels for the acknowledgements of a broadcast.
pub const BACKEND_ACK_WAIT_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Waiting packets of one client that a call carries in addition to its first one.
pub const CHANNEL_BATCH_PACKETS_MAX: usize = 63;
/// Bytes of these packets.
pub const CHANNEL_BATCH_BYTES_MAX: usize = 64 * 1024;
/// How long changes of channels are collected for one report.
pub const CHANNEL_REPORT_DELAY: Duration = Duration::from_millis(10);
/// How long packets wait for a congested tunnel. They are then dropped, and the backend repeats
/// them.
pub const CHANNEL_ROUTE_DEADLINE: Duration = Duration::from_millis(250);
/// Packets that wait in memory for one slow client. At the limit, its transport is closed.
pub const CHANNEL_PACKETS_HELD_MAX: usize = 256 * 1024;
/// Bytes of these packets, and of a single packet.
pub const CHANNEL_BYTES_HELD_MAX: usize = 64 * 1024 * 1024;
/// Logged events that wait in memory between these packets. Further ones are read from the log.
pub const CHANNEL_EVENTS_HELD_MAX: usize = 8192;
/// Bytes of these events.
pub const CHANNEL_EVENT_BYTES_HELD_MAX: usize = 4 * 1024 * 1024;
/// How long a backend's disconnect waits for the client to read the packets before it.
pub const CHANNEL_FLUSH_DEADLINE: Duration = Duration::from_secs(10);
/// How long a request to reconnect waits for acknowledgements in the client's other namespaces.
pub const RECONNECT_ACKS_DEADLINE: Duration = Duration::from_secs(3);
/// How long a client that was asked to reconnect may stay. Its connection is then drained.
pub const RECONNECT_DEADLINE: Duration = Duration::from_secs(2);

const _: () = assert!(
    API_STREAM_WINDOW_BYTES / BACKEND_FRAME_BYTES_MIN * (256 - BACKEND_FRAME_BYTES_MIN)
        <= API_CONNECTION_WINDOW_BYTES / 2,
    "a stream full of the smallest messages must not end its connection"
);
const _: () = assert!(
    BACKEND_MESSAGE_BYTES_MAX + 64 * 1024 <= PEER_MESSAGE_BYTES_MAX,
    "a backend's message must fit a message between nodes"
);
const _: () = assert!(
    OPERATION_BYTES_MAX < BACKEND_MESSAGE_BYTES_MAX,
    "the largest event must fit a message to a backend"
);
