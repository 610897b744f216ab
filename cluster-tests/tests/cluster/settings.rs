//! Tests that applying entries depends only on the log. Two nodes that start with different values
//! for every cluster setting reach equal state, as does a node that restarts with other values.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster_tests::client::{CallError, Client};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::raw::{RawClient, RawSpec};
use roomcast_cluster_tests::replicas;
use roomcast_load::socket::LeanSocket;
use serde_json::{Map, json};
use tokio::time::timeout;

const SOON: Duration = Duration::from_secs(20);
/// Comparisons of every group that must agree.
const COMPARISONS: u32 = 5;

/// Every cluster setting with two values that make a difference within seconds.
const SETTINGS: [(&str, &str, &str); 13] = [
    ("--retention", "1s", "10m"),
    ("--retention-by-namespace", "/a=1s,/*=5m", "/b=1s"),
    ("--retention-by-room", "/*#*=last:1", "/a#r*=1h"),
    ("--retention-min", "1s", "10m"),
    ("--retention-bytes", "64MB", "20kB"),
    ("--retention-count", "20", "100000"),
    ("--resume-window", "2m", "1s"),
    ("--key-window", "1s", "5m"),
    ("--keys-max", "100000", "5"),
    ("--event-bytes-max", "2kB", "20kB"),
    ("--rooms-per-socket-max", "100", "4"),
    ("--namespaces-max", "3", "10000"),
    ("--lease", "3s", "6s"),
];

fn client(cluster: &Cluster, node: usize, namespace: &str) -> Client {
    let spec = RawSpec {
        endpoints: cluster.clients_from(node),
        namespace: namespace.to_owned(),
        auth: Map::new(),
    };
    Client::Raw(RawClient::start(spec, Arc::new(|_| ())))
}

/// Approaches every limit with which either node was started.
async fn exercise(cluster: &Cluster, namespace: &str, node: usize) {
    let client = client(cluster, node, namespace);
    client
        .wait_for("connected", SOON, |state| state.connected)
        .await;
    let mut answers: BTreeMap<String, u32> = BTreeMap::new();
    let mut ask = async |event: &str, args| {
        let answer = match client.ask(event, args, SOON).await {
            Ok(_) => "ok".to_owned(),
            Err(error) => error
                .code()
                .map_or_else(|| error.to_string(), ToOwned::to_owned),
        };
        *answers.entry(format!("{event} {answer}")).or_default() += 1;
    };
    for room in 0..8 {
        ask("join", vec![json!(format!("room {room}"))]).await;
        ask("join", vec![json!("n".repeat(10 + 10 * room))]).await;
    }
    for number in 0..60 {
        let target = json!({ "rooms": ["room 1"], "key": format!("key {}", number % 20) });
        let body = "x".repeat(if number % 10 == 9 { 4_000 } else { 400 });
        ask(
            "publish",
            vec![target, json!("e"), json!(number % 20), json!(body)],
        )
        .await;
    }
    println!("{namespace} at node {}: {answers:?}", node + 1);
    client.cut().await;
    let gone: Result<_, CallError> = client.call("join", vec![json!("room 0")], SOON).await;
    drop(gone);
}

#[tokio::test]
async fn nodes_with_different_settings_end_with_equal_states() {
    let mut spec = ClusterSpec::new(2);
    for (name, one, two) in SETTINGS {
        spec = spec.node_flag(0, name, one).node_flag(1, name, two);
    }
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let namespaces = ["/", "/a", "/b", "/c", "/d", "/e"];
    for (number, namespace) in namespaces.iter().enumerate() {
        exercise(&cluster, namespace, number % 2).await;
    }
    replicas::assert_equal(&cluster, COMPARISONS).await;
    for node in [0, 1] {
        cluster.nodes[node].kill9().unwrap();
        cluster.restart(node).await.unwrap();
        exercise(&cluster, "/", node).await;
        replicas::assert_equal(&cluster, COMPARISONS).await;
    }
}

#[tokio::test]
async fn a_room_rule_keeps_a_last_value_through_a_crash() {
    let spec = ClusterSpec::new(1)
        .flag("--groups", "1")
        .flag("--retention", "1s")
        .flag("--retention-by-room", "/#gauge=last:1");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let becomes_one = async |cluster: &Cluster, metric: (&str, &[&str])| {
        let reached = cluster.wait_metric(metric, |sums| sums == [1.0]);
        timeout(SOON, reached).await.expect(metric.0).unwrap();
    };
    becomes_one(&cluster, ("roomcast_setting", &["retention-by-room"])).await;

    let mut publisher = LeanSocket::connect(cluster.addrs[0].client).await.unwrap();
    for value in 1..=3 {
        let publish = format!(r#"421["publish","gauge","value",{value}]"#);
        publisher.send(publish.as_bytes()).await.unwrap();
        publisher.next().await.unwrap();
    }
    becomes_one(&cluster, ("roomcast_events_kept", &[])).await;
    cluster.nodes[0].kill9().unwrap();
    cluster.restart(0).await.unwrap();
    let mut viewer = LeanSocket::connect(cluster.addrs[0].client).await.unwrap();
    viewer
        .send(br#"421["join","gauge",{"last":1}]"#)
        .await
        .unwrap();
    for expected in [r#""complete":true"#, r#"42["value",3"#] {
        let message = timeout(SOON, viewer.next()).await.unwrap().unwrap();
        let message = String::from_utf8(message).unwrap();
        assert!(message.contains(expected), "{message}");
    }
}
