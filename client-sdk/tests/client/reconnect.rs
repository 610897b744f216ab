//! Tests each kind of connection loss and its effect on emits in flight.

use std::time::Duration;

use roomcast_client::{AckError, Args, Client, DisconnectReason, EmitError, SocketOptions};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use crate::fake::*;

const REPLY: &str = r#"40{"sid":"s","pid":"p"}"#;
const RESUME: &str = r#"40{"pid":"p"}"#;
const SECOND: Duration = Duration::from_secs(1);
/// Ping interval and timeout that add up to 200 ms.
const IMPATIENT: &str =
    r#"0{"sid":"e","upgrades":[],"pingInterval":120,"pingTimeout":80,"maxPayload":100000}"#;

#[tokio::test]
async fn the_client_reconnects_to_the_next_reachable_endpoint() {
    let (first, second) = (FakeServer::start().await, FakeServer::start().await);
    let dead = FakeServer::start().await;
    let dead_url = dead.url();
    drop(dead);
    let client = Client::builder([first.url(), dead_url, second.url()])
        .options(hasty())
        .build()
        .unwrap();
    let (_socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let peer = first.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
    peer.close(4001, "draining").await;
    let reason = disconnected(&mut inbox).await;
    assert_eq!(reason.to_string(), "transport close (4001 draining)");
    assert!(!reason.is_final());
    let peer = second.accept_connect(RESUME, REPLY).await;
    let now = connected(&mut inbox).await;
    assert!(now.recovered && now.endpoint.starts_with(&second.url()));
    assert!(client.last_error().unwrap().contains("refused"));
    drop(peer);
    let reason = disconnected(&mut inbox).await;
    assert_eq!(reason.to_string(), "transport close");
    first.accept_connect(RESUME, REPLY).await;
    connected(&mut inbox).await;
}

#[tokio::test]
async fn the_client_responds_to_pings_and_disconnects_on_ping_timeout() {
    steady_clock();
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (_socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let mut peer = server.accept_with(IMPATIENT).await;
    peer.expect("40").await;
    peer.send(REPLY).await;
    connected(&mut inbox).await;
    // Ping for twice the timeout, which restarts with each ping that the client reads.
    let mut silent_since = Instant::now();
    for _ in 0..20 {
        tokio::time::sleep(Duration::from_millis(20)).await;
        silent_since = Instant::now();
        peer.send("2").await;
        peer.expect("3").await;
    }
    assert_eq!(
        disconnected(&mut inbox).await,
        DisconnectReason::PingTimeout
    );
    let silence = silent_since.elapsed();
    assert!(silence > Duration::from_millis(150), "{silence:?}");
    assert!(silence < Duration::from_secs(2), "{silence:?}");
    peer.expect_drop().await;
    server.accept_connect(RESUME, REPLY).await;
}

#[tokio::test]
async fn a_disconnect_fails_sent_requests_and_keeps_unsent_ones_queued() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let mut peer = server.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
    let sent = socket.request("sent", Args::new(), SECOND * 5).unwrap();
    peer.expect(r#"420["sent"]"#).await;
    client.cut().await;
    peer.expect_drop().await;
    let outcome = soon("the outcome", sent.wait()).await;
    assert_eq!(outcome, Err(AckError::UnknownOutcome));
    assert!(!AckError::UnknownOutcome.is_surely_not_sent());
    let kept = socket.request("kept", Args::new(), SECOND * 5).unwrap();
    socket.emit("kept", "too").unwrap();

    // The emit is still unsent after a connection that did not reach CONNECT.
    let mut peer = server.accept().await;
    peer.expect(RESUME).await;
    drop(peer);
    let mut peer = server.accept_connect(RESUME, REPLY).await;
    peer.expect(r#"421["kept"]"#).await;
    peer.expect(r#"42["kept","too"]"#).await;
    peer.send(r#"431["ok"]"#).await;
    assert_eq!(kept.wait().await.unwrap().values(), [json!("ok")]);
}

#[tokio::test]
async fn an_ack_is_never_sent_on_a_later_connection() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (_socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let mut peer = server.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
    peer.send(r#"425["question"]"#).await;
    let ack = event(&mut inbox).await.ack.unwrap();
    client.cut().await;
    assert_eq!(ack.send("too late"), Err(EmitError::StaleAck));
    let mut peer = server.accept_connect(RESUME, REPLY).await;
    disconnected(&mut inbox).await;
    connected(&mut inbox).await;
    assert_eq!(ack.send("too late"), Err(EmitError::StaleAck));
    peer.expect_silence().await;
}

#[tokio::test]
async fn retry_after_is_respected_when_there_is_no_other_endpoint() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (_socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let mut stream = server.accept_tcp().await;
    let mut request = [0; 4096];
    assert!(stream.read(&mut request).await.unwrap() > 0);
    let refusal = "HTTP/1.1 503 Service Unavailable\r\nretry-after: 1\r\ncontent-length: 0\r\n\r\n";
    let refused = Instant::now();
    stream.write_all(refusal.as_bytes()).await.unwrap();
    server.accept_connect("40", REPLY).await;
    assert!(
        refused.elapsed() > Duration::from_millis(900),
        "{:?}",
        refused.elapsed()
    );
    assert!(client.last_error().unwrap().contains("503"));
    connected(&mut inbox).await;
}

#[tokio::test]
async fn retry_after_applies_to_each_endpoint_separately() {
    let (first, second) = (FakeServer::start().await, FakeServer::start().await);
    let client = Client::builder([first.url(), second.url()])
        .options(hasty())
        .build()
        .unwrap();
    let started = Instant::now();
    let (_socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    for (server, seconds) in [(&first, 1), (&second, 3600)] {
        let mut stream = server.accept_tcp().await;
        assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
        let head = format!("HTTP/1.1 429 X\r\nretry-after: {seconds}\r\ncontent-length: 0\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
    }
    first.accept_connect("40", REPLY).await;
    assert!(started.elapsed() >= SECOND);
    connected(&mut inbox).await;
}

#[tokio::test]
async fn a_connection_attempt_to_a_silent_server_times_out() {
    let (silent, server) = (FakeServer::start().await, FakeServer::start().await);
    let options = roomcast_client::ClientOptions {
        connect_timeout: Duration::from_millis(100),
        ..hasty()
    };
    let client = Client::builder([silent.url(), server.url()])
        .options(options)
        .build()
        .unwrap();
    let (_socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let _held = silent.accept_tcp().await;
    server.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
    assert!(client.last_error().unwrap().contains("timed out"));
}

#[tokio::test]
async fn a_protocol_violation_by_the_server_closes_the_connection() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (_socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    for garbage in [
        "9",
        "4",
        "42{}",
        "42[",
        r#"42["connect"]"#,
        "5",
        r#"451-["a"]"#,
        "40",
    ] {
        let mut peer = server.accept().await;
        peer.answer_connect(REPLY).await;
        connected(&mut inbox).await;
        peer.send(garbage).await;
        // For a packet with an attachment, the violation is the text that follows. A second CONNECT
        // is ignored, because it changes nothing.
        peer.send("4x").await;
        let reason = disconnected(&mut inbox).await;
        assert!(
            matches!(reason, DisconnectReason::ParseError(_)),
            "{garbage}: {reason}"
        );
        peer.expect_drop().await;
    }
}

#[tokio::test]
async fn a_socket_that_left_while_disconnected_needs_no_further_connection() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    drop(server.accept_connect("40", REPLY).await);
    connected(&mut inbox).await;
    disconnected(&mut inbox).await;
    socket.disconnect();
    // One attempt that was already in flight may still arrive.
    let url = server.url();
    drop(server);
    tokio::time::sleep(Duration::from_millis(100)).await;
    let address = url.trim_start_matches("ws://");
    let server = FakeServer::start_at(address).await;
    server.expect_no_connection().await;
    socket.connect();
    server.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
}

#[tokio::test]
async fn a_server_that_pings_and_does_not_read_gets_every_pong_when_it_does() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let large = SocketOptions {
        emit_bytes_buffered_max: 64 << 20,
        ..SocketOptions::default()
    };
    let (socket, mut inbox) = client.socket("/", large).unwrap();
    let mut peer = server.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
    // More than the socket buffers hold while the server does not read.
    let line = "x".repeat(90_000);
    for _ in 0..300 {
        socket.emit("line", line.as_str()).unwrap();
    }
    for _ in 0..200 {
        peer.send("2").await;
    }
    peer.send(r#"42["e","e.1.0"]"#).await;
    assert_eq!(peer.count_texts("3", 500).await, 200);
    assert_eq!(event(&mut inbox).await.offset.as_deref(), Some("e.1.0"));
}

#[tokio::test]
async fn the_response_to_an_abandoned_connect_is_not_taken_for_the_next_one() {
    let server = FakeServer::start().await;
    let (socket, mut inbox) = client_of(&server)
        .socket("/", SocketOptions::default())
        .unwrap();
    let mut old = server.accept().await;
    old.expect("40").await;
    socket.disconnect();
    socket.connect();
    old.expect("41").await;
    old.expect_drop().await;
    let _new = server.accept_connect("40", r#"40{"sid":"new"}"#).await;
    assert_eq!(connected(&mut inbox).await.id, "new");
}
