//! Tests a CONNECT that arrives after its client has connected again.

use super::authorizer::{Guarded, token};
use super::client::{Client, merged};
use super::*;

const POLICY: &str = r#"
["/"]
"team:{teams}" = "join"
"#;

fn login(teams: &[&str], more: &Value) -> Value {
    merged(
        json!({ "token": token("ada", 3600, json!({ "teams": teams })) }),
        more,
    )
}

/// Opens a connection, lets the client connect again and join a room, and then sends the first
/// connection's CONNECT. Returns both connections after the node has sent its PING.
async fn overtake(guarded: &Guarded, late: &Value, newer: &Value) -> (Wire, Client) {
    let mut abandoned = guarded.node.client().await;
    let mut newer = Client::connect(guarded, &login(&["red"], newer))
        .await
        .unwrap();
    assert_eq!(newer.outcome(json!(["join", "team:red"])).await, "ok");
    abandoned.send(&format!("40{late}")).await;
    assert_eq!(abandoned.next().await, "2");
    (abandoned, newer)
}

async fn assert_unharmed(guarded: &Guarded, mut newer: Client) {
    guarded.io().to("team:red").emit("e", 1).await.unwrap();
    let events = newer.events().await;
    assert_eq!(Vec::from_iter(events.iter().map(|event| &event[0])), ["e"]);
}

#[tokio::test]
async fn an_abandoned_resume_does_not_affect_the_newer_connection() {
    let guarded = Guarded::with_policy(POLICY).await;
    for teams in [&["red"][..], &[]] {
        let first = Client::connect(&guarded, &login(&[], &json!({}))).await;
        let resume = first.unwrap().resume;
        let (_abandoned, newer) = overtake(&guarded, &login(teams, &resume), &resume).await;
        assert_unharmed(&guarded, newer).await;
    }
    guarded.end().await;
}

#[tokio::test]
async fn an_abandoned_attempt_neither_takes_over_nor_replaces_nor_ends_a_subscriber() {
    let guarded = Guarded::with_policy(POLICY).await;
    let attempts = [
        json!({}),
        json!({ "offset": "invalid" }),
        json!({ "end": true }),
    ];
    for (name, attempt) in attempts.iter().enumerate() {
        let named = json!({ "subscriber": name, "ack": "received" });
        let late = login(&["red"], &merged(named.clone(), attempt));
        let (_abandoned, newer) = overtake(&guarded, &late, &named).await;
        assert_unharmed(&guarded, newer).await;
    }
    guarded.end().await;
}

#[tokio::test]
async fn an_abandoned_connect_does_not_evict_the_newer_session() {
    let namespaces = Namespaces::closed().open("/", Pubsub::default());
    let node = Node::start_adjusted(namespaces, |it| {
        it.settings.sessions_per_identity_max = Some(1)
    })
    .await;
    let (mut abandoned, mut newer) = (node.client().await, node.client().await);
    newer.send(r#"40{"identity":"ada"}"#).await;
    newer.next().await;
    abandoned.send(r#"40{"identity":"ada"}"#).await;
    assert_eq!(abandoned.next().await, "2");
    assert_eq!(newer.ask(r#"["join","room"]"#).await["ok"], true);
    node.end().await;
}

#[tokio::test]
async fn a_client_that_responds_to_the_ping_takes_over_from_an_old_connection() {
    let guarded = Guarded::with_policy(POLICY).await;
    let named = json!({ "subscriber": "jobs", "ack": "received" });
    let (mut old, mut newer) = overtake(&guarded, &login(&["red"], &named), &named).await;
    old.send("3").await;
    assert!(old.next().await.contains(&newer.id));
    let notice = newer.event("roomcast:disconnect").await;
    assert_eq!(notice[1]["reason"], "taken_over");
    guarded.end().await;
}

#[tokio::test]
async fn a_damaged_packet_closes_the_connection_and_keeps_the_session() {
    let guarded = Guarded::with_policy(POLICY).await;
    let auth = login(&[], &json!({}));
    let mut first = Client::connect(&guarded, &auth).await.unwrap();
    first.wire.send("x").await;
    first.wire.closed().await;
    guarded
        .node
        .until("the disconnect", |node| node.connected() == 0)
        .await;
    let second = Client::connect(&guarded, &merged(auth, &first.resume)).await;
    assert_eq!(second.unwrap().id, first.id);
    guarded.end().await;
}
