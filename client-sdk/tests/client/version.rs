//! Tests the check of the node's version with literal packets.

use roomcast_client::{ConnectError, DisconnectReason, SubscriptionError};
use serde_json::{Value, json};

use crate::fake::*;
use crate::subscription::{CONNECT, NOTICE, expect, logged, read};

const REPLY: &str = r#"40{"sid":"s","pid":"p"}"#;

fn session(version: &Value) -> String {
    let body = json!({"pid": "p", "version": version});
    format!(r#"42["roomcast:session",{body},{NOTICE},"e.0.0"]"#)
}

#[tokio::test]
async fn an_older_node_gets_no_event_and_no_second_attempt() {
    for (version, found) in [(Value::Null, "0.4 or earlier"), (json!("0.3"), "0.3")] {
        let server = FakeServer::start().await;
        let (socket, mut events) = client_of(&server).subscribe("/").open().await.unwrap();
        socket.emit("e", "pending").unwrap();
        let mut peer = server.accept().await;
        peer.expect(CONNECT).await;
        peer.send_together(&[REPLY, &session(&version)]).await;
        let error = soon("the error", events.recv()).await.unwrap().unwrap_err();
        let text = error.to_string();
        assert!(text.contains(&format!("runs Roomcast {found}, but this client needs 0.5")));
        let SubscriptionError::Connect(error) = error else {
            panic!("{error:?} instead of a mismatch");
        };
        assert!(matches!(
            &error,
            ConnectError::Disconnected(reason @ DisconnectReason::VersionMismatch(_))
                if reason.is_final()
        ));
        assert_eq!(socket.connected().await.unwrap_err(), error);
        peer.expect_drop().await;

        socket.connect();
        let mut peer = server.accept_connect(CONNECT, REPLY).await;
        peer.send(&session(&json!("0.5"))).await;
        peer.expect(r#"42["e","pending"]"#).await;
    }
}

#[tokio::test]
async fn a_newer_node_is_accepted_and_only_its_first_event_states_the_version() {
    for version in ["0.5", "0.10", "1.0"] {
        let server = FakeServer::start().await;
        let mut items = read(client_of(&server).subscribe("/").open().await.unwrap().1);
        let mut peer = server.accept_connect(CONNECT, REPLY).await;
        peer.send(&session(&json!(version))).await;
        peer.send(&session(&Value::Null)).await;
        peer.send(&logged("2", "r", "e.2.0", "e.2.0")).await;
        expect(&mut items, &[Ok(2)]).await;
    }
}

#[tokio::test]
async fn another_socket_io_server_needs_no_version() {
    let server = FakeServer::start().await;
    let (socket, events) = client_of(&server).subscribe("/").open().await.unwrap();
    let mut items = read(events);
    socket.emit("e", "pending").unwrap();
    let mut peer = server.accept_connect(CONNECT, REPLY).await;
    peer.expect(r#"42["e","pending"]"#).await;
    peer.send(r#"42["e",2,"offset"]"#).await;
    expect(&mut items, &[Ok(2)]).await;
}
