//! Scheduled backups: their retention, their verification, and the age that the cluster reports.

use std::fs;
use std::path::Path;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_testkit::wait::{ensure, eventually};
use tokio::time::sleep;

use crate::backup::roomcast;

const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);
/// Names have whole seconds.
const NEXT_NAME: Duration = Duration::from_millis(1100);

/// Runs `roomcast backup` with these words at a node.
pub(crate) async fn backup(
    cluster: &Cluster,
    index: usize,
    words: &[&str],
) -> Result<String, String> {
    let api = cluster.addrs[index].api.to_string();
    roomcast(&[&["backup"], words, &["--api", &api]].concat()).await
}

pub(crate) fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let name = |entry: fs::DirEntry| entry.file_name().into_string().unwrap();
    let mut names: Vec<String> = entries.map(Result::unwrap).map(name).collect();
    names.sort();
    names
}

async fn wait_age(cluster: &Cluster, index: usize, is_recorded: bool) {
    eventually(LIMIT, POLL, || async {
        let metrics = cluster.metrics(index).await;
        let name = "roomcast_backup_age_seconds";
        let is_known = metrics.contains(&format!("\n{name} "));
        let age = http::metric(&metrics, name, &[]);
        ensure(is_known && age.is_nan() != is_recorded, format!("{age}"))
    })
    .await;
}

#[tokio::test]
async fn a_folder_keeps_the_newest_backups_of_each_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let keep = ["--to", folder.path().to_str().unwrap(), "--keep", "2"];
    let lost = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    backup(&lost, 0, &keep).await.unwrap();
    let of_lost = names(folder.path());

    let empty = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let mut reports = Vec::new();
    for _ in 0..3 {
        sleep(NEXT_NAME).await;
        reports.push(backup(&empty, 0, &keep).await.unwrap());
    }
    let left = names(folder.path());
    assert_eq!((left.len(), &left[0]), (3, &of_lost[0]), "{left:?}");
    assert!(reports[1].contains(&left[1]) && reports[2].contains(&left[2]));
    assert!(reports[2].contains("deleted 1 older"), "{reports:?}");

    let foreign = folder.path().join(&of_lost[0]);
    let error = backup(&empty, 0, &["record", foreign.to_str().unwrap()]).await;
    assert!(error.unwrap_err().contains("belongs to another cluster"));
    let error = backup(&empty, 0, &["--to", "-", "--keep", "2"]).await;
    assert!(error.unwrap_err().contains("is not a directory"));
}

#[tokio::test]
async fn a_truncated_backup_is_neither_verified_nor_recorded() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let path = cluster.folder().join("x.backup");
    let file = path.to_str().unwrap();
    let unrecorded = ["--to", file, "--no-record"];
    backup(&cluster, 0, &unrecorded).await.unwrap();
    let report = roomcast(&["backup", "verify", file]).await.unwrap();
    assert!(report.contains("can be restored: 0 events"), "{report}");

    let whole = fs::read(file).unwrap();
    fs::write(file, &whole[..whole.len() - 1]).unwrap();
    let verified = roomcast(&["backup", "verify", file]).await;
    for outcome in [verified, backup(&cluster, 0, &["record", file]).await] {
        assert!(outcome.unwrap_err().contains("the backup is truncated"));
    }
    wait_age(&cluster, 0, false).await;
}

#[tokio::test]
async fn every_member_learns_the_last_backup_and_remembers_it() {
    let spec = ClusterSpec::new(3).gateways(1);
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let file = cluster.folder().join("x.backup");
    cluster.nodes[2].kill9().unwrap();
    eventually(LIMIT, POLL, || async {
        backup(&cluster, 3, &["--to", file.to_str().unwrap()]).await
    })
    .await;
    cluster.restart(2).await.unwrap();
    for index in 0..3 {
        wait_age(&cluster, index, true).await;
        let stored = cluster.data_dir(index).join("last-backup.json");
        eventually(LIMIT, POLL, || async { ensure(stored.exists(), "no file") }).await;
    }
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    wait_age(&cluster, 0, true).await;
}

#[tokio::test]
async fn a_missing_backup_is_an_error_until_one_is_recorded() {
    let spec = ClusterSpec::new(1).flag("--backup-max-age", "5s");
    let cluster = Cluster::start(&spec).await.unwrap();
    let is_overdue = async || {
        let problems = http::get(cluster.addrs[0].api, "/v1/problems").await;
        problems.unwrap().body.contains("BackupOverdue")
    };
    eventually(LIMIT, POLL, || async {
        ensure(is_overdue().await, "no backup is overdue")
    })
    .await;
    let folder = tempfile::tempdir().unwrap();
    let to = folder.path().to_str().unwrap();
    // On a busy machine, a backup can be overdue before it is recorded.
    eventually(LIMIT, POLL, || async {
        backup(&cluster, 0, &["--to", to, "--keep", "1", "--no-record"]).await?;
        backup(&cluster, 0, &["record", to]).await?;
        ensure(!is_overdue().await, "the backup is still overdue")
    })
    .await;
}
