//! Tests disconnects: the packets that the client receives, and the reason that the handler gets.
//! The reasons are those of the Node.js Socket.IO server.

use std::time::Duration;

use roomcast_engine::EngineConfig;
use roomcast_testkit::wire::Wire;

use crate::cluster::{Options, one_node};

fn fast() -> Options {
    let mut engine = EngineConfig::standard();
    engine.ping_interval = Duration::from_millis(150);
    engine.ping_timeout = Duration::from_secs(2);
    Options {
        engine,
        ..Options::default()
    }
}

/// A CONNECT waits for the disk, so pings may come before its answer.
async fn join_amid_pings(wire: &mut Wire, packet: &str) {
    wire.send(packet).await;
    let mut text = wire.next().await;
    while text == "2" {
        wire.send("3").await;
        text = wire.next().await;
    }
    assert!(text.starts_with(packet), "{text} for {packet}");
}

#[tokio::test]
async fn each_kind_of_client_disconnect_has_its_reason() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    wire.exchange("40", "40").await;
    wire.send("41").await;
    assert_eq!(node.seen(1).await[0], "/ gone: client namespace disconnect");
    wire.exchange("40", "40").await;
    wire.close().await;
    assert_eq!(node.seen(2).await[1], "/ gone: transport close");
    let mut wire = node.wire().await;
    wire.exchange("40", "40").await;
    drop(wire);
    assert_eq!(node.seen(3).await[2], "/ gone: transport close");
    let mut wire = node.wire().await;
    wire.exchange("40", "40").await;
    wire.send("1").await;
    assert_eq!(node.seen(4).await[3], "/ gone: transport close");
    for (bad, reason) in [
        ("no packet", "/ gone: parse error"),
        ("4no packet", "/ gone: forced close"),
    ] {
        let count = node.app.seen.lock().len() + 1;
        let mut wire = node.wire().await;
        wire.exchange("40", "40").await;
        wire.send(bad).await;
        assert_eq!(node.seen(count).await[count - 1], reason, "{bad}");
    }
    node.die().await;
}

#[tokio::test]
async fn a_silent_client_ends_by_ping_timeout() {
    let node = one_node(fast()).await;
    let mut wire = node.wire().await;
    join_amid_pings(&mut wire, "40").await;
    assert_eq!(wire.next().await, "2");
    assert_eq!(node.seen(1).await[0], "/ gone: ping timeout");
    node.die().await;
}

#[tokio::test]
async fn a_kick_disconnects_one_namespace_and_pings_continue() {
    let mut options = fast();
    options.engine.ping_timeout = Duration::from_secs(20);
    let node = one_node(options).await;
    let mut wire = node.wire().await;
    join_amid_pings(&mut wire, "40/custom,").await;
    wire.send(r#"42/custom,["kick"]"#).await;
    // In flight when it was kicked: dropped, for the client could not know.
    wire.send(r#"42/custom,1["late"]"#).await;
    let mut pings = 0;
    let mut told = 0;
    while pings < 3 || (told == 0 && pings < 200) {
        match wire.next().await.as_str() {
            "2" => {
                pings += 1;
                wire.send("3").await;
            }
            "41/custom," => told += 1,
            other => panic!("{other}"),
        }
    }
    assert_eq!(told, 1);
    let seen = ["/custom kick", "/custom gone: server namespace disconnect"];
    assert_eq!(node.seen(2).await, seen);
    node.die().await;
}

#[tokio::test]
async fn a_kick_with_close_disconnects_every_namespace_and_closes_the_connection() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    for name in ["", "/custom,", "/room-1,"] {
        wire.exchange(&format!("40{name}"), &format!("40{name}"))
            .await;
    }
    wire.send("41/room-1,").await;
    wire.send(r#"42/custom,["kick all"]"#).await;
    assert_eq!(wire.next().await, "41");
    assert_eq!(wire.next().await, "41/custom,");
    assert_eq!(wire.closed().await, (1000, String::new()));
    let mut seen = node.seen(4).await;
    seen.sort();
    let expected = [
        "/ gone: server namespace disconnect",
        "/custom gone: server namespace disconnect",
        "/custom kick all",
        "/room-1 gone: client namespace disconnect",
    ];
    assert_eq!(seen, expected);
    node.die().await;
}

#[tokio::test]
async fn a_shutdown_notifies_handlers_but_sends_no_disconnect_packet() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    wire.exchange("40", "40").await;
    node.drain().await;
    // No `41`: a stock client would not come back by itself.
    assert_eq!(wire.closed().await, (4001, "draining".into()));
    assert_eq!(node.seen(1).await[0], "/ gone: server shutting down");
    node.die().await;
}

#[tokio::test]
async fn a_connection_that_joins_nothing_is_closed_in_time() {
    let mut options = Options::default();
    options.engine.connect_timeout = Duration::from_secs(3);
    let node = one_node(options).await;
    // This connection is the older one, so its connect timeout is due first.
    let mut left = node.wire().await;
    left.exchange("40", "40").await;
    left.send("41").await;
    let mut refused = node.wire().await;
    refused.send("40/unknown,").await;
    assert_eq!(refused.closed().await, (1000, "connect timeout".into()));
    // Having joined once is enough, as in the reference.
    tokio::time::sleep(Duration::from_millis(300)).await;
    left.exchange("40", "40").await;
    node.die().await;
}
