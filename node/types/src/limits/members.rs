//! Limits of cluster membership.

use std::time::Duration;

/// The largest id of a member: 13 bits. Higher ids, up to 24 bits, are for gateways, which are
/// replaced more often. Ids are never reused; at one new member per day, they last 22 years.
pub const NODE_ID_MAX: u64 = (1 << 13) - 1;
/// The most voters. Each event waits for a majority of them. Further members are learners.
pub const VOTERS_MAX: usize = 7;
/// A voter that has not responded to its leader for this long counts as lost if another node has
/// taken its address. It is longer than an election or a short process pause.
pub const VOTER_SILENT_AFTER: Duration = Duration::from_secs(5);
/// After this long, any learner may replace an unresponsive voter. It is longer than a reboot.
pub const VOTER_GONE_AFTER: Duration = Duration::from_secs(300);
/// A node that finds no cluster, or is the only voter, waits this much longer for calls if one of
/// its seeds is silent. Nodes that start together after a power failure come up within it.
pub const STARTING_NODES_WAIT: Duration = Duration::from_secs(4);
/// A call by a member of some cluster keeps an empty node from bootstrapping for this long.
pub const CALLER_REMEMBERED: Duration = Duration::from_secs(30);
