//! Tests msgpack nodes with the official client and parser. All guarantees hold, and room members
//! cannot tell which parser the others use.

use std::time::Duration;

use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::payload::Body;
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::subscriber::ClientKind;
use roomcast_testkit::proxy::Route;
use serde_json::json;

const LATER: Duration = Duration::from_secs(40);

fn msgpack(fixture: &Fixture, transports: &[&str]) -> ClientKind {
    fixture.official_with([
        ("parser", json!("msgpack")),
        ("transports", json!(transports)),
    ])
}

/// Publishes text and binary events from the client of a subscriber.
fn publish_from(fixture: &mut Fixture, subscriber: usize) {
    let spec = PublishSpec {
        bodies: vec![Body::Text(24), Body::Text(300), Body::Binary(200)],
        seed: subscriber as u64,
        ..PublishSpec::new("lobby")
    };
    let client = fixture.subscribers[subscriber].client.clone();
    let publisher = Publisher::start(client, &fixture.oracle, spec);
    fixture.publishers.push(publisher);
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn msgpack_clients_lose_nothing_when_nodes_are_killed() {
    let spec = ClusterSpec::new(3).flag("--parser", "msgpack");
    let mut fixture = Fixture::open(&spec).await.unwrap();
    for node in 0..3 {
        for transports in [&["websocket"][..], &["polling"], &["polling", "websocket"]] {
            let client_kind = msgpack(&fixture, transports);
            let index = fixture
                .subscribe(client_kind, node, &["lobby"])
                .await
                .unwrap();
            fixture.subscribers[index].proxy.route(Route::RoundRobin);
            if index % 2 == 0 {
                publish_from(&mut fixture, index);
            }
        }
    }
    fixture.wait_acked(60, LATER).await;
    for victim in 0..3 {
        fixture.cluster.nodes[victim].kill9().unwrap();
        fixture.wait_acked(60, LATER).await;
        fixture.cluster.restart(victim).await.unwrap();
        fixture.wait_acked(30, LATER).await;
    }
    let resumed: u64 = fixture
        .subscribers
        .iter()
        .map(|subscriber| subscriber.client.state().recovered)
        .sum();
    assert!(resumed > 0, "nobody's node was killed");
    let report = fixture.finish("msgpack, nodes killed").await;
    assert!(report.acknowledged > 300, "{report}");
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_room_is_shared_by_nodes_of_either_parser() {
    let spec = ClusterSpec::new(3).node_flag(1, "--parser", "msgpack");
    let mut fixture = Fixture::open(&spec).await.unwrap();
    for transports in [&["websocket"][..], &["polling"]] {
        let json = fixture.official_with([("transports", json!(transports))]);
        let json = fixture.subscribe(json, 0, &["lobby"]).await.unwrap();
        let client_kind = msgpack(&fixture, transports);
        let msgpack = fixture.subscribe(client_kind, 1, &["lobby"]).await.unwrap();
        publish_from(&mut fixture, json);
        publish_from(&mut fixture, msgpack);
    }
    for _ in 0..4 {
        fixture.wait_acked(60, LATER).await;
        for subscriber in &fixture.subscribers {
            subscriber.client.cut().await;
        }
    }
    fixture.wait_acked(60, LATER).await;
    for subscriber in &fixture.subscribers {
        let resumed = subscriber
            .client
            .wait_for("resumed", LATER, |s| s.recovered > 0);
        resumed.await;
    }
    let report = fixture.finish("both parsers").await;
    assert!(report.acknowledged > 200, "{report}");
}
