//! Tests connects to known, unknown and dynamic namespaces, and the limit on their number.

use roomcast_state::Settings;

use crate::cluster::{Options, one_node};

#[tokio::test]
async fn several_namespaces_share_a_connection() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    let main = wire.exchange("40", "40").await;
    let custom = wire
        .exchange(r#"40/custom,{"name":"ann"}"#, "40/custom,")
        .await;
    // Without its comma, too.
    let room = wire.exchange("40/room-7", "40/room-7,").await;
    let ids = [&main["sid"], &custom["sid"], &room["sid"]];
    assert!(
        ids.iter()
            .all(|id| id.as_str().is_some_and(|id| id.len() == 22))
    );
    assert!(ids[0] != ids[1] && ids[1] != ids[2] && ids[0] != ids[2]);
    wire.send(r#"42/room-7,5["e","r"]"#).await;
    assert_eq!(wire.next().await, r#"43/room-7,5["r"]"#);
    // Leaving one leaves the others.
    wire.send("41/custom,").await;
    assert_eq!(
        node.seen(2).await[1],
        "/custom gone: client namespace disconnect"
    );
    wire.send(r#"425["e","m"]"#).await;
    assert_eq!(wire.next().await, r#"435["m"]"#);
    let again = wire.exchange("40/custom,", "40/custom,").await;
    assert_ne!(again["sid"], custom["sid"], "a new socket");
    node.die().await;
}

#[tokio::test]
async fn an_unknown_namespace_is_rejected_and_the_connection_stays_open() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    for (packet, name) in [
        ("40/unknown,", "/unknown"),
        ("40/unknown", "/unknown"),
        (r#"40/room-x,{"token":1}"#, "/room-x"),
        ("40/room-,", "/room-"),
        // The text before the comma is the name, a query too.
        ("40/custom?a=b,{}", "/custom?a=b"),
    ] {
        wire.send(packet).await;
        let refused = format!(r#"44{name},{{"message":"Invalid namespace"}}"#);
        assert_eq!(wire.next().await, refused, "{packet}");
    }
    wire.exchange("40", "40").await;
    node.die().await;
}

#[tokio::test]
async fn a_namespace_over_the_limit_is_rejected_until_a_slot_is_free() {
    let settings = Settings {
        namespaces_max: 2,
        ..Settings::DEFAULT
    };
    let options = Options {
        settings,
        ..Options::default()
    };
    let node = one_node(options).await;
    let mut wire = node.wire().await;
    wire.exchange("40", "40").await;
    wire.exchange("40/room-1,", "40/room-1,").await;
    wire.send("40/room-2,").await;
    let refused = concat!(
        r#"44/room-2,{"message":"too many namespaces: namespaces_max is 2","#,
        r#""data":{"code":"namespaces_full","namespaces_max":2}}"#,
    );
    assert_eq!(wire.next().await, refused);
    // One that exists is open to others; one that is left makes room.
    let mut other = node.wire().await;
    other.exchange("40/room-1,", "40/room-1,").await;
    wire.send("41/room-1,").await;
    wire.send("40/room-2,").await;
    assert_eq!(wire.next().await, refused, "the other one is still there");
    other.send("41/room-1,").await;
    other.exchange("40/room-2,", "40/room-2,").await;
    wire.exchange("40/room-2,", "40/room-2,").await;
    node.die().await;
}

#[tokio::test]
async fn rejected_and_left_namespaces_do_not_count_towards_the_connection_limit() {
    let node = one_node(Options::default()).await;
    let mut wire = node.wire().await;
    for number in 0..100 {
        let name = format!("/room-{number}");
        wire.exchange(&format!("40{name},"), &format!("40{name},"))
            .await;
        wire.send(&format!("41{name},")).await;
    }
    let names: Vec<usize> = (0..roomcast_types::limits::NAMESPACES_PER_SESSION_MAX).collect();
    for some in names.chunks(32) {
        for number in some {
            wire.send(&format!("40/room-{number},")).await;
        }
        for _ in some {
            assert!(wire.next().await.starts_with("40/room-"));
        }
    }
    wire.send("40/room-1000000,").await;
    let refusal = wire.next().await;
    assert!(refusal.contains(r#""code":"connection_full""#), "{refusal}");
    wire.send("42/room-1,[\"e\"]").await;
    node.die().await;
}
