//! This node's settings for replication and storage.

use std::time::Duration;

use roomcast_state::{FEATURE_LEVEL, SERVED_LEVEL_MIN};
use roomcast_types::limits;

use super::reader::{Reader, number};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RaftSection {
    /// The number of Raft groups. It is read only when the cluster is bootstrapped.
    pub(crate) groups: u32,
    /// The bytes that are kept free on the data disk.
    pub(crate) disk_reserve_bytes: u64,
    pub(crate) snapshot_every_entries: u64,
    /// The rate limit for sending snapshots and history to other nodes.
    pub(crate) transfer_bytes_per_second: u64,
    /// The longest expected round trip between nodes. Raft's timeouts are derived from it.
    pub(crate) peer_round_trip: Duration,
    /// The highest feature level that this node agrees to. `None` means the newest level.
    pub(crate) feature_level_max: Option<u32>,
}

impl RaftSection {
    pub(super) fn read(reader: &mut Reader) -> Self {
        let rates = limits::TRANSFER_BYTES_PER_SECOND_MIN..=1 << 40;
        let round_trips = Duration::from_millis(1)..=limits::PEER_ROUND_TRIP_MAX;
        let levels = SERVED_LEVEL_MIN.into()..=FEATURE_LEVEL.into();
        let level = |text: &str| number(text, &levels).map(|level| level as u32);
        Self {
            groups: reader.small("groups", 1..=256),
            disk_reserve_bytes: reader.bytes("disk-reserve-bytes", 0..=1 << 40),
            snapshot_every_entries: reader.number("snapshot-every-entries", 100..=10_000_000),
            transfer_bytes_per_second: reader.bytes("transfer-bytes-per-second", rates),
            peer_round_trip: reader.duration("peer-round-trip", round_trips),
            feature_level_max: reader.optional("feature-level-max", level),
        }
    }
}
