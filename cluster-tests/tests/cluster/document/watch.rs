//! Tests `apply --watch`, which is ready only while the cluster has its document.

use std::net::SocketAddr;
use std::path::PathBuf;

use roomcast_cluster_tests::cluster::Role;
use roomcast_cluster_tests::jwt::SECRET;
use roomcast_cluster_tests::ports::PortBlock;
use roomcast_cluster_tests::process::NodeProcess;
use tokio::time::sleep;

use super::*;
use crate::backup::start_restored;

/// Longer than two of the watcher's looks at its files.
const OBSERVED: Duration = Duration::from_secs(5);

struct Watcher {
    process: NodeProcess,
    folder: PathBuf,
    ready: SocketAddr,
    _port: PortBlock,
}

impl Watcher {
    /// Watches a copy of the cluster's first document.
    fn start(cluster: &Cluster, flags: &[&str]) -> Self {
        let (folder, port) = (cluster.new_folder(), PortBlock::claim().unwrap());
        let (file, ready) = (cluster.document.write(&folder).unwrap(), port.addr(1));
        let address = ready.to_string();
        let flags = [&["--watch", "--ready-addr", &address], flags].concat();
        Self {
            process: cluster.start_apply(&file, &flags).unwrap(),
            folder,
            ready,
            _port: port,
        }
    }

    fn edit(&self, document: &Document) {
        document.write(&self.folder).unwrap();
    }

    /// Waits for a response of the readiness port, with a text in its body.
    async fn wait(&self, status: u16, text: &str) {
        eventually(LIMIT, POLL, || async {
            let response = http::get(self.ready, "/any/path").await;
            let holds =
                matches!(&response, Ok(it) if it.status == status && it.body.contains(text));
            ensure(holds, format!("{response:?}\n{}", self.process.tail()))
        })
        .await;
    }
}

#[tokio::test]
async fn a_watcher_creates_the_cluster_follows_its_files_and_reports_an_invalid_one() {
    let spec = spec(3);
    let mut cluster = Cluster::prepare(&spec).unwrap();
    for node in 0..3 {
        let role = Role::of(&spec, node);
        cluster.start_as(node, &spec, &role).unwrap();
    }
    cluster.nodes[2].kill9().unwrap();
    let watcher = Watcher::start(&cluster, &["--create"]);
    watcher.wait(503, "").await;
    cluster.nodes[2].restart().unwrap();
    watcher.wait(200, "").await;
    cluster.wait_all_ready().await.unwrap();

    // Only the named file changes, as when Kubernetes rotates a Secret. A user loses the session.
    let _user = lobby_member(&cluster, 1).await;
    let rotated = with_keys(&cluster, &[NEW_KEY]);
    watcher.edit(&rotated);
    wait_version(&cluster, 2).await;
    assert_eq!(key_at(&cluster, 2, SECRET).await, Admission::Rejected);
    assert_has(
        &watcher.process.tail(),
        &["withdraws", "1 connected session"],
    );

    watcher.edit(&rotated.clone().setting("retention", "ten"));
    watcher.wait(503, "retention").await;
    assert_eq!(key_at(&cluster, 2, NEW_KEY).await, Admission::Admitted);
    watcher.edit(&rotated.setting("retention", "1h"));
    watcher.wait(200, "").await;
    assert_eq!(versions(&cluster).await, [3; 3]);
}

#[tokio::test]
async fn a_watcher_that_starts_after_its_time_creates_no_cluster() {
    let spec = spec(1).founded_by(1);
    let mut cluster = Cluster::prepare(&spec).unwrap();
    cluster.start_as(0, &spec, &Role::of(&spec, 0)).unwrap();
    let late = Watcher::start(&cluster, &["--create-until", "2020-01-01T00:00:00Z"]);
    late.wait(503, "--create").await;
    sleep(OBSERVED).await;
    wait_unready(&cluster, 0, "--create").await;

    let timely = Watcher::start(&cluster, &["--create-until", "9999-01-01T00:00:00Z"]);
    timely.wait(200, "").await;
    late.wait(200, "").await;
}

/// A rolling update continues only when its first node is ready, and only a document in that node's
/// mode makes it ready.
#[tokio::test]
async fn a_watcher_follows_a_rollout_from_development_to_production() {
    let mut cluster = start(&ClusterSpec::new(3).flag("--groups", "2")).await;
    let spec = spec(3);
    (cluster.is_production, cluster.document) = (true, spec.document.clone());
    let watcher = Watcher::start(&cluster, &[]);
    watcher.wait(503, "development").await;
    for node in (0..3).rev() {
        cluster.nodes[node].kill9().unwrap();
        cluster
            .start_as(node, &spec, &Role::of(&spec, node))
            .unwrap();
        cluster.wait_ready(node).await.unwrap();
    }
    watcher.wait(200, "").await;
    for node in 0..3 {
        let stranger = admission(&cluster, node, "/", &json!({})).await;
        assert_eq!(stranger, Admission::Rejected, "index {node}");
    }
}

#[tokio::test]
async fn a_watcher_yields_to_another_writer_until_it_restarts() {
    let cluster = start(&spec(1)).await;
    let mut watcher = Watcher::start(&cluster, &[]);
    watcher.wait(200, "").await;
    let repaired = with_keys(&cluster, &[NEW_KEY]);
    cluster.apply(&repaired).await.unwrap();
    watcher.wait(503, "another").await;

    watcher.edit(&with(&cluster, "retention", "1h"));
    sleep(OBSERVED).await;
    watcher.wait(503, "another").await;
    assert_eq!(key_at(&cluster, 0, SECRET).await, Admission::Rejected);

    watcher.process.kill9().unwrap();
    watcher.process.restart().unwrap();
    watcher.wait(200, "").await;
    assert_eq!(key_at(&cluster, 0, SECRET).await, Admission::Admitted);
}

#[tokio::test]
async fn a_watcher_that_has_yielded_revives_no_key_after_a_restore() {
    let mut cluster = start(&spec(1)).await;
    let watcher = Watcher::start(&cluster, &[]);
    watcher.wait(200, "").await;
    let rotated = with_keys(&cluster, &[NEW_KEY]);
    cluster.apply(&rotated).await.unwrap();
    watcher.wait(503, "another").await;
    let backup = cluster.folder().join("backup");
    operate(&cluster, 0, &["backup", "--to", backup.to_str().unwrap()]).await;

    start_restored(&mut cluster, 1, &backup).await;
    wait_value(&cluster, &[0], ("roomcast_lease_held", &[]), 2.0).await;
    sleep(OBSERVED).await;
    watcher.wait(503, "another").await;
    assert_admits_nobody(&cluster, 0).await;
}

#[tokio::test]
async fn a_watcher_gives_a_restored_cluster_its_document() {
    let mut cluster = start(&spec(1)).await;
    let backup = cluster.folder().join("backup");
    operate(&cluster, 0, &["backup", "--to", backup.to_str().unwrap()]).await;
    let watcher = Watcher::start(&cluster, &[]);
    watcher.edit(&with(&cluster, "retention", "1h"));
    wait_version(&cluster, 2).await;

    start_restored(&mut cluster, 1, &backup).await;
    cluster.wait_all_ready().await.unwrap();
    watcher.wait(200, "").await;
    assert_eq!(read_lobby(&cluster, 0, API_TOKEN).await.status, 200);
}
