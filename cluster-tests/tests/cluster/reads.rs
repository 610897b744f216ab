//! Tests that a read of events costs what it returns, and waits for memory.

use std::time::Duration;

use futures_util::future::join_all;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);
const MEMBER: usize = 0;
const GATEWAY: usize = 1;

/// The pool `reads` and the log cache have 3 MiB each.
async fn start() -> Cluster {
    let spec = ClusterSpec::new(1).gateways(1).flag("--groups", "1");
    let spec = spec.flag("--memory-limit", "128MiB");
    Cluster::start(&spec).await.unwrap()
}

/// Publishes one batch with an event for each room.
async fn publish(cluster: &Cluster, rooms: std::ops::Range<usize>, round: usize, bytes: usize) {
    let args = json!([round, "x".repeat(bytes)]);
    let event = |room: usize| json!({ "rooms": [room.to_string()], "event": "e", "args": args });
    let body = json!({ "publishes": Vec::from_iter(rooms.map(event)) }).to_string();
    let response = http::post(cluster.addrs[MEMBER].api, "/v1/publish-batch", &body).await;
    assert_eq!(response.unwrap().status, 200);
}

/// Joins a room, and checks the replay of its events.
async fn replay(cluster: &Cluster, node: usize, room: usize, count: usize) -> Session {
    let auth = json!({ "identity": format!("user{room}") });
    let session = Session::open(cluster.addrs[node].client, "&recovery=1", &auth).await;
    let mut session = session.unwrap();
    let join = [json!(room.to_string()), json!({ "last": count })];
    assert_eq!(session.ask("join", &join).await.unwrap()["ok"], true);
    session.wait_events(count, SOON).await.unwrap();
    let rounds = Value::from_iter(session.events.iter().map(|event| event[1].clone()));
    assert_eq!(rounds, Value::from_iter(0..count));
    session
}

async fn bytes_read(cluster: &Cluster) -> usize {
    let metrics = cluster.metrics(GATEWAY).await;
    http::metric(&metrics, "roomcast_read_bytes_total", &["peer"]) as usize
}

#[tokio::test]
async fn a_gateway_receives_only_the_events_that_it_reads() {
    let cluster = start().await;
    for round in 0..10 {
        publish(&cluster, 0..100, round, 1_000).await;
        publish(&cluster, 100..101, round, 500_000).await;
    }
    let mut session = replay(&cluster, GATEWAY, 7, 10).await;
    assert_eq!(bytes_read(&cluster).await / 1_000, 10);

    let page = session.ask("history", &[json!("100")]).await.unwrap();
    assert_eq!(page["events"].as_array().unwrap().len(), 1);
    assert_eq!(page["more"], true);
    assert_eq!(bytes_read(&cluster).await / 10_000, 51);
}

#[tokio::test]
async fn reads_that_exceed_the_pool_wait_for_it() {
    let cluster = start().await;
    for (round, room) in (0..2).flat_map(|round| (0..16).map(move |room| (round, room))) {
        publish(&cluster, room..room + 1, round, 300_000).await;
    }
    let both = |room| [MEMBER, GATEWAY].map(|node| replay(&cluster, node, room, 2));
    join_all((0..16).flat_map(both)).await;
}
