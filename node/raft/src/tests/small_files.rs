//! Damage to a small file is repaired, and changes no decision.

use std::fs;
use std::path::Path;

use roomcast_platform::files::SmallFiles;
use serde_json::json;

use super::*;
use crate::local::LocalNode;
use crate::offline::StoppedNode;
use crate::repair::small_files::{repair_at_start, verify};

fn local(cluster: &Cluster) -> &LocalNode {
    &cluster.node(0).consensus.member_state().unwrap().local
}

/// Flips a bit of the first digit, so that JSON stays valid, or else of the first byte.
fn flip(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let at = bytes.iter().position(u8::is_ascii_digit).unwrap_or(0);
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn zero(path: &Path) {
    fs::write(path, vec![0; fs::read(path).unwrap().len()]).unwrap();
}

/// Returns a stopped cluster and the first node's directory. A node that starts alone cannot end a
/// doubt.
async fn stopped() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::running(3).await;
    assert!(verify(local(&cluster)).await.is_empty());
    cluster.kill_all().await;
    let dir = cluster.specs[0].dir.clone();
    (cluster, dir)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_with_damaged_small_files_and_repairs_them() {
    let (mut cluster, dir) = stopped().await;
    let optional = ["addresses.json", "memory.json", "provider-keys-0.json"];
    for name in optional {
        let content = json!({"2": cluster.members()[1].address});
        SmallFiles::new(&dir).replace(name, &content).unwrap();
    }
    fs::write(dir.join("operator.json"), "{}").unwrap();
    let names = [&optional[..], &["life.json", "log/synced", "node.json"]].concat();
    for damage in [flip, zero] {
        names.iter().for_each(|name| damage(&dir.join(name)));
        assert!(!StoppedNode::open(&dir).unwrap().may_be_old());
        cluster.start_one(0).await.unwrap();
        let local = local(&cluster);
        assert!(!local.generations.barrier.is_in_doubt());
        // This call or the node's own task reports the repairs.
        verify(local).await;
        assert!(verify(local).await.is_empty());
        cluster.kill(0).await;
        for name in names.iter().filter(|name| !name.starts_with("log/")) {
            assert_eq!(SmallFiles::new(&dir).repair(name).unwrap(), [""; 0]);
        }
    }
    assert_eq!(fs::read(dir.join("operator.json")).unwrap(), b"{}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_rewrites_its_identity_from_memory() {
    let mut cluster = Cluster::running(1).await;
    let dir = cluster.specs[0].dir.clone();
    let intact = fs::read(dir.join("node.json")).unwrap();
    let names = ["node.json.copy", "node.json"];
    names.iter().for_each(|name| flip(&dir.join(name)));
    verify(local(&cluster)).await;
    for name in names {
        assert_eq!(fs::read(dir.join(name)).unwrap(), intact);
    }
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_assumes_the_worst_about_a_file_without_an_intact_copy() {
    let (mut cluster, dir) = stopped().await;
    let names = ["life.json", "memory.json", "superseded.json"];
    for name in names {
        fs::write(dir.join(name), [0; 9]).unwrap();
        fs::write(dir.join(format!("{name}.copy")), [0; 9]).unwrap();
    }
    cluster.start_one(0).await.unwrap();
    let barrier = &local(&cluster).generations.barrier;
    assert!(barrier.is_in_doubt() && barrier.superseded_by.get().is_some());
    let is_rewritten = || fs::read(dir.join("superseded.json")).unwrap()[0] == b'{';
    until("the file is rewritten", is_rewritten).await;
    assert!(!dir.join("memory.json").exists());
    cluster.kill_all().await;
}

#[tokio::test]
async fn a_start_reports_the_repair_of_its_own_files_once() {
    let dir = tempfile::tempdir().unwrap();
    let own = ["memory.json", "node.json", "provider-keys-0.json"];
    for name in own.into_iter().chain(["other.json", "provider-keys-0.bak"]) {
        let files = SmallFiles::new(dir.path());
        files.replace(name, &json!({"a": 1})).unwrap();
        zero(&dir.path().join(name));
    }
    let files = SmallFiles::new(dir.path());
    assert_eq!(repair_at_start(&files).await, own);
    assert!(repair_at_start(&files).await.is_empty());
}
