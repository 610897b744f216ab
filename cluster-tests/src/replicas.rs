//! Checks that the replicas of each group have the same state.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;

const COMPARED_WITHIN: Duration = Duration::from_secs(30);

/// Compares the nodes' hashes whenever all have applied the same entry of a group, until each group
/// was compared `comparisons` times. Call this while few entries are written.
///
/// # Panics
/// When two hashes differ, or the nodes never reach the same entry.
pub async fn assert_equal(cluster: &Cluster, comparisons: u32) {
    let mut agreed: BTreeMap<u32, u32> = BTreeMap::new();
    let deadline = Instant::now() + COMPARED_WITHIN;
    loop {
        // For each group, every node's applied index and hash.
        let mut states: BTreeMap<u32, Vec<(u64, String)>> = BTreeMap::new();
        for node in 0..cluster.nodes.len() {
            let status = cluster.hashed_status(node).await;
            let status = status.unwrap_or_else(|| panic!("node {} does not answer", node + 1));
            for group in status.groups {
                assert!(!group.hash.is_empty(), "no hash in the status");
                let states = states.entry(group.group).or_default();
                states.push((group.applied, group.hash));
            }
        }
        for (group, states) in states {
            let count = agreed.entry(group).or_default();
            if states.iter().all(|(applied, _)| *applied == states[0].0) {
                let is_one = states.iter().all(|state| *state == states[0]);
                assert!(is_one, "group {group} differs: {states:?}");
                *count += 1;
            }
        }
        if !agreed.is_empty() && agreed.values().all(|count| *count >= comparisons) {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "the nodes never stood at the same entry: {agreed:?}"
        );
        sleep(Duration::from_millis(50)).await;
    }
}
