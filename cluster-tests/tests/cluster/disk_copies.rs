//! Tests that a cluster which continues from copies of its disks never reuses an offset.

use std::fs;
use std::ops::Range;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::consumer::read_behind;
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::oracle::lifecycle::Content;
use roomcast_cluster_tests::session::{Session, offset_of};
use serde_json::{Value, json};

use crate::backup::{member, resumed};
use crate::old_disk::{copy, publish};

const SOON: Duration = Duration::from_secs(20);
/// More than the entries that any test discards.
const NEW_EVENTS: usize = 60;

fn spec(nodes: usize) -> ClusterSpec {
    ClusterSpec::new(nodes)
        .flag("--groups", "2")
        .setting("retention_min", "5m")
}

fn kill(cluster: &mut Cluster, nodes: Range<usize>) {
    nodes.for_each(|node| cluster.nodes[node].kill9().unwrap());
}

async fn start(cluster: &mut Cluster, nodes: Range<usize>) {
    nodes.for_each(|node| cluster.nodes[node].restart().unwrap());
    cluster.wait_all_ready().await.unwrap();
}

/// Copies of the disks lose the document, because it may be outdated.
async fn start_copies(cluster: &mut Cluster, nodes: Range<usize>) {
    nodes.for_each(|node| cluster.nodes[node].restart().unwrap());
    cluster.apply_again().await.unwrap();
    cluster.wait_all_ready().await.unwrap();
}

fn take_copies(cluster: &mut Cluster, nodes: Range<usize>) {
    kill(cluster, nodes.clone());
    for dir in nodes.map(|node| cluster.data_dir(node)) {
        copy(&dir, &dir.with_extension("copy"));
    }
}

fn put_back(cluster: &mut Cluster, nodes: Range<usize>) {
    kill(cluster, nodes.clone());
    for dir in nodes.map(|node| cluster.data_dir(node)) {
        // Copy first, so that the new files cannot get the inodes of the old ones.
        copy(&dir.with_extension("copy"), &dir.with_extension("new"));
        fs::remove_dir_all(&dir).unwrap();
        fs::rename(dir.with_extension("new"), &dir).unwrap();
    }
}

/// Returns a session whose only event is `text`.
async fn reader_of(cluster: &Cluster, text: &str) -> Session {
    let mut session = member(cluster).await;
    publish(cluster, 0, text).await;
    session.wait_events(1, SOON).await.unwrap();
    session
}

fn last_offset(session: &Session) -> Offset {
    offset_of(session.events.last().unwrap()).unwrap()
}

/// Resumes a session, and lets it receive an event that the copies lack.
async fn read_on(cluster: &Cluster, session: &Session) -> Session {
    publish(cluster, 0, "lost").await;
    let mut session = resumed(cluster, &session.auth()).await.unwrap();
    session.wait_events(1, SOON).await.unwrap();
    session
}

/// Lets the log grow past the discarded offset, and reads after both offsets in every way. Returns
/// the session with its first new event.
async fn check_readers(cluster: &Cluster, within: &Session, beyond: &Session) -> Session {
    let node = cluster.nodes.len() - 1;
    let api = cluster.addrs[node].api;
    for number in 0..NEW_EVENTS {
        publish(cluster, node, &format!("new {number}")).await;
    }
    let first = "new 0";
    for (session, is_within) in [(within, true), (beyond, false)] {
        let after = last_offset(session);
        let page = http::get(api, &format!("/v1/history?room=lobby&after={after}")).await;
        let page: Value = serde_json::from_str(&page.unwrap().body).unwrap();
        assert_eq!(page["complete"], is_within, "{page}");
        assert_eq!(page["events"][0]["args"][0], first, "{page}");
        let told = read_behind(api, "/", after, 1).await.unwrap();
        assert_eq!(matches!(told[0].1, Content::Gap), !is_within, "{told:?}");
        let phone = Session::open(cluster.addrs[node].client, "", &json!({})).await;
        let join = [json!("lobby"), json!({ "after": after.to_string() })];
        let joined = phone.unwrap().ask("join", &join).await.unwrap();
        assert_eq!(joined["complete"], is_within, "{joined}");
    }
    let oldest = http::get(api, "/v1/history?room=lobby&limit=1").await;
    let oldest: Value = serde_json::from_str(&oldest.unwrap().body).unwrap();
    let kept = last_offset(within).to_string();
    assert_eq!(oldest["events"][0]["offset"], kept, "{oldest}");
    assert!(resumed(cluster, &beyond.auth()).await.is_none());
    let mut back = resumed(cluster, &within.auth()).await.unwrap();
    back.wait_events(1, SOON).await.unwrap();
    assert_eq!(back.events[0][1], first);
    back
}

#[tokio::test]
async fn each_start_from_copies_of_all_disks_has_its_own_offsets() {
    let mut cluster = Cluster::start(&spec(3).gateways(1)).await.unwrap();
    let within = reader_of(&cluster, "kept").await;
    let without_offset = member(&cluster).await;
    take_copies(&mut cluster, 0..3);
    start(&mut cluster, 0..3).await;
    let mut beyond = read_on(&cluster, &within).await;
    assert_eq!(last_offset(&beyond).epoch, last_offset(&within).epoch);
    for _ in 0..2 {
        put_back(&mut cluster, 0..3);
        start_copies(&mut cluster, 0..3).await;
        beyond = check_readers(&cluster, &within, &beyond).await;
        assert!(resumed(&cluster, &without_offset.auth()).await.is_some());
    }
}

#[tokio::test]
async fn a_majority_of_copies_starts_an_epoch_although_one_disk_has_missed_events() {
    let mut cluster = Cluster::start(&spec(3)).await.unwrap();
    let within = reader_of(&cluster, "kept").await;
    take_copies(&mut cluster, 0..3);
    start(&mut cluster, 0..2).await;
    let beyond = read_on(&cluster, &within).await;
    put_back(&mut cluster, 0..2);
    start_copies(&mut cluster, 0..3).await;
    check_readers(&cluster, &within, &beyond).await;
}

/// The nodes continue on copies, so that the original files return as from a volume snapshot.
fn take_snapshots(cluster: &mut Cluster, nodes: Range<usize>) {
    take_copies(cluster, nodes.clone());
    for dir in nodes.map(|node| cluster.data_dir(node)) {
        fs::rename(&dir, dir.with_extension("snapshot")).unwrap();
        fs::rename(dir.with_extension("copy"), &dir).unwrap();
        fs::write(dir.join("newest"), "").unwrap();
    }
}

fn revert(cluster: &mut Cluster, nodes: Range<usize>) {
    kill(cluster, nodes.clone());
    for dir in nodes.map(|node| cluster.data_dir(node)) {
        fs::remove_dir_all(&dir).unwrap();
        fs::rename(dir.with_extension("snapshot"), &dir).unwrap();
    }
}

#[tokio::test]
async fn a_marker_reports_a_rollback_in_place() {
    let mut cluster = Cluster::start(&spec(1)).await.unwrap();
    let within = reader_of(&cluster, "kept").await;
    take_snapshots(&mut cluster, 0..1);
    start(&mut cluster, 0..1).await;
    let beyond = read_on(&cluster, &within).await;
    assert_eq!(last_offset(&beyond).epoch, last_offset(&within).epoch);

    revert(&mut cluster, 0..1);
    fs::write(cluster.data_dir(0).join("rolled-back"), "").unwrap();
    start_copies(&mut cluster, 0..1).await;
    check_readers(&cluster, &within, &beyond).await;
}

/// If the clock has gone back with the volumes, a discarded offset is higher than the new ones.
async fn check_offset_of_a_later_clock(cluster: &Cluster, mut after: Offset) {
    after.index += 128 * 300_000;
    let api = cluster.addrs[cluster.nodes.len() - 1].api;
    let page = http::get(api, &format!("/v1/history?room=lobby&after={after}")).await;
    let page: Value = serde_json::from_str(&page.unwrap().body).unwrap();
    assert_eq!(page["complete"], false, "{page}");
    assert!(page["events"].to_string().contains("new 0"), "{page}");
}

#[tokio::test]
async fn reverted_volumes_reuse_no_offset_without_a_marker() {
    for (members, gateways) in [(1, 0), (3, 1)] {
        let spec = spec(members).gateways(gateways);
        let mut cluster = Cluster::start(&spec).await.unwrap();
        let within = reader_of(&cluster, "kept").await;
        take_snapshots(&mut cluster, 0..members);
        start(&mut cluster, 0..members).await;
        let beyond = read_on(&cluster, &within).await;
        revert(&mut cluster, 0..members);
        start(&mut cluster, 0..members).await;
        let back = check_readers(&cluster, &within, &beyond).await;
        assert!(last_offset(&back) > last_offset(&beyond));
        check_offset_of_a_later_clock(&cluster, last_offset(&back)).await;
    }
}

#[tokio::test]
async fn a_crash_loop_keeps_the_sessions_the_offsets_and_the_document() {
    let mut cluster = Cluster::start(&spec(1)).await.unwrap();
    let reader = reader_of(&cluster, "first").await;
    let texts = Vec::from_iter((0..20).map(|start| format!("start {start}")));
    for text in &texts {
        kill(&mut cluster, 0..1);
        start(&mut cluster, 0..1).await;
        publish(&cluster, 0, text).await;
    }
    let mut back = resumed(&cluster, &reader.auth()).await.unwrap();
    back.wait_events(texts.len(), SOON).await.unwrap();
    let mut after = last_offset(&reader);
    for (event, text) in back.events.iter().zip(&texts) {
        let path = format!("/v1/history?room=lobby&limit=1&after={after}");
        let page = http::get(cluster.addrs[0].api, &path).await;
        let page: Value = serde_json::from_str(&page.unwrap().body).unwrap();
        let offset = offset_of(event).unwrap();
        assert!(event[1] == *text && offset.epoch == after.epoch && offset > after);
        assert_eq!(page["complete"], true, "{page}");
        assert_eq!(page["events"][0]["offset"], offset.to_string(), "{page}");
        after = offset;
    }
}
