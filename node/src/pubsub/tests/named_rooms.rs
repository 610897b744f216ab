//! Tests the rooms that a client names in its connect. `policy_search` covers their permissions.

use super::fairness::NO_LIMITS;
use super::*;
use crate::config::RatesSection;
use crate::socketio::{Ack, ConnectRequest, Decision, Event, Handler, Known, Socket, Unadmitted};

/// Returns the client and the argument of its `roomcast:session`.
async fn connect(node: &Node, rooms: Value, mut auth: Value) -> (Wire, Value) {
    let mut wire = node.client().await;
    auth["roomcast:join"] = rooms;
    wire.send(&format!("40{auth}")).await;
    assert!(wire.next().await.starts_with("40"));
    let mut event: Value = serde_json::from_str(&wire.next_but_pings().await[2..]).unwrap();
    assert_eq!(event[0], "roomcast:session");
    (wire, event[1].take())
}

#[tokio::test]
async fn a_new_session_starts_in_its_named_rooms_and_a_recovered_one_keeps_its_own() {
    let node = node().await;
    let io = Io::new(Arc::clone(&node.cluster), "/".into());
    io.to("a").emit("before", ()).await.unwrap();
    let (mut wire, session) = connect(&node, json!("a"), json!({})).await;
    assert_eq!(session["rooms"], json!(["a"]));
    io.to("a").emit("after", ()).await.unwrap();
    assert!(wire.next_but_pings().await.starts_with(r#"42["after""#));

    let resume = json!({ "pid": session["pid"], "offset": session["offset"] });
    let (mut wire, recovered) = connect(&node, json!("b"), resume).await;
    assert_eq!(recovered["rooms"], json!(["a"]));
    assert!(recovered["recovered"] == true && recovered["offset"].is_null());
    assert!(wire.next_but_pings().await.starts_with(r#"42["after""#));

    let (_, lost) = connect(&node, json!("b"), json!({ "pid": "unknown" })).await;
    assert!(lost["reason"] == "unknown" && lost["rooms"] == json!(["b"]));
    node.end().await;
}

#[tokio::test]
async fn invalid_private_and_excess_rooms_are_omitted_and_the_client_connects() {
    let node = node().await;
    let (_other, other) = connect(&node, json!({ "a": 1 }), json!({})).await;
    assert_eq!(other["rooms"], json!([]));
    let rooms = json!([7, "7", "", null, [], other["id"], "x".repeat(2000), "a"]);
    let (_, session) = connect(&node, rooms, json!({})).await;
    assert_eq!(session["rooms"], json!(["7", "a"]));
    let max = (node.cluster.group_of("/")).with_state(|it| it.settings().rooms_per_socket_max);
    let (_, session) = connect(&node, (0..1100).collect(), json!({})).await;
    assert_eq!(
        session["rooms"].as_array().unwrap().len(),
        max.min(1000) as usize
    );
    node.end().await;
}

#[tokio::test]
async fn named_rooms_use_only_the_half_of_the_room_limit_that_is_open_to_every_user() {
    let rates = RatesSection {
        rooms_per_namespace: Some(320),
        ..NO_LIMITS
    };
    let handler = Pubsub::default().limited((&rates).into());
    let node = Node::start(Namespaces::closed().open("/", handler)).await;
    let mut wires = Vec::new();
    for client in 0..22 {
        let rooms = (client * 8..client * 8 + 8).collect();
        let (mut wire, session) = connect(&node, rooms, json!({})).await;
        assert_eq!(session["rooms"].is_null(), client >= 20, "client {client}");
        // The connect has released its pending rooms when a request is acknowledged.
        wire.send(r#"421["members","0"]"#).await;
        wire.next_but_pings().await;
        wires.push(wire);
    }
    node.end().await;
}

/// An application's handler, which permits no `join`.
struct NoJoins;

#[async_trait::async_trait]
impl Handler for NoJoins {
    async fn decide_with(
        &self,
        request: &ConnectRequest<'_>,
        _: Known<'_>,
    ) -> Result<Decision, Unadmitted> {
        assert_eq!(request.auth, &json!({}));
        Ok(Decision::default())
    }
    async fn on_connect(&self, _: &Socket) {}
    async fn on_event(&self, _: &Socket, _: Event, _: Option<Ack>) {}
    async fn on_disconnect(&self, _: &Socket, _: &str) {}
}

#[tokio::test]
async fn named_rooms_do_not_bypass_the_handler_of_an_application() {
    let node = Node::start(Namespaces::closed().open("/", NoJoins)).await;
    let (_, session) = connect(&node, json!("a"), json!({})).await;
    assert!(session["rooms"].is_null() && session["offset"].is_null());
    assert_eq!(
        node.cluster
            .group_of("/")
            .with_state(|it| it.room_count("/")),
        0
    );
    node.end().await;
}
