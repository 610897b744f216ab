//! Tests that applying entries depends only on the log. The nodes reach equal state while every
//! cluster setting changes, also after restarts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster_tests::client::{CallError, Client};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec, Document};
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
    ("retention", "1s", "10m"),
    ("retention_by_namespace", "/a=1s,/*=5m", "/b=1s"),
    ("retention_by_room", "/*#*=last:1", "/a#r*=1h"),
    ("retention_min", "1s", "10m"),
    ("retention_bytes", "64MB", "20kB"),
    ("retention_count", "20", "100000"),
    ("resume_window", "2m", "1s"),
    ("key_window", "1s", "5m"),
    ("keys_max", "100000", "5"),
    ("event_bytes_max", "2kB", "20kB"),
    ("rooms_per_socket_max", "100", "4"),
    ("namespaces_max", "3", "10000"),
    ("lease", "3s", "6s"),
];

fn client(cluster: &Cluster, node: usize, namespace: &str) -> Client {
    let spec = RawSpec {
        endpoints: cluster.clients_from(node),
        namespace: namespace.to_owned(),
        auth: Map::new(),
    };
    Client::Raw(RawClient::start(spec, Arc::new(|_| ())))
}

/// Approaches every limit of both documents.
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
async fn nodes_end_with_equal_states_while_every_setting_changes() {
    let mut documents = [Document::default(), Document::default()];
    for (key, one, two) in SETTINGS {
        let [first, second] = documents;
        documents = [first.setting(key, one), second.setting(key, two)];
    }
    let spec = ClusterSpec {
        document: documents[0].clone(),
        ..ClusterSpec::new(2)
    };
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let change = async |cluster: &Cluster, document: &Document| {
        let outcome = cluster.try_apply(document, &["--yes", "--confirm"]).await;
        let outcome = outcome.unwrap();
        assert_eq!(outcome.code, Some(0), "{}", outcome.text);
    };
    exercise(&cluster, "/", 0).await;
    exercise(&cluster, "/a", 1).await;
    tokio::join!(change(&cluster, &documents[1]), exercise(&cluster, "/b", 0));
    for (number, namespace) in ["/c", "/d", "/e"].into_iter().enumerate() {
        exercise(&cluster, namespace, number % 2).await;
    }
    replicas::assert_equal(&cluster, COMPARISONS).await;
    for node in [0, 1] {
        change(&cluster, &documents[node]).await;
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
        .setting("retention", "1s")
        .setting("retention_by_room", "/#gauge=last:1");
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
