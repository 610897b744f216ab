//! Tests that a moved node keeps its identity, and that its old address no longer identifies it.

use std::time::Duration;

use roomcast_cluster_tests::operator::{Discovery, stop};
use tokio::time::sleep;

use super::Site;

/// Longer than the silence after which a new node at a voter's address replaces the voter.
const DOWNTIME: Duration = Duration::from_secs(7);

impl Site {
    /// Moves a member, and waits until all members know its new address; returns its new index.
    async fn move_node(&mut self, from: usize) -> usize {
        let moved = self.operator.move_node(&mut self.cluster, from).await;
        let to = moved.unwrap();
        self.wait_ready().await;
        self.wait_all_vote().await;
        to
    }
}

#[tokio::test]
async fn a_moved_node_that_loses_its_disk_is_replaced_at_its_new_address() {
    let mut site = Site::start(Discovery::Seeds, 3).await;
    let moved = site.move_node(2).await;
    site.replace_disk(moved).await;
    site.wait_all_vote().await;
    site.assert_serves().await;
}

#[tokio::test]
async fn a_new_node_at_a_vacated_address_does_not_expel_the_node_that_moved() {
    let mut site = Site::start(Discovery::Seeds, 3).await;
    let moved = site.move_node(2).await;
    site.add_nodes(1).await;
    assert!(site.cluster.is_up(2), "the vacated address is used again");
    stop(&mut site.cluster, moved).await.unwrap();
    sleep(DOWNTIME).await;
    site.cluster.restart(moved).await.unwrap();
    assert_eq!(site.cluster.status(moved).await.unwrap().node_id, 3);
    let members = site.cluster.status(0).await.unwrap().nodes;
    let votes = members.iter().any(|node| node.id == 3 && node.votes);
    assert!(votes, "{members:?}");
    site.assert_serves().await;
}

/// The new node's configuration has only the old address of the leader of group 0.
async fn new_node_joins_after_the_leader_moved(discovery: Discovery) {
    let mut site = Site::start(discovery, 3).await;
    let moved = site.move_node(1).await;
    site.lead_first_group(moved).await;
    site.replace_disk(2).await;
    site.wait_all_vote().await;
    site.assert_serves().await;
}

#[tokio::test]
async fn a_new_node_is_referred_to_a_leader_that_moved_with_seeds() {
    new_node_joins_after_the_leader_moved(Discovery::Seeds).await;
}

#[tokio::test]
async fn a_new_node_is_referred_to_a_leader_that_moved_with_static_lists() {
    new_node_joins_after_the_leader_moved(Discovery::Static).await;
}
