//! Tests replacements and growth. Once `/readyz` reports ready, the cluster survives the next loss.

use roomcast_cluster_tests::operator::{Discovery, stop};

use super::Site;

async fn replacement_is_not_mistaken_for_its_predecessor(discovery: Discovery) {
    let mut site = Site::start(discovery, 3).await;
    // After a restart, the other nodes remember a disk generation that a new node does not have.
    stop(&mut site.cluster, 2).await.unwrap();
    site.cluster.restart(2).await.unwrap();
    site.replace_disk(2).await;
    site.wait_all_vote().await;
    site.assert_serves().await;

    site.cluster.wipe(1).unwrap();
    site.write(0).await;
    // At its start, the first node contacts the addresses of the original members.
    for _ in 0..2 {
        stop(&mut site.cluster, 0).await.unwrap();
        site.cluster.restart(0).await.unwrap();
        site.assert_serves().await;
    }
}

#[tokio::test]
async fn a_replacement_is_not_taken_for_an_old_disk_with_seeds() {
    replacement_is_not_mistaken_for_its_predecessor(Discovery::Seeds).await;
}

#[tokio::test]
async fn a_replacement_is_not_taken_for_an_old_disk_with_static_lists() {
    replacement_is_not_mistaken_for_its_predecessor(Discovery::Static).await;
}

/// Each disk is lost as soon as the replacement of the previous one is ready.
async fn all_disks_are_replaced_in_turn(discovery: Discovery) {
    let mut site = Site::start(discovery, 3).await;
    site.replace_disk(2).await;
    for index in [1, 0] {
        site.cluster.wipe(index).unwrap();
        site.write(2).await;
        site.replace_disk(index).await;
    }
    site.assert_serves().await;
}

#[tokio::test]
async fn a_ready_replacement_votes_in_every_group_with_seeds() {
    all_disks_are_replaced_in_turn(Discovery::Seeds).await;
}

#[tokio::test]
async fn a_ready_replacement_votes_in_every_group_with_static_lists() {
    all_disks_are_replaced_in_turn(Discovery::Static).await;
}

#[tokio::test]
async fn a_cluster_that_grew_to_three_ready_nodes_survives_the_loss_of_the_first() {
    for discovery in [Discovery::Seeds, Discovery::Static] {
        let mut site = Site::start(discovery, 1).await;
        site.add_nodes(2).await;
        site.cluster.wipe(0).unwrap();
        site.assert_serves().await;
    }
}

#[tokio::test]
async fn a_spare_node_has_replaced_a_removed_voter_when_all_nodes_are_ready() {
    let mut site = Site::start(Discovery::Seeds, 3).await;
    site.add_nodes(1).await;
    site.remove_node(2).await;
    site.wait_ready().await;
    site.cluster.wipe(1).unwrap();
    site.assert_serves().await;
}

#[tokio::test]
async fn an_ordinary_replacement_logs_no_error() {
    for discovery in [Discovery::Seeds, Discovery::Static] {
        let mut site = Site::start(discovery, 3).await;
        site.replace_disk(2).await;
        site.add_nodes(1).await;
        site.remove_node(1).await;
        site.wait_all_vote().await;
        site.assert_serves().await;
        for (index, node) in site.cluster.nodes.iter().enumerate() {
            let output = node.output();
            let error = output.lines().find(|line| line.contains("ERROR"));
            assert_eq!(error, None, "{discovery:?}, index {index}");
        }
    }
}
