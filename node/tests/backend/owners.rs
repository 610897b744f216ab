//! Tests the owners in the document's `backends`, and what a new document does to their clients.

use roomcast_proto::api::Hello;
use roomcast_proto::api::operation::What;
use tonic::Code;

use crate::mock::MockBackend;
use crate::namespaces::outcome;
use crate::node::{Node, WITH_TOKENS};

/// Lets guests use `/shop` through the built-in handler.
const POLICY: &str = "['/shop'.guests]\nr = 'join history'";

fn document(backends: &str) -> String {
    format!("{WITH_TOKENS}\nbackends = {{ {backends} }}\n{POLICY}")
}

async fn in_production(backends: &str, wait: &str) -> Node {
    let settings = [("mode", "production"), ("test_backend_wait", wait)];
    Node::with_document(&settings, &document(backends)).await
}

/// A new node has never seen the backend, like a node that has restarted.
#[tokio::test]
async fn the_policy_never_admits_a_client_in_place_of_the_owners_backend() {
    for owner in ["shop", "embedded"] {
        let node = in_production(&format!("'/shop' = '{owner}'"), "300ms").await;
        let mut client = node.client().await;
        client.send("40/shop,").await;
        assert_eq!(client.next_or_end().await, None, "it must retry");
        node.end().await;
    }
}

#[tokio::test]
async fn a_backend_decides_about_connects_and_leaves_other_events_to_the_policy() {
    let node = in_production("'/shop' = 'shop'", "10s").await;
    let mut client = node.client().await;
    client.send("40/shop,").await;
    client.is_silent().await;
    let mut hello = MockBackend::hello(&["/shop"]);
    hello.namespaces[0].events = vec!["own".to_owned()];
    hello.namespaces[0].builtin = true;
    let mut backend = node.dial_as("shop", hello).await.unwrap();
    backend.welcome("ann").await;
    client.connected("/shop").await;
    for (room, expected) in [("r", r#"{"ok":true"#), ("other", "forbidden")] {
        client.send(&format!(r#"42/shop,1["join","{room}"]"#)).await;
        let answer = client.next_but_pings().await;
        assert!(answer.contains(expected), "{answer}");
    }
    node.end().await;
}

#[tokio::test]
async fn a_token_registers_only_what_it_owns() {
    let node = in_production("'/shop' = 'shop', '/game-*' = 'games'", "300ms").await;
    for (foreign, owners) in [
        ("/game-1", "shop"),
        ("/game-*", "games shop"),
        ("/*", "shop"),
    ] {
        let hello = MockBackend::hello(&["/shop", foreign]);
        let status = node.dial_as("shop", hello).await.err().unwrap();
        assert_eq!(status.code(), Code::PermissionDenied);
        let expected = format!(
            "the token shop does not own the namespace {foreign}; expected in the document: \
             backends = {{ \"{foreign}\" = \"{owners}\" }}"
        );
        assert_eq!(status.message(), expected);
    }
    let hello = Hello {
        instance: "process".to_owned(),
        ..MockBackend::hello(&["/game-1"])
    };
    let mut backend = node.dial_as("games", hello).await.unwrap();
    for (namespace, expected) in [("/shop", "forbidden"), ("/game-*", "ok")] {
        let register = What::Register(MockBackend::hello(&[namespace]));
        assert_eq!(outcome(&mut backend, 0, "", register).await, expected);
    }
    node.end().await;
}

#[tokio::test]
async fn a_pattern_does_not_get_the_clients_of_a_more_specific_owner() {
    let node = in_production("'/*' = 'games', '/shop' = 'shop'", "300ms").await;
    let everything = MockBackend::hello(&["/*"]);
    let mut games = node.dial_as("games", everything).await.unwrap();
    let mut client = node.client().await;
    client.send("40/shop,").await;
    assert_eq!(client.next_or_end().await, None);
    games.is_silent().await;
    node.joined(&mut games).await;
    node.end().await;
}

#[tokio::test]
async fn a_withdrawn_owner_loses_its_stream_and_its_clients_go_to_the_new_owner() {
    let node = in_production("'/a' = 'shop'", "10s").await;
    let hello = MockBackend::hello(&["/a"]);
    let mut former = node.dial_as("shop", hello.clone()).await.unwrap();
    let (mut client, _) = node.joined(&mut former).await;
    assert_eq!(node.apply(&document("'/a' = 'shop games'")).await, [""; 0]);
    client.is_silent().await;

    let losses = [
        r#"backend "test" loses /a: 1 open stream"#,
        "clients of /a reconnect, and move with their rooms from the backends of \"shop\" \
         to the backends of \"games\": 1 connected session",
    ];
    assert_eq!(node.apply(&document("'/a' = 'games'")).await, losses);
    assert_eq!(client.next_or_end().await, None);
    let status = former.failure().await;
    assert_eq!(status.code(), Code::PermissionDenied, "{status}");
    let mut next = node.dial_as("games", hello).await.unwrap();
    node.joined(&mut next).await;
    node.end().await;
}

#[tokio::test]
async fn a_namespace_moves_between_the_built_in_handler_and_an_owner() {
    let node = in_production("", "10s").await;
    let mut client = node.client().await;
    client.send("40/shop,").await;
    client.connected("/shop").await;
    assert_eq!(node.apply(&document("'/shop' = 'shop'")).await.len(), 1);
    assert_eq!(client.next_or_end().await, None, "the owner must decide");

    let hello = MockBackend::hello(&["/shop"]);
    drop(node.dial_as("shop", hello).await.unwrap());
    let mut waiting = node.client().await;
    waiting.send("40/shop,").await;
    waiting.is_silent().await;
    node.apply(&document("")).await;
    assert_eq!(waiting.next_or_end().await, None);
    let mut client = node.client().await;
    client.send("40/shop,").await;
    client.connected("/shop").await;
    node.end().await;
}
