//! A flood fills the memory for the replicated state. The smallest member sets the limit.

use std::net::SocketAddr;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_testkit::wait::{ensure, eventually};
use roomcast_testkit::wire::{Frame, Wire};
use serde_json::{Value, json};
use tokio::process::Command;

const LIMIT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(20);
const STATE: &[&str] = &[r#"resource="state""#];

/// Publishes one event to new rooms, and returns the response.
async fn publish(api: SocketAddr, namespace: &str, number: usize, rooms: usize) -> Value {
    let rooms = Vec::from_iter((0..rooms).map(|room| format!("{number}:{room}")));
    let body = json!({ "namespace": namespace, "rooms": rooms, "event": "e" });
    let response = http::post(api, "/v1/publish", &body.to_string()).await;
    serde_json::from_str(&response.unwrap().body).unwrap()
}

/// Returns many rooms that no other call with this prefix and number returns.
fn new_rooms(prefix: &str, number: usize) -> Vec<String> {
    (0..900)
        .map(|room| format!("{prefix}:{number}:{room}"))
        .collect()
}

/// A full namespace is `overloaded`, with a reason.
async fn check_http_errors(api: SocketAddr) {
    for (path, pointer) in [
        ("/v1/publish", "/error"),
        ("/v1/publish-batch", "/outcomes/0/error"),
    ] {
        let mut errors = 0;
        // A new measurement of the groups can make room for a few more events.
        for number in 0..10 {
            let rooms = new_rooms(pointer, number);
            let one =
                json!({ "namespace": "/flood", "rooms": rooms, "event": "e", "key": rooms[0] });
            let small = json!({ "namespace": "/flood", "rooms": "0:0", "event": "e" });
            let body = match path {
                "/v1/publish" => one.to_string(),
                _ => json!({ "publishes": [one, small] }).to_string(),
            };
            let response = http::post(api, path, &body).await.unwrap();
            let body: Value = serde_json::from_str(&response.body).unwrap();
            let Some(error) = body.pointer(pointer) else {
                continue;
            };
            errors += 1;
            // The small event would fit, but must not overtake the retry.
            let successor = body.pointer("/outcomes/1");
            assert!(successor.is_none_or(|it| it["error"] == *error), "{body}");
            assert_eq!(error["code"], "overloaded");
            assert_eq!(error["retry_after_ms"], 5000);
            assert_eq!(error["reason"], "memory_full");
            let retry_after = (response.status == 503).then_some("5");
            assert_eq!(response.retry_after.as_deref(), retry_after);
        }
        assert!(errors > 0, "{path}");
    }
}

/// Connects a new client to `/flood`, sends a request, and returns the next frame.
async fn connect_and_ask(addr: SocketAddr, request: Value) -> (Wire, Frame) {
    let mut wire = Wire::connect(addr, "").await.unwrap();
    wire.try_send("40/flood,{}".to_owned()).await;
    let mut frame = wire.frame(LIMIT).await.unwrap();
    if matches!(&frame, Frame::Text(text) if text.starts_with("40")) {
        wire.try_send(format!("42/flood,1{request}")).await;
        frame = wire.frame(LIMIT).await.unwrap();
    }
    (wire, frame)
}

/// Clients can use the full namespace until its sessions are full too, and they learn the reason.
async fn check_clients(addr: SocketAddr) {
    let has = |frame: &Frame, part| matches!(frame, Frame::Text(text) if text.contains(part));
    let (first, joined) = connect_and_ask(addr, json!(["join", new_rooms("first", 0)])).await;
    assert!(has(&joined, r#""ok":true"#), "{joined:?}");
    let (mut wires, mut frames) = (vec![first], Vec::new());
    for number in 0..10 {
        let publish = json!(["publish", { "rooms": new_rooms("publish", number) }, "e"]);
        frames.push(connect_and_ask(addr, publish).await.1);
    }
    assert!(
        frames
            .iter()
            .any(|frame| has(frame, r#""reason":"memory_full""#)),
        "{frames:?}"
    );

    // A join with a starting point fails like a connect.
    for number in 0..100 {
        let join = json!(["join", new_rooms("join", number), { "last": 1 }]);
        match connect_and_ask(addr, join).await {
            (_, Frame::Closed { code, word }) => {
                return assert_eq!((code, &*word), (Some(4005), "overloaded: memory_full"));
            }
            (wire, _) => wires.push(wire),
        }
    }
    panic!("{} clients have joined, and none was rejected", wires.len());
}

/// Runs `config check` as the Helm chart does, and returns the exit code and the output.
async fn config_check(seed: SocketAddr, limit: &str) -> (Option<i32>, String) {
    let mut check = Command::new(roomcast_binary().unwrap());
    check.args(["config", "check", "--seeds", &seed.to_string()]);
    check.args(["--memory-limit", limit, "--wait", "5s"]);
    check.args(["--mode", "development", "--data-dir", "/nonexistent"]);
    check.env(
        "ROOMCAST_SECRET",
        roomcast_cluster_tests::cluster::CLUSTER_SECRET,
    );
    let output = check.env("ROOMCAST_CHECK_CLUSTER", "true").output().await;
    let output = output.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!text.contains("ROOMCAST_CHECK_CLUSTER"), "{text}");
    (output.status.code(), text)
}

/// The state is full, and the smallest member has 128 MiB.
async fn check_limits(member: SocketAddr, gateway: SocketAddr) {
    for (seed, limit, exit, expected) in [
        (member, "256MiB", 0, "has 84MiB for it\n"),
        (member, "128MiB", 0, "has 36MiB for it"),
        (gateway, "128MiB", 1, "not checked"),
    ] {
        let (code, text) = config_check(seed, limit).await;
        assert!(code == Some(exit) && text.contains(expected), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_memory_limit_that_the_state_does_not_fit_is_rejected_before_a_restart() {
    let spec = ClusterSpec::new(1).flag("--memory-limit", "512MiB");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let (api, peer) = (cluster.addrs[0].api, cluster.addrs[0].peer);
    assert_eq!(config_check(peer, "128MiB").await.0, Some(0));
    for number in 0..150 {
        let response = publish(api, "/flood", number, 1000).await;
        assert!(response["offset"].is_string(), "{response}");
    }
    let (code, text) = config_check(peer, "128MiB").await;
    assert_eq!(code, Some(2), "{text}");
    let needed = text.split_whitespace().last().unwrap();
    assert_eq!(config_check(peer, needed).await.0, Some(0));
    eventually(LIMIT, POLL, || async {
        let problems = http::get(api, "/v1/problems").await.unwrap().body;
        ensure(problems.contains(r#""problems":[]"#), problems)
    })
    .await;

    cluster.nodes[0].pause().unwrap();
    let (code, text) = config_check(peer, "128MiB").await;
    assert!(code == Some(1) && text.contains("not checked"), "{text}");
    cluster.nodes[0].kill9().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_is_rejected_at_the_smallest_members_limit_and_is_named_to_operators() {
    let spec = ClusterSpec::new(3).gateways(1);
    let spec = spec.node_flag(1, "--memory-limit", "128MiB");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let gateway = cluster.apis()[3];
    let of_state = async |name| http::metric(&cluster.metrics(0).await, name, STATE);
    let capacity = f64::from(36 << 20);
    eventually(LIMIT, POLL, || async {
        let known = of_state("roomcast_resource_max_bytes").await;
        ensure(known == capacity, format!("the capacity is {known}"))
    })
    .await;

    let mut rejected = 0;
    for number in 0..300 {
        let response = publish(gateway, "/flood", number, 1000).await;
        rejected += usize::from(response["error"]["code"] == "overloaded");
    }
    assert!(rejected > 100, "{rejected}");
    assert!(of_state("roomcast_resource_bytes").await < capacity);
    let quiet = publish(gateway, "/quiet", 0, 1).await;
    assert_ne!(quiet["error"]["code"], "overloaded");
    let problems = http::get(gateway, "/v1/problems").await.unwrap().body;
    for expected in ["`state` is scarce", "that node 2 has", "/flood"] {
        assert!(problems.contains(expected), "{problems}");
    }
    check_limits(cluster.addrs[0].peer, cluster.addrs[3].peer).await;
    check_http_errors(gateway).await;
    check_clients(cluster.addrs[3].client).await;
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    cluster.wait_all_ready().await.unwrap();
}
