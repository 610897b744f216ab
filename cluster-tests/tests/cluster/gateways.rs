//! Tests gateways, which have neither a vote nor a disk. Their clients receive every event once and
//! in order when the gateway's upstream member, the gateway or the leader dies.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_cluster_tests::subscriber::ClientKind;
use roomcast_testkit::proxy::Route;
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
    let mut fixture = Fixture::open(&spec()).await.unwrap();
    let group = fixture.group_of_namespace().await.unwrap();
    for gateway in GATEWAYS {
        let polling = fixture.official_over(&["polling"]);
        for client_kind in [
            fixture.official(),
            ClientKind::Raw,
            ClientKind::Sdk,
            polling,
        ] {
            let subscriber = fixture
                .subscribe(client_kind, gateway, &["lobby"])
                .await
                .unwrap();
            // Later connections go to any node. With polling, that applies to every request.
            fixture.subscribers[subscriber]
                .proxy
                .route(Route::RoundRobin);
        }
    }
    fixture
        .subscribe(ClientKind::Raw, 0, &["lobby"])
        .await
        .unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(100, LATER).await;

    let leader = fixture.cluster.leader(group).await.unwrap();
    let before = sent(&fixture.cluster, group).await;
    fixture.wait_acked(50, LATER).await;
    let after = sent(&fixture.cluster, group).await;
    let sent: Vec<f64> = after.iter().zip(&before).map(|(a, b)| a - b).collect();
    println!("node {} leads; sent to gateways: {sent:?}", leader + 1);
    // The upstream is not the leader, unless it became the leader afterwards.
    let mut sending = (0..MEMBERS).filter(|node| sent[*node] > 0.0);
    let followed = sending.clone().find(|node| *node != leader);
    let followed = followed.or(sending.next()).unwrap();

    for victim in [followed, GATEWAYS[0], leader] {
        println!("kill -9 of node {}", victim + 1);
        fixture.cluster.nodes[victim].kill9().unwrap();
        fixture.wait_acked(100, LATER).await;
        fixture.cluster.restart(victim).await.unwrap();
    }
    fixture.wait_acked(50, LATER).await;
    fixture.finish("gateways").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn clients_of_an_unreachable_gateway_resume_on_another_gateway() {
    let spec = spec().node_flag(0, "--role", "core");
    let mut fixture = Fixture::open(&spec).await.unwrap();
    let handshake = "/socket.io/?EIO=4&transport=polling";
    let core = http::get(fixture.cluster.addrs[0].client, handshake).await;
    assert_eq!(core.unwrap().status, 503, "it takes no clients");
    let [first, second] = GATEWAYS;
    for client_kind in [fixture.official(), ClientKind::Raw] {
        fixture
            .subscribe(client_kind, first, &["lobby"])
            .await
            .unwrap();
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(50, LATER).await;
    // The pause exceeds the lease, so the other nodes detach the gateway's sessions.
    fixture.cluster.nodes[first].pause().unwrap();
    sleep(Duration::from_secs(7)).await;
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::Only(second));
    }
    fixture.cluster.nodes[first].wake().unwrap();
    for subscriber in &fixture.subscribers {
        subscriber.wait_resumed(1, LATER).await;
    }
    fixture.cluster.wait_all_ready().await.unwrap();
    fixture.finish("a gateway that was cut off").await;
}
