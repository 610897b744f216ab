//! Tests requests and errors as literal packets, against a real one-node cluster.

mod assigned_rooms;
mod authorizer;
mod client;
mod fairness;
mod join_replay;
mod late_attempts;
mod meta;
mod moderation;
mod named_rooms;
mod notices;
mod policy_model;
mod policy_namespaces;
mod policy_search;
mod publish_order;
mod removals;
mod switches;
mod tokens;
mod trials;

use std::sync::Arc;

use roomcast_proto::offset::Offset;
use roomcast_types::limits;
use serde_json::{Value, json};

use super::Pubsub;
use crate::socketio::testing::{EVENT_BYTES_MAX, Node, Wire, handshake};
use crate::socketio::{Io, Namespaces};

async fn node() -> Node {
    Node::start(Namespaces::closed().open("/", Pubsub::default())).await
}

/// Invalid requests, each with its error code and a fragment of its message.
const REFUSALS: &[(&str, &str, &str)] = &[
    (r#"["join"]"#, "invalid", "the room is missing"),
    (r#"["join",null]"#, "invalid", "the room is missing"),
    (r#"["join",true]"#, "invalid", "a string or a number"),
    (r#"["join",""]"#, "invalid", "empty"),
    (r#"["join",[]]"#, "invalid", "1 to 1000 names"),
    (r#"["join",["a",""]]"#, "invalid", "not empty"),
    (
        r#"["join","a",{"since":1}]"#,
        "invalid",
        "unknown field `since`",
    ),
    (
        r#"["join","a",{"after":7}]"#,
        "invalid",
        "expected a string",
    ),
    (
        r#"["join","a",{"after":"x"}]"#,
        "invalid",
        "not a valid offset",
    ),
    (r#"["join","a","z.1.0"]"#, "invalid", "{ after: offset }"),
    (
        r#"["leave","a",{"after":""}]"#,
        "invalid",
        "unknown field `after`",
    ),
    (r#"["join","a",[{"after":""}]]"#, "invalid", "an object"),
    (r#"["join","a","{\"after\":1}"]"#, "invalid", "an object"),
    (r#"["leave"]"#, "invalid", "the room is missing"),
    (r#"["publish"]"#, "invalid", "the target is missing"),
    (
        r#"["publish",null,"e"]"#,
        "invalid",
        "the target must be a room",
    ),
    (
        r#"["publish",[[7]],"e"]"#,
        "invalid",
        "the target must be a room",
    ),
    (r#"["publish","","e"]"#, "invalid", "the name is empty"),
    (
        r#"["publish",{"rooms":[]},"e"]"#,
        "invalid",
        "a target room is missing or empty",
    ),
    (
        r#"["publish",{"rooms":["r",""]},"e"]"#,
        "invalid",
        "a target room is missing or empty",
    ),
    (
        r#"["publish",{"rooms":null},"e"]"#,
        "invalid",
        "the target must be a room",
    ),
    (
        r#"["publish",{"rooms":["r"],"keys":"k"},"e"]"#,
        "invalid",
        "the target must be a room",
    ),
    (
        r#"["publish",{"except":["r"]},"e"]"#,
        "invalid",
        "the target must be a room",
    ),
    (
        r#"["publish","r"]"#,
        "invalid",
        "the event's name is missing",
    ),
    (
        r#"["publish","r",[7]]"#,
        "invalid",
        "the event's name: a name must be a string or a number",
    ),
    (
        r#"["publish","r","connect"]"#,
        "invalid",
        "the event \"connect\"",
    ),
    (r#"["publish","r","disconnecting"]"#, "invalid", "reserved"),
    (
        r#"["publish","r","__disconnect_final"]"#,
        "invalid",
        "python",
    ),
    (r#"["publish","r","e",1e999]"#, "invalid", "send a string"),
    (
        r#"["publish",{"rooms":"r","volatile":true},"e",{"a":1,"a":2}]"#,
        "invalid",
        "a repeated key",
    ),
    (r#"["status",{"a":1,"a":2}]"#, "invalid", "a repeated key"),
    (r#"["ack"]"#, "invalid", "the offset is missing"),
    (r#"["ack","1.2"]"#, "invalid", "the offset \"1.2\""),
    (r#"["ack","zzzz.1.0"]"#, "invalid", "belongs to another log"),
    (r#"["members"]"#, "invalid", "the room is missing"),
    (
        r#"["members","r",{"limit":1001}]"#,
        "invalid",
        "limit must be at most 1000",
    ),
    (r#"["members","r",{"limit":-1}]"#, "invalid", "the options"),
    (
        r#"["members","r",{"after":"nobody"}]"#,
        "invalid",
        "after is not a valid socket ID",
    ),
    (
        r#"["members","r",{"away":"yes"}]"#,
        "invalid",
        "the options",
    ),
    (
        r#"["members","r",{"all":true}]"#,
        "invalid",
        "unknown field `all`",
    ),
    (
        r#"["history","r",{"limit":0}]"#,
        "invalid",
        "limit must be from 1 to 500",
    ),
    (
        r#"["history","r",{"limit":501}]"#,
        "invalid",
        "limit must be from 1 to 500",
    ),
    (
        r#"["history","r",{"after":"x","last":1}]"#,
        "invalid",
        "cannot be used together",
    ),
    (
        r#"["history","r",{"after":"Z.1.1"}]"#,
        "invalid",
        "the offset \"Z.1.1\"",
    ),
    (r#"["history","r",[1,2,3,4]]"#, "invalid", "the options"),
    (
        r#"["subscribe","r"]"#,
        "unknown_event",
        "unknown event \"subscribe\"",
    ),
    (r#"[7]"#, "unknown_event", "unknown event \"7\""),
];

#[tokio::test]
async fn each_invalid_request_is_rejected_with_its_code_and_a_reason() {
    let node = node().await;
    let mut wire = node.joined().await;
    for (request, code, word) in REFUSALS {
        let answer = wire.ask(request).await;
        assert_eq!(answer["ok"], false, "{request}: {answer}");
        assert_eq!(answer["error"]["code"], *code, "{request}: {answer}");
        let message = answer["error"]["message"].as_str().unwrap();
        assert!(message.contains(word), "{request}: {message}");
    }
    node.end().await;
}

#[tokio::test]
async fn a_socket_id_room_receives_events_but_cannot_be_joined_or_left() {
    let node = node().await;
    let mut wire = node.client().await;
    wire.send("40").await;
    let connect: Value = serde_json::from_str(&wire.next().await[2..]).unwrap();
    let own = connect["sid"].as_str().unwrap();
    for request in ["join", "leave"] {
        let answer = wire.ask(&format!(r#"["{request}","{own}"]"#)).await;
        assert_eq!(answer["error"]["code"], "forbidden", "{request}: {answer}");
    }
    wire.send(&format!(r#"42["publish","{own}","to me"]"#))
        .await;
    assert!(
        wire.next().await.starts_with(r#"42["to me","#),
        "a private message"
    );
    node.end().await;
}

#[tokio::test]
async fn an_event_over_the_limit_is_too_large_and_the_largest_is_not() {
    let node = node().await;
    let mut wire = node.joined().await;
    let filler = |bytes: usize| "x".repeat(bytes - r#"["e",""]"#.len());
    let fits = filler(EVENT_BYTES_MAX);
    let answer = wire.ask(&format!(r#"["publish","r","e","{fits}"]"#)).await;
    assert_eq!(answer["ok"], true, "{answer}");
    let answer = wire.ask(&format!(r#"["publish","r","e","{fits}x"]"#)).await;
    assert_eq!(answer["error"]["code"], "too_large", "{answer}");
    node.end().await;
}

#[tokio::test]
async fn an_idempotency_key_deduplicates_retries_and_rejects_another_body() {
    let node = node().await;
    let mut wire = node.joined().await;
    let publish = |n: u32| format!(r#"["publish",{{"rooms":["r"],"key":"k"}},"e",{n}]"#);
    let first = wire.ask(&publish(1)).await;
    assert_eq!((&first["ok"], first.get("duplicate")), (&json!(true), None));
    let again = wire.ask(&publish(1)).await;
    assert_eq!(again["duplicate"], true);
    assert_eq!(again["offset"], first["offset"]);
    let other = wire.ask(&publish(2)).await;
    assert_eq!(other["error"]["code"], "key_reused");
    node.end().await;
}

#[tokio::test]
async fn repeated_joins_and_leaves_succeed() {
    let node = node().await;
    let mut wire = node.joined().await;
    for request in [
        r#"["join","r"]"#,
        r#"["join","r"]"#,
        r#"["leave","r"]"#,
        r#"["leave","r"]"#,
    ] {
        let answer = wire.ask(request).await;
        assert_eq!(answer["ok"], true, "{request}: {answer}");
        assert!(answer["offset"].is_string());
    }
    node.end().await;
}

async fn members(wire: &mut Wire, options: Value) -> Value {
    let answer = wire.ask(&format!(r#"["members","r",{options}]"#)).await;
    assert_eq!(answer["ok"], true, "{answer}");
    answer
}

#[tokio::test]
async fn members_are_paged_counted_and_away_ones_shown_when_asked_for() {
    let node = node().await;
    let mut wires = Vec::new();
    for n in 0..3 {
        let mut wire = node.client().await;
        wire.send(&format!(r#"40{{"identity":"i{n}","data":{{"n":{n}}}}}"#))
            .await;
        wire.next().await;
        wire.ask(r#"["join","r"]"#).await;
        wires.push(wire);
    }
    drop(wires.remove(2));
    node.until("two connected", |node| node.connected() == 2)
        .await;
    let wire = &mut wires[0];
    let all = members(wire, json!(null)).await;
    assert_eq!((&all["count"], &all["next"]), (&json!(2), &Value::Null));
    let ids: Vec<_> = all["members"].as_array().unwrap().clone();
    assert_eq!(ids.len(), 2);
    assert!(
        ids.iter()
            .all(|member| member["state"] == "connected" && member["since"].is_u64())
    );
    let zero = ids
        .iter()
        .find(|member| member["identity"] == "i0")
        .unwrap();
    assert_eq!(zero["data"], json!({ "n": 0 }));

    let count = members(wire, json!({ "limit": 0 })).await;
    assert_eq!(
        (&count["count"], &count["members"]),
        (&json!(2), &json!([]))
    );
    let first = members(wire, json!({ "limit": 1 })).await;
    assert_eq!(
        (&first["members"], &first["next"]),
        (&json!([ids[0]]), &ids[0]["id"])
    );
    let second = members(wire, json!({ "limit": 1, "after": first["next"] })).await;
    assert_eq!(
        (&second["members"], &second["next"]),
        (&json!([ids[1]]), &Value::Null)
    );

    let away = members(wire, json!({ "away": true })).await;
    assert_eq!(away["count"], 3);
    let states = away["members"].as_array().unwrap().iter();
    let away: Vec<_> = states.filter(|member| member["state"] == "away").collect();
    assert_eq!((away.len(), &away[0]["identity"]), (1, &json!("i2")));
    node.end().await;
}

#[tokio::test]
async fn history_is_oldest_first_with_consecutively_numbered_placeholders() {
    let node = node().await;
    let mut wire = node.joined().await;
    wire.ask(r#"["publish","r","plain",1]"#).await;
    for bytes in [b"one", b"two"] {
        wire.send(r#"451-["publish","r","bin",{"deep":[{"_placeholder":true,"num":0}]}]"#)
            .await;
        wire.send_binary(bytes).await;
    }
    let plain = wire.ask(r#"["publish","r","plain",2]"#).await;

    wire.send(r#"428["history","r"]"#).await;
    let text = wire.next().await;
    let array = text
        .strip_prefix("462-8")
        .unwrap_or_else(|| panic!("{text}"));
    let page: Value = serde_json::from_str(array).unwrap();
    let events = page[0]["events"].as_array().unwrap();
    let part = |name: &str, args: Value| (json!(name), args);
    let placeholder = |n: u32| json!([{ "deep": [{ "_placeholder": true, "num": n }] }]);
    let got: Vec<_> = events
        .iter()
        .map(|e| (e["event"].clone(), e["args"].clone()))
        .collect();
    let expected = [
        part("plain", json!([1])),
        part("bin", placeholder(0)),
        part("bin", placeholder(1)),
        part("plain", json!([2])),
    ];
    assert_eq!(got, expected);
    assert_eq!(
        [&wire.next_binary().await[..], &wire.next_binary().await],
        [b"one", b"two"]
    );
    assert_eq!(
        (&page[0]["complete"], &page[0]["more"]),
        (&json!(true), &json!(false))
    );
    assert_eq!(events[3]["offset"], plain["offset"]);
    assert!(events.iter().all(|event| event["at"].is_u64()));

    let last = wire.ask(r#"["history","r",{"last":1}]"#).await;
    assert_eq!(last["events"], json!([events[3]]));
    let after = json!({ "after": events[2]["offset"] });
    let after = wire.ask(&format!(r#"["history","r",{after}]"#)).await;
    assert_eq!(after["events"], json!([events[3]]));
    let first = wire.ask(r#"["history","r",{"limit":1}]"#).await;
    assert_eq!(first["more"], true);
    assert_eq!(first["events"], json!([events[0]]));
    assert_eq!(
        first["offset"], events[0]["offset"],
        "where the next page starts"
    );
    let none = wire.ask(r#"["history","empty"]"#).await;
    assert_eq!(
        (&none["events"], &none["complete"]),
        (&json!([]), &json!(true))
    );
    node.end().await;
}

#[tokio::test]
async fn a_history_page_respects_the_attachment_limit_of_its_client() {
    let node = node().await;
    let mut stock = handshake();
    stock.query.clear();
    let mut wire = node.client_with(stock).await;
    wire.send("40").await;
    wire.next().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    for number in 0..11 {
        let event = r#"["bin",{"_placeholder":true,"num":0}]"#;
        let emitted = io.to("r").emit_raw(event, vec![vec![number].into()]);
        emitted.await.unwrap();
    }
    let mut options = json!({ "last": 11 });
    for (numbers, more) in [(0..10, true), (10..11, false)] {
        wire.send(&format!(r#"428["history","r",{options}]"#)).await;
        let text = wire.next().await;
        let (head, array) = text.split_once("-8").unwrap();
        assert_eq!(head, format!("46{}", numbers.len()));
        for number in numbers {
            assert_eq!(wire.next_binary().await[..], [number]);
        }
        let page: Value = serde_json::from_str(array).unwrap();
        assert_eq!(page[0]["more"], more);
        options = json!({ "after": page[0]["offset"] });
    }
    let mut ours = node.joined().await;
    ours.send(r#"428["history","r"]"#).await;
    assert!(ours.next().await.starts_with("4611-8"));
    node.end().await;
}

/// One such event must not hide the others of its room.
#[tokio::test]
async fn history_lists_server_events_even_if_they_are_malformed_or_have_many_arguments() {
    let node = node().await;
    let mut wire = node.joined().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    let many = format!(r#"["many"{}]"#, ",1".repeat(5000));
    for event in [many.as_str(), r#"["broken",1e]"#, r#"["alone"]"#] {
        let emitted = io.to("r").emit_raw(event.to_owned(), Vec::new());
        emitted.await.unwrap();
    }
    let history = wire.ask(r#"["history","r"]"#).await;
    let events = history["events"].as_array().unwrap();
    let told = events.iter().map(|event| {
        let args = event["args"].as_array().unwrap();
        (event["event"].as_str(), args.len())
    });
    let told: Vec<_> = told.collect();
    assert_eq!(told, [(Some("many"), 5000), (None, 0), (Some("alone"), 0)]);
    node.end().await;
}

#[tokio::test]
async fn numbers_name_rooms_and_events_as_their_digits_do() {
    let node = node().await;
    let mut wire = node.joined().await;
    // Without an acknowledgement, as most applications write it.
    wire.send(r#"42["join",42]"#).await;
    assert_eq!(wire.ask(r#"["join","later"]"#).await["ok"], true);
    let members = wire.ask(r#"["members",42]"#).await;
    assert_eq!(members["count"], 1, "{members}");
    for target in [r#"42"#, r#""42""#, r#"{"rooms":[42],"except":[7]}"#] {
        wire.send(&format!(r#"42["publish",{target},"hello",1]"#))
            .await;
        let event = wire.next().await;
        assert!(event.starts_with(r#"42["hello",1,"#), "{target}: {event}");
    }
    let events = wire.ask(r#"["history",42]"#).await;
    assert_eq!(events["events"].as_array().unwrap().len(), 3);
    assert_eq!(wire.ask(r#"["leave",42]"#).await["ok"], true);
    assert_eq!(wire.ask(r#"["members","42"]"#).await["count"], 0);
    node.end().await;
}

/// Payloads are passed through unchanged. Code that reads a payload sees half of a surrogate pair
/// (text that was cut inside an emoji) as U+FFFD, and a number that is too large for JavaScript as
/// `null`.
#[tokio::test]
async fn an_unpaired_surrogate_is_handled_consistently() {
    let node = node().await;
    let mut wire = node.client().await;
    let cut = r#""Ada \ud83c""#;
    wire.send(&format!(
        r#"40{{"identity":{cut},"data":{{"nick":{cut}}}}}"#
    ))
    .await;
    let connect = wire.next().await;
    assert!(connect.starts_with("40{"), "{connect}");
    assert_eq!(wire.ask(&format!(r#"["join",{cut}]"#)).await["ok"], true);
    let members = wire.ask(&format!(r#"["members",{cut}]"#)).await;
    let name = "Ada \u{fffd}";
    assert_eq!(members["members"][0]["identity"], name);
    assert_eq!(members["members"][0]["data"], json!({ "nick": name }));
    wire.send(&format!(r#"42["publish",{cut},{cut},{cut}]"#))
        .await;
    let event = wire.next().await;
    wire.send(&format!(r#"421["history",{cut}]"#)).await;
    let cut = json!(name);
    assert!(event.starts_with(&format!("42[{cut},{cut},")), "{event}");
    let history = wire.next().await;
    assert!(
        history.contains(&format!(r#""event":{cut},"args":[{cut}]"#)),
        "{history}"
    );
    node.end().await;
}

/// The reader has seen that position on another node, which is ahead of this one.
#[tokio::test]
async fn history_waits_for_a_future_offset_and_fails_if_it_is_not_reached() {
    let node = node().await;
    let mut wire = node.joined().await;
    let mut other = node.joined().await;
    let seen = wire.ask(r#"["publish","r","e",1]"#).await;
    let seen: Offset = seen["offset"].as_str().unwrap().parse().unwrap();
    let ahead = |by: u64| Offset {
        index: seen.index + by,
        ..seen
    };
    crate::testing::steady_clock();
    let began = tokio::time::Instant::now();
    let question = json!({ "after": ahead(1000).to_string() });
    let refused = wire.ask(&format!(r#"["history","r",{question}]"#)).await;
    assert_eq!(refused["error"]["code"], "unavailable", "{refused}");
    assert!(began.elapsed() >= limits::READ_WAIT_DEADLINE);

    let question = json!({ "after": ahead(2).to_string() });
    wire.send(&format!(r#"421["history","r",{question}]"#))
        .await;
    let began = tokio::time::Instant::now();
    let mut last = seen;
    while last.index < ahead(2).index {
        let published = other.ask(r#"["publish","elsewhere","e",2]"#).await;
        last = published["offset"].as_str().unwrap().parse().unwrap();
    }
    let answer = wire.next().await;
    assert!(answer.contains(r#""ok":true"#), "{answer}");
    assert!(began.elapsed() < limits::READ_WAIT_DEADLINE);
    node.end().await;
}

#[tokio::test]
async fn long_lists_and_names_are_rejected_with_a_short_error() {
    let node = node().await;
    let mut wire = node.joined().await;
    crate::testing::steady_clock();
    let names = vec![1; limits::CLIENT_REQUEST_ITEMS_MAX / 2];
    let long = "x".repeat(50_000);
    let target = json!({ "rooms": names, "except": names, "after_keys": [1] });
    for (request, words) in [
        (json!(["publish", target, "e"]), "items together"),
        (json!(["join", vec![1; 20_000]]), "items together"),
        (json!(["publish", "r", long]), "at most 1024 bytes"),
        (json!(["history", "r", { "after": long }]), "malformed"),
        (json!(["join", "r", { &long: 1 }]), "unknown field"),
        (json!([long]), "unknown event"),
    ] {
        let response = wire.ask(&request.to_string()).await;
        let message = response["error"]["message"].as_str().unwrap();
        assert!(message.contains(words), "{message}");
        assert!(message.len() <= limits::ERROR_MESSAGE_BYTES_MAX);
    }
    node.end().await;
}

#[tokio::test]
async fn an_oversized_auth_field_is_rejected_by_name() {
    let node = node().await;
    for (key, bytes) in [
        ("identity", limits::IDENTITY_BYTES_MAX),
        ("data", limits::MEMBER_DATA_BYTES_MAX - 2),
    ] {
        let mut wire = node.client().await;
        wire.send(&format!(r#"40{{"{key}":"{}"}}"#, "x".repeat(bytes + 1)))
            .await;
        let refusal = format!(r#"44{{"message":"auth.{key} is too long"}}"#);
        assert_eq!(wire.next().await, refusal);
        wire.send(&format!(r#"40{{"{key}":"{}"}}"#, "x".repeat(bytes)))
            .await;
        assert!(wire.next().await.starts_with("40{"), "{key}");
    }
    node.end().await;
}
