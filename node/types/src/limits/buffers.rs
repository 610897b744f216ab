//! What connections and their buffers cost in the pools of `memory-limit`.

use std::time::Duration;

/// The fixed cost of a client connection, with its kernel socket and without its handshake.
pub const CONNECTION_BYTES: usize = 6 * 1024;
/// The additional cost of a connection with TLS.
pub const TLS_CONNECTION_BYTES: usize = 8 * 1024 + TLS_SEND_ALLOWANCE_BYTES;
/// What a TLS connection encrypts at once while `deliveries` is in demand. With the overhead of its
/// record, it fits into one page.
pub const TLS_SEND_ALLOWANCE_BYTES: usize = 4_000;
/// The additional cost of long-polling: the buffers of two HTTP connections.
pub const POLLING_BYTES: usize = 48 * 1024;
/// The fixed cost of a socket, without its session in the replicated state.
pub const SOCKET_BYTES: usize = 2 * 1024;
/// Handshakes leave this fraction of `connections` for further sockets of the connected clients.
pub const SOCKET_RESERVE_DIVISOR: usize = 64;
/// The task and the buffers of a connection to the API port.
pub const API_CONNECTION_BYTES: usize = 40 * 1024;
/// The most that one read of a connection returns. hyper doubles a connection's buffer whenever a
/// read fills it, so this keeps the buffer at 16 KiB. An upload that waits for memory holds a copy
/// of one read, and both must fit [`API_CONNECTION_BYTES`].
pub const ONE_READ_BYTES_MAX: u64 = 16 * 1024 - 1;
const _: () = assert!(2 * ONE_READ_BYTES_MAX < API_CONNECTION_BYTES as u64);
/// The fixed cost of a running API request.
pub const API_CALL_BYTES: usize = 8 * 1024;
/// The cost of a queued frame or event, in addition to its bytes.
pub const QUEUE_ITEM_BYTES: usize = 192;
/// What a queue may hold without a reservation, so that ordinary traffic takes no pool's lock.
pub const QUEUE_ALLOWANCE_BYTES: usize = 2 * 1024;
/// Bytes of a message or a request that arrive without a reservation. A small one thus never waits.
pub const UPLOAD_ALLOWANCE_BYTES: usize = 8 * 1024;
/// What a connection holds while its upload waits for memory: an encrypted TLS record, a decrypted
/// one, and the beginning of the message.
pub const PAUSED_UPLOAD_BYTES: usize = 52 * 1024;
/// What the text of a connect's `auth`, and its tree, may each take without a reservation. The
/// largest token fits, and so do about 200 named rooms.
pub const AUTH_ALLOWANCE_BYTES: usize = 17 * 1024;
/// What a healthy connection transfers at once.
pub const BURST_BYTES: usize = 64 * 1024;
/// A transfer has stalled if [`BURST_BYTES`] take longer. It is ended if its pool is scarce.
pub const STALL_DEADLINE: Duration = Duration::from_secs(3);
/// Large polling responses that are compressed at the same time. Each encoder takes about 400 KB,
/// and this many keep all threads of a typical node busy. Further responses wait.
pub const COMPRESSIONS_MAX: usize = 8;
/// The cost of a request that this node forwards to a session's owner: its HTTP connection, and its
/// call with the buffers of both directions.
pub const FORWARD_BYTES: usize = 48 * 1024;
/// How long a session's owner holds a large polling response for the node that forwarded the GET.
/// A client's heartbeat allows no longer by default. The client then reconnects and resumes.
pub const FORWARD_FETCH_DEADLINE: Duration = Duration::from_secs(20);
