//! Tests a rolling upgrade from the newest release to the current build.

use std::path::Path;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::link::Route;
use roomcast_cluster_tests::process::{released_binary, roomcast_binary};
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_cluster_tests::seat::Make;
use roomcast_cluster_tests::stage::Stage;

const LATER: Duration = Duration::from_secs(40);
const OLD_GATEWAY: usize = 3;
const NEW_GATEWAY: usize = 4;

/// Restarts a node with another binary, and waits for further publishes.
async fn update(stage: &mut Stage, node: usize, binary: &Path) {
    let process = &mut stage.cluster.nodes[node];
    process.terminate().unwrap();
    let status = process.wait_exit(LATER).await.unwrap();
    assert!(status.expect("a drained node ends").success());
    process.set_binary(binary.to_owned());
    stage.cluster.restart(node).await.unwrap();
    stage.wait_acked(30, LATER).await;
}

#[tokio::test]
async fn a_rolling_update_from_the_released_version_costs_nothing_and_may_go_back() {
    let (old, new) = (released_binary().unwrap(), roomcast_binary().unwrap());
    let released = ClusterSpec {
        binary: Some(old.clone()),
        ..ClusterSpec::new(3).gateways(1)
    };
    let updated = ClusterSpec::new(3).gateways(2);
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
        update(&mut stage, node, binary).await;
    }
    // The new gateway becomes thin after the released gateway is updated.
    stage.cluster.join(&updated).await.unwrap();
    let seat = stage.seat(Make::Raw, NEW_GATEWAY, &["lobby"]).await;
    seat.unwrap();
    stage.wait_acked(30, LATER).await;
    update(&mut stage, OLD_GATEWAY, &new).await;
    for gateway in [OLD_GATEWAY, NEW_GATEWAY] {
        stage.cluster.wait_thin(gateway).await.unwrap();
    }
    stage.wait_acked(30, LATER).await;
    stage.finish("rolling update").await;
}
