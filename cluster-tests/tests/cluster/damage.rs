//! Nodes repair damaged files from each other, and report the damage.

use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::data_files::{self, Flip};
use roomcast_cluster_tests::http::{self, metric};
use roomcast_cluster_tests::operator::command;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::{Value, json};
use tokio::time::sleep;

const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
const EVENTS: usize = 40;

fn text(number: usize) -> String {
    format!("event {number} of the test")
}

/// Waits until a node's log has an intact copy of an event, and returns its location.
async fn wait_stored(cluster: &Cluster, node: usize, number: usize) -> (PathBuf, u64) {
    let text = text(number);
    eventually(LIMIT, POLL, || async {
        for path in data_files::list(&cluster.data_dir(node).join("log")) {
            let bytes = data_files::written(&path);
            if let Some(at) = bytes
                .windows(text.len())
                .position(|it| it == text.as_bytes())
            {
                return Ok((path, at as u64));
            }
        }
        Err(format!("node {} lacks {text}", node + 1))
    })
    .await
}

async fn publish(cluster: &Cluster, number: usize) {
    let text = text(number);
    let body = json!({"rooms": ["r"], "event": "e", "args": [text], "key": number.to_string()});
    eventually(LIMIT, POLL, || async {
        let response = http::post(cluster.addrs[0].api, "/v1/publish", &body.to_string()).await;
        let is_done = response.as_ref().is_ok_and(|it| it.status == 200);
        ensure(is_done, format!("{response:?}"))
    })
    .await;
}

async fn history(api: SocketAddr) -> Value {
    let body = eventually(LIMIT, POLL, || async {
        match http::get(api, "/v1/history?room=r&limit=500").await {
            Ok(response) if response.status == 200 => Ok(response.body),
            other => Err(format!("{other:?}")),
        }
    });
    serde_json::from_str(&body.await).unwrap()
}

async fn assert_whole_history(cluster: &Cluster) {
    for api in cluster.apis() {
        let page = history(api).await;
        let events = page["events"].as_array().unwrap().iter();
        let texts = Vec::from_iter(events.map(|event| event["args"][0].as_str().unwrap()));
        assert_eq!(texts, Vec::from_iter((0..EVENTS).map(text)));
        assert_eq!(page["complete"], json!(true));
    }
}

/// Starts three nodes with this number of groups, and publishes all events.
async fn start_with_events(groups: &str) -> Cluster {
    let spec = ClusterSpec::new(3)
        .flag("--groups", groups)
        .setting("retention_min", "10m");
    let cluster = Cluster::start(&spec).await.unwrap();
    for number in 0..EVENTS {
        publish(&cluster, number).await;
        // The log gets a checkpoint every second. Without a later one, damage puts a disk in doubt.
        sleep(POLL).await;
    }
    cluster
}

#[tokio::test]
async fn flipped_bits_in_different_entries_on_all_nodes_are_repaired_and_reported() {
    let mut cluster = start_with_events("1").await;
    for node in 0..3 {
        wait_stored(&cluster, node, EVENTS - 1).await;
    }
    let mut flips = Vec::new();
    for node in 0..3 {
        cluster.nodes[node].kill9().unwrap();
        let (path, at) = wait_stored(&cluster, node, node).await;
        flips.push(Flip::inject(path, at, 0).unwrap());
    }
    flips.push(Flip::inject(cluster.data_dir(0).join("node.json"), 20, 0).unwrap());
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    assert_whole_history(&cluster).await;

    for name in [
        "roomcast_damage_found_total",
        "roomcast_damage_repaired_total",
    ] {
        let is_counted = |sums: &[f64]| sums.iter().all(|sum| *sum >= 1.0);
        cluster
            .wait_metric((name, &["kind=\"log\""]), is_counted)
            .await
            .unwrap();
    }
    eventually(LIMIT, POLL, || async {
        let status = command(&cluster, 0, &["status"]).await.unwrap().text;
        let is_found = status.contains("has repaired 2 of 2 damaged files");
        let is_repaired = !status.contains("not repaired yet") && !flips.iter().any(Flip::remains);
        ensure(is_found && is_repaired, status)
    })
    .await;
    for node in 0..3 {
        wait_stored(&cluster, node, node).await;
        let metrics = cluster.metrics(node).await;
        assert_eq!(metric(&metrics, "roomcast_events_lost_total", &[]), 0.0);
    }
    assert_whole_history(&cluster).await;
}

/// A node checks one group every five seconds, so a round over 16 groups would exceed the deadline.
#[tokio::test]
async fn a_repair_takes_no_longer_with_many_groups() {
    let mut cluster = start_with_events("16").await;
    wait_stored(&cluster, 2, EVENTS - 1).await;
    cluster.nodes[2].kill9().unwrap();
    let (path, at) = wait_stored(&cluster, 2, 0).await;
    Flip::inject(path, at, 0).unwrap();
    cluster.restart(2).await.unwrap();
    let repaired = ("roomcast_damage_repaired_total", &["kind=\"log\""][..]);
    let is_repaired = |sums: &[f64]| sums[2] >= 1.0;
    cluster.wait_metric(repaired, is_repaired).await.unwrap();
    assert_whole_history(&cluster).await;
}

/// The members need two rounds to establish that no copy of an event exists.
#[tokio::test]
async fn a_resume_across_a_lost_event_is_interrupted_only_once() {
    let mut cluster = start_with_events("1").await;
    let address = cluster.addrs[0].client;
    let mut away = Session::open(address, "", &json!({})).await.unwrap();
    away.join("r").await.unwrap();
    publish(&cluster, EVENTS).await;
    away.wait_events(1, LIMIT).await.unwrap();
    let auth = away.auth();
    drop(away);
    for number in EVENTS + 1..2 * EVENTS {
        publish(&cluster, number).await;
        sleep(POLL).await;
    }
    for node in 0..3 {
        wait_stored(&cluster, node, 2 * EVENTS - 1).await;
        // A node cannot start without an entry that follows its snapshot.
        let snapshot = command(&cluster, node, &["snapshot"]).await.unwrap();
        assert!(snapshot.success, "{}", snapshot.text);
    }
    for node in 0..3 {
        cluster.nodes[node].kill9().unwrap();
        let (path, at) = wait_stored(&cluster, node, EVENTS + 1).await;
        Flip::inject(path, at, 0).unwrap();
    }
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();

    let resume = || async {
        let opened = Session::open(address, "", &auth).await;
        opened.map_err(|error| format!("{error:?}"))
    };
    let mut session = eventually(LIMIT, POLL, resume).await;
    // On a slow machine, the loss may be established before the first resume.
    if session.connected.data["resume"]["ok"] == true {
        session.wait_closed(LIMIT).await.unwrap();
        assert_eq!(session.events, [] as [Value; 0]);
        session = eventually(LIMIT, POLL, resume).await;
    }
    assert_eq!(session.connected.data["resume"]["reason"], "dropped");
}

/// Publishes two events, kills these nodes, and erases their logs from the first event on.
async fn erase_log_ends(cluster: &mut Cluster, nodes: &[usize], first: usize) {
    // A node writes the second event after it has synced the first one.
    for number in [first, first + 1] {
        publish(cluster, number).await;
        for node in 0..3 {
            wait_stored(cluster, node, number).await;
        }
    }
    for &node in nodes {
        cluster.nodes[node].kill9().unwrap();
    }
    for &node in nodes {
        let (path, at) = wait_stored(cluster, node, first).await;
        let zeros = vec![0; data_files::written(&path).len() - at as usize];
        let file = File::options().write(true).open(path).unwrap();
        file.write_all_at(&zeros, at).unwrap();
    }
}

#[tokio::test]
async fn a_damaged_log_end_raises_an_alert_unless_trusted_disks_repair_it() {
    let spec = ClusterSpec::new(3)
        .flag("--groups", "1")
        .setting("retention_min", "10m");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    erase_log_ends(&mut cluster, &[2], 0).await;
    cluster.restart(2).await.unwrap();
    wait_stored(&cluster, 2, 0).await;
    let is_zero = |sums: &[f64]| sums.iter().all(|sum| *sum == 0.0);
    for name in ["roomcast_disk_in_doubt", "roomcast_writes_may_be_lost"] {
        cluster.wait_metric((name, &[]), is_zero).await.unwrap();
    }

    erase_log_ends(&mut cluster, &[0, 1, 2], 2).await;
    for node in &mut cluster.nodes {
        node.restart().unwrap();
    }
    // The lost writes may have withdrawn a token, so the cluster has discarded its document.
    crate::document::wait_unready(&cluster, 0, "has no document, so").await;
    cluster.apply_again().await.unwrap();
    eventually(LIMIT, POLL, || async {
        let status = command(&cluster, 0, &["status"]).await.unwrap().text;
        ensure(status.contains("may have lost the last writes"), status)
    })
    .await;

    // The alert's advice restores the event. A restart hides neither the alert nor the gap.
    publish(&cluster, 2).await;
    for node in 0..3 {
        wait_stored(&cluster, node, 2).await;
    }
    let doubt = ("roomcast_disk_in_doubt", &[][..]);
    cluster.wait_metric(doubt, is_zero).await.unwrap();
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    let alert = ("roomcast_writes_may_be_lost", &[][..]);
    let is_raised = |sums: &[f64]| sums.iter().all(|sum| *sum > 0.0);
    cluster.wait_metric(alert, is_raised).await.unwrap();
    for api in cluster.apis() {
        let page = history(api).await;
        let events = page["events"].as_array().unwrap().iter();
        let texts = Vec::from_iter(events.map(|event| event["args"][0].as_str().unwrap()));
        assert_eq!(texts, [0, 1, 2].map(text));
        assert_eq!(page["complete"], json!(false));
    }
}
