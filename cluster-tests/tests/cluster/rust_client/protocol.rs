//! Runs the same exchanges against Roomcast and npm `socket.io`.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_client::{
    Args, Client, ConnectError, DisconnectReason, ErrorCode, Handlers, SocketOptions,
    SubscriptionError, Transport, Transports,
};
use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_testkit::wait::until_within;
use serde_json::json;

use super::cutter::Cutter;
use super::support::*;

async fn settled(client: &Client, transports: Transports) {
    let expected = match transports {
        Transports::Polling => Transport::Polling,
        _ => Transport::WebSocket,
    };
    let is_settled = || client.transport() == Some(expected);
    until_within(LIMIT, "the final transport", is_settled).await;
}

async fn exchange(addr: SocketAddr, transports: Transports) {
    let client = client(addr, transports);
    let (socket, mut events) = ready(client.subscribe("/").rooms(["r"])).await;
    let (other, mut other_events) = ready(client.subscribe("/other").rooms(["r"])).await;
    say(&other, "r", "ü\u{1e}😀").await;
    assert_eq!(message(&mut other_events).await.args, ["ü\u{1e}😀"]);

    // An argument that imitates metadata stays an argument.
    let forged = json!({"offset": "a.1.0", "rooms": ["r"], "origin": "server"});
    let pubsub = socket.pubsub();
    pubsub
        .publish_with_retry("r", "e", forged.clone())
        .await
        .unwrap();
    assert_eq!(message(&mut events).await.args, [forged]);

    // Together, these exceed the size of one request.
    settled(&client, transports).await;
    let binary =
        |bytes| pubsub.publish_with_retry("empty", "e", Args::new().binary(vec![7; bytes]));
    for published in join_all([300_000; 4].map(binary)).await {
        published.unwrap();
    }
    let expected = (transports == Transports::Polling).then_some(ErrorCode::TooLarge);
    assert_eq!(
        binary(900_000).await.err().map(|error| error.code),
        expected
    );
    assert!(
        !socket.connected().await.unwrap().recovered,
        "the connection broke"
    );

    socket.disconnect();
    socket.connect();
    gap(&mut events).await;
    say(&socket, "r", "joined again").await;
    assert_eq!(message(&mut events).await.args, ["joined again"]);
    client.close().await;
    assert!(soon(events.recv()).await.is_none());
}

async fn exchange_on_every_transport(upstreams: Vec<SocketAddr>) {
    let proxy = Cutter::start(upstreams, 0).await;
    for transports in TRANSPORTS {
        println!("{transports:?}");
        exchange(proxy.addr, transports).await;
    }
    proxy.faults.lock().blocks_websocket = true;
    let client = client(proxy.addr, Transports::Upgrade);
    let (socket, mut events) = ready(client.subscribe("/").rooms(["r"])).await;
    let is_blocked = || proxy.faults.lock().count == 1;
    until_within(LIMIT, "a blocked upgrade", is_blocked).await;
    say(&socket, "r", "still polling").await;
    assert_eq!(message(&mut events).await.args, ["still polling"]);
    assert_eq!(client.transport(), Some(Transport::Polling));
}

#[tokio::test]
async fn every_transport_works_with_roomcast_without_sticky_sessions() {
    let cluster = nodes(ClusterSpec::new(3)).await;
    exchange_on_every_transport(cluster.clients()).await;
}

#[tokio::test]
async fn the_node_learns_of_a_close_on_every_transport() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    for (count, transports) in (1..).zip(TRANSPORTS) {
        let client = client(cluster.clients()[0], transports);
        let _subscription = ready(client.subscribe("/")).await;
        settled(&client, transports).await;
        client.close().await;
        let closes = (
            "roomcast_session_closes_total",
            &[r#"reason="client_closed""#][..],
        );
        let closed = cluster
            .wait_metric(closes, |sums| sums == [f64::from(count)])
            .await;
        closed.unwrap_or_else(|error| panic!("{transports:?}: {error}"));
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn every_transport_works_with_npm_socket_io() {
    let (_server, addr) = socket_io().await;
    exchange_on_every_transport(vec![addr]).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn npm_socket_io_can_ask_ping_reject_and_disconnect_the_client() {
    let (_server, addr) = socket_io().await;
    let patience = Duration::from_secs(60);
    for transports in TRANSPORTS {
        let client = client(addr, transports);
        let (socket, events) = ready(client.subscribe("/")).await;
        let handlers = Handlers::new(|gap| async { Err(gap.into()) }).on(
            "question",
            |(number,): (u32,), message| async move {
                Ok(message
                    .event
                    .ack
                    .unwrap()
                    .send(Args::new().binary(number.to_string()))?)
            },
        );
        let running = tokio::spawn(handlers.run(events));
        let response = socket.emit_with_ack("ask", json!(42), patience).await;
        assert_eq!(response.unwrap(), Args::new().binary("42"));
        socket
            .emit_with_ack("heartbeat", Args::new(), patience)
            .await
            .unwrap();

        let (closed, _inbox) = client.socket("/closed", SocketOptions::default()).unwrap();
        let rejection = ConnectError::Rejected(json!({"message": "members only"}));
        assert_eq!(soon(closed.connected()).await, Err(rejection));

        settled(&client, transports).await;
        socket.emit("kick", Args::new()).unwrap();
        let kicked = ConnectError::Disconnected(DisconnectReason::ServerDisconnect);
        let ended = soon(running).await.unwrap();
        assert!(
            matches!(&ended, Err(SubscriptionError::Connect(error)) if *error == kicked),
            "{ended:?}"
        );
    }
}
