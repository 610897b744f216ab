//! Tests what clients learn about unstored events, removals, disconnects and token requests.

use roomcast_engine::EngineConfig;

use super::authorizer::{Guarded, auth, token};
use super::client::{Client, merged, room_token};
use super::notices::{connect, next_json};
use super::*;
use crate::auth::Revocation;

const POLICY: &str = "[\"/\"]\n\"*\" = \"join publish history\"";

async fn member(guarded: &Guarded, name: &str) -> Client {
    let mut client = Client::connect(guarded, &auth(name, json!({})))
        .await
        .unwrap();
    assert_eq!(client.outcome(json!(["join", ["a", "b", "c"]])).await, "ok");
    client
}

#[tokio::test]
async fn the_offset_of_a_volatile_event_deletes_nothing_and_resumes_exactly() {
    let guarded = Guarded::with_policy(POLICY).await;
    let (mut ada, io) = (member(&guarded, "ada").await, guarded.io());
    io.to("a").emit("honest", ()).await.unwrap();
    assert!(ada.event("honest").await[1]["stored"].is_null());
    io.to("a").volatile().emit("abuse", ()).unwrap();
    assert_eq!(ada.event("abuse").await[1]["stored"], false);
    let offset = ada.resume["offset"].as_str().unwrap().parse().unwrap();
    assert_eq!(io.delete_event(offset).await, Ok(false));
    io.to("a").emit("missed", ()).await.unwrap();
    let login = merged(auth("ada", json!({})), &ada.resume);
    let mut ada = Client::connect(&guarded, &login).await.unwrap();
    let events = ada.events().await;
    assert_eq!((events.len(), &events[0][0]), (1, &json!("missed")));
    guarded.end().await;
}

#[tokio::test]
async fn the_acknowledgement_of_a_volatile_publish_names_no_event() {
    let guarded = Guarded::with_policy(POLICY).await;
    let (mut ada, io) = (member(&guarded, "ada").await, guarded.io());
    io.to("a").emit("honest", ()).await.unwrap();
    ada.event("honest").await;
    let publish = json!(["publish", { "rooms": "a", "volatile": true }, "e"]);
    let ack = ada.ask(publish).await;
    let offset = ack["offset"].as_str().unwrap().parse().unwrap();
    assert_eq!(io.delete_event(offset).await, Ok(false));
    guarded.end().await;
}

#[tokio::test]
async fn rights_from_tokens_do_not_override_a_ban_on_volatile_events() {
    let policy = "['/']\n'dm:*' = { allow = '', volatile = false }";
    let guarded = Guarded::with_policy(policy).await;
    let login = auth("ada", json!({ "rooms": { "dm:claim": "publish" } }));
    let mut ada = Client::connect(&guarded, &login).await.unwrap();
    for room in ["dm:token", "free"] {
        let token = room_token("ada", 3600, room, room, "publish");
        assert_eq!(
            ada.outcome(json!(["join", room, { "token": token }])).await,
            "ok"
        );
    }
    for (room, stored, volatile) in [
        ("dm:claim", "ok", "forbidden"),
        ("dm:token", "ok", "forbidden"),
        ("dm:other", "forbidden", "forbidden"),
        ("free", "ok", "ok"),
    ] {
        for (is_volatile, outcome) in [(false, stored), (true, volatile)] {
            let publish = json!(["publish", { "rooms": room, "volatile": is_volatile }, "e"]);
            assert_eq!(ada.outcome(publish).await, outcome, "{room} {is_volatile}");
        }
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_token_overrides_only_the_limits_that_it_states() {
    let policy = "['/']\nconnect = true\n\
        't:*' = { allow = 'publish', when.role = 'agent', events = ['typing'], bytes_max = 50 }";
    let guarded = Guarded::with_policy(policy).await;
    let login = auth("ada", json!({ "rooms": { "t:claim": "publish" } }));
    let mut ada = Client::connect(&guarded, &login).await.unwrap();
    for grant in [
        json!({ "room": "t:plain", "allow": "publish" }),
        json!({ "room": "t:own", "allow": "publish", "events": ["note"], "except": true }),
        json!({ "room": "free", "allow": "signal", "bytes_max": 50 }),
    ] {
        let token = token("ada", 3600, json!({ "room_grant": grant }));
        let join = json!(["join", grant["room"], { "token": token }]);
        assert_eq!(ada.outcome(join).await, "ok");
    }
    let (plain, volatile) = (json!({}), json!({ "volatile": true }));
    let hidden = json!({ "except": ["user:mod"] });
    for (room, name, bytes, options, outcome) in [
        ("t:claim", "typing", 1, &plain, "ok"),
        ("t:claim", "note", 1, &plain, "forbidden"),
        ("t:claim", "typing", 1, &hidden, "forbidden"),
        ("t:plain", "typing", 1, &plain, "ok"),
        ("t:plain", "note", 1, &plain, "forbidden"),
        ("t:plain", "typing", 99, &plain, "too_large"),
        ("t:own", "note", 1, &hidden, "ok"),
        ("t:own", "typing", 1, &plain, "forbidden"),
        ("t:own", "note", 99, &plain, "too_large"),
        ("free", "any", 1, &volatile, "ok"),
        ("free", "any", 1, &plain, "forbidden"),
        ("free", "any", 99, &volatile, "too_large"),
    ] {
        let target = merged(json!({ "rooms": room }), options);
        let publish = json!(["publish", target, name, "x".repeat(bytes)]);
        assert_eq!(ada.outcome(publish.clone()).await, outcome, "{publish}");
    }
    guarded.end().await;
}

#[tokio::test]
async fn each_removal_is_announced_once_and_an_own_leave_is_not() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut ada = member(&guarded, "ada").await;
    ada.ask(json!(["leave", "a"])).await;
    guarded.io().sockets_leave(["a", "b"]).await.unwrap();
    let left = ada.event("left").await;
    assert_eq!(left[1], json!(["b"]));
    assert_eq!(left[2]["reason"], "removed");
    guarded.set_policy("[\"/\"]\n\"a\" = \"join\"").await;
    let left = ada.event("left").await;
    assert_eq!(
        (&left[1], &left[2]["reason"]),
        (&json!(["c"]), &Value::Null)
    );
    assert!(ada.events().await.is_empty());
    guarded.end().await;
}

#[tokio::test]
async fn a_removal_follows_the_backlog_and_shows_after_a_resume() {
    let mut config = EngineConfig::standard();
    config.outbox.frames_max = 8;
    let node = Node::start_with(Namespaces::closed().open("/", Pubsub::default()), config).await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let (mut wire, response) = connect(&node, json!({ "meta": true })).await;
    next_json(&mut wire).await;
    io.sockets_join(["a", "b", "c"]).await.unwrap();
    for _ in 0..40 {
        io.to("a").emit("e", "x".repeat(50_000)).await.unwrap();
    }
    io.sockets_leave("a").await.unwrap();
    for _ in 0..40 {
        assert_eq!(next_json(&mut wire).await[0], "e");
    }
    let left = next_json(&mut wire).await;
    assert_eq!(
        (&left[0], &left[1]),
        (&json!("roomcast:left"), &json!(["a"]))
    );
    drop(wire);
    io.sockets_leave("b").await.unwrap();
    let resume = json!({ "meta": true, "pid": response["pid"], "offset": left[3] });
    let (mut wire, _) = connect(&node, resume).await;
    assert_eq!(next_json(&mut wire).await[1]["rooms"], json!(["c"]));
    node.end().await;
}

/// With metadata, `roomcast:disconnect` precedes `41`, and `roomcast:reconnect` precedes a close
/// after which the client should return.
#[tokio::test]
async fn the_reason_precedes_a_disconnect_and_a_closed_transport() {
    let guarded = Guarded::with_policy(POLICY).await;
    let (mut ada, mut eve) = (member(&guarded, "ada").await, member(&guarded, "eve").await);
    let io = guarded.io();
    io.to(&ada.id).disconnect_sockets(false).await.unwrap();
    let notice = ada.event("roomcast:disconnect").await;
    assert_eq!(notice[1]["reason"], "server_disconnect");
    assert_eq!(ada.wire.next_but_pings().await, "41");
    io.revoke(Revocation::of_identity("eve")).await.unwrap();
    let notice = eve.event("roomcast:reconnect").await;
    assert_eq!(notice[1]["reason"], "token_revoked");
    assert!(eve.wire.message().await.unwrap().is_close());
    guarded.end().await;
}

#[tokio::test]
async fn a_request_for_new_tokens_reaches_only_the_users_clients_in_the_namespace() {
    let guarded = Guarded::with_policy(POLICY).await;
    let (mut clients, io) = (Vec::new(), guarded.io());
    for name in ["ada", "ada", "bob"] {
        clients.push(member(&guarded, name).await);
    }
    io.request_token_renewal("ada").await.unwrap();
    io.of("/other").request_token_renewal("bob").await.unwrap();
    assert!(io.request_token_renewal("").await.is_err());
    for client in &mut clients[..2] {
        let notice = client.event("roomcast:token_expiring").await;
        assert_eq!(notice[1]["reason"], "requested");
    }
    assert!(clients[2].events().await.is_empty());
    guarded.end().await;
}
