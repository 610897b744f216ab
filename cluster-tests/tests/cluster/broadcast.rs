//! Tests broadcasts across the cluster. Every room member on every node receives each event once,
//! with intact arguments and in the same order.

use std::time::Duration;

use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::oracle::Target;
use roomcast_cluster_tests::payload::Body;
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::subscriber::ClientKind;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(20);
const LATER: Duration = Duration::from_secs(30);

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn every_member_on_every_node_gets_every_event_once() {
    let mut fixture = Fixture::three().await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    let bodies = vec![
        Body::Text(0),
        Body::Text(24),
        Body::Text(20_000),
        Body::Binary(0),
        Body::Binary(3_000),
    ];
    fixture.publish_everywhere(&PublishSpec {
        bodies,
        ..PublishSpec::new("lobby")
    });
    fixture.wait_acked(150, LATER).await;
    fixture.finish("broadcast").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn all_nodes_see_one_order_under_concurrent_publishers() {
    let mut fixture = Fixture::three().await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    let spec = PublishSpec {
        pace: None,
        in_flight: 16,
        ..PublishSpec::new("lobby")
    };
    fixture.publish_everywhere(&spec);
    fixture.wait_acked(1500, LATER).await;
    let report = fixture.finish("one order").await;
    assert_eq!(
        report.acknowledged, report.published,
        "nothing failed, so all are acknowledged"
    );
}

/// Unmodified clients also publish, to one room, to several and with excluded rooms, while members
/// join and leave. Each event reaches exactly the members at its log position.
#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn events_reach_exactly_the_members_at_their_position() {
    let mut fixture = Fixture::three().await.unwrap();
    for node in 0..3 {
        for rooms in [&["a"][..], &["b"], &["a", "b"], &["a", "quiet"]] {
            let client_kind = if rooms.len() == 1 {
                fixture.official()
            } else {
                ClientKind::Raw
            };
            fixture.subscribe(client_kind, node, rooms).await.unwrap();
        }
    }
    let room = |names: &[&str]| {
        names
            .iter()
            .map(|name| (*name).to_owned())
            .collect::<Vec<_>>()
    };
    let targets = vec![
        Target::room("a"),
        Target::room("b"),
        Target {
            rooms: room(&["a", "b"]),
            except: Vec::new(),
        },
        Target {
            rooms: room(&["a"]),
            except: room(&["quiet"]),
        },
    ];
    let spec = PublishSpec {
        targets,
        ..PublishSpec::new("a")
    };
    fixture.publish_everywhere(&spec);
    let official = fixture.official();
    let sender = fixture.subscribe(official, 1, &["b"]).await.unwrap();
    let client = fixture.subscribers[sender].client.clone();
    fixture.publishers.push(Publisher::start(
        client,
        &fixture.oracle,
        PublishSpec { seed: 9, ..spec },
    ));
    for round in 0..12 {
        for index in [0, 5, 6, 11] {
            let subscriber = &fixture.subscribers[index];
            let room = ["a", "b", "quiet"][(round + index) % 3];
            if subscriber.rooms().iter().any(|have| have == room) {
                assert!(
                    subscriber.leave(room).await,
                    "{} cannot leave {room}",
                    subscriber.name
                );
            } else {
                subscriber.join(room).await;
            }
        }
        // Ensure that there are events between the membership changes, however fast those are.
        fixture.wait_acked(10, LATER).await;
    }
    let report = fixture.finish("membership").await;
    assert!(report.acknowledged > 100, "{report}");
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn events_do_not_cross_namespaces() {
    let mut fixture = Fixture::three().await.unwrap();
    fixture.namespace = "/one".to_owned();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    // The same room in another namespace. The oracle would report its events as phantoms.
    fixture.namespace = "/two".to_owned();
    let stranger = fixture.raw(0);
    stranger
        .wait_for("connected", SOON, |state| state.connected)
        .await;
    stranger.join("lobby", SOON).await.unwrap();
    for seq in 0..50 {
        let args = vec![
            json!("lobby"),
            json!("e"),
            json!(999),
            json!(seq),
            json!(1),
            json!("x"),
        ];
        stranger.ask("publish", args, SOON).await.unwrap();
    }
    fixture.wait_acked(50, LATER).await;
    fixture.finish("namespaces").await;
}

/// Connects two sockets to one node and joins them to the lobby.
async fn two_in_the_lobby(fixture: &Fixture) -> (Client, Client) {
    let (ann, bob) = (fixture.raw(0), fixture.raw(0));
    for client in [&ann, &bob] {
        client
            .wait_for("connected", SOON, |state| state.connected)
            .await;
        client.join("lobby", SOON).await.unwrap();
    }
    (ann, bob)
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn rejections_carry_the_documented_error_codes() {
    let fixture = Fixture::open(&ClusterSpec::new(1)).await.unwrap();
    let (ann, bob) = two_in_the_lobby(&fixture).await;
    let keyed = json!({ "rooms": ["lobby"], "key": "k" });
    let first = vec![keyed.clone(), json!("hello"), json!(1)];
    ann.ask("publish", first, SOON).await.unwrap();
    let bob_id = bob.state().id;
    let refusals = [
        ("publish", json!([keyed, "other"]), "key_reused"),
        ("join", json!([bob_id]), "forbidden"),
        ("leave", json!([bob_id]), "forbidden"),
        ("join", json!([true]), "invalid"),
        ("publish", json!(["lobby", "disconnect"]), "invalid"),
        ("publish", json!(["lobby"]), "invalid"),
        ("no-such-event", json!([1]), "unknown_event"),
        ("history", json!(["lobby", { "limit": 501 }]), "invalid"),
    ];
    for (event, args, code) in refusals {
        let list = args.as_array().unwrap().clone();
        let refused = ann.ask(event, list, SOON).await.unwrap_err();
        assert_eq!(refused.code(), Some(code), "{event} {args}: {refused}");
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_built_in_handler_responds_as_documented_on_one_node() {
    let fixture = Fixture::open(&ClusterSpec::new(1)).await.unwrap();
    let (ann, _bob) = two_in_the_lobby(&fixture).await;
    let ask = async |event: &str, args: Value| {
        let Value::Array(args) = args else {
            panic!("arguments are an array")
        };
        ann.ask(event, args, SOON).await
    };
    let members = ask("members", json!(["lobby"])).await.unwrap().0;
    assert_eq!(
        (
            members["count"].as_u64(),
            members["members"].as_array().unwrap().len()
        ),
        (Some(2), 2)
    );
    assert_eq!(members["members"][0]["state"], "connected");
    let first = ask(
        "publish",
        json!([{ "rooms": ["lobby"], "key": "k" }, "hello", 1]),
    )
    .await
    .unwrap();
    let again = ask(
        "publish",
        json!([{ "rooms": ["lobby"], "key": "k" }, "hello", 1]),
    )
    .await
    .unwrap();
    assert_eq!(first.offset().unwrap(), again.offset().unwrap());
    assert_eq!(
        (first.0.get("duplicate"), &again.0["duplicate"]),
        (None, &json!(true))
    );
    let history = ask("history", json!(["lobby", {}])).await.unwrap().0;
    assert_eq!(
        (&history["complete"], &history["more"]),
        (&json!(true), &json!(false))
    );
    let events = history["events"].as_array().unwrap();
    assert_eq!(events.len(), 1);
    assert_eq!(
        (&events[0]["event"], &events[0]["args"]),
        (&json!("hello"), &json!([1]))
    );
    assert_eq!(events[0]["offset"], first.0["offset"]);
    let left = ask("leave", json!(["lobby"])).await.unwrap();
    assert!(left.offset().unwrap() > first.offset().unwrap());
    let after = ask("members", json!(["lobby", { "limit": 0 }]))
        .await
        .unwrap()
        .0;
    assert_eq!(
        (
            after["count"].as_u64(),
            after["members"].as_array().map(Vec::len)
        ),
        (Some(1), Some(0))
    );
}
