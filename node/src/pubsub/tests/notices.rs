//! Tests the `roomcast:` events, and that a reconnect never changes the arguments of events.

use super::authorizer::{Guarded, token};
use super::*;

/// A `pid` that makes the node treat a test client like a library without offsets.
pub(super) const PLAIN: &str = "~~";

pub(super) async fn next_json(wire: &mut Wire) -> Value {
    serde_json::from_str(&wire.next_but_pings().await[2..]).unwrap()
}

/// Connects like a browser, and returns the content of CONNECT.
pub(super) async fn connect(node: &Node, auth: Value) -> (Wire, Value) {
    let mut handshake = handshake();
    handshake.query.clear();
    handshake
        .headers
        .insert("user-agent", "Mozilla/5.0".parse().unwrap());
    let mut wire = node.client_with(handshake).await;
    wire.send(&format!("40{auth}")).await;
    let response = next_json(&mut wire).await;
    (wire, response)
}

#[tokio::test]
async fn the_first_event_has_a_stable_hash_of_the_identity() {
    let node = node().await;
    let session = async |auth| next_json(&mut connect(&node, auth).await.0).await[1].take();
    let first = session(json!({ "meta": true, "identity": "ada" })).await;
    assert_eq!(first["identity_hash"], "ca451ba1730d0b4f23a9e527c1a976fa");
    let resumed = session(json!({ "meta": true, "identity": "ada", "pid": first["pid"] })).await;
    assert_eq!(resumed["recovered"], true);
    assert_eq!(resumed["identity_hash"], first["identity_hash"]);
    let guest = session(json!({ "meta": true })).await;
    assert_eq!(guest.get("identity_hash"), None);
    node.end().await;
}

#[tokio::test]
async fn the_first_event_has_the_verdict() {
    let node = node().await;
    let verdict = async |auth| {
        let (mut wire, response) = connect(&node, auth).await;
        let event = next_json(&mut wire).await;
        assert_eq!(
            (&event[0], &event[1]["id"]),
            (&json!("roomcast:session"), &response["sid"])
        );
        assert_eq!(event[1]["recovered"], event[1]["reason"].is_null());
        assert_eq!(event[1]["version"], roomcast_proto::version::STATED);
        event
    };
    let first = verdict(json!({ "meta": true, "pid": PLAIN })).await;
    assert_eq!(
        (&first[1]["reason"], &first[2]["offset"]),
        (&json!("new"), &Value::Null)
    );
    let back = verdict(json!({ "meta": true, "pid": first[1]["pid"] })).await;
    assert_eq!(
        (&back[1]["id"], &back[1]["recovered"]),
        (&first[1]["id"], &json!(true))
    );
    assert_eq!(back.as_array().unwrap().len(), 3, "no offset is appended");
    let wrong = verdict(json!({ "meta": true, "pid": first[1]["pid"], "offset": "x" })).await;
    assert_eq!(wrong[1]["reason"], "invalid");
    assert!(verdict(json!({ "meta": true, "recovery": false })).await[1]["pid"].is_null());
    assert_eq!(
        verdict(json!({ "subscriber": "mail", "ack": "received" })).await[1]["reason"],
        "unknown"
    );
    node.end().await;
}

#[tokio::test]
async fn a_browser_without_offsets_keeps_its_plain_values() {
    let (node, mut pid) = (node().await, json!(PLAIN));
    for _ in 0..3 {
        let (mut wire, response) = connect(&node, json!({ "pid": pid, "offset": "text" })).await;
        assert!(
            response["pid"] != pid && response["resume"].is_null(),
            "{response}"
        );
        wire.send(&format!(
            "42{}",
            json!(["publish", response["sid"], "chat", "text"])
        ))
        .await;
        assert_eq!(next_json(&mut wire).await, json!(["chat", "text"]));
        pid = response["pid"].clone();
    }
    node.end().await;
}

#[tokio::test]
async fn a_second_device_ends_the_first_even_if_its_outbox_is_full() {
    let node = node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    for (name, backlog) in [("idle", 0), ("stalled", 200)] {
        let (mut first, response) =
            connect(&node, json!({ "subscriber": name, "ack": "received" })).await;
        let id = response["sid"].as_str().unwrap();
        for _ in 0..backlog {
            io.to(id).emit("letter", "x".repeat(50_000)).await.unwrap();
        }
        let (_second, taken) =
            connect(&node, json!({ "subscriber": name, "ack": "received" })).await;
        assert_eq!(taken["sid"], id);
        let mut event = next_json(&mut first).await;
        while event[0] != "roomcast:disconnect" {
            event = next_json(&mut first).await;
        }
        assert_eq!(event[1], json!({ "reason": "taken_over" }));
        assert_eq!(first.next_but_pings().await, "41");
    }
    node.end().await;
}

#[tokio::test]
async fn each_token_is_announced_once_before_it_expires() {
    let guarded = Guarded::with_policy("[\"/\"]\n\"a\" = \"join\"").await;
    // The leeway ends in seven to eight seconds.
    let short = || token("ada", -22, json!({}));
    let (mut resuming, _) = guarded.connect(&json!({ "token": short() })).await;
    let (mut plain, _) = guarded
        .connect(&json!({ "token": short(), "recovery": false }))
        .await;
    for renews in [true, false] {
        let warning = next_json(&mut plain).await;
        assert_eq!(warning[0], "roomcast:token_expiring");
        assert!(warning[1]["expires_in_ms"].as_u64().unwrap() <= 4_000);
        if renews {
            assert_eq!(
                plain.ask(&json!(["token", short()]).to_string()).await["ok"],
                true
            );
        }
    }
    for wire in [&mut resuming, &mut plain] {
        assert!(wire.message().await.unwrap().is_close());
    }
    guarded.end().await;
}

/// The page has disconnected during its first CONNECT, so it has ignored the response.
#[tokio::test]
async fn a_second_connect_closes_the_connection_if_the_user_or_the_offset_may_differ() {
    use roomcast_engine::{ClientKind, Newcomer};

    let node = node().await;
    for (kind, second) in [(ClientKind::Unjudged, "bob"), (ClientKind::Node, "ann")] {
        let handshake = handshake();
        let mut wire = node.client_with(Newcomer { handshake, kind }).await;
        wire.send(r#"40{"identity":"ann"}"#).await;
        next_json(&mut wire).await;
        assert_eq!(wire.ask(r#"["join","room"]"#).await["ok"], true);
        wire.send(&format!("40{}", json!({ "identity": second })))
            .await;
        wire.closed().await;
    }
    node.end().await;
}
