//! Tests a cluster that grew from one node. Whatever happens to that node's disk, no second cluster
//! may serve alongside the first.

use std::process::Command;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, Role};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::operator::{Discovery, stop};
use tokio::time::{Instant, sleep};

use super::{LATER, POLL, Site, spec, wait_not_ready, wait_observed};

/// Far longer than a lone voter needs to elect itself.
const OBSERVED: Duration = Duration::from_secs(3);
const ALL: [usize; 3] = [0, 1, 2];

impl Site {
    /// A cluster that the node at index 0 has bootstrapped alone, and that has grown to three.
    async fn grown(discovery: Discovery) -> Self {
        let mut site = Self::start(discovery, 1).await;
        site.grow().await;
        site
    }

    async fn grow(&mut self) {
        self.add_nodes(2).await;
        self.wait_all_vote().await;
        self.write(1).await;
    }

    /// Publishes at the first node for a while after its port has opened.
    async fn assert_first_node_acknowledges_nothing(&mut self) {
        wait_listening(&self.cluster, 0).await;
        let end = Instant::now() + OBSERVED;
        while Instant::now() < end {
            let groups = self.ledger.try_write(&self.cluster, 0).await;
            assert_eq!(groups, 0, "groups that acknowledged at the first node");
            sleep(POLL).await;
        }
    }

    async fn assert_member_restarts(&mut self, index: usize) {
        stop(&mut self.cluster, index).await.unwrap();
        self.cluster.restart(index).await.unwrap();
        self.write(index).await;
    }
}

async fn wait_listening(cluster: &Cluster, index: usize) {
    let health = || http::get(cluster.addrs[index].client, "/healthz");
    wait_observed("the node listens", health, Result::is_ok).await;
}

async fn old_copy_of_the_first_disk(discovery: Discovery) {
    let mut site = Site::start(discovery, 1).await;
    let (data, copy) = (site.cluster.data_dir(0), site.cluster.folder().join("copy"));
    stop(&mut site.cluster, 0).await.unwrap();
    let copied = Command::new("cp").arg("-a").args([&data, &copy]).status();
    assert!(copied.unwrap().success());
    site.cluster.restart(0).await.unwrap();
    site.grow().await;

    site.cluster.wipe(0).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    site.write(1).await;
    for index in [1, 2] {
        site.cluster.nodes[index].pause().unwrap();
    }
    // The copy knows one voter. Only the configuration names the other two.
    let role = match discovery {
        Discovery::Seeds => Role::Seeded {
            seeds: ALL.into(),
            expect: None,
        },
        Discovery::Static => Role::Listed {
            id: 1,
            members: ALL.map(|index| (site.operator.id(index), index)).into(),
        },
    };
    site.cluster.start_as(0, &spec(), &role).unwrap();
    site.assert_first_node_acknowledges_nothing().await;
    for index in [1, 2] {
        site.cluster.nodes[index].wake().unwrap();
    }
    site.assert_serves().await;
    site.wait_all_vote().await;
}

#[tokio::test]
async fn a_copy_from_before_the_cluster_grew_does_not_serve_alone_with_seeds() {
    old_copy_of_the_first_disk(Discovery::Seeds).await;
}

#[tokio::test]
async fn a_copy_from_before_the_cluster_grew_does_not_serve_alone_with_static_lists() {
    old_copy_of_the_first_disk(Discovery::Static).await;
}

#[tokio::test]
async fn the_only_seed_rejoins_its_cluster_after_it_lost_its_disk() {
    let mut site = Site::grown(Discovery::Seeds).await;
    site.replace_disk(0).await;
    assert_eq!(site.cluster_id(0).await, site.cluster_id(1).await);
    site.wait_all_vote().await;
    site.assert_member_restarts(1).await;
    site.assert_serves().await;
}

#[tokio::test]
async fn a_wiped_first_seed_that_starts_before_the_other_seeds_rejoins_their_cluster() {
    let mut site = Site::grown(Discovery::Seeds).await;
    let id = site.cluster_id(1).await;
    for index in ALL {
        site.cluster.nodes[index].kill9().unwrap();
    }
    site.cluster.wipe(0).unwrap();
    let role = Role::Seeded {
        seeds: ALL.into(),
        expect: Some(1),
    };
    for index in ALL {
        site.cluster.start_as(index, &spec(), &role).unwrap();
        wait_listening(&site.cluster, index).await;
    }
    site.wait_ready().await;
    assert_eq!(site.cluster_id(0).await, id);
    site.assert_serves().await;
}

#[tokio::test]
async fn a_wiped_first_seed_with_another_secret_does_not_bootstrap_again() {
    let right = spec();
    let mut site = Site::with(right.clone(), Discovery::Seeds, 1).await;
    site.grow().await;
    let role = Role::Seeded {
        seeds: ALL.into(),
        expect: Some(1),
    };
    site.cluster.wipe(0).unwrap();
    let wrong = spec().secret(0, &"01234567".repeat(4));
    site.cluster.start_as(0, &wrong, &role).unwrap();
    wait_not_ready(&site.cluster, 0, "both have the same secret").await;
    site.assert_first_node_acknowledges_nothing().await;
    site.cluster.nodes[0].kill9().unwrap();
    site.cluster.start_as(0, &right, &role).unwrap();
    site.assert_serves().await;
    assert_eq!(site.cluster_id(0).await, site.cluster_id(1).await);
}

#[tokio::test]
async fn a_wiped_node_whose_static_list_names_only_itself_does_not_bootstrap_again() {
    let mut site = Site::grown(Discovery::Static).await;
    site.cluster.wipe(0).unwrap();
    let first = &mut site.cluster.nodes[0];
    first.restart().unwrap();
    let status = first.wait_exit(LATER).await.unwrap();
    assert!(!status.expect("a known id with no data must exit").success());
    assert!(first.output().contains("roomcast remove-node"));
    site.replace_disk(0).await;
    site.assert_serves().await;
}

#[tokio::test]
async fn when_two_clusters_meet_the_younger_one_stops_and_the_older_one_serves() {
    let mut site = Site::grown(Discovery::Seeds).await;
    let older = site.cluster_id(1).await;
    for index in ALL {
        site.cluster.nodes[index].kill9().unwrap();
    }
    site.cluster.wipe(0).unwrap();
    site.cluster.restart(0).await.unwrap();
    assert_ne!(site.cluster_id(0).await, older);

    for index in [1, 2] {
        site.cluster.nodes[index].restart().unwrap();
    }
    for index in [1, 2] {
        site.cluster.wait_ready(index).await.unwrap();
        site.write(index).await;
    }
    wait_not_ready(&site.cluster, 0, &older).await;
    site.assert_first_node_acknowledges_nothing().await;
    let gauge = ("roomcast_other_cluster", &[][..]);
    let on_both_sides = |values: &[f64]| values[0] > 0.0 && values[1] + values[2] > 0.0;
    site.cluster
        .wait_metric(gauge, on_both_sides)
        .await
        .unwrap();
    site.assert_member_restarts(1).await;
    site.ledger.assert_stored(&site.cluster, &[1, 2]).await;

    // The younger cluster remembers: no member of the older one runs to remind it.
    for index in ALL {
        site.cluster.nodes[index].kill9().unwrap();
    }
    site.cluster.nodes[0].restart().unwrap();
    site.assert_first_node_acknowledges_nothing().await;
    wait_not_ready(&site.cluster, 0, &older).await;
}
