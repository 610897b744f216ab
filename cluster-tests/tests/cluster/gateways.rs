//! Tests gateways, which have neither a vote nor a disk. Their clients receive every event once and
//! in order when the gateway's upstream member, the gateway or the leader dies.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::link::Route;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_cluster_tests::seat::Make;
use roomcast_cluster_tests::stage::Stage;
use tokio::time::sleep;

const LATER: Duration = Duration::from_secs(30);
/// The number of voters, which have the first indexes.
const MEMBERS: usize = 3;
const GATEWAYS: [usize; 2] = [3, 4];

fn spec() -> ClusterSpec {
    ClusterSpec::new(MEMBERS).gateways(GATEWAYS.len())
}

/// The bytes of a group's entries that each member has sent to gateways.
async fn sent(cluster: &Cluster, group: u32) -> Vec<f64> {
    let mut sent = Vec::new();
    for index in 0..MEMBERS {
        let metrics = cluster.metrics(index).await;
        let group = format!("group=\"{group}\"");
        let name = "roomcast_follow_sent_bytes_total";
        sent.push(http::metric(&metrics, name, &[&group]));
    }
    sent
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn clients_of_gateways_miss_nothing_when_any_node_is_killed() {
    let mut stage = Stage::open(&spec()).await.unwrap();
    let group = stage.group_of_namespace().await.unwrap();
    for gateway in GATEWAYS {
        let polling = stage.stock_over(&["polling"]);
        for make in [stage.stock(), Make::Raw, Make::Sdk, polling] {
            let seat = stage.seat(make, gateway, &["lobby"]).await.unwrap();
            // Later connections go to any node. With polling, that applies to every request.
            stage.seats[seat].link.route(Route::RoundRobin);
        }
    }
    stage.seat(Make::Raw, 0, &["lobby"]).await.unwrap();
    stage.publish_everywhere(&PublishSpec::new("lobby"));
    stage.wait_acked(100, LATER).await;

    let leader = stage.cluster.leader(group).await.unwrap();
    let before = sent(&stage.cluster, group).await;
    stage.wait_acked(50, LATER).await;
    let after = sent(&stage.cluster, group).await;
    let sent: Vec<f64> = after.iter().zip(&before).map(|(a, b)| a - b).collect();
    println!("node {} leads; sent to gateways: {sent:?}", leader + 1);
    // The upstream is not the leader, unless it became the leader afterwards.
    let mut sending = (0..MEMBERS).filter(|node| sent[*node] > 0.0);
    let followed = sending.clone().find(|node| *node != leader);
    let followed = followed.or(sending.next()).unwrap();

    for victim in [followed, GATEWAYS[0], leader] {
        println!("kill -9 of node {}", victim + 1);
        stage.cluster.nodes[victim].kill9().unwrap();
        stage.wait_acked(100, LATER).await;
        stage.cluster.restart(victim).await.unwrap();
    }
    stage.wait_acked(50, LATER).await;
    stage.finish("gateways").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn clients_of_an_unreachable_gateway_resume_on_another_gateway() {
    let spec = spec().node_flag(0, "--role", "core");
    let mut stage = Stage::open(&spec).await.unwrap();
    let handshake = "/socket.io/?EIO=4&transport=polling";
    let core = http::get(stage.cluster.addrs[0].client, handshake).await;
    assert_eq!(core.unwrap().status, 503, "it takes no clients");
    let [first, second] = GATEWAYS;
    for make in [stage.stock(), Make::Raw] {
        stage.seat(make, first, &["lobby"]).await.unwrap();
    }
    stage.publish_everywhere(&PublishSpec::new("lobby"));
    stage.wait_acked(50, LATER).await;
    // The pause exceeds the lease, so the other nodes detach the gateway's sessions.
    stage.cluster.nodes[first].pause().unwrap();
    sleep(Duration::from_secs(7)).await;
    for seat in &stage.seats {
        seat.link.route(Route::Only(second));
    }
    stage.cluster.nodes[first].wake().unwrap();
    for seat in &stage.seats {
        seat.wait_resumed(1, LATER).await;
    }
    stage.cluster.wait_all_ready().await.unwrap();
    stage.finish("a gateway that was cut off").await;
}
