//! Tests how the server closes a connection after a temporary failure.
//!
//! The server never sends `41` or `44`, because unmodified clients do not reconnect after them. The
//! connection appears broken instead: TCP ends without a close frame, unless the client asked for
//! close codes. A polling GET finds its session unknown, and a handshake gets 503.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::polling::Polling;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wire::{Frame, Packet, Wire, WireError, event};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

/// Shorter than the ping interval, so that no ping ends a wait.
const SOON: Duration = Duration::from_secs(20);

async fn three() -> Cluster {
    Cluster::start(&ClusterSpec::new(3)).await.unwrap()
}

async fn open(cluster: &Cluster, node: usize) -> Session {
    let addr = cluster.addrs[node].client;
    Session::open(addr, "", &json!({})).await.unwrap()
}

/// Opens a polling session at `node`, joins `lobby`, and returns the session and its pid. Its
/// requests rotate over all nodes.
async fn polling_in_lobby(cluster: &Cluster, node: usize) -> (Polling, String) {
    let mut polling = Polling::connect(cluster.clients_from(node), "")
        .await
        .unwrap();
    let (connected, _) = polling.connect_namespace("/", &json!({})).await.unwrap();
    assert_eq!(connected.kind, '0', "{connected:?}");
    let join = event("/", Some(1), "join", &[json!("lobby")]).0;
    polling.post(&[join]).await.unwrap();
    let answer = polling.get(SOON).await.unwrap();
    assert!(answer[0].starts_with("431["), "{answer:?}");
    (polling, connected.text("/pid").unwrap().to_owned())
}

/// Polls until the session is unknown. Expects the events 0 to `count` in order, each once.
async fn take_the_rest(polling: &mut Polling, count: u64) {
    let mut numbers = Vec::new();
    let end = loop {
        let payload = match polling.get(SOON).await {
            Ok(payload) => payload,
            Err(end) => break end,
        };
        for text in payload {
            let packet = Packet::parse(&text).unwrap();
            assert_eq!(packet.kind, '2', "{text}: neither 41 nor 44, and no close");
            numbers.push(packet.data[1].as_u64().unwrap());
        }
    };
    assert_eq!(numbers, (0..count).collect::<Vec<u64>>());
    assert_unknown(Err(end));
}

async fn publish(writer: &mut Session, count: u64) {
    for number in 0..count {
        let args = [json!(number)];
        writer.publish(json!("lobby"), "n", &args).await.unwrap();
    }
}

#[tokio::test]
async fn a_fenced_polling_connection_closes_after_its_queued_events() {
    let cluster = three().await;
    for node in 0..3 {
        let mut writer = open(&cluster, (node + 1) % 3).await;
        let (mut polling, pid) = polling_in_lobby(&cluster, node).await;
        publish(&mut writer, 30).await;
        // The client does not poll, so the events are queued when a newer socket fences it.
        let newer = json!({ "pid": pid });
        let addr = cluster.addrs[(node + 2) % 3].client;
        let newer = Session::open(addr, "", &newer).await.unwrap();
        assert_eq!(newer.connected.data["resume"]["ok"], json!(true));
        take_the_rest(&mut polling, 30).await;
    }
}

#[tokio::test]
async fn a_drain_closes_transports_with_the_reason_draining() {
    let mut cluster = three().await;
    let mut writer = open(&cluster, 1).await;
    let mut sockets = Vec::new();
    for _ in 0..10 {
        let mut socket = open(&cluster, 0).await;
        socket.join("lobby").await.unwrap();
        sockets.push(socket);
    }
    let (mut polling, _) = polling_in_lobby(&cluster, 0).await;
    publish(&mut writer, 20).await;
    // Events that a node has not applied when it drains would arrive only by recovery.
    for socket in &mut sockets {
        socket.wait_events(20, SOON).await.unwrap();
    }
    cluster.nodes[0].terminate().unwrap();
    // The node accepts no new connections, so a load balancer would choose another node.
    polling.only(cluster.addrs[1].client);
    for socket in &mut sockets {
        let closed = socket.wait_closed(SOON).await.unwrap();
        assert_eq!(closed, (Some(4001), "draining".to_owned()));
        assert_eq!(socket.events.len(), 20, "{:?}", socket.events);
    }
    take_the_rest(&mut polling, 20).await;
    let status = cluster.nodes[0]
        .wait_exit(Duration::from_secs(30))
        .await
        .unwrap();
    assert!(status.unwrap().success());
}

/// The Java and .NET clients ignore a close frame, and the Python client never reconnects after the
/// packet `1`.
#[tokio::test]
async fn a_drain_sends_no_close_code_unless_the_client_has_opted_in() {
    let cluster = three().await;
    let addr = cluster.addrs[0].client;
    let mut wire = Wire::connect_as(addr, "/socket.io/?EIO=4&transport=websocket", &[])
        .await
        .unwrap();
    wire.connect_namespace("/", &json!({})).await.unwrap();
    let (mut polling, _) = polling_in_lobby(&cluster, 0).await;
    polling.only(cluster.addrs[1].client);
    let waiting = async { polling.get(SOON).await };
    let draining = async {
        sleep(Duration::from_millis(300)).await;
        cluster.nodes[0].terminate().unwrap();
    };
    let (waited, ()) = tokio::join!(waiting, draining);
    assert_unknown(waited);
    let (code, word) = (None, String::new());
    let closed = wire.frame(SOON).await.unwrap();
    assert_eq!(closed, Frame::Closed { code, word });
}

/// During a temporary failure, a CONNECT packet is held for up to 5 s. After that, the transport is
/// closed.
#[tokio::test]
async fn without_a_quorum_transports_are_closed_and_new_clients_get_503() {
    let mut cluster = three().await;
    let mut old = open(&cluster, 0).await;
    old.join("lobby").await.unwrap();
    let (mut polling, _) = polling_in_lobby(&cluster, 0).await;
    for node in [1, 2] {
        cluster.nodes[node].kill9().unwrap();
    }
    // While the lease lasts, a CONNECT is held, and then its transport is closed.
    let mut late = Wire::connect(cluster.addrs[0].client, "").await.unwrap();
    assert!(late.try_send("40".to_owned()).await);
    let (held, closed) = (late.frame(SOON), old.wait_closed(SOON));
    let (held, closed) = tokio::join!(held, closed);
    let no_quorum = (Some(4004), "no quorum".to_owned());
    assert_eq!(closed.unwrap(), no_quorum);
    let (code, word) = no_quorum;
    assert_eq!(held.unwrap(), Frame::Closed { code, word });
    // The other nodes are down, so requests to them would get no response.
    polling.only(cluster.addrs[0].client);
    assert_unknown(polling.get(SOON).await);

    let addr = cluster.addrs[0].client;
    wait_refused(async || Wire::connect(addr, "").await.map(|_| ())).await;
    wait_refused(async || Polling::connect(vec![addr], "").await.map(|_| ())).await;
    for node in [1, 2] {
        cluster.restart(node).await.unwrap();
    }
    cluster.wait_ready(0).await.unwrap();
    let mut back = open(&cluster, 0).await;
    let answer = back.ask("join", &[json!("lobby")]).await.unwrap();
    assert_eq!(answer.get("ok"), Some(&Value::Bool(true)), "{answer}");
}

/// The sid names the owner, so a node needs no lookup to find that the session is gone.
#[tokio::test]
async fn a_polling_session_is_unknown_as_soon_as_its_owner_node_dies() {
    // The lease outlasts `SOON`, so a node that waited for its expiry would fail the test.
    let spec = ClusterSpec::new(3).setting("lease", "60s");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let (mut polling, _) = polling_in_lobby(&cluster, 0).await;
    polling.only(cluster.addrs[1].client);
    let waiting = async { polling.get(SOON).await };
    let killing = async {
        sleep(Duration::from_millis(300)).await;
        cluster.nodes[0].kill9().unwrap();
    };
    let (waited, ()) = tokio::join!(waiting, killing);
    assert_unknown(waited);
    for node in [1, 2] {
        polling.only(cluster.addrs[node].client);
        assert_unknown(polling.get(SOON).await);
    }
}

fn assert_unknown(answer: Result<Vec<String>, WireError>) {
    let Err(WireError::Status { status, body, .. }) = answer else {
        panic!("{answer:?}")
    };
    let body: Value = serde_json::from_str(&body).unwrap();
    let unknown = json!({ "code": 1, "message": "Session ID unknown" });
    assert_eq!((status, body), (400, unknown));
}

/// Waits for a 503 with `Retry-After`, which starts when the last group's lease has expired.
async fn wait_refused(handshake: impl AsyncFn() -> Result<(), WireError>) {
    let deadline = Instant::now() + SOON;
    let refused = loop {
        match handshake().await {
            Ok(()) if Instant::now() < deadline => sleep(Duration::from_millis(50)).await,
            outcome => break outcome,
        }
    };
    let Err(WireError::Status {
        status,
        retry_after,
        ..
    }) = refused
    else {
        panic!("{refused:?}")
    };
    assert_eq!(status, 503);
    let seconds: u64 = retry_after.unwrap().parse().unwrap();
    assert!((1..=60).contains(&seconds), "{seconds}");
}
