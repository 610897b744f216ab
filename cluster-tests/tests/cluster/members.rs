//! Tests that clients are unaffected when members join and leave, disks are lost, and old disks
//! return.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::Value;

const LATER: Duration = Duration::from_secs(40);

/// The members that a node knows: address, id, and whether they vote.
async fn members(cluster: &Cluster, node: usize) -> BTreeMap<String, (u64, bool)> {
    let answer = http::get(cluster.addrs[node].api, "/v1/status").await;
    let status: Value = serde_json::from_str(&answer.unwrap().body).unwrap();
    let nodes = status["nodes"].as_array().unwrap().iter();
    let member = |node: &Value| {
        let address = node["address"].as_str().unwrap().to_owned();
        let votes = node["votes"].as_bool().unwrap();
        (address, (node["id"].as_u64().unwrap(), votes))
    };
    nodes.map(member).collect()
}

/// Waits until exactly the nodes at these indexes are members and voters. Returns their ids.
async fn wait_voters(cluster: &Cluster, places: &[usize]) -> Vec<u64> {
    eventually(LATER, Duration::from_millis(200), || async {
        let members = members(cluster, places[0]).await;
        let known = places.iter().filter_map(|place| {
            let address = cluster.addrs[*place].peer.to_string();
            members.get(&address).filter(|(_, votes)| *votes)
        });
        let ids: Vec<u64> = known.map(|(id, _)| *id).collect();
        let is_exact = ids.len() == places.len() && members.len() == places.len();
        ensure(is_exact, format!("{places:?}: {members:?}"))?;
        Ok(ids)
    })
    .await
}

/// Waits until the first node knows a member at this index whose id is not in `old`.
async fn wait_new(cluster: &Cluster, place: usize, old: &[u64]) {
    let address = cluster.addrs[place].peer.to_string();
    eventually(LATER, Duration::from_millis(50), || async {
        let members = members(cluster, 0).await;
        match members.get(&address) {
            Some((id, _)) if !old.contains(id) => Ok(()),
            _ => Err(format!("{place}: {members:?}")),
        }
    })
    .await;
}

/// Runs an operator command against the first node and returns its output.
fn operate(cluster: &Cluster, args: &[&str]) -> String {
    let api = cluster.addrs[0].api.to_string();
    let mut command = Command::new(roomcast_binary().unwrap());
    let output = command.args(args).args(["--api", &api]).output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8(said).unwrap();
    assert!(output.status.success(), "{args:?}: {said}");
    said
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_cluster_grows_and_shrinks_and_replaces_disks_under_load() {
    let spec = ClusterSpec::new(5).founded_by(3);
    let mut fixture = Fixture::open(&spec).await.unwrap();
    assert_eq!(wait_voters(&fixture.cluster, &[0, 1, 2]).await, [1, 2, 3]);
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(50, LATER).await;

    fixture.cluster.join(&spec).await.unwrap();
    // One member is dead when the next one joins.
    fixture.cluster.nodes[1].kill9().unwrap();
    fixture.cluster.join(&spec).await.unwrap();
    fixture.cluster.restart(1).await.unwrap();
    let grown = wait_voters(&fixture.cluster, &[0, 1, 2, 3, 4]).await;
    fixture.wait_acked(50, LATER).await;

    // A node loses its disk and restarts at the same address.
    fixture.cluster.nodes[1].kill9().unwrap();
    fs::remove_dir_all(fixture.cluster.data_dir(1)).unwrap();
    fixture.cluster.restart(1).await.unwrap();
    let now = members(&fixture.cluster, 1).await;
    let (_, votes) = now[&fixture.cluster.addrs[1].peer.to_string()];
    assert!(
        votes,
        "it is ready without the vote that is missing: {now:?}"
    );
    wait_new(&fixture.cluster, 1, &grown).await;
    let replaced = wait_voters(&fixture.cluster, &[0, 1, 2, 3, 4]).await;
    assert!(replaced[1] > *grown.iter().max().unwrap(), "{replaced:?}");
    fixture.wait_acked(50, LATER).await;

    for place in [4, 3] {
        operate(
            &fixture.cluster,
            &["remove-node", &replaced[place].to_string()],
        );
        let gone = fixture.cluster.nodes[place].wait_exit(LATER).await.unwrap();
        assert!(gone.expect("it ends by itself").success());
    }
    wait_voters(&fixture.cluster, &[0, 1, 2]).await;
    // With its old disk, the node joins as a new standby node.
    fixture.cluster.restart(3).await.unwrap();
    wait_new(&fixture.cluster, 3, &replaced).await;
    let back = members(&fixture.cluster, 0).await;
    let (id, votes) = back[&fixture.cluster.addrs[3].peer.to_string()];
    assert!(id > *replaced.iter().max().unwrap() && !votes, "{back:?}");
    fixture.wait_acked(50, LATER).await;
    fixture.finish("members that come and go").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_lost_disk_is_replaced_by_the_two_commands_that_the_node_names() {
    let mut fixture = Fixture::three().await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(30, LATER).await;
    let cluster = &mut fixture.cluster;
    cluster.nodes[2].kill9().unwrap();
    fs::remove_dir_all(cluster.data_dir(2)).unwrap();
    cluster.nodes[2].restart().unwrap();
    let refused = cluster.nodes[2].wait_exit(LATER).await.unwrap();
    assert!(!refused.expect("it must not run").success());
    assert!(cluster.nodes[2].output().contains("roomcast remove-node"));

    operate(cluster, &["remove-node", "3"]);
    let address = cluster.addrs[2].peer.to_string();
    let said = operate(cluster, &["add-node", &address]);
    assert!(said.contains("--node-id 4"), "{said}");
    cluster.restart_as(2, 4).await.unwrap();
    assert_eq!(wait_voters(cluster, &[0, 1, 2]).await, [1, 2, 4]);
    fixture.wait_acked(30, LATER).await;
    fixture.finish("a replaced disk").await;
}

#[tokio::test]
async fn the_first_seeds_bootstrap_and_a_later_node_gets_the_document() {
    let spec = ClusterSpec::new(3)
        .founded_by(3)
        .flag("--bootstrap-expect", "2")
        .setting("retention", "30m");
    let cluster = Cluster::start(&spec).await.unwrap();
    assert_eq!(wait_voters(&cluster, &[0, 1, 2]).await.len(), 3);
    for addrs in &cluster.addrs {
        let answer = http::get(addrs.api, "/v1/status").await.unwrap();
        let status: Value = serde_json::from_str(&answer.body).unwrap();
        let settings = status["settings"].as_array().unwrap();
        let retention = settings.iter().find(|of| of["key"] == "retention");
        assert_eq!(retention.unwrap()["value"], "30m", "{settings:?}");
    }
}
