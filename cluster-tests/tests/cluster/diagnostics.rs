//! `roomcast status` and `roomcast explain` name the cause of a failure, and do not report an
//! unknown or unsafe state as success.

use std::net::SocketAddr;
use std::time::Duration;

use roomcast_client::{Client, Inbox, Notice, Socket, SocketOptions};
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::mesh::Mesh;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::timeout;

/// The deadline of every wait.
const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

/// The output and the exit code of a command.
async fn run(api: SocketAddr, args: &[&str]) -> (String, i32) {
    let mut command = Command::new(roomcast_binary().unwrap());
    command.args(args).args(["--api", &api.to_string()]);
    let output = command.output().await.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (text, output.status.code().unwrap())
}

/// Repeats a command until its output and exit code are as expected.
async fn wait_output(
    api: SocketAddr,
    args: &[&str],
    is_expected: impl Fn(&str, i32) -> bool,
) -> String {
    eventually(LIMIT, POLL, || async {
        let (text, code) = run(api, args).await;
        let error = format!("{args:?} exits {code}:\n{text}");
        ensure(is_expected(&text, code), error)?;
        println!("{text}");
        Ok(text)
    })
    .await
}

/// Waits until `status --check` begins with `first` and exits with `code`.
async fn status_begins(api: SocketAddr, first: &str, code: i32) -> String {
    let is_expected = |text: &str, exit| text.starts_with(first) && exit == code;
    wait_output(api, &["status", "--check"], is_expected).await
}

/// Waits until the Raft log of the node has this many gateways.
async fn registered(api: SocketAddr, count: usize) {
    let has_count = |text: &str, _| {
        let status: Value = serde_json::from_str(text).unwrap();
        status["gateways"].as_array().unwrap().len() == count
    };
    wait_output(api, &["status", "--json"], has_count).await;
}

async fn connect(address: SocketAddr, identity: &str) -> (Client, Socket, Inbox) {
    let client = Client::builder([format!("ws://{address}")])
        .build()
        .unwrap();
    let options = SocketOptions {
        auth: json!({ "identity": identity }),
        ..SocketOptions::default()
    };
    let (socket, mut inbox) = client.socket("/", options).unwrap();
    let connected = async { while !matches!(inbox.recv().await.unwrap(), Notice::Connected(_)) {} };
    timeout(LIMIT, connected).await.unwrap();
    (client, socket, inbox)
}

/// Publishes an event to the whole namespace, and returns its offset.
async fn publish(api: SocketAddr) -> String {
    let event = json!({ "all": true, "event": "line", "args": [] }).to_string();
    let response = http::post(api, "/v1/publish", &event).await.unwrap();
    assert_eq!(response.status, 200, "{}", response.body);
    let published: Value = serde_json::from_str(&response.body).unwrap();
    published["offset"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn status_warns_about_two_voters_and_reports_a_dead_one_as_the_root_cause() {
    let mut cluster = Cluster::start(&ClusterSpec::new(2)).await.unwrap();
    let apis = cluster.apis();
    for api in &apis {
        status_begins(*api, "WARNING  the cluster has two voters", 3).await;
    }
    cluster.nodes[1].kill9().unwrap();
    let has_all = |text: &str, _| text.contains("- consequence: node 1 is not ready");
    let text = wait_output(apis[0], &["status"], has_all).await;
    assert!(
        text.starts_with("ERROR    node 2 does not respond"),
        "{text}"
    );
    assert_eq!(text.matches("ERROR").count(), 1, "{text}");
    assert_eq!(run(apis[0], &["status"]).await.1, 0);
    assert_eq!(run(apis[0], &["status", "--check"]).await.1, 1);
    assert_eq!(run(apis[0], &["status", "--check", "--json"]).await.1, 1);
}

#[tokio::test]
async fn a_hung_gateway_is_reported_after_its_lease_unless_it_has_shut_down_or_is_replaced() {
    let mut cluster = Cluster::start(&ClusterSpec::new(1).gateways(2))
        .await
        .unwrap();
    let apis = cluster.apis();
    status_begins(apis[0], "all is well", 0).await;

    cluster.nodes[2].pause().unwrap();
    registered(apis[0], 1).await;
    for api in &apis[..2] {
        let text = status_begins(*api, "WARNING  a gateway does not respond", 3).await;
        let named = format!("at {} lost its lease", cluster.addrs[2].peer);
        assert!(text.contains(&named), "{text}");
    }
    cluster.nodes[2].wake().unwrap();
    status_begins(apis[0], "all is well", 0).await;

    cluster.nodes[2].kill9().unwrap();
    registered(apis[0], 1).await;
    status_begins(apis[0], "WARNING  a gateway does not respond", 3).await;
    cluster.restart(2).await.unwrap();
    status_begins(apis[0], "all is well", 0).await;

    cluster.nodes[2].terminate().unwrap();
    cluster.nodes[2].wait_exit(LIMIT).await.unwrap().unwrap();
    registered(apis[0], 1).await;
    for api in &apis[..2] {
        status_begins(*api, "all is well", 0).await;
    }

    // A gateway at another address replaces a lost one, before or after the lease has ended.
    for (lost, replacement, is_late) in [(1, 2, false), (2, 1, true)] {
        cluster.nodes[lost].kill9().unwrap();
        if is_late {
            status_begins(apis[0], "WARNING  a gateway does not respond", 3).await;
        }
        cluster.restart(replacement).await.unwrap();
        registered(apis[0], 1).await;
        status_begins(apis[0], "all is well", 0).await;
    }
}

#[tokio::test]
async fn explain_names_the_node_that_did_not_respond() {
    // The gateway must keep its sessions while it hangs.
    let spec = ClusterSpec::new(1).gateways(1).setting("lease", "60s");
    let cluster = Cluster::start(&spec).await.unwrap();
    let api = cluster.addrs[0].api;
    let gateway = cluster.status(1).await.unwrap().node_id;
    let mut clients = vec![connect(cluster.addrs[1].client, "ada").await];
    for index in 0..11 {
        clients.push(connect(cluster.addrs[0].client, &format!("user-{index}")).await);
    }
    let verdict =
        |start: String| move |text: &str, _: i32| text.lines().last().unwrap().starts_with(&start);
    let offset = publish(api).await;
    let all = verdict("the event was sent to all of 12 sockets".to_owned());
    wait_output(api, &["explain", "--offset", &offset], all).await;

    cluster.nodes[1].pause().unwrap();
    let offset = publish(api).await;
    let why = format!("node {gateway} does not respond");
    let most = format!("the event was sent to 11 of 12 sockets; unknown for 1: {why}");
    wait_output(api, &["explain", "--offset", &offset], verdict(most)).await;
    let unknown = format!("it is unknown whether anything is missing: {why}");
    wait_output(api, &["explain", "--identity", "ada"], verdict(unknown)).await;
    status_begins(api, "WARNING  a gateway does not respond", 3).await;
}

#[tokio::test]
async fn round_trips_are_shown_and_those_above_the_setting_are_a_warning() {
    let spec = ClusterSpec::new(3).flag("--peer-round-trip", "10ms");
    let round_trip = |to| Duration::from_millis(if to == 2 { 20 } else { 0 });
    let (cluster, _mesh) = Mesh::start_delayed(&spec, round_trip).await.unwrap();
    let is_expected = |text: &str, code| {
        let parts = [
            "WARNING  round trips between nodes exceed the peer-round-trip setting",
            "node 1 to node 3: ",
            "\nround trips from node 1: ",
            "\nround trips from node 3: ",
            " ms to node 3 (peer-round-trip is 10 ms)",
        ];
        code == 3 && parts.iter().all(|part| text.contains(part))
    };
    // Node 3 reaches the others without a delay, and learns of it from them.
    wait_output(cluster.addrs[2].api, &["status", "--check"], is_expected).await;
}
