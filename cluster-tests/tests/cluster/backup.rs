//! Tests that a backup taken while clients publish restores to a complete new cluster, and that the
//! last surviving disk of three does too.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use roomcast_cluster_tests::backend::{NAMESPACE, TAKE, TestBackend};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::consumer::read_behind;
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::oracle::lifecycle::Content;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::session::{Session, offset_of};
use roomcast_testkit::wire::{Wire, event};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::sleep;

const SOON: Duration = Duration::from_secs(20);
/// The minimum number of events published before the backup.
const EVENTS: usize = 60;
/// The size of a history page, small enough to need several pages.
const PAGE: usize = 25;
const ROOM: &str = "lobby";
const WORD: &str = "0123456789abcdef";

/// Runs a command and returns its output, as an error if the command failed.
pub(crate) async fn roomcast(args: &[&str]) -> Result<String, String> {
    let output = Command::new(roomcast_binary().unwrap()).args(args).output();
    let output = output.await.unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(text(&output.stderr)),
    }
}

async fn publish(api: SocketAddr, key: &str) -> Option<Value> {
    let args = json!([key, { "_placeholder": true, "num": 0 }]);
    let body = json!({
        "rooms": [ROOM], "event": "e", "args": args, "attachments": ["AAEC"], "key": key,
    });
    let answer = http::post(api, "/v1/publish", &body.to_string()).await;
    let answer = answer.ok().filter(|answer| answer.status == 200)?;
    serde_json::from_str(&answer.body).ok()
}

/// Publishes sequentially until `stopped` is set, and returns the acknowledged events.
async fn speak(api: SocketAddr, name: &'static str, stopped: Arc<AtomicBool>) -> Vec<String> {
    let mut said = Vec::new();
    for number in 0.. {
        if stopped.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("{name}{number}");
        if publish(api, &key).await.is_some() {
            said.push(key);
        }
        sleep(Duration::from_millis(5)).await;
    }
    said
}

/// The keys of all events in the room, in order, without their offsets.
async fn history(api: SocketAddr) -> Vec<String> {
    let (mut keys, mut after) = (Vec::new(), String::new());
    loop {
        let path = format!("/v1/history?namespace=/&room={ROOM}&limit={PAGE}{after}");
        let answer = http::get(api, &path).await.unwrap();
        let page: Value = serde_json::from_str(&answer.body).unwrap();
        assert_eq!(page["complete"], json!(true), "{page}");
        for event in page["events"].as_array().unwrap() {
            assert_eq!(event["attachments"], json!(["AAEC"]), "{event}");
            keys.push(event["args"][0].as_str().unwrap().to_owned());
        }
        if page["more"] != json!(true) {
            return keys;
        }
        after = format!("&after={}", page["offset"].as_str().unwrap());
    }
}

/// Restores one node of a prepared cluster with static node ids.
pub(crate) async fn restore(cluster: &Cluster, node: usize, from: &Path) -> Result<String, String> {
    let members = cluster.addrs.iter().zip(1..=3);
    let members = members.map(|(addrs, id)| format!("{id}={}", addrs.peer));
    let members = members.collect::<Vec<_>>().join(",");
    let id = (node + 1).to_string();
    let place = ["--node-id", &id, "--initial-cluster", &members];
    restore_at(place, &cluster.data_dir(node), from).await
}

/// Restores one node of a cluster whose first two nodes are the seeds.
async fn restore_by_seeds(cluster: &Cluster, node: usize, from: &Path) -> Result<String, String> {
    let [first, second, own] = [0, 1, node].map(|node| cluster.addrs[node].peer.to_string());
    let seeds = format!("{second},{first}");
    let place = ["--seeds", &seeds, "--peer-addr", &own];
    restore_at(place, &cluster.data_dir(node), from).await
}

pub(crate) async fn restore_at(
    place: [&str; 4],
    dir: &Path,
    from: &Path,
) -> Result<String, String> {
    let (dir, from) = (dir.to_str().unwrap(), from.to_str().unwrap());
    let what = ["--data-dir", dir, "--from", from, "--new-cluster", WORD];
    roomcast(&[&["restore"], &place[..], &what].concat()).await
}

/// Joins the room and disconnects. Returns what the client needs to recover its session.
async fn away(cluster: &Cluster, auth: &Value) -> Value {
    let client = cluster.addrs[0].client;
    let mut session = Session::open(client, "", auth).await.unwrap();
    session.join(ROOM).await.unwrap();
    session.wait_events(3, SOON).await.unwrap();
    session.auth()
}

/// Reconnects and reads the whole history of the room.
async fn comes_back(cluster: &Cluster, node: usize, auth: &Value, all: &[String]) {
    let mut back = Session::open(cluster.addrs[node].client, "", auth)
        .await
        .unwrap();
    assert_eq!(back.connected.data["resume"]["ok"], json!(true), "{auth}");
    let first = back.wait_events(1, SOON).await;
    first.unwrap();
    let first = back.events[0][1].as_str().unwrap().to_owned();
    let from = all.iter().position(|key| *key == first).unwrap();
    back.wait_events(all.len() - from, SOON).await.unwrap();
    let keys = back.events.iter().map(|event| event[1].as_str().unwrap());
    assert!(keys.eq(all[from..].iter().map(String::as_str)), "{auth}");
}

#[tokio::test]
async fn a_backup_under_load_and_a_single_remaining_disk_each_restore_all_data() {
    let spec = ClusterSpec::new(3);
    let mut old = Cluster::start(&spec).await.unwrap();
    let stopped = Arc::new(AtomicBool::new(false));
    let mut speakers = JoinSet::new();
    for (node, name) in ["a", "b", "c"].into_iter().enumerate() {
        speakers.spawn(speak(old.addrs[node].api, name, Arc::clone(&stopped)));
    }
    let session = away(&old, &json!({})).await;
    let mail = json!({ "subscriber": "mail", "ack": "manual" });
    away(&old, &mail).await;

    let mut before = Vec::new();
    while before.len() < EVENTS {
        before = history(old.addrs[2].api).await;
    }
    let file = old.folder().join("monday.backup");
    let to = file.to_str().unwrap();
    let api = old.addrs[1].api.to_string();
    let said = roomcast(&["backup", "--api", &api, "--to", to]).await;
    println!("{}", said.unwrap());
    stopped.store(true, Ordering::Relaxed);
    while let Some(said) = speakers.join_next().await {
        assert!(!said.unwrap().is_empty());
    }
    // After its own publish, the node has everything that the other nodes acknowledged.
    publish(old.addrs[0].api, "last").await.unwrap();
    let everything = history(old.addrs[0].api).await;
    for node in &mut old.nodes {
        node.kill9().unwrap();
    }

    let mut new = Cluster::prepare(&spec).unwrap();
    refuses_what_is_not_whole(&new, &file).await;
    for node in 0..3 {
        println!("{}", restore(&new, node, &file).await.unwrap());
    }
    let again = restore(&new, 0, &file).await.unwrap_err();
    assert!(again.contains("is not empty"), "{again}");
    new.run(&spec).await.unwrap();
    let all = history(new.addrs[0].api).await;
    println!("{} of {} events", all.len(), everything.len());
    assert!(all.len() >= before.len(), "what was acknowledged is in it");
    assert_eq!(all, everything[..all.len()]);
    for node in 1..3 {
        assert_eq!(history(new.addrs[node].api).await, all);
    }
    let again = publish(new.addrs[1].api, &all[all.len() / 2])
        .await
        .unwrap();
    assert_eq!(again["duplicate"], json!(true), "{again}");
    comes_back(&new, 0, &session, &all).await;
    comes_back(&new, 1, &mail, &all).await;

    assert!(publish(new.addrs[2].api, "later").await.is_some());
    let all = [all, vec!["later".to_owned()]].concat();
    recovers_from_one_disk(&mut new, &all, &mail).await;
}

#[tokio::test]
async fn nodes_with_seeds_are_restored_and_others_join_them() {
    let old = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let all = ["a", "b", "c"].map(str::to_owned);
    for key in &all {
        publish(old.addrs[0].api, key).await.unwrap();
    }
    let file = back_up(&old).await;

    let spec = ClusterSpec::new(3).founded_by(2);
    let mut new = Cluster::prepare(&spec).unwrap();
    for node in 0..2 {
        println!("{}", restore_by_seeds(&new, node, &file).await.unwrap());
    }
    let refused = restore_by_seeds(&new, 2, &file).await.unwrap_err();
    assert!(refused.contains("with an empty directory"), "{refused}");
    new.run(&spec).await.unwrap();
    new.join(&spec).await.unwrap();
    for addrs in &new.addrs {
        assert_eq!(history(addrs.api).await, all);
    }
}

pub(crate) async fn back_up(cluster: &Cluster) -> PathBuf {
    let file = cluster.folder().join("backup");
    let (api, to) = (cluster.addrs[0].api.to_string(), file.to_str().unwrap());
    let said = roomcast(&["backup", "--api", &api, "--to", to]).await;
    said.unwrap();
    file
}

/// Replaces the first `members` nodes with restored ones, and applies the document again.
pub(crate) async fn restore_in_place(cluster: &mut Cluster, members: usize, file: &Path) {
    start_restored(cluster, members, file).await;
    cluster.apply_again().await.unwrap();
    for node in 0..members {
        cluster.wait_ready(node).await.unwrap();
    }
}

/// Starts restored nodes at the addresses of the first `members` nodes.
pub(crate) async fn start_restored(cluster: &mut Cluster, members: usize, file: &Path) {
    for node in 0..members {
        cluster.nodes[node].kill9().unwrap();
    }
    for node in 0..members {
        fs::remove_dir_all(cluster.data_dir(node)).unwrap();
        let said = restore(cluster, node, file).await.unwrap();
        assert!(said.contains("token revocations made after"), "{said}");
    }
    for node in 0..members {
        cluster.nodes[node].restart().unwrap();
    }
}

/// Starts a restored or recovered node that is a cluster on its own, and applies the document.
pub(crate) async fn start_without_document(cluster: &mut Cluster, node: usize) {
    cluster.nodes[node].restart().unwrap();
    cluster.apply_again().await.unwrap();
    cluster.wait_ready(node).await.unwrap();
}

pub(crate) async fn member(cluster: &Cluster) -> Session {
    let session = Session::open(cluster.addrs[0].client, "", &json!({})).await;
    let mut session = session.unwrap();
    session.join(ROOM).await.unwrap();
    session
}

/// The resumed session, or `None` if the client was not recovered.
pub(crate) async fn resumed(cluster: &Cluster, auth: &Value) -> Option<Session> {
    let session = Session::open(cluster.addrs[0].client, "", auth).await;
    let session = session.unwrap();
    let is_recovered = session.connected.data["resume"]["ok"] == json!(true);
    assert_eq!(session.pid() == auth["pid"].as_str(), is_recovered);
    is_recovered.then_some(session)
}

#[tokio::test]
async fn after_a_restore_only_offsets_within_the_backup_are_resumed() {
    let mut cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let api = cluster.addrs[0].api;
    let (mut within, mut beyond) = (member(&cluster).await, member(&cluster).await);
    let without_offset = member(&cluster).await.auth();
    for key in ["a", "b"] {
        publish(api, key).await.unwrap();
    }
    let file = back_up(&cluster).await;
    publish(api, "lost").await.unwrap();
    within.wait_events(1, SOON).await.unwrap();
    beyond.wait_events(3, SOON).await.unwrap();

    restore_in_place(&mut cluster, 1, &file).await;
    publish(api, "c").await.unwrap();
    assert!(resumed(&cluster, &beyond.auth()).await.is_none());
    assert!(resumed(&cluster, &without_offset).await.is_none());
    let mut back = resumed(&cluster, &within.auth()).await.unwrap();
    back.wait_events(2, SOON).await.unwrap();
    assert_eq!([&back.events[0][1], &back.events[1][1]], ["b", "c"]);

    // A reader with a discarded offset has seen "a" and "b", and must not get them again.
    let end_of_backup = offset_of(&beyond.events[1]).unwrap().index;
    for (session, is_within, next) in [(&within, true, "b"), (&beyond, false, "c")] {
        let after = offset_of(session.events.last().unwrap()).unwrap();
        let told = read_behind(api, "/", after, 1).await.unwrap();
        assert_eq!(matches!(told[0].1, Content::Gap), !is_within, "{told:?}");
        assert!(is_within || told[0].0.index > end_of_backup, "{told:?}");
        let path = format!("/v1/history?namespace=/&room={ROOM}&after={after}");
        let page = http::get(api, &path).await.unwrap();
        let page: Value = serde_json::from_str(&page.body).unwrap();
        assert_eq!(page["complete"], json!(is_within), "{page}");
        assert_eq!(page["events"][0]["args"][0], next, "{page}");
    }

    // A second restore with the same backup and `--new-cluster` value reuses the same positions.
    restore_in_place(&mut cluster, 1, &file).await;
    for number in 0..20 {
        publish(api, &format!("d{number}")).await.unwrap();
    }
    assert!(resumed(&cluster, &back.auth()).await.is_none());
    let mut back = resumed(&cluster, &within.auth()).await.unwrap();
    back.wait_events(21, SOON).await.unwrap();

    // The restored cluster is recovered from its disk: offsets of both earlier logs stay valid.
    cluster.nodes[0].kill9().unwrap();
    let dir = cluster.data_dir(0);
    let dir = dir.to_str().unwrap();
    let recovered = roomcast(&["recover", "--data-dir", dir, "--accept-missing-events"]).await;
    recovered.unwrap();
    start_without_document(&mut cluster, 0).await;
    publish(api, "e").await.unwrap();
    for (auth, next) in [(within.auth(), "b"), (back.auth(), "e")] {
        let mut session = resumed(&cluster, &auth).await.unwrap();
        session.wait_events(1, SOON).await.unwrap();
        assert_eq!(session.events[0][1], next);
    }
    assert!(resumed(&cluster, &beyond.auth()).await.is_none());
}

#[tokio::test]
async fn a_gateway_exits_when_its_cluster_is_restored_and_then_joins_the_new_one() {
    const GATEWAY: usize = 3;
    let spec = ClusterSpec::new(3).gateways(1);
    let mut cluster = Cluster::start(&spec).await.unwrap();
    publish(cluster.addrs[GATEWAY].api, "a").await.unwrap();
    let file = back_up(&cluster).await;
    restore_in_place(&mut cluster, 3, &file).await;

    let ended = cluster.nodes[GATEWAY].wait_exit(3 * SOON).await.unwrap();
    let output = cluster.nodes[GATEWAY].output();
    assert_eq!(ended.and_then(|status| status.code()), Some(70), "{output}");
    assert!(output.contains("seeds now belong to cluster"), "{output}");
    cluster.restart(GATEWAY).await.unwrap();
    assert_eq!(history(cluster.addrs[GATEWAY].api).await, ["a"]);
}

/// Connects a new client to the backend's namespace, and waits until the backend has a number.
async fn reaches_backend(addr: SocketAddr, number: u64) {
    let mut wire = Wire::connect(addr, "").await.unwrap();
    let connected = wire.connect_namespace(NAMESPACE, &json!({})).await;
    assert_eq!(connected.unwrap().kind, '0');
    let (text, _) = event(NAMESPACE, Some(1), TAKE, &[json!(number)]);
    assert!(wire.try_send(text).await);
    assert_eq!(wire.packet(SOON).await.unwrap().data, json!([number]));
}

#[tokio::test]
async fn a_backend_that_runs_across_a_restore_serves_the_new_cluster() {
    let spec = ClusterSpec::new(3).setting("backends", "/app=app");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let backend = TestBackend::start(cluster.apis());
    reaches_backend(cluster.addrs[1].client, 0).await;
    let file = back_up(&cluster).await;
    restore_in_place(&mut cluster, 3, &file).await;

    for (addr, number) in cluster.clients().into_iter().zip(1..) {
        reaches_backend(addr, number).await;
    }
    backend.with(|record| assert_eq!(record.taken, [0, 1, 2, 3].into()));
}

async fn refuses_what_is_not_whole(cluster: &Cluster, file: &Path) {
    let bytes = fs::read(file).unwrap();
    let wrong = file.with_extension("wrong");
    let mut damaged = bytes.clone();
    damaged[bytes.len() / 2] ^= 1;
    for (content, words) in [
        (&bytes[..bytes.len() - 20], "the backup is truncated"),
        (&damaged[..], "the backup is damaged"),
        (b"something else", "is not a Roomcast backup"),
    ] {
        fs::write(&wrong, content).unwrap();
        let refused = restore(cluster, 0, &wrong).await.unwrap_err();
        assert!(refused.contains(words), "{refused}");
        assert!(refused.contains("nothing was restored"), "{refused}");
    }
}

async fn recovers_from_one_disk(cluster: &mut Cluster, all: &[String], mail: &Value) {
    for node in &mut cluster.nodes {
        node.kill9().unwrap();
    }
    let dir = cluster.data_dir(2);
    let dir = dir.to_str().unwrap();
    let report = roomcast(&["recover", "--data-dir", dir]).await.unwrap();
    assert!(report.contains("Nothing was changed"), "{report}");
    let accept = "--accept-missing-events";
    let founded = roomcast(&["recover", "--data-dir", dir, accept]).await;
    println!("{}", founded.unwrap());
    start_without_document(cluster, 2).await;
    assert_eq!(history(cluster.addrs[2].api).await, all);
    comes_back(cluster, 2, mail, all).await;

    // A surviving node of the old cluster must not affect the new cluster.
    cluster.nodes[0].restart().unwrap();
    let deadline = Instant::now() + SOON;
    while http::get(cluster.addrs[0].client, "/readyz").await.is_err() {
        assert!(Instant::now() < deadline, "the old node does not start");
        sleep(Duration::from_millis(100)).await;
    }
    assert!(publish(cluster.addrs[0].api, "old").await.is_none());
    assert!(publish(cluster.addrs[2].api, "new").await.is_some());
    let all = [all, &["new".to_owned()]].concat();
    assert_eq!(history(cluster.addrs[2].api).await, all);
}
