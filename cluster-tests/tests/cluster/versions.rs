//! Tests a rolling upgrade from the newest release to the current build.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::link::Route;
use roomcast_cluster_tests::process::{released_binary, roomcast_binary};
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_cluster_tests::stage::Stage;

const LATER: Duration = Duration::from_secs(40);

#[tokio::test]
async fn a_rolling_update_from_the_released_version_costs_nothing_and_may_go_back() {
    let (old, new) = (released_binary().unwrap(), roomcast_binary().unwrap());
    let released = ClusterSpec {
        binary: Some(old.clone()),
        ..ClusterSpec::new(3)
    };
    let updated = ClusterSpec::new(3).gateways(1);
    let mut cluster = Cluster::prepare(&updated).unwrap();
    cluster.run(&released).await.unwrap();
    let mut stage = Stage::on(cluster).unwrap();
    stage.seat_everywhere(&["lobby"]).await.unwrap();
    for seat in &stage.seats {
        seat.link.route(Route::RoundRobin);
    }
    stage.publish_everywhere(&PublishSpec::new("lobby"));
    stage.wait_acked(60, LATER).await;
    for (node, binary) in [(0, &new), (1, &new), (1, &old), (2, &new), (1, &new)] {
        let process = &mut stage.cluster.nodes[node];
        process.terminate().unwrap();
        let status = process.wait_exit(LATER).await.unwrap();
        assert!(status.expect("a drained node ends").success());
        process.set_binary(binary.clone());
        stage.cluster.restart(node).await.unwrap();
        stage.wait_acked(30, LATER).await;
    }
    stage.cluster.join(&updated).await.unwrap();
    stage.wait_acked(30, LATER).await;
    stage.finish("rolling update").await;
}
