//! Tests durable subscribers: their names, the retention of unacknowledged events, and their end
//! (see `node/state/src/sessions/subscribers.rs`).

#![allow(clippy::disallowed_methods, reason = "this is an application")]

use roomcast_state::Settings;
use roomcast_testkit::wire::Wire;
use serde_json::{Value, json};

use crate::cluster::{Node, Options, one_node};
use crate::emits::{numbered, room};

const MAIL: &str = r#"{"name":"ann","subscriber":"mail","ack":"received"}"#;

/// Nothing but the newest event is kept for others.
fn small() -> Options {
    Options {
        settings: Settings {
            retention_count: 1,
            subscriber_events: 5,
            subscribers_max: 1,
            ..Settings::DEFAULT
        },
        ..Options::default()
    }
}

/// The subscriber in room `r`.
async fn subscribe(node: &Node) -> (Wire, Value) {
    let (wire, connect) = node.connect(MAIL).await;
    node.socket("ann").await.join("r").await.unwrap();
    (wire, connect)
}

async fn publish(node: &Node, numbers: std::ops::RangeInclusive<usize>) {
    let (_wire, _) = node.connect(r#"{"name":"bob"}"#).await;
    let bob = node.socket("bob").await;
    for number in numbers {
        let event = numbered("e", number);
        bob.publish(room("r"))
            .emit_raw(event, Vec::new())
            .await
            .unwrap();
    }
}

async fn expect(wire: &mut Wire, numbers: std::ops::RangeInclusive<usize>) -> String {
    let mut last = String::new();
    for number in numbers {
        let (event, offset) = wire.event().await;
        assert_eq!(event, [json!("e"), json!(number)]);
        last = offset;
    }
    last
}

/// `resume` is `{"ok":true,"from":"…"}` or `{"ok":false,"reason":"…"}`. After a failure, the client
/// starts again under the same name, in no rooms. The reasons are `unknown` (no subscriber had the
/// name), `limit`, `dropped` (an event after the offset was dropped) and `invalid` (the offset is
/// impossible). A connect with the name takes the subscriber over from a socket that still appears
/// to be alive. The old socket receives `roomcast:disconnect` and then `41`.
#[tokio::test]
async fn a_subscriber_resumes_by_name_and_gets_its_missed_events() {
    let mut options = small();
    options.settings.subscribers_max = 2;
    let node = one_node(options).await;
    let (mut wire, first) = subscribe(&node).await;
    assert_eq!(
        first["resume"],
        json!({ "ok": false, "reason": "unknown" }),
        "nobody had the name"
    );
    // Its client's goodbye leaves it, as does whatever else ends a transport.
    wire.send("41").await;
    node.seen(1).await;
    publish(&node, 1..=4).await;
    let (mut wire, again) = node.connect(MAIL).await;
    assert_eq!(
        (&again["sid"], &again["pid"]),
        (&first["sid"], &first["pid"])
    );
    assert_eq!(again["resume"]["ok"], true, "{again}");
    let second = expect(&mut wire, 1..=2).await;
    expect(&mut wire, 3..=4).await;
    drop(wire);
    // Exactly from an offset, without a pid, while the old socket may still look alive.
    let auth =
        format!(r#"{{"name":"ann","subscriber":"mail","ack":"received","offset":"{second}"}}"#);
    let (mut wire, exact) = node.connect(&auth).await;
    assert_eq!(exact["resume"], json!({ "ok": true, "from": second }));
    let third = expect(&mut wire, 3..=3).await;
    expect(&mut wire, 4..=4).await;
    // An ordinary resume by pid and offset is what it always was.
    let pid = first["pid"].as_str().unwrap();
    let auth = format!(
        r#"{{"name":"ann","subscriber":"mail","ack":"received","pid":"{pid}","offset":"{third}"}}"#
    );
    let (mut newer, exact) = node.connect(&auth).await;
    assert_eq!(exact["resume"], json!({ "ok": true, "from": third }));
    expect(&mut newer, 4..=4).await;
    assert!(wire.next().await.contains("taken_over"));
    assert!(wire.next().await.starts_with("41"));
    // The name is within the identity.
    let eve = r#"{"name":"eve","subscriber":"mail","ack":"received"}"#;
    let (_wire, other) = node.connect(eve).await;
    assert_eq!(other["resume"]["reason"], "unknown", "{other}");
    node.die().await;
}

/// A subscriber ends when it exceeds `subscriber_window` (7 days away, in log time),
/// `subscriber_events` (10,000) or `subscriber_bytes` (64 MiB). If it is connected, it is closed
/// with code 4002. Only events that the namespace would not retain anyway count against the limits.
#[tokio::test]
async fn a_subscriber_over_its_limit_is_closed_and_gets_the_reason_on_reconnect() {
    let node = one_node(small()).await;
    let manual = r#"{"name":"ann","subscriber":"mail","ack":"manual"}"#;
    let (mut wire, _) = node.connect(manual).await;
    node.socket("ann").await.join("r").await.unwrap();
    // It has everything, and acknowledges nothing.
    publish(&node, 1..=7).await;
    assert_eq!(wire.closed().await, (4002, "slow consumer".to_owned()));
    let (_wire, anew) = node.connect(manual).await;
    assert_eq!(anew["resume"], json!({ "ok": false, "reason": "limit" }));
    node.die().await;
}

/// Connects with metadata. Returns the verdicts of CONNECT and of `roomcast:session`.
async fn verdicts(node: &Node, mut auth: Value) -> (Wire, Value, [Value; 2], String) {
    auth["meta"] = json!(true);
    let (mut wire, connect) = node.connect(&auth.to_string()).await;
    let (session, offset) = wire.event().await;
    assert_eq!(session[0], "roomcast:session");
    let reasons = [&connect["resume"], &session[1]].map(|verdict| verdict["reason"].clone());
    (wire, connect["pid"].clone(), reasons, offset)
}

/// A loss is reported again until the client confirms it. `resume` repeats it only to a client
/// without the new `pid`.
#[tokio::test]
async fn a_loss_is_reported_until_the_subscriber_shows_that_it_knows() {
    let node = one_node(small()).await;
    let by_name = json!({ "name": "ann", "subscriber": "mail", "ack": "manual" });
    let with = |key: &str, value: Value| {
        let mut auth = by_name.clone();
        auth[key] = value;
        auth
    };
    let (mut wire, _) = node.connect(&by_name.to_string()).await;
    node.socket("ann").await.join("r").await.unwrap();
    publish(&node, 1..=7).await;
    wire.closed().await;

    // The client may have received nothing on these connections.
    let (_wire, pid, reasons, _) = verdicts(&node, by_name.clone()).await;
    assert_eq!(reasons, ["limit", "limit"]);
    let (_wire, same_pid, reasons, _) = verdicts(&node, by_name.clone()).await;
    assert_eq!(reasons, ["limit", "limit"]);
    assert_eq!(same_pid, pid, "the new subscription is kept");
    // The pid shows that CONNECT has arrived, but not the event after it.
    let (_wire, _, reasons, offset) = verdicts(&node, with("pid", pid)).await;
    assert_eq!(reasons, [Value::Null, json!("limit")]);

    let (_wire, _, reasons, _) = verdicts(&node, with("offset", json!(offset))).await;
    assert_eq!(reasons, [Value::Null, Value::Null]);
    let (_wire, _, reasons, _) = verdicts(&node, by_name).await;
    assert_eq!(reasons, [Value::Null, Value::Null]);
    node.die().await;
}

#[tokio::test]
async fn the_application_does_not_take_a_takeover_for_its_own_disconnect() {
    let node = one_node(small()).await;
    let _connections = [node.connect(MAIL).await, node.connect(MAIL).await];
    assert_eq!(node.seen(1).await, ["/ gone: forced server close"]);
    node.die().await;
}

#[tokio::test]
async fn a_client_can_end_its_durable_subscription() {
    let node = one_node(small()).await;
    let (wire, first) = subscribe(&node).await;
    drop(wire);
    let end = r#"{"name":"ann","subscriber":"mail","end":true}"#;
    let (_wire, ordinary) = node.connect(end).await;
    assert_ne!(ordinary["sid"], first["sid"]);
    assert_eq!(ordinary["resume"], Value::Null, "nothing was resumed");
    assert!(
        node.adapter.groups()[0]
            .view()
            .session_by_id(
                &roomcast_types::ids::SocketId::parse(first["sid"].as_str().unwrap()).unwrap()
            )
            .is_none()
    );
    let (_wire, anew) = node.connect(MAIL).await;
    assert_eq!(anew["resume"]["reason"], "unknown");
    node.die().await;
}

/// A subscriber beyond `subscribers_max` (1,000) in a namespace, or beyond its identity's share,
/// receives `44` with `"code":"subscribers_full"`. The client receives `44` with an explanation if
/// the name is not a string, is empty or exceeds 256 bytes, if `ack` or `end` is invalid, or if
/// recovery is off. Nothing is changed. In a namespace where recovery is opt-in, a subscriber name
/// opts in.
#[tokio::test]
async fn an_invalid_subscriber_is_rejected_with_the_reason() {
    let node = one_node(small()).await;
    let long = format!(r#"{{"subscriber":"{}"}}"#, "x".repeat(257));
    let mut wire = node.wire().await;
    for (namespace, auth, message) in [
        (
            "",
            r#"{"subscriber":true}"#,
            "auth.subscriber is not a string or a number",
        ),
        (
            "",
            r#"{"subscriber":""}"#,
            "auth.subscriber must have 1 to 256 bytes",
        ),
        ("", &long, "auth.subscriber must have 1 to 256 bytes"),
        (
            "",
            r#"{"subscriber":"a","ack":"Manual"}"#,
            "a durable subscriber must set auth.ack: \"manual\" keeps each event until the client \
             emits `ack`, and \"received\" only until the client has received it",
        ),
        (
            "",
            r#"{"subscriber":"a","end":2}"#,
            "auth.end is not a boolean",
        ),
        (
            "/off,",
            r#"{"subscriber":"a","ack":"received"}"#,
            "a durable subscriber needs recovery, which is off",
        ),
        (
            "",
            r#"{"subscriber":"a","ack":"received","recovery":false}"#,
            "a durable subscriber needs recovery, which is off",
        ),
    ] {
        let refused = wire
            .exchange(&format!("40{namespace}{auth}"), &format!("44{namespace}"))
            .await;
        assert_eq!(refused["message"], message, "{auth}");
    }
    // In a namespace where recovery is opt-in, the name asks for it.
    let opted = wire
        .exchange(
            r#"40/optin,{"subscriber":"a","ack":"received"}"#,
            "40/optin,",
        )
        .await;
    assert!(opted["pid"].is_string());
    wire.exchange(r#"40{"subscriber":"a","ack":"received"}"#, "40")
        .await;
    let mut wire = node.wire().await;
    let full = wire
        .exchange(r#"40{"subscriber":"b","ack":"received"}"#, "44")
        .await;
    assert_eq!(
        full["message"],
        "too many subscribers: subscribers_max is 1"
    );
    assert_eq!(full["data"]["code"], "subscribers_full");
    // Members that go with it mean nothing without it.
    wire.exchange(r#"40{"ack":{"x":1},"end":"soon"}"#, "40")
        .await;
    node.die().await;
}
