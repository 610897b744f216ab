//! The numbers of the link between two nodes, each with its reason. The largest message is
//! [`roomcast_core::limits::PEER_MESSAGE_BYTES_MAX`].

use std::time::Duration;

/// How long a connection may take.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The same with TLS. Nodes that start make many handshakes at once; if busy ones gave up sooner,
/// they would do that work again and again.
pub(super) const SECURED_TIMEOUT: Duration = Duration::from_secs(4);
/// HTTP/2 pings of whoever has connected, after so long without a word: without them one partition
/// kills a connection for good. Longer than the pause between two heartbeats or renewals, which
/// prove the same.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The same at the other end, which has only to get rid of what nobody uses any more.
pub(super) const KEEPALIVE_SERVER_INTERVAL: Duration = Duration::from_secs(3);
/// A ping unanswered for this long ends the connection.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// A question to one peer: identify, read entries.
pub(crate) const QUESTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Bytes in flight on one stream, and on one connection.
pub(super) const STREAM_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// Calls at once on one connection: some per group and class, one per forwarded request.
pub(super) const STREAM_COUNT_MAX: u32 =
    1024 + roomcast_core::limits::FORWARDS_IN_FLIGHT_MAX as u32;
/// See [`STREAM_WINDOW_BYTES`].
pub(super) const CONNECTION_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
/// The same for what others answer: a stream full of small messages that wait to be read, such as a
/// backend's operations, must not end the connection. See [`roomcast_core::limits`] at the API port's.
pub(super) const ANSWERS_WINDOW_BYTES: u32 = 64 * 1024 * 1024;
