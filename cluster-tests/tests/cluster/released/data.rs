//! Tests that the current build reads the data directories of three released nodes without loss,
//! also after a snapshot and a full restart, and that it restores a release's backup.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec, Role};
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::{data_files, http, replicas};
use roomcast_platform::files::read_json;
use tokio::time::timeout;

use super::want::{LATER, Want};
use super::{RELEASES, released};
use crate::document::wait_unready;

const BACKUP: &str = "cluster.backup";

/// Defines a module for each archive, with a test for each check.
macro_rules! archives {
    ($($module:ident: $archive:literal => $($check:ident),+;)+) => {
        /// Each archive, with the names of its checks.
        const ARCHIVES: &[(&str, &[&str])] = &[$(($archive, &[$(stringify!($check)),+])),+];

        $(mod $module {
            $(#[tokio::test]
            async fn $check() {
                super::$check($archive).await;
            })+
        })+
    };
}

archives! {
    level_1: "fcde98f/data" => opens_whole;
    level_1_with_snapshots: "fcde98f/snapshots" => opens_whole;
    level_1_killed: "fcde98f/killed" => opens_whole;
    level_4: "b9a3b6e/data" => opens_whole, restores;
    level_5: "4845316/level-5" => opens_whole, restores;
    level_6: "4845316/level-6" => opens_whole, restores;
    level_7: "4845316/level-7" => opens_whole, restores;
    level_8: "4845316/data" => opens_whole, restores;
    level_8_raised_from_1: "4845316/raised" => opens_whole, restores;
    level_8_killed: "4845316/killed" => opens_whole;
    level_9: "6f87ef0/data" => opens_whole, restores;
    level_10: "3aecb68/data" => opens_whole, restores;
}

#[test]
fn every_archive_has_its_tests() {
    let files = RELEASES.map(|release| data_files::list(&released(release)));
    let mut archives = BTreeSet::from_iter(files.concat());
    archives.retain(|file| file.extension().is_some_and(|ending| ending == "gz"));
    let tested = ARCHIVES.iter().map(|(archive, _)| file_of(archive));
    assert_eq!(archives, tested.collect());
    for (archive, checks) in ARCHIVES {
        let has_backup = unpacked(archive).folder().join(BACKUP).exists();
        assert_eq!(checks.contains(&"restores"), has_backup, "{archive}");
    }
}

fn file_of(archive: &str) -> PathBuf {
    released(&format!("{archive}.tar.gz"))
}

/// A cluster that is not started yet, with an archive unpacked in its folder.
fn unpacked(archive: &str) -> Cluster {
    let cluster = Cluster::prepare(&ClusterSpec::new(3)).unwrap();
    let mut unpack = Command::new("tar");
    unpack.arg("-xzf").arg(file_of(archive));
    unpack.arg("-C").arg(cluster.folder());
    assert!(unpack.status().unwrap().success());
    cluster
}

/// Like [`unpacked`], with the archive's data directories in their places.
fn stopped(archive: &str) -> Cluster {
    let cluster = unpacked(archive);
    for node in 0..3 {
        let data = cluster.folder().join(format!("n{}", node + 1));
        std::fs::rename(data, cluster.data_dir(node)).unwrap();
    }
    cluster
}

async fn opens_whole(archive: &str) {
    let mut cluster = stopped(archive);
    let want = Want::read(cluster.folder());
    cluster.run(&want.spec()).await.unwrap();
    want.all_is_there(&cluster).await;
    let interrupted = want.interrupted_events(&cluster).await;
    // The nodes have started from different snapshots.
    replicas::assert_equal(&cluster, 1).await;

    for addrs in &cluster.addrs {
        let built = http::post(addrs.api, "/v1/snapshot", "{}").await.unwrap();
        assert_eq!(built.status, 200, "{built:?}");
    }
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    want.all_is_there(&cluster).await;
    assert_eq!(want.interrupted_events(&cluster).await, interrupted);
    let status = cluster.status(0).await.unwrap();
    assert_eq!(status.groups.len(), 4);
}

async fn restores(archive: &str) {
    let mut cluster = unpacked(archive);
    (0..3).for_each(|node| restore(&cluster, node));
    let mut want = Want::read(cluster.folder());
    cluster.run(&want.spec()).await.unwrap();
    want.move_to_epoch_of(&cluster).await;
    want.all_is_there(&cluster).await;
}

fn restore(cluster: &Cluster, node: usize) {
    let members = cluster.addrs.iter().zip(1..);
    let members: Vec<_> = members
        .map(|(addrs, id)| format!("{id}={}", addrs.peer))
        .collect();
    let output = Command::new(roomcast_binary().unwrap())
        .args(["restore", "--new-cluster", "0123456789abcdef"])
        .args(["--node-id", &(node + 1).to_string()])
        .args(["--initial-cluster", &members.join(",")])
        .arg("--data-dir")
        .arg(cluster.data_dir(node))
        .arg("--from")
        .arg(cluster.folder().join(BACKUP))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let record: serde_json::Value = read_json(&cluster.data_dir(node), "memory.json").unwrap();
    assert!(record["state_bytes"].as_u64() > Some(0), "{record}");
}

/// Starts nodes as an upgrade does, on the directories that the release has last used.
fn upgrade(cluster: &mut Cluster, spec: &ClusterSpec, nodes: Range<usize>) {
    for node in nodes {
        // The archive is a copy, and an unmarked copy would wait for all members.
        std::fs::write(cluster.data_dir(node).join("newest"), "").unwrap();
        let role = Role::of(spec, node);
        cluster.start_as(node, spec, &role).unwrap();
    }
}

#[tokio::test]
async fn old_data_keeps_its_settings_until_the_first_apply_and_a_lower_limit_waits() {
    let mut cluster = stopped("3aecb68/data");
    let want = Want::read(cluster.folder());
    upgrade(&mut cluster, &want.spec(), 0..3);
    let leases = ("roomcast_lease_held", &[][..]);
    let has_all = |sums: &[f64]| sums == [4.0; 3];
    cluster.wait_metric(leases, has_all).await.unwrap();
    for node in 0..3 {
        wait_unready(&cluster, node, "roomcast apply").await;
        let read = http::get(cluster.api(node), "/v1/history?room=lobby").await;
        assert_eq!(read.unwrap().status, 503);
    }
    let rules = ("roomcast_setting", &["retention-by-room"][..]);
    let has_both = |sums: &[f64]| sums == [2.0; 3];
    cluster.wait_metric(rules, has_both).await.unwrap();

    let lower = want.spec().document.setting("retention_count", "1");
    let outcome = cluster.try_apply(&lower, &["--yes"]).await.unwrap();
    assert_eq!(outcome.code, Some(3), "{}", outcome.text);
    cluster.wait_all_ready().await.unwrap();
    want.all_is_there(&cluster).await;
}

/// The changelog's steps need neither `--create` nor consent to a loss.
#[tokio::test]
async fn sessions_of_the_last_release_recover_after_the_first_apply() {
    let mut cluster = stopped("3aecb68/data");
    let want = Want::read(cluster.folder());
    let spec = want.spec();
    upgrade(&mut cluster, &spec, 0..3);
    let outcome = cluster.try_apply(&spec.document, &[]).await.unwrap();
    assert_eq!(outcome.code, Some(0), "{}", outcome.text);
    cluster.wait_all_ready().await.unwrap();
    want.all_is_there(&cluster).await;
}

#[tokio::test]
async fn an_upgrade_enables_the_safe_rules_while_a_member_is_down() {
    let mut cluster = stopped("3aecb68/data");
    let want = Want::read(cluster.folder());
    let spec = want.spec();
    upgrade(&mut cluster, &spec.clone().production(), 0..2);
    cluster.is_production = true;
    cluster.apply(&spec.document).await.unwrap();
    cluster.wait_ready(0).await.unwrap();

    // Each of the four groups has level 11, on both nodes.
    let is_raised = |sums: &[f64]| sums.iter().all(|sum| *sum >= 44.0);
    let raised = cluster.wait_metric(("roomcast_feature_level", &[]), is_raised);
    let raised = timeout(LATER, raised).await;
    raised
        .expect("the cluster serves with the rules of level 10")
        .unwrap();

    // The late member catches up. The checks need development mode, because they have no tokens.
    for node in &mut cluster.nodes {
        node.kill9().unwrap();
    }
    upgrade(&mut cluster, &spec, 0..3);
    cluster.is_production = false;
    cluster.apply(&spec.document).await.unwrap();
    cluster.wait_all_ready().await.unwrap();
    want.history_is_whole(&cluster, 2).await;
    want.a_session_resumes(&cluster, 2).await;
}
