//! Tests the output of `roomcast check` for a healthy cluster, a cluster whose node dies during the
//! check, and a cluster that rejects all clients.

use std::net::SocketAddr;
use std::process::{Output, Stdio};
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::Value;
use tokio::process::Command;

async fn check(node: SocketAddr, flags: &[&str]) -> Output {
    let mut command = Command::new(roomcast_binary().unwrap());
    command.args(["check", "--url", &format!("http://{node}")]);
    command.args(flags).stdin(Stdio::null()).kill_on_drop(true);
    let ended = tokio::time::timeout(Duration::from_secs(120), command.output());
    ended.await.expect("it has an end").unwrap()
}

/// Waits for events outside `/lab`: a check publishes when all of its clients have joined.
async fn wait_publishing(api: SocketAddr) {
    let has_events = |of: &Value| of["name"] != "/lab" && of["events"].as_u64() > Some(3);
    let within = Duration::from_secs(30);
    eventually(within, Duration::from_millis(50), || async {
        let response = http::get(api, "/v1/namespaces").await.unwrap();
        let all: Value = serde_json::from_str(&response.body).unwrap();
        let has_begun = all["namespaces"].as_array().unwrap().iter().any(has_events);
        ensure(has_begun, "the check does not publish")
    })
    .await;
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[tokio::test]
async fn check_passes_on_both_transports_and_loses_nothing_when_a_node_is_killed() {
    let mut cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    cluster.wait_all_ready().await.unwrap();
    let node = cluster.clients()[0];
    let once = check(node, &["--namespace", "/lab"]).await;
    assert!(once.status.success(), "{}", text(&once.stderr));
    assert!(text(&once.stdout).contains("is healthy: joined, published and received"));

    let churn = tokio::spawn(async move { check(node, &["--for=6s", "--clients=4"]).await });
    wait_publishing(cluster.addrs[0].api).await;
    cluster.nodes[0].kill9().unwrap();
    cluster.restart(0).await.unwrap();
    let counted = churn.await.unwrap();
    assert!(counted.status.success(), "{}", text(&counted.stderr));
    let counted = text(&counted.stdout);
    // The clients and the publisher had one connection each.
    let expected = "0 lost, 0 duplicated, 0 out of order; 4 disconnects, 0 sessions not recovered";
    assert!(counted.contains(expected), "{counted}");
}

#[tokio::test]
async fn check_distinguishes_a_rejected_connect_from_an_unreachable_cluster() {
    let spec = ClusterSpec::new(1).production().setting("retention", "1h");
    let cluster = Cluster::start(&spec).await.unwrap();
    cluster.wait_all_ready().await.unwrap();
    let node = cluster.clients()[0];
    let refused = check(node, &[]).await;
    assert_eq!(refused.status.code(), Some(1));
    let why = text(&refused.stderr);
    assert!(
        why.contains("namespace / rejected the connection: "),
        "{why}"
    );
    let answered = check(node, &["--refusal-is-an-answer"]).await;
    assert!(answered.status.success(), "{}", text(&answered.stderr));
    // An unreachable cluster is a different case from a rejection.
    drop(cluster);
    let gone = check(node, &["--refusal-is-an-answer"]).await;
    assert_eq!(gone.status.code(), Some(1));
}
