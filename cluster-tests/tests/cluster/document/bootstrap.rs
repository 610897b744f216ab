//! Tests that only an operator creates a cluster, and that a cluster without a document admits
//! nobody.

use std::collections::BTreeSet;
use std::fs;

use roomcast_cluster_tests::cluster::Role;
use tokio::time::sleep;

use super::*;
use crate::backup::start_restored;

/// Far longer than running nodes need to bootstrap.
const OBSERVED: Duration = Duration::from_secs(3);

/// Checks that the running nodes have no cluster, and name the remedy.
async fn assert_all_wait(cluster: &Cluster) {
    for _ in 0..2 {
        for node in cluster.running() {
            wait_unready(cluster, node, "--create").await;
        }
        sleep(OBSERVED / 2).await;
    }
}

#[tokio::test]
async fn empty_disks_wait_and_competing_commands_create_one_cluster() {
    let spec = spec(3).founded_by(3);
    let mut cluster = Cluster::prepare(&spec).unwrap();
    for node in 0..3 {
        let role = Role::of(&spec, node);
        cluster.start_as(node, &spec, &role).unwrap();
    }
    assert_all_wait(&cluster).await;
    let error = apply_exits(&cluster, &spec.document, &["--timeout", "2s"], 1).await;
    assert_has(&error, &["--create", "check data_dir"]);
    assert_all_wait(&cluster).await;
    assert_admits_nobody(&cluster, 0).await;

    let create = || cluster.try_apply(&spec.document, &["--create"]);
    let (first, second) = tokio::try_join!(create(), create()).unwrap();
    assert!(first.code == Some(0) || second.code == Some(0), "{first:?}");
    cluster.wait_all_ready().await.unwrap();
    fill_lobby(&cluster, 0, 1).await;
    let again = apply_exits(&cluster, &spec.document, &["--create"], 0).await;
    assert_has(&again, &["version 1 is unchanged"]);
    wait_lobby(&cluster, 1, 1).await;
    let mut ids = BTreeSet::new();
    for node in 0..3 {
        let status = status(&cluster, node).await;
        ids.insert(status["cluster_id"].as_str().unwrap().to_owned());
    }
    assert_eq!(ids.len(), 1, "{ids:?}");

    // The permission is not stored. Volumes that fail to mount do not become an empty cluster.
    for node in 0..3 {
        cluster.wipe(node).unwrap();
    }
    for node in &mut cluster.nodes {
        node.restart().unwrap();
    }
    assert_all_wait(&cluster).await;
}

#[tokio::test]
async fn a_single_node_applies_its_file_and_needs_create_for_an_empty_disk() {
    let spec = spec(1).secret(0, "");
    let mut cluster = Cluster::prepare(&spec).unwrap();
    let folder = cluster.new_folder();
    let file = spec.document.write(&folder).unwrap();
    let spec = spec.flag("--document", file.to_str().unwrap());
    cluster.start_as(0, &spec, &Role::of(&spec, 0)).unwrap();
    assert_all_wait(&cluster).await;

    cluster.nodes[0].kill9().unwrap();
    cluster.nodes[0].args_mut().push("--create".to_owned());
    cluster.restart(0).await.unwrap();
    fill_lobby(&cluster, 0, 1).await;
    let mistyped = format!("app publsh {NEW_API_TOKEN}\n");
    let mistyped = spec.document.clone().file("api_token_file", &mistyped);
    mistyped.write(&folder).unwrap();
    let rejected = ("roomcast_file_refused", &[r#"key="document""#][..]);
    wait_value(&cluster, &[0], rejected, 1.0).await;
    let bearer = format!("Bearer {API_TOKEN}");
    eventually(LIMIT, POLL, || async {
        let header = ("authorization", bearer.as_str());
        let problems = http::get_with_header(cluster.api(0), "/v1/problems", header).await;
        let problems = problems.unwrap().body;
        ensure(problems.contains("FileRefused"), problems)
    })
    .await;
    with_keys(&cluster, &[NEW_KEY]).write(&folder).unwrap();
    wait_value(&cluster, &[0], ("roomcast_document_version", &[]), 2.0).await;
    wait_value(&cluster, &[0], rejected, 0.0).await;

    cluster.nodes[0].kill9().unwrap();
    cluster.nodes[0].args_mut().pop();
    cluster.restart(0).await.unwrap();
    assert_eq!(key_at(&cluster, 0, NEW_KEY).await, Admission::Admitted);
    wait_lobby(&cluster, 1, 1).await;

    cluster.nodes[0].kill9().unwrap();
    fs::remove_dir_all(cluster.data_dir(0)).unwrap();
    cluster.nodes[0].restart().unwrap();
    assert_all_wait(&cluster).await;
}

#[tokio::test]
async fn a_restored_cluster_admits_nobody_until_apply_so_a_removed_token_does_not_return() {
    let tokens = format!("app all {API_TOKEN}\nstolen all {NEW_API_TOKEN}\n");
    let mut cluster = start(&spec(3).file("api_token_file", &tokens)).await;
    fill_lobby(&cluster, 0, 20).await;
    let backup = cluster.folder().join("backup");
    operate(&cluster, 0, &["backup", "--to", backup.to_str().unwrap()]).await;

    start_restored(&mut cluster, 3, &backup).await;
    wait_value(&cluster, &[0, 1, 2], ("roomcast_lease_held", &[]), 2.0).await;
    for node in 0..3 {
        wait_unready(&cluster, node, "roomcast apply").await;
        assert_admits_nobody(&cluster, node).await;
        assert_eq!(read_lobby(&cluster, node, NEW_API_TOKEN).await.status, 503);
    }
    assert_has(
        &operate(&cluster, 1, &["status"]).await,
        &["roomcast apply"],
    );

    // The first document of a restored cluster has events to lose.
    let current = spec(3).document.setting("retention_count", "5");
    let preview = apply_exits(&cluster, &current, &["--yes"], 3).await;
    assert_has(&preview, &[r#"+ API token "app""#, r#""lobby" is added"#]);
    cluster.wait_all_ready().await.unwrap();
    assert_eq!(read_lobby(&cluster, 2, NEW_API_TOKEN).await.status, 401);
    wait_lobby(&cluster, 20, 20).await;
}
