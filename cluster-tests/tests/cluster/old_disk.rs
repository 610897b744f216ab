//! Tests a node whose data directory was restored from an older copy. No acknowledged event is
//! lost, and the node catches up automatically.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

const LATER: Duration = Duration::from_secs(40);

pub(crate) fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.unwrap().success());
}

/// Retries a publish over HTTP until it is acknowledged.
pub(crate) async fn publish(cluster: &Cluster, node: usize, text: &str) {
    let deadline = Instant::now() + LATER;
    let body = json!({"rooms": ["lobby"], "event": "e", "args": [text], "key": text}).to_string();
    loop {
        let answer = http::post(cluster.addrs[node].api, "/v1/publish", &body).await;
        if matches!(&answer, Ok(answer) if answer.status == 200) {
            return;
        }
        assert!(Instant::now() < deadline, "{text}: {answer:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

async fn history(cluster: &Cluster, node: usize) -> Vec<String> {
    let path = "/v1/history?namespace=/&room=lobby";
    let answer = http::get(cluster.addrs[node].api, path).await.unwrap();
    let answer: Value = serde_json::from_str(&answer.body).unwrap();
    let events = answer["events"].as_array().unwrap().iter();
    events
        .map(|event| event["args"][0].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test]
async fn no_acknowledged_event_is_lost_when_a_node_starts_from_an_old_disk() {
    let mut cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    publish(&cluster, 0, "before").await;
    let (data, backup) = (cluster.data_dir(1), cluster.folder().join("backup"));
    cluster.nodes[1].kill9().unwrap();
    copy(&data, &backup);
    cluster.nodes[2].kill9().unwrap();
    cluster.restart(1).await.unwrap();
    let paid = ["paid 1", "paid 2", "paid 3"];
    for text in paid {
        publish(&cluster, 0, text).await;
    }
    for node in 0..2 {
        cluster.nodes[node].kill9().unwrap();
    }
    fs::remove_dir_all(&data).unwrap();
    copy(&backup, &data);
    for node in [1, 2] {
        cluster.nodes[node].restart().unwrap();
    }
    let deadline = Instant::now() + LATER;
    let missing = format!("node 1 at {}", cluster.addrs[0].peer);
    loop {
        let ready = http::get(cluster.addrs[1].client, "/readyz").await;
        if matches!(&ready, Ok(ready) if ready.status == 503 && ready.body.contains(&missing)) {
            break;
        }
        assert!(Instant::now() < deadline, "{ready:?}");
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_secs(3)).await;
    let ready = http::get(cluster.addrs[2].client, "/readyz").await.unwrap();
    assert_eq!(ready.status, 503, "{}", ready.body);

    cluster.nodes[0].restart().unwrap();
    cluster.wait_all_ready().await.unwrap();
    publish(&cluster, 1, "after").await;
    let everything = ["before", paid[0], paid[1], paid[2], "after"];
    for node in 0..3 {
        let deadline = Instant::now() + LATER;
        while history(&cluster, node).await != everything {
            assert!(
                Instant::now() < deadline,
                "{:?}",
                history(&cluster, node).await
            );
            sleep(Duration::from_millis(100)).await;
        }
    }
    // The restored node's vote counts again.
    cluster.nodes[2].kill9().unwrap();
    publish(&cluster, 1, "with two").await;
}
