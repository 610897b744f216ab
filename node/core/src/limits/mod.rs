//! Every bound of this crate by name, with its unit, its reason and the policy at the limit. A
//! bound that an operator may change is a `Config` field; what stands here is its default.

use std::time::Duration;

mod backup;
mod batches;
mod insight;
mod members;
mod restarts;
pub use backup::*;
pub use batches::*;
pub use insight::*;
pub use members::*;
pub use restarts::*;

/// Bytes of frames that may wait for one client (1 MiB). At the limit a push is refused and the
/// caller decides: a live socket turns to catching up, a volatile frame is dropped. A single frame
/// larger than this is still taken when nothing else waits, else it could never be delivered.
pub const OUTBOX_BYTES_MAX: usize = 1024 * 1024;
/// Frames that may wait for one client; same policy. Bounds the per-frame overhead of tiny frames.
pub const OUTBOX_FRAMES_MAX: usize = 4096;
/// Bytes for which the kernel is asked to send to one client (Linux takes it twice, its overhead
/// included); at the limit the outbox fills. Left alone it grows to megabytes for each client that
/// does not read, outside every limit of ours. A client 100 ms away still gets 2 MB/s.
pub const SEND_BUFFER_BYTES: u32 = 128 * 1024;
/// Frames handed to one vectored write. Linux takes 1,024; 64 already hides the cost of a write.
pub const WRITE_BATCH_FRAMES_MAX: usize = 64;

/// Bytes read from a connection at once, on the stack: an idle connection keeps no read buffer.
pub const READ_CHUNK_BYTES: usize = 8 * 1024;
/// Bytes reserved for a message on the word of its header alone; more is reserved as bytes arrive,
/// so that headers without bodies cost no memory.
pub const READ_RESERVE_BYTES_MAX: usize = 64 * 1024;
/// Frames of one fragmented message; above, the connection is closed. Empty fragments would
/// otherwise cost work without ever reaching the size limit.
pub const FRAGMENTS_MAX: u32 = 16 * 1024;
/// Largest Engine.IO message by default, in bytes: `maxHttpBufferSize` of the reference.
pub const MAX_PAYLOAD_BYTES: usize = 1_000_000;

/// Time between a PONG and the next PING by default (reference: 25 s).
pub const PING_INTERVAL: Duration = Duration::from_secs(25);
/// Time a client has for its PONG by default (reference: 20 s).
pub const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Lateness of a timer that is not held against the clock of the heartbeat.
pub const TIMER_SLACK: Duration = Duration::from_millis(10);
/// Time a session may live without joining a namespace (reference `connectTimeout`: 45 s).
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(45);
/// Time a closing session may use to write what waits and its close frame; then TCP is cut.
pub const CLOSE_FLUSH_DEADLINE: Duration = Duration::from_secs(1);
/// Time a closed session waits for the client's end of stream: closing a connection with unread
/// bytes makes the kernel send a reset, which can destroy the close frame on its way.
pub const CLOSE_LINGER_DEADLINE: Duration = Duration::from_secs(1);
/// Bytes read and discarded during that wait.
pub const CLOSE_LINGER_BYTES_MAX: usize = 256 * 1024;
/// Time a closing session on polling has to fetch what waits and then its close packet, each with a
/// GET of its own. After that its next GET is answered as unknown, which ends it as well.
pub const POLLING_CLOSE_DEADLINE: Duration = Duration::from_secs(5);
/// Packets of one payload of a polling GET: Python's client takes no more (engineio `payload.py`,
/// `max_decode_packets`). What is left waits for the next GET.
pub const PAYLOAD_PACKETS_MAX: usize = 16;
/// Frames that may wait for a session's task when a volatile event comes, as long as its connection
/// takes what it is given; above, the event is dropped.
pub const VOLATILE_BEHIND_MAX: usize = 64;
/// Answers that a session is unknown, for one session; above, the connection is cut instead.
pub const UNKNOWN_SID_ANSWERS_MAX: u32 = 8;
/// Sessions for which those are counted; the oldest are forgotten.
pub const UNKNOWN_SIDS_MAX: usize = 256;
/// Bytes of a GET's `t` that are remembered; a longer one is not looked at.
pub const STAMP_BYTES_MAX: usize = 64;
/// How long a client's close by POST waits for the GET that the client sent beside it.
pub const POLLING_RACE_DEADLINE: Duration = Duration::from_millis(50);
/// Time from a WebSocket's arrival for a session on polling to the end of its upgrade (reference
/// `upgradeTimeout`: 10 s); after that the WebSocket is closed and the session stays on polling.
pub const PROBE_DEADLINE: Duration = Duration::from_secs(10);
/// Requests that this node has forwarded to others and waits for; above, a request gets 503. A GET
/// waits as long as its session has nothing to say. Below the streams of a peer connection.
pub const FORWARDS_IN_FLIGHT_MAX: usize = 16 * 1024;
/// Time that the body of a POST for another node's session may take to arrive; the owner's
/// heartbeat judges its client only on what has arrived.
pub const FORWARD_RECEIVE_DEADLINE: Duration = Duration::from_secs(20);
/// Time that a forwarded request may take beyond the heartbeat, which answers every GET.
pub const FORWARD_SLACK: Duration = Duration::from_secs(5);
/// Time that a session whose client confirmed an upgrade at another node has to become quiet, so
/// that it can move: operations, handlers, answers. After that its bytes are carried instead.
pub const MOVE_SETTLE_DEADLINE: Duration = Duration::from_secs(2);
/// How often a session that is about to move is looked at.
pub const MOVE_SETTLE_STEP: Duration = Duration::from_millis(1);
/// How often an answer looks whether its node has delivered what comes before it.
pub const ORDER_STEP: Duration = Duration::from_millis(1);
/// How often it is looked what became of a socket that has moved away.
pub const MOVE_WATCH_STEP: Duration = Duration::from_millis(20);
/// Bytes that may wait in the outbox of a session that moves: they travel in one message. With more
/// its bytes are carried instead.
pub const MOVE_OUTBOX_BYTES_MAX: usize = 6 * 1024 * 1024;
/// Sessions that moved to other nodes and whose ids are remembered, so that a late request is
/// refused as after any upgrade; the oldest are forgotten, and then unknown.
pub const MOVED_SIDS_MAX: usize = 4096;
/// Time that the owner of a session may take to say whether a WebSocket at another node may probe.
pub const UPGRADE_BEGIN_DEADLINE: Duration = Duration::from_secs(5);
/// Time from a session's departure to the moment when all its sockets are in place elsewhere; after
/// that it has lost its transport, as far as its old owner knows.
pub const MOVE_DEADLINE: Duration = Duration::from_secs(8);
/// Messages of an upgrade under way between two nodes; above, the sender waits, and with it the
/// client whose bytes are carried.
pub const UPGRADE_QUEUE_MAX: usize = 4;
/// Time that one direction of a carried WebSocket has after the other has ended.
pub const CARRY_END_DEADLINE: Duration = Duration::from_secs(5);
/// Bytes of one message that carries a WebSocket's bytes, and of what waits at either end.
pub const CARRY_CHUNK_BYTES: usize = 16 * 1024;
/// Pause between the answer to a probe and the first release of a waiting GET: time for a
/// confirmation that was sent along with the probe.
pub const PROBE_RELEASE_AFTER: Duration = Duration::from_millis(5);
/// Pause between two releases of a waiting GET during an upgrade, as in the reference.
pub const PROBE_RELEASE_EVERY: Duration = Duration::from_millis(100);

/// Bytes from which the answer to a polling GET is compressed by default (reference
/// `httpCompression.threshold`: 1024).
pub const COMPRESSION_BYTES_MIN: usize = 1024;
/// Bytes compressed at a stretch (a third of a millisecond); then other tasks get their turn.
pub const COMPRESSION_SLICE_BYTES: usize = 64 * 1024;

/// Bytes of one file of the client bundle, which is kept in memory; a node with a larger one does
/// not start.
pub const CLIENT_BUNDLE_FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Engine.IO sessions on one node by default; above, a handshake gets 503 and goes elsewhere.
pub const SESSIONS_MAX: usize = 100_000;
/// HTTP connections that carry no session, by default: probes, pages, handshakes under way. At the
/// limit a connection gets 503 unread. Apart from the sessions, so that a full node still answers
/// its probes.
pub const HTTP_CONNECTIONS_MAX: usize = 8192;
/// Connections over the limit that are being told so; above, they are just dropped.
pub const REFUSALS_IN_FLIGHT_MAX: usize = 64;
/// Time a client has to send a request's head, from its first byte on.
pub const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for what comes before a connection's first request: a PROXY header, a handshake of TLS.
pub const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of a PROXY header behind its first 16; a longer one ends its connection.
pub const PROXY_HEADER_BYTES_MAX: usize = 4096;
/// Time a connection is kept between two requests by default: longer than balancers keep theirs
/// (60 s), or a request of theirs meets the end of its connection.
pub const HTTP_IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// How much of what a client may do in a second may come at once: what these seconds allow. All
/// clients of a building return together when a node has died.
pub const RATE_BURST: Duration = Duration::from_secs(10);
/// The same for what one connection sends: it loses nothing by waiting, and others have to.
pub const INTAKE_BURST: Duration = Duration::from_secs(2);
/// Identities or addresses whose rates are known at once; above, further ones are not counted.
pub const RATED_KEYS_MAX: usize = 128 * 1024;
/// Least time for which nothing is read from a client above its rate: a timer for each message
/// would cost more than the messages.
pub const READ_PAUSE_MIN: Duration = Duration::from_millis(50);
/// How long a client may stay above its rate; then its connection ends, and it comes again.
pub const ABOVE_RATE_MAX: Duration = Duration::from_secs(300);
/// Headers of one request; above, it is answered with 431.
pub const HEADERS_MAX: usize = 64;
/// Bytes of one request's head; above, it is answered with 431.
pub const HEAD_BYTES_MAX: usize = 16 * 1024;
/// Bytes of a handshake's headers that are kept for applications as long as its session lives, 32
/// more for each; above, the less known ones are left out. As much as a request's head may have, so
/// that only one full of small headers gets there.
pub const HANDSHAKE_HEADER_BYTES_MAX: usize = HEAD_BYTES_MAX;
/// Headers that are read, so that their client can be told in a way that a browser's page may read;
/// above, hyper answers 431.
pub const HEADERS_READ_MAX: usize = 256;
/// Bytes of a head that are read; same policy.
pub const HEAD_BYTES_READ_MAX: usize = 64 * 1024;
/// Time between the 101 and the upgraded connection; it only passes when the client is gone.
pub const UPGRADE_DEADLINE: Duration = Duration::from_secs(10);
/// Seconds that a refused client is asked to wait when the node is full or draining.
pub const RETRY_AFTER_S: u32 = 1;
/// First and last pause of the accept loop when the system is out of file descriptors or memory.
pub const ACCEPT_BACKOFF: (Duration, Duration) =
    (Duration::from_millis(10), Duration::from_secs(1));
/// Waiting connections the kernel keeps: all clients of a dead node return within a second.
pub const LISTEN_BACKLOG: u32 = 4096;
/// Step of a paced drain; each step closes its share of the sessions.
pub const DRAIN_STEP: Duration = Duration::from_millis(50);

const _: () = assert!(
    OUTBOX_BYTES_MAX > MAX_PAYLOAD_BYTES,
    "one largest message must fit"
);
const _: () = assert!(
    SOCKET_EVENTS_HELD_BYTES_MAX <= OUTBOX_BYTES_MAX / 2
        && SOCKET_EVENTS_HELD_MAX <= OUTBOX_FRAMES_MAX / 2,
    "events held for a socket must fit an outbox that is half full"
);
const _: () = assert!(READ_CHUNK_BYTES >= 14, "a frame header must fit a chunk");

// --- Between sockets and the log
// -------------------------------------------------------------------

/// Entries whose effects the fan-out has not taken yet; above, apply waits.
pub const EFFECTS_MAX: usize = 1024;
/// Events outside the log waiting for a group's fan-out; above, they are dropped and counted.
pub const FANOUT_ASKS_MAX: usize = 1024;
/// Events outside the log and answers waiting for one peer; above, they are dropped.
pub const RELAY_QUEUE_MAX: usize = 1024;
/// Bytes of an operation from which a gateway that has no socket for its event gets it without the
/// payload. Smaller ones are sent as they are: to look into them would cost more.
pub const OMITTED_BYTES_MIN: usize = 256;
/// Largest message between nodes: an entry and its envelope.
pub const PEER_MESSAGE_BYTES_MAX: usize = 9 * 1024 * 1024;
/// How long a read waits until this node has applied what its caller has seen elsewhere; then it is
/// refused as `unavailable`. A node that lags by more is of no use to the caller.
pub const READ_WAIT_DEADLINE: Duration = Duration::from_secs(2);
/// Positions of one page of a replay.
pub const REPLAY_PAGE_EVENTS: usize = 256;
/// Entries of the log that one replay holds at once. Each may be a whole batch, however little of
/// it the socket is owed, and all clients of a dead node replay at the same time.
pub const REPLAY_READ_ENTRIES: usize = 8;
/// Answers held for a socket that is catching up or has operations under way, and questions to its
/// client; above, its transport is closed and it resumes.
pub const SOCKET_ANSWERS_HELD_MAX: usize = 4096;
/// Bytes of those; same policy. One that is larger is held when nothing else is.
pub const SOCKET_ANSWERS_HELD_BYTES_MAX: usize = 1024 * 1024;
/// Events of the log held for a socket whose replay is about to end, so that its end stands still;
/// above, they are dropped and the log brings them too. A second of a fast log is enough for the
/// last pages of any replay.
pub const SOCKET_EVENTS_HELD_MAX: usize = 1024;
/// Bytes of those events; same policy. One that is larger is held when nothing else is.
pub const SOCKET_EVENTS_HELD_BYTES_MAX: usize = 512 * 1024;
/// Transient events held for a socket that catches up; above, they are dropped and counted.
pub const SOCKET_TRANSIENTS_HELD_MAX: usize = 64;
/// Bytes of those events; same policy. One that is larger by itself is never held.
pub const SOCKET_TRANSIENTS_HELD_BYTES_MAX: usize = 64 * 1024;
/// Events that one client has not answered yet; above, the oldest counts as unanswered.
pub const SOCKET_REQUESTS_MAX: usize = 1024;
/// Questions of a group that are kept for sockets which move here while they are asked; above, the
/// oldest is forgotten, and such a socket counts as unanswered.
pub const QUESTIONS_KEPT_MAX: usize = 4096;
/// Bytes of those events; same policy. One that is larger by itself is kept alone.
pub const QUESTIONS_KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Ping intervals after which a client that keeps up has surely answered for an event: one until
/// the PING behind it, one until the next when more was written meanwhile, one for the PONG. What
/// lags more is listed by itself when the log is told what all clients of a node have.
pub const ACKNOWLEDGE_BEHIND_PERIODS: usize = 3;
/// Bytes of a node's commands after which the state of each group is written as a snapshot, however
/// few they are: half of what the groups retain, but no less than this. Bounds the log that no
/// retained event needs.
pub const SNAPSHOT_EVERY_BYTES_MIN: u64 = 32 * 1024 * 1024;
/// The most of them, per group.
pub const SNAPSHOT_EVERY_BYTES: u64 = 256 * 1024 * 1024;
/// The same on a disk that is nearly full, so that a small one comes free of what only Raft keeps.
pub const SNAPSHOT_LOW_SPACE_BYTES: u64 = 4 * 1024 * 1024;
/// Slowest rate at which a node may be told to send snapshots and history, in bytes per second:
/// below, the largest entry would take longer than its receiver waits.
pub const TRANSFER_BYTES_PER_SECOND_MIN: u64 = 1024 * 1024;
/// Entries that are looked for at other nodes in one step of a backfill.
pub const BACKFILL_STEP_ENTRIES: usize = 64 * 1024;
/// Bytes of log entries kept in memory, over all groups.
pub const LOG_CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes of one file of the log, preallocated; space comes back by files. A larger entry gets a
/// file of its own.
pub const LOG_SEGMENT_BYTES: u32 = 32 * 1024 * 1024;
/// Bytes of the log that may wait for this node's disk. Above, or when one write takes longer than
/// [`LOG_WRITE_MAX`], the node takes no more entries, hands leadership over and is not ready.
pub const LOG_WAITING_BYTES_MAX: usize = 128 * 1024 * 1024;
/// See [`LOG_WAITING_BYTES_MAX`]. A busy disk may take seconds.
pub const LOG_WRITE_MAX: Duration = Duration::from_secs(10);
/// Open files that clients may not have: the log, snapshots, other nodes and operators need them.
/// Of a process that may open few, half of them.
pub const OPEN_FILES_KEPT: u64 = 256;

// --- Socket.IO and its handlers
// --------------------------------------------------------------------

/// Bytes around an event within a client's message: packet type, namespace, target, ack id, quotes.
pub const MESSAGE_FRAMING_BYTES: usize = 64 * 1024;
/// Namespaces of one connection: an application may have one for each document that is open. One
/// more is refused by a CONNECT_ERROR. As many connects may be under way; above, reading stops.
pub const NAMESPACES_PER_SESSION_MAX: usize = 1024;
/// Bytes of a namespace's name; a longer one is refused as unknown.
pub const NAMESPACE_NAME_BYTES_MAX: usize = 256;
/// Rooms that the claims of one token may stand for by the permission file; more refuse the token.
pub const GRANTED_ROOMS_MAX: usize = 10_000;
/// Bytes of a client's `auth` that are kept for its handlers as long as its connection to a
/// namespace lives; a longer one is seen by those who decide about the connect, and then dropped.
pub const AUTH_BYTES_KEPT_MAX: usize = 16 * 1024;
/// Namespaces or URLs of which the log says once a minute what happens to their clients; the others
/// share a line.
pub const SELDOM_SUBJECTS_MAX: usize = 64;
/// Bytes of a file of configuration, tokens or secrets; a larger one is refused, and is none.
pub const CONFIG_FILE_BYTES_MAX: u64 = 1024 * 1024;
/// Overrides of retention by namespace: more are refused where they are configured, and not taken
/// over from what is proposed. Part of the replicated format.
pub const RETENTION_OVERRIDES_MAX: usize = 64;
/// Events waiting for a socket's handler; above, reading from the client stops.
pub const SOCKET_EVENTS_QUEUED_MAX: usize = 256;
/// Bytes of those events; same policy. Their number alone would allow a quarter of a gigabyte for
/// one client.
pub const SOCKET_EVENT_BYTES_QUEUED_MAX: usize = 4 * 1024 * 1024;
/// Bytes of an identity that a client claims in development mode.
pub const IDENTITY_BYTES_MAX: usize = 256;
/// How long a revocation of tokens is remembered unless somebody says otherwise: longer than tokens
/// usually live.
pub const REVOCATION_KEPT: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// The longest time for that.
pub const REVOCATION_KEPT_MAX: Duration = Duration::from_secs(366 * 24 * 60 * 60);
/// Bytes of a durable subscriber's name; a connect with a longer one is refused. Part of the format
/// of the replicated state.
pub const SUBSCRIBER_NAME_BYTES_MAX: usize = 256;
/// Bytes of the JSON that member lists show of a socket.
pub const MEMBER_DATA_BYTES_MAX: usize = 4096;
/// Members of one page.
pub const MEMBERS_PAGE_MAX: usize = 1000;
/// Bytes of one answer that is a page, beyond its first item. A page that did not fit the outbox
/// beside what waits there would close the transport of a client that keeps up.
pub const PAGE_BYTES_MAX: usize = 256 * 1024;
/// Events of one page of history.
pub const HISTORY_PAGE_MAX: usize = 500;
/// Events read from the log at once for a page of history.
pub const HISTORY_READ_EVENTS: usize = 32;
/// Expired sessions that wait for this node's expiry handler; above, one is dropped and counted. As
/// many as the sessions of a full node.
pub const EXPIRIES_QUEUED_MAX: usize = 100_000;
/// Expiry handlers at work on this node; above, the next one waits.
pub const EXPIRIES_RUNNING_MAX: usize = 64;
/// Followers of namespaces on this node; above, one more is refused as `overloaded`.
pub const FOLLOWERS_MAX: usize = 256;
/// Rooms that one follower may name; with more it is `invalid`.
pub const FOLLOW_ROOMS_MAX: usize = 100;
/// Events, and records of what became of sockets, that a follower holds at once.
pub const FOLLOW_PAGE_MAX: usize = 256;
/// Rooms whose membership this node follows for clients; above, `presence` is `overloaded`. Each is
/// looked at once in an interval.
pub const PRESENCE_ROOMS_MAX: usize = 1024;
/// Rooms whose membership one socket may be told; above, `presence` is `overloaded`.
pub const PRESENCE_ROOMS_PER_SOCKET_MAX: usize = 32;
/// Requests that wait for a room's next diff; above, `presence` is `overloaded`.
pub const PRESENCE_REQUESTS_MAX: usize = 4096;
/// How long changes of a room are gathered before its members are told.
pub const PRESENCE_INTERVAL: Duration = Duration::from_millis(100);
/// Members that one diff names; with more, it says that the list must be read anew.
pub const PRESENCE_DIFF_MAX: usize = 500;
/// How long a client that may follow the rooms that it is in waits for joins that are under way.
pub const PRESENCE_JOIN_DEADLINE: Duration = Duration::from_secs(2);
/// How often a follower is told at least how far it has come, also when nothing concerns it.
pub const FOLLOW_MARK_EVERY: Duration = Duration::from_secs(3);
/// Handlers at work on this node for events of the application on other nodes; above, such an event
/// is dropped, and its answer missed.
pub const SERVER_EVENTS_RUNNING_MAX: usize = 1024;
/// Bytes of an event of the application for the application on other nodes; larger is `TooLarge`.
pub const SERVER_EVENT_BYTES_MAX: usize = 1024 * 1024;
/// How long a server's question waits for the answers of clients by default; who is silent then is
/// named.
pub const ANSWER_DEADLINE: Duration = Duration::from_secs(10);
/// How long an application may think about a handshake; then its client is told to come again.
pub const ALLOW_DEADLINE: Duration = Duration::from_secs(10);
/// How long a backend that is busy or gone is tried to be told of a socket's end; nobody waits.
pub const BACKEND_END_DEADLINE: Duration = Duration::from_secs(300);
/// Webhooks under way on this node; above, the next waits, and its socket with it.
pub const WEBHOOKS_RUNNING_MAX: usize = 256;
/// The longest pause that an application may ask for by `Retry-After`; a longer one counts as this.
/// A message whose time is over by then is given up at once.
pub const WEBHOOK_RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
/// Bytes of an application's answer to a webhook; a larger one counts as a failed attempt.
pub const WEBHOOK_ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// Time a connection to an application is kept without a request.
pub const WEBHOOK_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a disconnect is tried to be delivered; nobody waits for it.
pub const WEBHOOK_NOTICE_DEADLINE: Duration = Duration::from_secs(300);
/// Disconnects that wait for their delivery; above, one is dropped, and counted.
pub const WEBHOOK_NOTICES_MAX: usize = 10_000;
/// Longest time for which a program may let a server's question wait: below the time that an answer
/// of the API port has.
pub const ANSWER_WAIT_MAX: Duration = Duration::from_secs(50);
/// Rooms and excepts that an operation of a program may name; above, it is refused. What apply
/// takes, so that the refusal says which list.
pub const TARGET_NAMES_MAX: usize = 1000;
/// Publishes of one batch of a program; above, the batch is refused.
pub const PUBLISH_BATCH_MAX: usize = 1000;
/// Bytes of an idempotency key that a program gives; above, its publish is refused. What apply
/// takes, so that the refusal says why.
pub const KEY_BYTES_MAX: usize = 256;
/// Bytes of one request of a program, as HTTP's JSON or as a gRPC message; above, `too_large`. The
/// largest event that can be configured fits with its attachments in base64 and its names.
pub const API_REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Requests of programs at work on this node, streams apart; above, `overloaded`. Each may hold a
/// largest request and wait for the log.
pub const API_REQUESTS_MAX: usize = 1024;
/// Sockets or rooms of one page for a program.
pub const SOCKETS_PAGE_MAX: usize = 1000;
/// Bytes of a `publish` beside its event: its name, target, key.
pub const PACKET_OVERHEAD_BYTES_MAX: usize = 16 * 1024;

/// What two limits were called in the first release.
#[doc(hidden)]
pub use self::{
    SOCKET_EVENTS_HELD_BYTES_MAX as SOCKET_JOINING_BYTES_MAX,
    SOCKET_EVENTS_HELD_MAX as SOCKET_JOINING_EVENTS_MAX,
};

const _: () = assert!(
    2 * PAGE_BYTES_MAX <= OUTBOX_BYTES_MAX,
    "a page must fit an outbox that is half full"
);

// --- Programs outside, on the API port
// -------------------------------------------------------------

/// How often a connection over HTTP/2 is asked whether its other end is there.
pub const API_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long it may take to say so; then the connection and its streams are ended.
pub const API_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Calls and streams that one connection may have open: as many as the node carries out, whoever
/// asks. Above, they wait in the client, which cannot see why.
pub const API_STREAMS_MAX: u32 = (API_REQUESTS_MAX + FOLLOWERS_MAX + BACKENDS_MAX) as u32;
/// Calls that a client has given up before this node came to look at them: whatever expires at once
/// on a busy machine, several times over. Above, its connection is ended.
pub const API_RESETS_MAX: usize = 16 * 1024;
/// Bytes of one stream that are taken in before they are read; then the client waits. A backend is
/// not read while it has too many operations under way.
pub const API_STREAM_WINDOW_BYTES: u32 = 256 * 1024;
/// The same of one connection. Much more than a stream's, because the HTTP/2 library ends a
/// connection when the small frames that wait to be read would take half of it with 256 bytes each.
pub const API_CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
/// The least that a message of a backend takes in a frame: its five bytes of gRPC, and a call that
/// is done.
const BACKEND_FRAME_BYTES_MIN: u32 = 9;
/// Largest message of a backend, and to one; a larger one ends its stream. Fits a peer's message.
pub const BACKEND_MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Backends whose streams end at one node; one more is refused.
pub const BACKENDS_MAX: usize = 64;
/// Bytes of a backend's name, and of the name of an event that it asks for; longer is refused.
pub const BACKEND_NAME_BYTES_MAX: usize = 256;
/// Namespaces and patterns of one backend; more are refused.
pub const BACKEND_REGISTRATIONS_MAX: usize = 64;
/// Names of events of one of them; more are refused.
pub const BACKEND_EVENTS_MAX: usize = 256;
/// Namespaces and patterns that were served once and are remembered, so that their clients wait for
/// a backend instead of being told that there is no such namespace; the oldest are forgotten.
pub const BACKEND_PATTERNS_REMEMBERED_MAX: usize = 4096;
/// How long after a node's start in production a namespace that it does not know may still get its
/// backend; then its clients are told that there is no such namespace. `backend-wait` if longer.
pub const BACKEND_START_GRACE: Duration = Duration::from_secs(30);
/// Calls of one backend that may be open at once by default: enough to keep a program busy that
/// answers within milliseconds. Above, a call waits for its place.
pub const BACKEND_WINDOW: u32 = 256;
/// The same, whatever a backend asks for.
pub const BACKEND_WINDOW_MAX: u32 = 4096;
/// How long a call waits for its place; then it is `overloaded`. Holds back its own socket only.
pub const BACKEND_WINDOW_DEADLINE: Duration = Duration::from_secs(5);
/// Messages that wait for a backend's stream, or for the way to one at another node; above, the
/// sender waits.
pub const BACKEND_QUEUE_MAX: usize = 64;
/// Events of one socket whose handlers have returned without an answer, which may still come;
/// above, the oldest counts as unanswered.
pub const LATE_ANSWERS_MAX: usize = 256;
/// Messages of a backend that wait within one call; above, its stream is not read on.
pub const BACKEND_CALL_QUEUE_MAX: usize = 16;
/// Operations of one backend at one node that are under way; above, its stream is not read on, so
/// that a burst waits in its program instead of being refused. A backend that does not read its own
/// outcomes holds up itself. Questions to clients are counted apart: one more is `overloaded`.
pub const BACKEND_OPERATIONS_MAX: usize = 1024;
/// How long a backend has for its Hello; then its stream ends.
pub const BACKEND_HELLO_DEADLINE: Duration = Duration::from_secs(10);
/// How long a Welcome waits for the other nodes to know of the backend. One that is away learns it
/// when it is back.
pub const BACKEND_ANNOUNCE_DEADLINE: Duration = Duration::from_secs(2);
/// How long another node may take to open the way to a backend; then it is tried again, or another
/// backend is asked.
pub const BACKEND_REACH_DEADLINE: Duration = Duration::from_secs(3);
/// Pause before a call that found its backend gone looks for another one.
pub const BACKEND_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Pause before another node's list of backends is followed again.
pub const BACKEND_FOLLOW_PAUSE: Duration = Duration::from_millis(200);
/// How often a node looks for members whose backends it does not follow yet.
pub const BACKEND_MEMBERS_EVERY: Duration = Duration::from_secs(1);
/// How long a draining node waits for the open calls of its backends; then their streams end.
pub const BACKEND_DRAIN_DEADLINE: Duration = Duration::from_secs(5);
/// Sockets that are bound anew at the same time after a backend has gone.
pub const BACKEND_REBINDS_MAX: usize = 64;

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
