//! Tests presence on three nodes. A client that applies the chain of diffs has the exact members
//! when a node is killed, when the changes exceed one diff, and when it stops reading.
//!
//! - `watcher`: a client that applies and checks the diffs.

mod watcher;

use std::net::SocketAddr;

use futures_util::future::join_all;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http::{self, metric};
use roomcast_cluster_tests::session::Session;
use roomcast_load::socket::LeanSocket;
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};
use watcher::{ROOM, Watcher};

/// The sockets of the killed node: one diff holds their IDs, but not their data.
const CROWD: usize = 1_200;
/// Concurrent connects of the crowd.
const AT_ONCE: usize = 100;
/// Additional rooms, whose diffs help to fill an outbox.
const FURTHER_ROOMS: usize = 12;
/// Sockets that are members of all rooms.
const WRITERS: usize = 16;
/// The number of data updates after which a watcher that does not read must have missed a diff.
const ROUNDS_MAX: usize = 300;
/// Rounds after the first dropped diff, enough for every room to have a dropped diff.
const ROUNDS_MISSED: usize = 4;
/// Bytes of each member's data.
const DATA_BYTES: usize = 4_000;
/// Longer than any test. The members do not read, so a PING would disconnect them.
const NO_PING_MS: &str = "600000";

/// A cluster that quickly detects a dead node and ends its sessions.
fn spec(resume_window: &str) -> ClusterSpec {
    ClusterSpec::new(3)
        .setting("lease", "4s")
        .flag("--ping-interval-ms", NO_PING_MS)
        .setting("resume_window", resume_window)
}

/// Connects a named socket to a node and joins it to the room.
async fn member(addr: SocketAddr, name: &str) -> Session {
    let auth = json!({ "identity": name, "data": { "mood": "new" } });
    let mut session = Session::open(addr, "", &auth).await.unwrap();
    session.join(ROOM).await.unwrap();
    session
}

async fn set_data(api: SocketAddr, socket: &str, data: &Value) {
    let body = json!({ "socket": socket, "data": data }).to_string();
    let answer = http::post(api, "/v1/set-data", &body).await.unwrap();
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[tokio::test]
async fn room_members_on_a_killed_node_become_away_and_then_resume_or_leave() {
    let mut cluster = Cluster::start(&spec("8s")).await.unwrap();
    let clients = cluster.clients();
    let mut watchers = [
        Watcher::start(&cluster, 1).await,
        Watcher::start(&cluster, 2).await,
    ];
    let ann = member(clients[0], "ann").await;
    let ben = member(clients[0], "ben").await;
    let eve = member(clients[1], "eve").await;
    for watcher in &mut watchers {
        watcher.until("all join", |of| of.members.len() == 3).await;
    }
    set_data(cluster.addrs[2].api, eve.sid(), &json!({ "mood": "calm" })).await;
    for watcher in &mut watchers {
        let is_calm = |of: &Watcher| of.members[eve.sid()].data["mood"] == "calm";
        watcher.until("an update", is_calm).await;
    }
    cluster.nodes[0].kill9().unwrap();
    for watcher in &mut watchers {
        watcher
            .until("both are away", |of| of.count(true) == 2)
            .await;
    }
    let mut auth = ben.auth();
    auth["identity"] = json!("ben");
    let back = Session::open(clients[2], "", &auth).await.unwrap();
    assert_eq!(
        (back.sid(), back.pid()),
        (ben.sid(), ben.pid()),
        "it has resumed"
    );
    for watcher in &mut watchers {
        watcher
            .until("one leaves", |of| of.members.len() == 2)
            .await;
        let told = |socket: &Session| watcher.told[socket.sid()].clone();
        assert_eq!(told(&ann), ["join", "away", "leave"]);
        assert_eq!(told(&ben), ["join", "away", "back"]);
        assert_eq!(told(&eve), ["join", "update"]);
        watcher.agrees().await;
        assert_eq!((watcher.count(false), watcher.more), (2, 0));
    }
}

/// Connects many sockets to a node and joins them to the room `crowd`.
async fn crowd(addr: SocketAddr) -> Vec<LeanSocket> {
    let auth = json!({ "data": "x".repeat(200) }).to_string();
    let mut crowd = Vec::new();
    while crowd.len() < CROWD {
        let comers = (0..AT_ONCE).map(|_| async {
            let (mut socket, _) = LeanSocket::connect_with(addr, &auth).await?;
            socket.join("crowd").await?;
            std::io::Result::Ok(socket)
        });
        crowd.extend(join_all(comers).await.into_iter().map(Result::unwrap));
    }
    crowd
}

#[tokio::test]
async fn a_storm_comes_as_few_bounded_diffs_and_lists_in_pages() {
    let mut cluster = Cluster::start(&spec("2s")).await.unwrap();
    let mut early = Watcher::start(&cluster, 1).await;
    let crowd = crowd(cluster.clients()[0]).await;
    let body = json!({ "rooms": ["crowd"], "join": [ROOM] }).to_string();
    let response = http::post(cluster.addrs[0].api, "/v1/sockets-join", &body).await;
    assert_eq!(response.unwrap().status, 200);
    early
        .until("all have come", |of| of.members.len() == CROWD)
        .await;
    assert!(
        early.more > 0 && early.reloads > 0,
        "it had to reload the list"
    );
    let mut late = Watcher::start(&cluster, 2).await;
    assert!(late.pages > 1, "the first page has all of {CROWD}");
    late.until("all have come", |of| of.members.len() == CROWD)
        .await;
    assert_eq!(late.members, early.members);
    cluster.nodes[0].kill9().unwrap();
    drop(crowd);
    for watcher in [&mut early, &mut late] {
        let more = watcher.more;
        let none_is_here = |of: &Watcher| of.count(false) == 0;
        watcher.until("all are away or gone", none_is_here).await;
        watcher.until("all leave", |of| of.members.is_empty()).await;
        watcher.agrees().await;
        assert_eq!(watcher.more, more, "a dead node causes no reload");
    }
}

#[tokio::test]
async fn a_watcher_that_does_not_read_learns_that_it_has_missed_something() {
    let spec = ClusterSpec::new(3)
        .env("ROOMCAST_TEST_OUTBOX_BYTES", "128KiB")
        .flag("--ping-interval-ms", NO_PING_MS);
    let cluster = Cluster::start(&spec).await.unwrap();
    let mut writers = Vec::new();
    for number in 0..WRITERS {
        let node = number % cluster.nodes.len();
        let mut writer = member(cluster.clients()[node], "writer").await;
        for room in 0..FURTHER_ROOMS {
            writer.join(&format!("further {room}")).await.unwrap();
        }
        writers.push(writer);
    }
    let narrow = Wire::connect_narrow(cluster.clients()[1], "")
        .await
        .unwrap();
    let mut slow = Watcher::over(narrow, &cluster, 1).await;
    for room in 0..FURTHER_ROOMS {
        slow.ask(&format!("further {room}"), &json!({}), false)
            .await;
    }
    let mut reading = Watcher::start(&cluster, 1).await;
    let (mut rounds, mut missed) = (0, 0);
    while missed < ROUNDS_MISSED {
        assert!(rounds < ROUNDS_MAX, "it takes everything in");
        rounds += 1;
        let data = json!({ "round": rounds, "text": "x".repeat(DATA_BYTES) });
        let writes = writers.iter().zip(cluster.addrs.iter().cycle());
        join_all(writes.map(|(of, node)| set_data(node.api, of.sid(), &data))).await;
        reading.agrees().await;
        missed += usize::from(drops(&cluster).await);
    }
    let here = reading.count(false);
    drop(writers.pop());
    let is_noticed = |of: &Watcher| of.count(false) < here;
    reading.until("a writer is away", is_noticed).await;
    slow.until("a hole is told", |of| of.more > 0).await;
    slow.agrees().await;
    reading.agrees().await;
    assert_eq!(slow.members, reading.members);
    assert_eq!(reading.more, 0, "who reads is not harmed");
}

/// Whether the second node drops diffs.
async fn drops(cluster: &Cluster) -> bool {
    let text = cluster.metrics(1).await;
    metric(&text, "roomcast_transient_dropped_total", &[]) > 0.0
}
