//! Limits that apply when nodes start and stop: moving leaders, and moving clients.

use std::time::Duration;

/// How long leader balancing pauses after a leader changes or a node joins or leaves. Each transfer
/// stalls its group for some milliseconds.
pub const LEADERS_CALM: Duration = Duration::from_secs(3);
/// The same pause while a node is unreachable, since it may only be restarting.
pub const LEADERS_CALM_WHILE_AWAY: Duration = Duration::from_secs(30);
/// The same pause after an operator has chosen a leader.
pub const LEADERS_REST: Duration = Duration::from_secs(600);
/// How long a node that failed to keep its leadership is given none. It doubles with each prompt
/// repetition, up to [`LEADERS_REST`].
pub const LEADER_SHY: Duration = Duration::from_secs(10);
/// The round trip between nodes that the shortest timeouts allow for; the default of
/// `peer_round_trip`.
pub const REGIONAL_ROUND_TRIP: Duration = Duration::from_millis(100);
/// The largest `peer_round_trip`. Connects and pings between nodes time out at twice this.
pub const PEER_ROUND_TRIP_MAX: Duration = Duration::from_millis(500);
/// How long a node waits for a leadership transfer to complete.
pub const HAND_OVER_DEADLINE: Duration = Duration::from_secs(1);
/// How long after its last lease renewal a node stays ready in a group without a known leader.
/// Operations wait for the next leader, and no other node could serve them sooner.
pub const READY_WITHOUT_LEADER: Duration = Duration::from_secs(2);
/// How long a stopping node keeps serving a connection whose client is waiting for
/// acknowledgements. After that, it pauses reading from the connection.
pub const PARTING_READS: Duration = Duration::from_millis(500);
/// The total time for which such a connection waits for its last acknowledgements.
pub const PARTING_DEADLINE: Duration = Duration::from_secs(2);
/// The total time in which it may work off its client's backlog before the client is told to leave.
pub const DRAIN_BACKLOG_DEADLINE: Duration = Duration::from_secs(10);
/// How long such a connection is still read after its client was told to leave. Later packets are
/// dropped, and the connection is counted as `drain_read`.
pub const DRAIN_READ_DEADLINE: Duration = Duration::from_secs(5);
/// How long a drained connection's sockets stay connected for their queued events. After the last
/// event, a stopping node waits as long again for disconnect handlers, and then logs a warning.
pub const DRAIN_HANDLERS_DEADLINE: Duration = Duration::from_secs(5);
/// How often a connection that is about to close is checked.
pub const PARTING_STEP: Duration = Duration::from_millis(2);
/// Clients per node whose CONNECT is waiting for the log. Above this, handshakes get 503 with
/// `Retry-After`, because they would wait for seconds. `roomcast_connecting` counts these clients.
pub const CONNECTING_MAX: usize = 8192;
/// Resumes in progress above which new sessions wait.
pub const RETURNING_CALM: usize = 256;
/// How long a new session waits for resumes before it proceeds alongside them.
pub const NEWCOMER_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a draining node waits for its last operations to reach the log.
pub const SETTLE_DEADLINE: Duration = Duration::from_secs(2);
