//! Limits of who is in a cluster.

use std::time::Duration;

/// Largest id of a member: 13 bits. Those above, up to 24 bits, are for gateways, which come and go
/// more often. An id is never used again: with a new member every day these last for 22 years.
pub const NODE_ID_MAX: u64 = (1 << 13) - 1;
/// Members with a vote: each event waits for a majority of them. Others are members without one.
pub const VOTERS_MAX: usize = 7;
/// A voter that has not answered its leader for so long is taken for gone, when another node has
/// come to its address. Longer than an election, and than a short pause of a process.
pub const VOTER_SILENT_AFTER: Duration = Duration::from_secs(5);
/// After so long any member in reserve takes its place. Longer than a machine's restart.
pub const VOTER_GONE_AFTER: Duration = Duration::from_secs(300);
/// A node that finds no cluster, or is the only voter, waits this much longer for calls if one of
/// its seeds is silent. Nodes that start together after a power failure come up within it.
pub const STARTING_NODES_WAIT: Duration = Duration::from_secs(4);
/// A call by a member of some cluster keeps an empty node from bootstrapping for this long.
pub const CALLER_REMEMBERED: Duration = Duration::from_secs(30);
