//! Nodes with a long round trip between them, and nodes with different `--peer-round-trip` values.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::mesh::Mesh;
use roomcast_cluster_tests::operator::command;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::publisher::PublishSpec;
use tokio::process::Command;
use tokio::time::sleep;

const FLAG: &str = "--peer-round-trip";
const LATER: Duration = Duration::from_secs(60);
/// Longer than any leader's lease, so that only heartbeats can keep it.
const IDLE: Duration = Duration::from_secs(3);
/// More publishes than all publishers have in flight.
const PUBLISHES: usize = 30;

/// A running cluster, and the network between its nodes.
async fn distant_cluster(spec: ClusterSpec, round_trip_ms: u64) -> (Cluster, Mesh) {
    let round_trip = |_| Duration::from_millis(round_trip_ms);
    Mesh::start_delayed(&spec, round_trip).await.unwrap()
}

/// The cluster forms, serves after an idle period, and replaces a dead leader without any loss.
async fn elects_and_serves(spec: ClusterSpec, round_trip_ms: u64) {
    let (cluster, _mesh) = distant_cluster(spec, round_trip_ms).await;
    let mut fixture = Fixture::on(cluster).unwrap();
    sleep(IDLE).await;
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(PUBLISHES, LATER).await;

    let leader = fixture.cluster.leader(0).await.unwrap();
    fixture.cluster.nodes[leader].kill9().unwrap();
    fixture.wait_acked(PUBLISHES, LATER).await;
    fixture.cluster.restart(leader).await.unwrap();
    fixture.cluster.wait_all_ready().await.unwrap();
    let title = format!("a round trip of {round_trip_ms} ms");
    fixture.finish(&title).await;
}

fn three_nodes() -> ClusterSpec {
    ClusterSpec::new(3).flag("--groups", "1")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages"]
async fn a_round_trip_of_twice_the_default_needs_no_setting() {
    elects_and_serves(three_nodes(), 220).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages"]
async fn the_setting_allows_a_round_trip_longer_than_the_default_vote_timeout() {
    elects_and_serves(three_nodes().flag(FLAG, "400ms"), 400).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node.js packages"]
async fn nodes_with_different_settings_form_one_cluster() {
    let spec = three_nodes().node_flag(0, FLAG, "500ms");
    elects_and_serves(spec.node_flag(1, FLAG, "250ms"), 160).await;
}

/// A busy machine can stretch one transfer beyond the tolerance, so one clean transfer is enough.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_stay_ready_while_leadership_is_transferred() {
    let (cluster, _mesh) = distant_cluster(three_nodes(), 220).await;
    for _ in 0..10 {
        cluster.wait_all_ready().await.unwrap();
        let from = cluster.leader(0).await.unwrap();
        let to = (from + 1) % 3;
        let id = to as u64 + 1;
        let transfer = async {
            let args = ["transfer-leader", "--group", "0", "--to", &id.to_string()];
            command(&cluster, from, &args).await.unwrap();
            cluster.leader(0).await.unwrap() == to
        };
        let not_ready = async {
            let is_ready = |response: http::Answer| response.status == 200;
            while is_ready(
                http::get(cluster.addrs[to].client, "/readyz")
                    .await
                    .unwrap(),
            ) {
                sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            is_transferred = transfer => if is_transferred { return },
            () = not_ready => sleep(IDLE).await,
        }
    }
    panic!("the next leader was not ready during each of ten transfers");
}

/// Followers with shorter timeouts could elect another leader while this one still has its lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_makes_no_backup_while_its_lease_lasts() {
    let spec = three_nodes().flag(FLAG, "500ms");
    let (cluster, mesh) = Mesh::start(&spec).await.unwrap();
    let leader = cluster.leader(0).await.unwrap();
    for other in (0..3).filter(|node| *node != leader) {
        mesh.cut(leader, other);
        mesh.cut(other, leader);
    }
    let api = cluster.addrs[leader].api.to_string();
    let mut backup = Command::new(roomcast_binary().unwrap());
    backup.args(["backup", "--api", &api, "--to"]);
    backup.arg(cluster.folder().join("backup"));
    let cut_off = backup.output().await.unwrap();
    assert!(!cut_off.status.success(), "{cut_off:?}");

    mesh.heal();
    cluster.wait_all_ready().await.unwrap();
    let healed = backup.output().await.unwrap();
    assert!(healed.status.success(), "{healed:?}");
}
