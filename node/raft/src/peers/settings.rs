//! Timeouts and HTTP/2 settings for connections between nodes. The message size limit is
//! [`roomcast_types::limits::PEER_MESSAGE_BYTES_MAX`].

use std::time::Duration;

use roomcast_platform::memory::Memory;

/// The TCP connect timeout.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection that takes this long suspects its route. A detour is then ready before the attempt
/// times out, so the request that waits for it does not fail.
pub(super) const CONNECT_SLOW_AFTER: Duration = Duration::from_millis(400);
/// The timeout including TLS. Starting nodes perform many handshakes at once, and a shorter
/// timeout would make busy nodes repeat them.
pub(super) const TLS_CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// A failure to connect that has waited this long for a request says nothing about the present.
pub(super) const FAILURE_STALE_AFTER: Duration = Duration::from_millis(200);
/// The client sends an HTTP/2 ping after this much silence. Without pings, a partition would leave
/// the connection dead permanently. Heartbeats and lease renewals are more frequent, so they make
/// pings unnecessary on a busy connection.
pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A connection suspects its route after this much silence: its ping is then overdue. Waiting for
/// the ping's timeout would leave a busy node too little of its lease to take a detour.
pub(super) const SILENCE_SUSPECT_AFTER: Duration = Duration::from_millis(1200);
/// The ping interval of a connection that also ends with the control connection to its node.
pub(super) const KEEPALIVE_DATA_INTERVAL: Duration = Duration::from_secs(3);
/// The server's ping interval. The server only needs to discard abandoned connections, and the
/// client's pings come first.
pub(super) const KEEPALIVE_SERVER_INTERVAL: Duration = Duration::from_secs(4);
/// The connection is closed if a ping gets no response within this time.
pub(super) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a connection on which a ping can wait behind megabytes, and for the server, which
/// does not know a connection's class.
pub(super) const KEEPALIVE_DATA_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a short query to one peer, such as identify.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest flow-control window of one stream.
pub(super) const STREAM_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// Maximum concurrent streams per connection: a few per group, and one per forwarded request.
pub(super) const STREAM_COUNT_MAX: u32 =
    1024 + roomcast_types::limits::FORWARDS_IN_FLIGHT_MAX as u32;
/// The server's largest flow-control window for one connection.
pub(super) const SERVER_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
/// The client's flow-control window for one connection. A stream full of small unread messages,
/// such as a backend's operations, must not end the connection. See the API port's window in
/// [`roomcast_types::limits`].
pub(super) const CLIENT_WINDOW_BYTES: u32 = 64 * 1024 * 1024;

/// The flow-control window of one stream, which is what an unread stream can occupy.
pub(super) fn stream_window_bytes(memory: &Memory) -> u32 {
    (memory.limit() / 512).clamp(64 * 1024, STREAM_WINDOW_BYTES as usize) as u32
}
