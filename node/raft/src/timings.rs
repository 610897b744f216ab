//! The heartbeat interval and the election timeouts.

use std::time::Duration;

use roomcast_types::limits::REGIONAL_ROUND_TRIP;

/// Raft's timeouts. All nodes should use the same values, but safety does not depend on that.
#[derive(Debug, Clone, Copy)]
pub struct Timings {
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The minimum election timeout, counted from the end of the leader's lease. It is also the
    /// timeout of a vote request, so it must exceed the round trip.
    pub election_min: Duration,
    /// The maximum election timeout, which is also the leader's lease.
    pub election_max: Duration,
    /// The time limit for creating a snapshot, and for installing a received one.
    pub install_snapshot: Duration,
}

impl Timings {
    /// Returns the timings for nodes in one region. A failover takes about 1 to 1.2 s.
    #[must_use]
    pub const fn regional() -> Self {
        Self {
            heartbeat: Duration::from_millis(150),
            election_min: Duration::from_millis(360),
            election_max: Duration::from_millis(600),
            install_snapshot: Duration::from_secs(120),
        }
    }

    /// For nodes whose round trip is at most `round_trip`. Never faster than [`Self::regional`],
    /// whose timeouts also allow for slow disks and busy hosts. The timeouts grow only as much as a
    /// vote needs, because a failover waits for them and for several round trips.
    #[must_use]
    pub fn for_round_trip(round_trip: Duration) -> Self {
        let regional = Self::regional();
        let excess = round_trip.saturating_sub(REGIONAL_ROUND_TRIP);
        let election_max = regional.election_max + excess * 3 / 2;
        Self {
            heartbeat: election_max / 4,
            election_min: election_max * 3 / 5,
            election_max,
            ..regional
        }
    }
}
