//! Tests full disks, hung disks and a shortage of file descriptors. No acknowledged event is lost
//! and no node exits. Clients move to nodes that have the events, and the cluster recovers when the
//! cause is removed.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::disk::Disk;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::http::{self, Answer, metric};
use roomcast_cluster_tests::payload::Body;
use roomcast_cluster_tests::prerequisite::unsupported;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_testkit::wait::{ensure, eventually};
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

const LATER: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);
const GIB: u64 = 1 << 30;
const LOW: &str = "roomcast_log_space_low";
const WRITTEN: &str = "roomcast_log_written_bytes_total";
/// The reserve of a 1 GiB disk, and an amount of free space between half of it and all of it.
const RESERVE: &str = "512MiB";
const BELOW_RESERVE: u64 = 448 << 20;

async fn wait_low(cluster: &Cluster, node: usize, wanted: bool) {
    eventually(2 * LATER, POLL, || async {
        let low = metric(&cluster.metrics(node).await, LOW, &[]) > 0.0;
        ensure(low == wanted, format!("node {node} is low: {low}"))
    })
    .await;
}

/// Waits until a node reports that it is not ready, with this reason.
async fn wait_not_ready(cluster: &Cluster, node: usize, why: &str) {
    eventually(LATER, POLL, || async {
        let response = http::get(cluster.addrs[node].client, "/readyz").await;
        if matches!(&response, Ok(it) if it.status == 503 && it.body.contains(why)) {
            return Ok(());
        }
        assert!(!cluster.nodes[node].has_ended(), "node {node} has ended");
        Err(format!("node {node}: {response:?} and not {why}"))
    })
    .await;
}

async fn publish(cluster: &Cluster, node: usize, text: &str) -> Answer {
    let body = json!({"namespace": "/", "rooms": ["lobby"], "event": "chat", "args": [text]});
    let api = cluster.addrs[node].api;
    http::post(api, "/v1/publish", &body.to_string())
        .await
        .unwrap()
}

async fn history(cluster: &Cluster, node: usize) -> Answer {
    let path = "/v1/history?namespace=/&room=lobby&last=5";
    http::get(cluster.addrs[node].api, path).await.unwrap()
}

async fn wait_history(cluster: &Cluster, node: usize) {
    eventually(LATER, POLL, || async {
        let status = history(cluster, node).await.status;
        ensure(status == 200, format!("node {node} serves no history"))
    })
    .await;
}

/// Keeps a node's disk full, including space that its log frees, until the node accepts no more
/// entries. Its state is then stale, and it serves no history.
async fn wait_no_history(cluster: &Cluster, node: usize, disk: &Disk, left: u64) {
    eventually(LATER, POLL, || async {
        if history(cluster, node).await.status == 503 {
            return Ok(());
        }
        disk.fill(left).unwrap();
        Err(format!("node {node} still serves history"))
    })
    .await;
}

/// Checks every group, because successful publishes prove something only about their own.
async fn wait_first_leads_nothing(cluster: &Cluster) {
    let deadline = Instant::now() + LATER;
    for group in 0..4 {
        while cluster.leader(group).await.unwrap() == 0 {
            assert!(Instant::now() < deadline, "it still leads group {group}");
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Retries, because the node that gets the request may just have gained or lost its leadership.
async fn let_first_lead(cluster: &Cluster, group: u32) {
    let deadline = Instant::now() + LATER;
    let body = json!({"group": group, "to": 1}).to_string();
    loop {
        let leader = cluster.leader(group).await.unwrap();
        if leader == 0 {
            return;
        }
        let api = cluster.addrs[leader].api;
        let answer = http::post(api, "/v1/transfer-leader", &body).await.unwrap();
        if answer.status == 200 {
            return;
        }
        let is_early = answer.body.contains("does not respond to the leader");
        assert!(
            (answer.status == 503 || is_early) && Instant::now() < deadline,
            "{answer:?}"
        );
        sleep(Duration::from_millis(100)).await;
    }
}

/// Another file fills the disk and is then deleted.
#[tokio::test]
#[ignore = "needs Node.js packages and root"]
async fn a_full_disk_rejects_publishes_until_there_is_space() {
    let disk = Disk::in_memory("1g").unwrap();
    let mut spec = ClusterSpec::new(3).flag("--disk-reserve-bytes", RESERVE);
    spec.within = Some(disk.path());
    let mut fixture = Fixture::open(&spec).await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(100, LATER).await;

    disk.fill(BELOW_RESERVE).unwrap();
    for node in 0..3 {
        wait_low(&fixture.cluster, node, true).await;
    }
    // The other nodes learn of the leader's rejection with their next renewal.
    let deadline = Instant::now() + LATER;
    loop {
        let answer = publish(&fixture.cluster, 0, "refused").await;
        if answer.body.contains("disk-reserve-bytes") {
            break;
        }
        assert!(Instant::now() < deadline, "{answer:?}");
        sleep(Duration::from_millis(100)).await;
    }
    fixture.cluster.wait_all_ready().await.unwrap();
    let client = fixture.raw(0);
    client
        .wait_for("connected", LATER, |state| state.connected)
        .await;
    let args = vec![json!("lobby"), json!("refused"), json!(1)];
    let answer = client.ask("publish", args, LATER).await;
    let answer = format!("{answer:?}");
    assert!(answer.contains("unavailable"), "{answer}");

    disk.empty().unwrap();
    for node in 0..3 {
        wait_low(&fixture.cluster, node, false).await;
    }
    fixture.wait_acked(100, LATER).await;
    fixture.finish("a disk that was full").await;
}

/// Restarts a node with a reserve that far exceeds its free space.
fn restart_without_space(cluster: &mut Cluster, node: usize) {
    let process = &mut cluster.nodes[node];
    process.kill9().unwrap();
    let reserve = ["--disk-reserve-bytes", "1024GiB"];
    process.args_mut().extend(reserve.map(str::to_owned));
    process.restart().unwrap();
}

/// Connects a client with this payload, and returns the node's response.
async fn connect(addr: SocketAddr, auth: &Value) -> Value {
    let mut wire = Wire::connect(addr, "").await.unwrap();
    wire.connect_namespace("/", auth).await.unwrap().data
}

#[tokio::test]
async fn members_are_ready_for_reads_resumes_and_backups_unless_another_one_has_space() {
    for members in [1, 3] {
        let spec = ClusterSpec::new(members).gateways(1);
        let mut cluster = Cluster::start(&spec).await.unwrap();
        let session = connect(cluster.addrs[0].client, &json!({})).await;
        let before = publish(&cluster, 0, "before").await.body;
        let before: Value = serde_json::from_str(&before).unwrap();
        let resume = json!({ "pid": session["pid"], "offset": before["offset"] });
        for node in 0..members {
            restart_without_space(&mut cluster, node);
            if node == 0 && members > 1 {
                wait_history(&cluster, 1).await;
                wait_not_ready(&cluster, 0, "disk-reserve-bytes").await;
            }
        }
        for node in 0..members {
            wait_low(&cluster, node, true).await;
        }
        for node in 0..=members {
            cluster.wait_ready(node).await.unwrap();
            wait_history(&cluster, node).await;
            assert!(history(&cluster, node).await.body.contains("before"));
            eventually(LATER, POLL, || async {
                let body = publish(&cluster, node, "rejected").await.body;
                ensure(body.contains("disk-reserve-bytes"), body)
            })
            .await;
            let resumed = connect(cluster.addrs[node].client, &resume).await;
            assert_eq!(resumed["sid"], session["sid"], "node {node} of {members}");
        }
        wait_backed_up(&cluster, 0, &cluster.folder().join("backup")).await;
    }
}

/// A node that only forwards publishes needs disk space only for its replica. Its clients continue,
/// and new clients are sent elsewhere.
#[tokio::test]
#[ignore = "needs Node.js packages and root"]
async fn a_node_that_is_low_on_space_does_not_lead_but_keeps_its_clients() {
    let disk = Disk::in_memory("1g").unwrap();
    let mut spec = ClusterSpec::new(3).node_flag(0, "--disk-reserve-bytes", RESERVE);
    spec.node_within.insert(0, disk.path());
    let mut fixture = Fixture::open(&spec).await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    disk.fill(BELOW_RESERVE).unwrap();
    wait_not_ready(&fixture.cluster, 0, "disk-reserve-bytes").await;
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(300, LATER).await;
    let answer = publish(&fixture.cluster, 0, "through the node that is low").await;
    assert_eq!(answer.status, 200, "{answer:?}");
    wait_first_leads_nothing(&fixture.cluster).await;
    disk.empty().unwrap();
    fixture.finish("one disk is low").await;
}

/// The test writes more than the disk holds, long before a snapshot is due. The nodes reject
/// publishes, drop events whose retention has expired, and recover automatically.
#[tokio::test]
#[ignore = "needs Node.js packages and root"]
async fn a_small_disk_that_fills_is_survived() {
    // Above the reserve, one segment per log fits but two do not. Nothing is dropped that early, so
    // the disk fills however slowly this machine writes.
    let disk = Disk::in_memory("460m").unwrap();
    let mut spec = ClusterSpec::new(3)
        .flag("--groups", "1")
        .setting("retention", "12s")
        .setting("retention_min", "1s")
        .flag("--disk-reserve-bytes", "256MiB");
    spec.within = Some(disk.path());
    let mut fixture = Fixture::open(&spec).await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec {
        bodies: vec![Body::Text(100_000)],
        pace: Some(Duration::from_millis(60)),
        ..PublishSpec::new("lobby")
    });
    fixture.wait_acked(300, 4 * LATER).await;
    wait_low(&fixture.cluster, 0, true).await;
    wait_low(&fixture.cluster, 0, false).await;
    fixture.wait_acked(10, LATER).await;
    let written = metric(&fixture.cluster.metrics(0).await, WRITTEN, &[]);
    println!("{:.0} MB written on each node", written / 1e6);
    fixture.finish("a small disk").await;
}

/// The disk has no space left for anything, including the node's own output.
#[tokio::test]
#[ignore = "needs root"]
async fn a_node_keeps_running_and_can_restart_on_a_full_disk() {
    let disk = Disk::in_memory("150m").unwrap();
    let mut spec = ClusterSpec::new(1).flag("--disk-reserve-bytes", "30MiB");
    spec.within = Some(disk.path());
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let answer = publish(&cluster, 0, "before").await;
    assert_eq!(answer.status, 200, "{answer:?}");
    for restart in [false, true] {
        disk.fill(0).unwrap();
        if restart {
            cluster.nodes[0].kill9().unwrap();
            disk.fill(0).unwrap();
            cluster.nodes[0].restart().unwrap();
        }
        wait_low(&cluster, 0, true).await;
        // No other node could serve the clients better.
        cluster.wait_ready(0).await.unwrap();
        wait_history(&cluster, 0).await;
        // Fill the space that the log has freed.
        disk.fill(0).unwrap();
        let snapshot = http::post(cluster.addrs[0].api, "/v1/snapshot", "{}").await;
        let snapshot = snapshot.unwrap();
        assert!(snapshot.body.contains("no room"), "{snapshot:?}");
        let refused = publish(&cluster, 0, "while it is full").await;
        let says_why = refused.body.contains("unavailable") && refused.body.contains("disk");
        assert!(says_why, "{refused:?}");
        let read = history(&cluster, 0).await;
        assert!(read.body.contains("before"), "{read:?}");
    }
    disk.empty().unwrap();
    wait_published(&cluster, 0, "after").await;
    let read = history(&cluster, 0).await;
    let right = ["before", "after"].map(|text| read.body.contains(text));
    assert!(
        right == [true; 2] && !read.body.contains("full"),
        "{read:?}"
    );
}

/// The follower receives heartbeats but no entries, so its state is stale.
#[tokio::test]
#[ignore = "needs Node.js packages and root"]
async fn a_follower_with_a_full_disk_disconnects_its_clients() {
    let disk = Disk::in_memory("260m").unwrap();
    let mut spec = ClusterSpec::new(3).node_flag(2, "--disk-reserve-bytes", "60MiB");
    spec.node_within.insert(2, disk.path());
    let mut fixture = Fixture::open(&spec).await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(100, LATER).await;
    disk.fill(20 << 20).unwrap();
    wait_not_ready(&fixture.cluster, 2, "this node's disk has").await;
    wait_no_history(&fixture.cluster, 2, &disk, 20 << 20).await;
    let refused = publish(&fixture.cluster, 2, "nobody would know").await;
    assert!(refused.body.contains("disk-reserve-bytes"), "{refused:?}");
    // The last subscribers can connect only to that node.
    let client = &fixture.subscribers.last().unwrap().client;
    client
        .wait_for("sent away", LATER, |state| !state.connected)
        .await;
    fixture.wait_acked(300, LATER).await;
    disk.empty().unwrap();
    fixture.cluster.wait_ready(2).await.unwrap();
    fixture.finish("a follower with a full disk").await;
}

/// The followers fall below half of the reserve first, so an event that they have rejected precedes
/// the new setting in the leader's log.
#[tokio::test]
#[ignore = "needs root"]
async fn a_shorter_retention_rescues_a_cluster_whose_disks_are_all_below_half_the_reserve() {
    const LEFT: u64 = 24 << 20;
    let disks = (0..3).map(|_| Disk::in_memory("300m").unwrap());
    let disks: Vec<Disk> = disks.collect();
    let folder = tempfile::tempdir().unwrap();
    let mut spec = ClusterSpec::new(3)
        .flag("--groups", "1")
        .flag("--disk-reserve-bytes", "64MiB")
        .setting("retention", "10m");
    spec.node_within = disks.iter().map(Disk::path).enumerate().collect();
    let cluster = Cluster::start(&spec).await.unwrap();
    let text = "x".repeat(900_000);
    for _ in 0..120 {
        wait_published(&cluster, 0, &text).await;
    }

    let leader = cluster.leader(0).await.unwrap();
    let follower = (leader + 1) % 3;
    for node in [follower, (leader + 2) % 3] {
        disks[node].fill(LEFT).unwrap();
        wait_no_history(&cluster, node, &disks[node], LEFT).await;
    }
    let body = json!({"rooms": ["lobby"], "event": "chat", "args": []}).to_string();
    let stuck = http::post(cluster.addrs[leader].api, "/v1/publish", &body).await;
    assert!(!stuck.is_ok_and(|answer| answer.status == 200));
    disks[leader].fill(LEFT).unwrap();
    wait_low(&cluster, leader, true).await;
    cluster.wait_all_ready().await.unwrap();
    wait_backed_up(&cluster, follower, &folder.path().join("backup")).await;

    let shorter = spec.document.setting("retention", "1s");
    cluster.apply(&shorter).await.unwrap();
    // The events stay on the disks until their grace period ends.
    eventually(2 * LATER, POLL, || async {
        let response = http::post(cluster.addrs[follower].api, "/v1/confirm-settings", "{}").await;
        let is_confirmed = response.as_ref().is_ok_and(|it| it.status == 200);
        ensure(is_confirmed, format!("{response:?}"))
    })
    .await;
    for node in 0..3 {
        wait_low(&cluster, node, false).await;
        wait_published(&cluster, node, "after").await;
    }
}

async fn wait_published(cluster: &Cluster, node: usize, text: &str) {
    eventually(LATER, POLL, || async {
        let response = publish(cluster, node, text).await;
        ensure(response.status == 200, format!("{response:?}"))
    })
    .await;
}

async fn wait_backed_up(cluster: &Cluster, node: usize, file: &Path) {
    let api = cluster.addrs[node].api.to_string();
    eventually(2 * LATER, POLL, || async {
        let mut backup = Command::new(roomcast_binary().unwrap());
        backup.args(["backup", "--api", &api, "--to"]).arg(file);
        let output = backup.output().await.unwrap();
        ensure(output.status.success(), format!("{output:?}"))
    })
    .await;
}

/// The leader must not buffer in memory what its disk does not accept.
#[tokio::test]
#[ignore = "needs Node.js packages and root"]
async fn a_leader_whose_disk_hangs_loses_leadership() {
    let mut disk = Disk::that_freezes(GIB / 2).unwrap();
    let mut spec = ClusterSpec::new(3).node_flag(0, "--disk-reserve-bytes", "16MiB");
    spec.node_within.insert(0, disk.path());
    let mut fixture = Fixture::open(&spec).await.unwrap();
    for group in 0..4 {
        let_first_lead(&fixture.cluster, group).await;
    }
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(100, LATER).await;
    assert!(disk.freeze(), "{}", unsupported("ext4 cannot be frozen"));
    wait_not_ready(&fixture.cluster, 0, "this node's disk has not finished").await;
    fixture.wait_acked(300, LATER).await;
    wait_first_leads_nothing(&fixture.cluster).await;
    assert!(disk.thaw());
    fixture.cluster.wait_ready(0).await.unwrap();
    fixture.finish("a disk that hung").await;
}

/// Sends a WebSocket handshake on a new connection. Returns the connection if it was accepted, and
/// the start of the response.
async fn knock(client: SocketAddr) -> (Option<TcpStream>, String) {
    let Ok(mut stream) = TcpStream::connect(client).await else {
        return (None, String::new());
    };
    let request = "GET /socket.io/?EIO=4&transport=websocket HTTP/1.1\r\nHost: localhost\r\n\
        Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
        Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    let mut answer = [0; 12];
    let asked = async {
        stream.write_all(request.as_bytes()).await?;
        stream.read_exact(&mut answer).await
    };
    let answered = timeout(LATER, asked).await.is_ok_and(|read| read.is_ok());
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let stays = answer.ends_with("101");
    let answer = if answered { answer } else { String::new() };
    (stays.then_some(stream), answer)
}

/// The log's next segment also needs a file descriptor.
#[tokio::test]
async fn clients_cannot_exhaust_the_file_descriptors_that_the_raft_log_needs() {
    let mut spec = ClusterSpec::new(1);
    spec.open_files = Some(300);
    let cluster = Cluster::start(&spec).await.unwrap();
    let mut crowd = Vec::new();
    for _ in 0..400 {
        crowd.push(knock(cluster.addrs[0].client).await);
    }
    let count = |start: &str| {
        crowd
            .iter()
            .filter(|(_, line)| line.starts_with(start))
            .count()
    };
    let (inside, refused) = (count("HTTP/1.1 101"), count("HTTP/1.1 503"));
    assert!(
        inside >= 50 && refused >= 100,
        "{inside} inside, {refused} refused"
    );

    // Slightly more than one segment.
    let text = "x".repeat(900_000);
    for _ in 0..40 {
        let answer = publish(&cluster, 0, &text).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
    assert!(!cluster.nodes[0].has_ended());
}
