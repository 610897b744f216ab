//! Tests the official client against application handlers on one in-process node: disconnect
//! reasons on both sides, acknowledgements, rejections, and opt-in recovery.

#![allow(
    clippy::unwrap_used,
    reason = "tests and their helpers fail by panicking"
)]

#[path = "../../node/tests/socketio/app.rs"]
mod app;
#[allow(dead_code, reason = "one node is enough here")]
#[path = "../../node/tests/socketio/cluster.rs"]
mod cluster;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::{Node, Options, one_node};
use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::external::{ExternalDriver, ExternalSocket, ExternalSpec};
use roomcast_engine::EngineConfig;
use roomcast_state::Settings;
use serde_json::{Map, Value, json};

const SOON: Duration = Duration::from_secs(20);

/// A client in its namespace.
async fn open(
    driver: &Arc<ExternalDriver>,
    node: &Node,
    namespace: &str,
    auth: &Value,
) -> (ExternalSocket, Client) {
    let spec = ExternalSpec {
        namespace: namespace.to_owned(),
        auth: auth.as_object().unwrap().clone(),
        ..ExternalSpec::new(node.port.local_addr())
    };
    let socket = driver.open(spec, Arc::new(|_| {})).await;
    let client = Client::External(socket.clone());
    connected(&client).await;
    (socket, client)
}

async fn connected(client: &Client) {
    client
        .wait_for("connected", SOON, |state| state.connected)
        .await;
}

/// The reason for the client's first disconnect, and whether the client reconnects.
async fn told(client: &Client) -> (String, bool) {
    let gone = |state: &roomcast_cluster_tests::client::State| !state.disconnects.is_empty();
    let state = client.wait_for("told", SOON, gone).await;
    (state.disconnects[0].clone(), state.gave_up.is_none())
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn client_and_server_both_get_the_disconnect_reason() {
    let node = one_node(Options::default()).await;
    let driver = ExternalDriver::start().unwrap();
    let (_, kicked) = open(&driver, &node, "/custom", &json!({})).await;
    kicked.emit("kick", Vec::new()).await;
    let by_server = ("io server disconnect".to_owned(), false);
    assert_eq!(told(&kicked).await, by_server);
    let (_, leaves) = open(&driver, &node, "/custom", &json!({})).await;
    leaves.close().await;
    assert_eq!(told(&leaves).await.0, "io client disconnect");
    let seen = [
        "/custom kick",
        "/custom gone: server namespace disconnect",
        "/custom gone: client namespace disconnect",
    ];
    assert_eq!(node.seen(3).await, seen);

    let (main, first) = open(&driver, &node, "/", &json!({})).await;
    let beside = driver.open_beside(&main, "/custom", Arc::new(|_| {})).await;
    let second = Client::External(beside);
    connected(&second).await;
    second.emit("kick all", Vec::new()).await;
    assert_eq!(told(&first).await, by_server);
    assert_eq!(told(&second).await, by_server);
    let mut seen = node.seen(6).await.split_off(3);
    seen.sort();
    let expected = [
        "/ gone: server namespace disconnect",
        "/custom gone: server namespace disconnect",
        "/custom kick all",
    ];
    assert_eq!(seen, expected);

    let (_, closes) = open(&driver, &node, "/", &json!({})).await;
    closes.cut().await;
    assert_eq!(told(&closes).await, ("forced close".to_owned(), true));
    assert_eq!(node.seen(7).await[6], "/ gone: transport close");
    connected(&closes).await;
    node.drain().await;
    let told = closes
        .wait_for("drained", SOON, |state| state.disconnects.len() == 2)
        .await;
    assert_eq!(told.disconnects[1], "ping timeout");
    assert_eq!(node.seen(8).await[7], "/ gone: server shutting down");
    node.die().await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_official_client_acknowledges_with_text_and_binary_arguments() {
    let node = one_node(Options::default()).await;
    let driver = ExternalDriver::start().unwrap();
    let (_, _client) = open(&driver, &node, "/", &json!({ "name": "ann" })).await;
    let socket = node.socket("ann").await;
    let holder = r#"{"_placeholder":true,"num":0}"#;
    let bytes = Bytes::from_static(b"\x00\xff");
    for (args, attachments) in [
        (String::new(), vec![]),
        (r#","text",{"n":[1,null]}"#.to_owned(), vec![]),
        (format!(r#",{holder},7"#), vec![bytes]),
    ] {
        let event = format!(r#"["q"{args}]"#);
        let answer = socket
            .timeout(SOON)
            .emit_with_ack_raw(event, attachments.clone())
            .await;
        let answer = answer.unwrap();
        let expected = format!("[{}]", args.trim_start_matches(','));
        assert_eq!(answer.data, expected.as_bytes());
        assert_eq!(answer.attachments, attachments);
    }
    node.die().await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_official_client_gets_a_connect_error_over_the_namespace_limit() {
    let settings = Settings {
        namespaces_max: 1,
        ..Settings::DEFAULT
    };
    let options = Options {
        settings,
        engine: EngineConfig::standard(),
    };
    let node = one_node(options).await;
    let driver = ExternalDriver::start().unwrap();
    let (main, _client) = open(&driver, &node, "/", &json!({})).await;
    let beside = driver.open_beside(&main, "/room-1", Arc::new(|_| {})).await;
    let refused = Client::External(beside);
    let state = refused
        .wait_for("refused", SOON, |state| state.gave_up.is_some())
        .await;
    let message = "too many namespaces: namespaces_max is 1";
    assert_eq!(state.connect_errors, [message]);
    node.die().await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn opt_in_recovery_works_with_the_official_client() {
    let node = one_node(Options::default()).await;
    let driver = ExternalDriver::start().unwrap();
    for (auth, query, recovers) in [
        (json!({ "recovery": true }), json!({}), true),
        (json!({}), json!({ "recovery": "1" }), true),
        (json!({}), json!({}), false),
        (
            json!({ "recovery": false }),
            json!({ "recovery": "1" }),
            false,
        ),
    ] {
        let case = format!("{auth} {query}");
        let mut options = Map::new();
        options.insert("query".to_owned(), query);
        let spec = ExternalSpec {
            namespace: "/optin".to_owned(),
            auth: auth.as_object().unwrap().clone(),
            options,
            ..ExternalSpec::new(node.port.local_addr())
        };
        let client = Client::External(driver.open(spec, Arc::new(|_| {})).await);
        connected(&client).await;
        let id = client.state().id;
        client.cut().await;
        let back = client
            .wait_for("back", SOON, |state| state.connects == 2)
            .await;
        assert_eq!(
            (back.recovered == 1, back.id == id),
            (recovers, recovers),
            "{case}"
        );
        client.close().await;
    }
    node.die().await;
}
