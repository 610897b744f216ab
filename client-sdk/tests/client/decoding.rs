//! Tests that no event blocks the client silently.

use roomcast_client::{Client, ClientOptions, DisconnectReason, HistoryQuery, Meta, SocketOptions};
use roomcast_proto::socketio::tree::RESERVED_KEY;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::fake::*;

const REPLY: &str = r#"40{"sid":"s","pid":"p"}"#;

#[tokio::test]
async fn the_reserved_key_of_serde_json_is_ordinary_text() {
    for value in [json!({ RESERVED_KEY: 1 }), json!({ RESERVED_KEY: "[1]" })] {
        let server = FakeServer::start().await;
        let client = client_of(&server);
        let (socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
        let mut peer = server.accept_connect("40", REPLY).await;
        connected(&mut inbox).await;

        let member = json!({ "id": "a", "state": "connected", "data": value, "status": value });
        let meta = json!({ "rooms": [], "origin": "client", "sender": member });
        peer.send(&format!("42{}", json!(["chat", value, meta, "o1"])))
            .await;
        let mut chat = event(&mut inbox).await;
        let meta = Meta::deserialize(&chat.args.pop().unwrap()).unwrap();
        let sender = meta.sender.unwrap();
        assert_eq!([&chat.args[0], &sender.data], [&value; 2]);
        assert!(chat.decode::<(Value,)>().is_err() && sender.decode_data::<Value>().is_err());

        let pubsub = socket.pubsub();
        let events = json!([{ "offset": "o1", "event": "chat", "args": [value] }]);
        let page = peer.acknowledge(json!({ "ok": true, "offset": "o1", "events": events }));
        let (history, _) = tokio::join!(pubsub.history("r", HistoryQuery::oldest()), page);
        assert_eq!(history.unwrap().events[0].args[0], value);

        let page = json!({ "ok": true, "offset": "o1", "members": [member], "update": [member] });
        let (presence, _) = tokio::join!(pubsub.presence("r"), peer.acknowledge(page));
        let members = presence.unwrap().members();
        assert_eq!([&members[0].data, &members[0].status], [&value; 2]);
    }
}

#[tokio::test]
async fn a_socket_stops_after_three_failures_without_progress() {
    let deep = format!(r#"42["e",{}{}]"#, "[".repeat(200), "]".repeat(200));
    let large = format!(r#"42["e","{}"]"#, "x".repeat(2000));
    for undecodable in [deep, large] {
        let server = FakeServer::start().await;
        let options = ClientOptions {
            message_bytes_max: 1000,
            ..hasty()
        };
        let client = Client::builder([server.url()])
            .options(options)
            .build()
            .unwrap();
        let (socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
        for attempt in 1..=6 {
            let mut peer = server.accept().await;
            peer.answer_connect(REPLY).await;
            connected(&mut inbox).await;
            if attempt <= 4 {
                peer.send(&format!(r#"42["e","o{attempt}"]"#)).await;
                event(&mut inbox).await;
            }
            peer.send(&undecodable).await;
            let reason = disconnected(&mut inbox).await;
            assert_eq!(
                matches!(reason, DisconnectReason::Undecodable(_)),
                attempt == 6
            );
            assert_eq!(reason.is_final(), attempt == 6);
        }
        server.expect_no_connection().await;
        socket.connect();
        server
            .accept_connect(r#"40{"offset":"o4","pid":"p"}"#, REPLY)
            .await;
    }
}
