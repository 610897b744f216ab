//! Tests that the effective cluster settings follow the latest configuration change on any node,
//! and that a restart with an old file does not change them.

use std::path::PathBuf;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http::metric;
use roomcast_platform::files::read_json;
use roomcast_testkit::wait::{ensure, eventually};
use roomcast_testkit::wire::Wire;
use serde_json::json;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

/// The deadline of every wait.
const SOON: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(100);
const MINUTE_MS: f64 = 60_000.0;

/// One configuration file for each of three nodes.
struct Files(TempDir);

impl Files {
    fn path(&self, node: usize) -> PathBuf {
        self.0.path().join(format!("node-{node}.toml"))
    }

    fn write(&self, node: usize, settings: &str) {
        std::fs::write(self.path(node), format!("[cluster]\n{settings}\n")).unwrap();
    }
}

async fn start(settings: &str) -> (Cluster, Files) {
    let files = Files(tempfile::tempdir().unwrap());
    let mut spec = ClusterSpec::new(3);
    for node in 0..3 {
        files.write(node, settings);
        spec = spec.node_flag(node, "--config", files.path(node).to_str().unwrap());
    }
    (Cluster::start(&spec).await.unwrap(), files)
}

/// Waits until a metric of a node has a value.
async fn wait_metric(cluster: &Cluster, node: usize, name: &str, labels: &[&str], value: f64) {
    let number = node + 1;
    eventually(SOON, LOOK_AGAIN, || async {
        let present = metric(&cluster.metrics(node).await, name, labels);
        let error = format!("{name} {labels:?} of node {number} is {present}, not {value}");
        ensure(present == value, error)
    })
    .await;
}

/// Waits until every node reports this value of a setting, and `whose` as its origin.
async fn in_force(cluster: &Cluster, key: &str, value: f64, whose: f64) {
    let label = format!("key=\"{key}\"");
    for node in 0..3 {
        wait_metric(cluster, node, "roomcast_setting", &[&label], value).await;
        wait_metric(cluster, node, "roomcast_setting_node", &[&label], whose).await;
    }
}

#[tokio::test]
async fn a_restart_with_an_old_file_changes_nothing() {
    let (mut cluster, files) = start("retention = \"10m\"").await;
    in_force(&cluster, "retention", 10.0 * MINUTE_MS, 0.0).await;

    files.write(0, "retention = \"30m\"");
    cluster.nodes[0].kill9().unwrap();
    cluster.restart(0).await.unwrap();
    in_force(&cluster, "retention", 30.0 * MINUTE_MS, 1.0).await;

    for node in [1, 2, 0] {
        cluster.nodes[node].kill9().unwrap();
        cluster.restart(node).await.unwrap();
        // A node reports the difference after it has proposed its changes, here none.
        let differs = if node == 0 { 0.0 } else { 1.0 };
        wait_metric(&cluster, node, "roomcast_settings_differing", &[], differs).await;
        in_force(&cluster, "retention", 30.0 * MINUTE_MS, 1.0).await;
    }
    let said = cluster.nodes[1].output();
    assert!(
        said.contains("differs from the value in effect key=\"retention\" here=\"10m\""),
        "{said}"
    );
    assert!(
        said.contains("key=\"retention\" old=\"10m\" new=\"30m\" node=1"),
        "{said}"
    );

    // Concurrent changes of different keys both take effect, without a restart.
    files.write(1, "retention = \"10m\"\nkeys_max = 7");
    files.write(2, "retention = \"10m\"\nretention_min = \"3m\"");
    cluster.nodes[1].hang_up().unwrap();
    cluster.nodes[2].hang_up().unwrap();
    in_force(&cluster, "keys-max", 7.0, 2.0).await;
    in_force(&cluster, "retention-min", 3.0 * MINUTE_MS, 3.0).await;
    in_force(&cluster, "retention", 30.0 * MINUTE_MS, 1.0).await;

    // A removed key returns to its default.
    files.write(0, "");
    files.write(1, "retention = \"10m\"");
    cluster.nodes[0].hang_up().unwrap();
    cluster.nodes[1].hang_up().unwrap();
    in_force(&cluster, "retention", 10.0 * MINUTE_MS, 1.0).await;
    in_force(&cluster, "keys-max", 100_000.0, 2.0).await;
}

#[tokio::test]
async fn every_node_accepts_events_up_to_the_cluster_wide_size_limit() {
    let (cluster, files) = start("").await;
    files.write(0, "event_bytes_max = \"2MB\"");
    cluster.nodes[0].hang_up().unwrap();
    in_force(&cluster, "event-bytes-max", 2_000_000.0, 1.0).await;
    for addr in cluster.clients() {
        let mut wire = Wire::connect(addr, "").await.unwrap();
        let connected = wire.connect_namespace("/", &json!({})).await.unwrap();
        assert_eq!(connected.kind, '0');
        let event = [json!("lobby"), json!("e"), json!("x".repeat(1_500_000))];
        let deadline = Instant::now() + SOON;
        // Until the namespace's group has the setting, the publish fails but the connection stays.
        while wire.try_ask("publish", &event, SOON).await.unwrap()["ok"] != true {
            assert!(Instant::now() < deadline, "{addr} does not take it");
            sleep(LOOK_AGAIN).await;
        }
    }
}

#[tokio::test]
async fn connects_to_an_unserved_namespace_are_counted_and_logged() {
    let mut spec = ClusterSpec::new(1);
    spec.flags = vec!["--mode".to_owned(), "production".to_owned()];
    let cluster = Cluster::start(&spec).await.unwrap();
    for _ in 0..12 {
        let mut wire = Wire::connect(cluster.addrs[0].client, "").await.unwrap();
        let refused = wire
            .connect_namespace("/support", &json!({}))
            .await
            .unwrap();
        assert_eq!(refused.kind, '4');
    }
    let labels = ["result=\"no_namespace\""];
    wait_metric(&cluster, 0, "roomcast_connects_total", &labels, 12.0).await;
    let deadline = Instant::now() + SOON;
    let line = loop {
        let said = cluster.nodes[0].output();
        if let Some(line) = said.lines().find(|line| line.contains("clients rejected")) {
            break line.to_owned();
        }
        assert!(Instant::now() < deadline, "{said}");
        sleep(LOOK_AGAIN).await;
    };
    assert!(
        line.contains("--backend-policies namespace=\"/support\" count="),
        "{line}"
    );
}

/// Waits until a node's record of its settings has a value at this JSON pointer.
async fn wait_recorded(cluster: &Cluster, node: usize, pointer: &str) {
    eventually(SOON, LOOK_AGAIN, || async {
        let record = read_json(&cluster.data_dir(node), "settings.json");
        let record: serde_json::Value = record.unwrap();
        ensure(record.pointer(pointer).is_some(), record.to_string())
    })
    .await;
}

#[tokio::test]
async fn a_change_without_a_quorum_yields_to_a_later_one_and_otherwise_applies() {
    let cases = [(true, false), (false, false), (true, true), (false, true)];
    for (is_killed, is_restarted) in cases {
        let (mut cluster, files) = start("retention_count = 1000").await;
        for node in 0..3 {
            wait_recorded(&cluster, node, "/proposed/retention-count").await;
        }
        for node in [1, 2] {
            cluster.nodes[node].kill9().unwrap();
        }
        wait_metric(&cluster, 0, "roomcast_lease_held", &[], 0.0).await;
        files.write(0, "retention_count = 50\nkeys_max = 7");
        if is_restarted {
            cluster.nodes[0].kill9().unwrap();
            cluster.nodes[0].restart().unwrap();
        } else {
            cluster.nodes[0].hang_up().unwrap();
        }
        wait_recorded(&cluster, 0, "/pending/retention-count").await;
        match is_killed {
            true => cluster.nodes[0].kill9().unwrap(),
            false => cluster.nodes[0].pause().unwrap(),
        }

        files.write(1, "retention_count = 5000");
        for node in [1, 2] {
            cluster.nodes[node].restart().unwrap();
        }
        let key = ["key=\"retention-count\""];
        for node in [1, 2] {
            cluster.wait_ready(node).await.unwrap();
            wait_metric(&cluster, node, "roomcast_setting", &key, 5000.0).await;
        }
        // A return to the former value is a later change too.
        let latest = if is_killed == is_restarted {
            5000.0
        } else {
            1000.0
        };
        files.write(1, &format!("retention_count = {latest}"));
        cluster.nodes[1].hang_up().unwrap();
        wait_metric(&cluster, 1, "roomcast_setting", &key, latest).await;
        match is_killed {
            true => cluster.restart(0).await.unwrap(),
            false => cluster.nodes[0].wake().unwrap(),
        }
        // One entry would have changed both keys.
        in_force(&cluster, "keys-max", 7.0, 1.0).await;
        for node in 0..3 {
            let metrics = cluster.metrics(node).await;
            assert_eq!(metric(&metrics, "roomcast_setting", &key), latest);
        }
    }
}

#[tokio::test]
async fn a_change_by_a_restart_replaces_an_earlier_one_that_its_node_has_missed() {
    let (mut cluster, files) = start("retention_count = 1000").await;
    wait_recorded(&cluster, 0, "/proposed/retention-count").await;
    cluster.nodes[0].kill9().unwrap();
    files.write(1, "retention_count = 5000");
    cluster.nodes[1].hang_up().unwrap();
    let key = ["key=\"retention-count\""];
    wait_metric(&cluster, 1, "roomcast_setting", &key, 5000.0).await;

    files.write(0, "retention_count = 7000");
    cluster.restart(0).await.unwrap();
    in_force(&cluster, "retention-count", 7000.0, 1.0).await;
}
