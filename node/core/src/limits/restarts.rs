//! What bounds the coming and going of nodes: their groups' leaders, and the clients that go
//! elsewhere.

use std::time::Duration;

/// How long leaders stay where they are after one of them has changed, or a node has come or gone:
/// each move costs its group some milliseconds.
pub const LEADERS_CALM: Duration = Duration::from_secs(3);
/// The same while a node is away, which may only be restarting.
pub const LEADERS_CALM_WHILE_AWAY: Duration = Duration::from_secs(30);
/// The same after an operator has chosen one.
pub const LEADERS_REST: Duration = Duration::from_secs(600);
/// How long a node that could not keep a group gets none. Twice as long each time that it happens
/// again soon, up to [`LEADERS_REST`].
pub const LEADER_SHY: Duration = Duration::from_secs(10);
/// The round trip between nodes that the shortest timeouts allow for; the default of
/// `peer_round_trip`.
pub const REGIONAL_ROUND_TRIP: Duration = Duration::from_millis(100);
/// The largest `peer_round_trip`. Connects and pings between nodes time out at twice this.
pub const PEER_ROUND_TRIP_MAX: Duration = Duration::from_millis(500);
/// How long a group may take to get its new leader; then nobody waits for that any more.
pub const HAND_OVER_DEADLINE: Duration = Duration::from_secs(1);
/// How long after its last lease renewal a node stays ready in a group without a known leader.
/// Operations wait for the next leader, and no other node could serve them sooner.
pub const READY_WITHOUT_LEADER: Duration = Duration::from_secs(2);
/// How long a session of a node that ends goes on as before, until its client waits for no answer.
/// Then nothing more is read from it.
pub const PARTING_READS: Duration = Duration::from_millis(500);
/// How long it may take from the beginning until its last answers have left; then it is closed.
pub const PARTING_DEADLINE: Duration = Duration::from_secs(2);
/// How often a session that is to close is looked at.
pub const PARTING_STEP: Duration = Duration::from_millis(2);
/// Clients of one node whose CONNECT waits for the log. Above, handshakes get 503 with
/// `Retry-After`, for whoever came would wait for seconds. `roomcast_connecting` counts them.
pub const CONNECTING_MAX: usize = super::SUBMISSIONS_MAX;
/// Of them, sessions that are resumed and still let new ones in beside them. While there are more,
/// new ones wait.
pub const RETURNING_CALM: usize = 256;
/// How long a new session waits for those that are resumed; then it goes on with them.
pub const NEWCOMER_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a draining node waits for its last operations to reach the log.
pub const SETTLE_DEADLINE: Duration = Duration::from_secs(2);
