//! Tests event metadata, private rooms and scrolling back. `policy_search` covers logged events.

use super::authorizer::{Guarded, auth};
use super::client::{Client, merged};
use super::*;

const POLICY: &str = r#"["/"]
"*" = "join publish history"
"named" = "sender"
"{socket}" = "publish sender"
"#;

async fn user(guarded: &Guarded, name: &str, data: Value) -> Client {
    Client::connect(guarded, &auth(name, json!({ "data": data })))
        .await
        .unwrap()
}

#[tokio::test]
async fn volatile_events_private_messages_and_ack_requests_carry_metadata() {
    let guarded = Guarded::with_policy(POLICY).await;
    let (mut ada, mut bob) = (
        user(&guarded, "ada", json!(7)).await,
        user(&guarded, "bob", json!(8)).await,
    );
    let sender = json!({ "sender": { "identity": "ada", "id": ada.id, "data": 7 } });
    bob.ask(json!(["join", "named"])).await;
    bob.ask(json!(["join", "anonymous"])).await;
    for (room, more) in [
        ("named", &sender),
        ("anonymous", &json!({})),
        (&bob.id.clone(), &sender),
    ] {
        for volatile in [true, false] {
            ada.ask(json!(["publish", { "rooms": [room, "other"], "volatile": volatile }, "e"]))
                .await;
            let mut meta = merged(json!({ "rooms": [room], "origin": "client" }), more);
            if volatile {
                meta["stored"] = false.into();
            }
            assert_eq!(bob.event("e").await, json!(["e", meta]));
        }
    }
    tokio::spawn(guarded.io().to("named").emit_with_ack("q", ()));
    let request = bob.wire.next().await;
    assert!(
        request.ends_with(r#","rooms":["named"],"origin":"server"}]"#),
        "{request}"
    );
    guarded.end().await;
}

#[tokio::test]
async fn a_history_entry_has_one_timestamp() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut ada = user(&guarded, "ada", json!(1)).await;
    ada.ask(json!(["publish", "named", "e"])).await;
    ada.send("1", &json!(["history", "named"])).await;
    let page = ada.wire.next_but_pings().await;
    assert_eq!(page.matches(r#""at":"#).count(), 1, "{page}");
    guarded.end().await;
}

#[tokio::test]
async fn a_client_that_does_not_ask_gets_no_metadata() {
    let guarded = Guarded::with_policy(POLICY).await;
    let auth = merged(auth("ada", json!({})), &json!({ "meta": "yes" }));
    let mut ada = Client::connect(&guarded, &auth).await.unwrap();
    ada.ask(json!(["join", "named"])).await;
    ada.ask(json!(["publish", "named", "e", 1])).await;
    assert_eq!(ada.events().await, [json!(["e", 1])]);
    let page = ada.ask(json!(["history", "named"])).await;
    assert_eq!(page["events"][0].as_object().unwrap().len(), 4, "{page}");
    guarded.end().await;
}

#[tokio::test]
async fn a_client_cannot_imitate_the_server_or_an_attachment() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut eve = user(
        &guarded,
        "eve",
        json!({ "a": { "_placeholder": true, "num": 0 } }),
    )
    .await;
    for name in [r#""roomcast:session""#, r#""roomcast\u003ax""#, r#""left""#] {
        let ack = eve
            .wire
            .ask(&format!(r#"["publish","named",{name}]"#))
            .await;
        assert_eq!(ack["error"]["code"], "forbidden");
    }
    eve.ask(json!(["publish", eve.id, "e"])).await;
    assert_eq!(
        eve.event("e").await[1]["sender"],
        json!({ "identity": "eve", "id": eve.id, "data": null })
    );
    guarded.end().await;
}

#[tokio::test]
async fn a_private_room_stays_private_after_its_session_has_ended() {
    let guarded = Guarded::with_policy(POLICY).await;
    let (mut bob, mut eve) = (
        user(&guarded, "bob", json!(1)).await,
        user(&guarded, "eve", json!(1)).await,
    );
    bob.wire.send("41").await;
    guarded
        .node
        .until("disconnect", |node| node.connected() == 1)
        .await;
    for request in ["join", "history"] {
        assert_eq!(eve.outcome(json!([request, bob.id])).await, "forbidden");
        // A UUID in base64 has the form of a socket ID.
        assert_eq!(
            eve.outcome(json!([request, "Ej5FZ-ibEtOkVkJmFBdAAA"]))
                .await,
            "ok"
        );
    }
    guarded.end().await;
}

#[tokio::test]
async fn scrolling_back_yields_each_event_once_when_pages_are_cut() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut ada = user(&guarded, "ada", json!(1)).await;
    let is_hidden = |number: &u64| (20..35).contains(number);
    for number in 0..50 {
        let text = "x".repeat(if number < 12 { 90_000 } else { 1 });
        let except = if is_hidden(&number) { &ada.id } else { "other" };
        guarded
            .io()
            .to("r")
            .except(except)
            .emit("e", (number, text))
            .await
            .unwrap();
    }
    let mut page = ada.ask(json!(["history", "r", { "last": 0 }])).await;
    let mut numbers = Vec::new();
    for _ in 0..20 {
        guarded.io().to("r").emit("e", 99).await.unwrap();
        page = ada
            .ask(json!(["history", "r", { "before": page["offset"], "last": 7 }]))
            .await;
        let events = page["events"].as_array().unwrap();
        assert!(events.len() <= 7 && page.to_string().len() < limits::PAGE_BYTES_MAX);
        numbers.extend(
            events
                .iter()
                .rev()
                .map(|event| event["args"][0].as_u64().unwrap()),
        );
        if page["more"] == false {
            break;
        }
    }
    assert_eq!(
        numbers,
        Vec::from_iter((0..50).rev().filter(|number| !is_hidden(number)))
    );
    assert_eq!([&page["more"], &page["complete"]], [false, true]);
    let both = json!(["history", "r", { "before": page["offset"], "after": page["offset"] }]);
    assert_eq!(ada.outcome(both).await, "invalid");
    guarded.end().await;
}

#[tokio::test]
async fn the_size_limit_of_a_rule_counts_excluded_rooms() {
    let guarded =
        Guarded::with_policy("['/']\nr = { allow = 'publish', bytes_max = 50, except = true }")
            .await;
    let mut eve = user(&guarded, "eve", json!(1)).await;
    for (length, outcome) in [(1, "ok"), (50, "too_large")] {
        let target = json!({ "rooms": ["r"], "except": ["x".repeat(length)] });
        assert_eq!(eve.outcome(json!(["publish", target, "e"])).await, outcome);
    }
    guarded.end().await;
}

#[tokio::test]
async fn an_exceeded_limit_is_named() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut ada = user(&guarded, "ada", json!(1)).await;
    let max = guarded
        .io()
        .group()
        .view()
        .current_settings()
        .rooms_per_socket_max;
    let rooms = Vec::from_iter((0..max).map(|number| number.to_string()));
    guarded.io().to(&ada.id).sockets_join(rooms).await.unwrap();
    let long = "x".repeat(5000);
    for (request, limit) in [
        (json!(["join", "one more"]), "rooms_per_socket_max"),
        (json!(["join", long]), "room_name_bytes_max"),
        (
            json!(["publish", { "rooms": [1], "key": long }, "e"]),
            "256 bytes",
        ),
        (
            json!(["publish", { "rooms": vec![1; 1001], "volatile": true }, "e"]),
            "1000 names",
        ),
    ] {
        let message = ada.ask(request).await["error"]["message"].to_string();
        assert!(message.contains(limit), "{message}");
    }
    guarded.end().await;
}

#[tokio::test]
async fn a_rule_can_forbid_hiding_an_event_from_other_members() {
    let guarded = Guarded::with_policy("['/']\nr = 'publish'").await;
    let mut eve = user(&guarded, "eve", json!(1)).await;
    for volatile in [true, false] {
        for (except, outcome) in [
            (json!([eve.id]), "ok"),
            (json!([eve.id, "mods"]), "forbidden"),
        ] {
            let target = json!({ "rooms": ["r"], "except": except, "volatile": volatile });
            assert_eq!(eve.outcome(json!(["publish", target, "e"])).await, outcome);
        }
    }
    guarded.end().await;
}

#[tokio::test]
async fn only_the_receivers_own_backend_room_is_shown_as_its_id() {
    let guarded = Guarded::with_policy(POLICY).await;
    let mut ada = user(&guarded, "ada", json!(1)).await;
    let (own, other) = (
        format!("roomcast:socket:{}", ada.id),
        "roomcast:socket:news",
    );
    let join = guarded.io().to(&ada.id).sockets_join(vec![&*own, other]);
    join.await.unwrap();
    for (rooms, shown) in [
        (vec![&*own], json!([ada.id])),
        (vec![&*own, &ada.id.clone()], json!([ada.id])),
        (vec![other], json!([other])),
    ] {
        guarded.io().to(rooms).emit("e", ()).await.unwrap();
        assert_eq!(ada.event("e").await[1]["rooms"], shown);
    }
    guarded.end().await;
}
