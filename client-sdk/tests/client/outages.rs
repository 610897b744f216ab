//! Tests that the queues recover from outages, and that no call depends on another caller.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::FutureExt;
use roomcast_client::{
    AckError, Args, Client, ConnectError, DisconnectReason, ErrorCode, Socket, SocketOptions,
};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::advance;

use crate::fake::*;
use crate::subscription::{CONNECT, accept, read};

const REPLY: &str = r#"40{"sid":"s","pid":"p"}"#;
const RESUME: &str = r#"40{"pid":"p"}"#;
const SECOND: Duration = Duration::from_secs(1);

fn socket_of(server: &FakeServer, options: SocketOptions) -> Socket {
    client_of(server).socket("/", options).unwrap().0
}

fn rejection(code: &str) -> Value {
    json!({"ok": false, "error": {"code": code}})
}

fn publish(socket: &Socket, number: u64) -> JoinHandle<Result<(), ErrorCode>> {
    let pubsub = socket.pubsub();
    tokio::spawn(async move {
        let outcome = pubsub.publish_with_retry("r", "e", json!(number)).await;
        outcome.map(drop).map_err(|error| error.code)
    })
}

#[tokio::test]
async fn an_expired_request_is_not_sent_and_frees_its_place_even_if_its_caller_is_gone() {
    steady_clock();
    let server = FakeServer::start().await;
    let options = SocketOptions {
        emits_buffered_max: 3,
        ..SocketOptions::default()
    };
    let socket = socket_of(&server, options);
    let mut peer = server.accept().await;
    peer.expect("40").await;
    let pubsub = socket.pubsub().with_timeout(SECOND);
    let unpolled = socket.request("old", Args::new(), SECOND).unwrap();
    assert!(pubsub.publish("r", "old", "x").now_or_never().is_none());
    drop(socket.request("kept", Args::new(), Duration::MAX).unwrap());
    advance(2 * SECOND).await;
    assert!(pubsub.publish("r", "old", "y").now_or_never().is_none());
    socket.emit("last", Args::new()).unwrap();
    advance(2 * SECOND).await;
    peer.send(REPLY).await;
    assert_eq!(peer.request().await.1, json!(["kept"]));
    peer.expect(r#"42["last"]"#).await;
    assert_eq!(unpolled.wait().await, Err(AckError::NotSent(SECOND)));
}

#[tokio::test]
async fn a_backlog_of_publishes_is_sent_once_however_slowly_the_server_reads_it() {
    steady_clock();
    for outage_s in [20, 70] {
        let server = FakeServer::start().await;
        let socket = socket_of(&server, SocketOptions::default());
        let mut peer = server.accept_with(&OPEN.replace("25000", "900000")).await;
        peer.expect("40").await;
        let mut calls = Vec::new();
        for number in 0..outage_s / 10 {
            calls.push(publish(&socket, number));
            yield_now().await;
            advance(10 * SECOND).await;
        }
        // After 70 seconds, two calls have expired, and the third expires in flight.
        let expired = calls.len().saturating_sub(5);
        for call in calls.drain(..expired) {
            assert_eq!(call.await.unwrap(), Err(ErrorCode::Unavailable));
        }
        peer.send(REPLY).await;
        let mut requests = Vec::new();
        for _ in &calls {
            requests.push(peer.request().await);
        }
        advance(15 * SECOND).await;
        peer.expect_silence().await;
        for (id, _) in requests {
            peer.send(&format!(r#"43{id}[{{"ok":true}}]"#)).await;
        }
        for (index, call) in calls.into_iter().enumerate() {
            let is_late = expired > 0 && index == 0;
            let error = is_late.then_some(ErrorCode::UnknownOutcome);
            assert_eq!(call.await.unwrap().err(), error);
        }
        let call = publish(&socket, 99);
        assert_eq!(peer.acknowledge(json!({"ok": true})).await[3], 99);
        call.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_member_list_recovers_although_each_response_takes_longer_than_an_operation_may() {
    steady_clock();
    let server = FakeServer::start().await;
    let socket = socket_of(&server, SocketOptions::default());
    let mut peer = server.accept_connect("40", REPLY).await;
    let list = |members: Value| json!({"ok": true, "offset": "e.1.0", "members": members});
    let pubsub = socket.pubsub();
    let (presence, _) = tokio::join!(pubsub.presence("r"), peer.acknowledge(list(json!([]))));
    let mut presence = presence.unwrap();
    drop(peer);
    let mut peer = server.accept_connect(RESUME, REPLY).await;
    let (id, _) = peer.request().await;
    advance(15 * SECOND).await;
    peer.expect_silence().await;
    let response = list(json!([{"id": "a", "state": "connected"}]));
    peer.send(&format!("43{id}[{response}]")).await;
    soon("the list", presence.changed()).await.unwrap();
}

#[tokio::test]
async fn a_publish_fails_at_once_if_the_retry_time_exceeds_its_timeout() {
    let server = FakeServer::start().await;
    let socket = socket_of(&server, SocketOptions::default());
    let mut peer = server.accept_connect("40", REPLY).await;
    let call = publish(&socket, 1);
    let error = json!({"code": "rate_limited", "retry_after_ms": u64::MAX});
    peer.acknowledge(json!({"ok": false, "error": error})).await;
    let outcome = soon("the failure", call).await.unwrap();
    assert_eq!(outcome, Err(ErrorCode::RateLimited));
}

#[tokio::test]
async fn a_queued_publish_fails_at_once_if_the_reconnect_is_rejected() {
    let server = FakeServer::start().await;
    let socket = socket_of(&server, SocketOptions::default());
    let peer = server.accept_connect("40", REPLY).await;
    socket.connected().await.unwrap();
    block_writes(&socket).await;
    let call = publish(&socket, 1);
    yield_now().await;
    drop(peer);
    let _peer = server.accept_connect(RESUME, r#"44{"message":"no"}"#).await;
    let outcome = soon("the failure", call).await.unwrap();
    assert_eq!(outcome, Err(ErrorCode::Unavailable));
}

/// Emits more attachments than the socket buffers hold while the server does not read.
async fn block_writes(socket: &Socket) {
    let photos = (0..300).fold(Args::new(), |args, _| args.binary(vec![0_u8; 90_000]));
    socket.emit("photos", photos).unwrap();
    // The connection's task takes the packet from the queue.
    for _ in 0..10 {
        yield_now().await;
    }
}

#[tokio::test]
async fn a_dead_connection_is_noticed_while_attachments_wait_to_be_written() {
    steady_clock();
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (socket, mut inbox) = client.socket("/", SocketOptions::default()).unwrap();
    let _peer = server.accept_connect("40", REPLY).await;
    connected(&mut inbox).await;
    block_writes(&socket).await;
    socket.emit("wakes the connection", Args::new()).unwrap();
    expect_no_notice(&mut inbox).await;
    advance(50 * SECOND).await;
    let reason = disconnected(&mut inbox).await;
    assert_eq!(reason, DisconnectReason::PingTimeout);
}

#[tokio::test]
async fn a_long_retry_after_of_one_endpoint_does_not_delay_the_others() {
    let (busy, other) = (FakeServer::start().await, FakeServer::start().await);
    let builder = Client::builder([busy.url(), other.url()]).options(hasty());
    let client = builder.build().unwrap();
    let _socket = client.socket("/", SocketOptions::default()).unwrap();
    let mut stream = busy.accept_tcp().await;
    assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
    let head = "HTTP/1.1 503 X\r\nretry-after: 3600\r\ncontent-length: 0\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    drop(other.accept_tcp().await);
    other.accept_connect("40", REPLY).await;
    busy.expect_no_connection().await;
}

#[tokio::test]
async fn a_status_waits_for_no_other_call_and_a_new_session_gets_the_latest_valid_one() {
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (socket, events) = client.subscribe("/").status("first").open().await.unwrap();
    let (pubsub, _items) = (socket.pubsub(), read(events));
    let mut peer = accept(&server, CONNECT, "p").await;
    assert_eq!(peer.request().await.1, json!(["status", "first"]));
    let mut unpolled = pubsub.set_status("second").boxed();
    assert!((&mut unpolled).now_or_never().is_none());
    assert!(pubsub.set_status("dropped").now_or_never().is_none());
    assert!(pubsub.set_status("invalid").now_or_never().is_none());
    for status in ["second", "dropped", "invalid"] {
        assert_eq!(peer.request().await.1[1], status);
    }
    client.cut().await;
    let mut peer = accept(&server, r#"40{"meta":true,"pid":"p"}"#, "q").await;
    assert_eq!(peer.acknowledge(rejection("invalid")).await[1], "invalid");
    assert_eq!(peer.acknowledge(json!({"ok": true})).await[1], "dropped");
    peer.expect_silence().await;
}

#[tokio::test]
async fn a_join_outlasts_any_number_of_room_tokens_that_expire_during_an_outage() {
    steady_clock();
    let server = FakeServer::start().await;
    let token = |_| async { Ok::<_, Infallible>(Some("t".to_owned())) };
    let builder = client_of(&server).subscribe("/").token_rooms(["r"], token);
    let (_socket, mut events) = builder.open().await.unwrap();
    let ready = tokio::spawn(async move { events.ready().await });
    let mut peer = accept(&server, CONNECT, "p").await;
    for _ in 0..3 {
        peer.acknowledge(rejection("unavailable")).await;
        peer.acknowledge(rejection("token_expired")).await;
    }
    peer.acknowledge(json!({"ok": true, "offset": "e.1.0"}))
        .await;
    soon("the join", ready).await.unwrap().unwrap();
}

#[test]
fn calls_fail_at_once_after_the_runtime_of_their_client_has_shut_down() {
    let runtime = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_all().build().unwrap()
    };
    let (socket, _server) = runtime().block_on(async {
        let server = FakeServer::start().await;
        (socket_of(&server, SocketOptions::default()), server)
    });
    runtime().block_on(async {
        let stopped = ConnectError::Disconnected(DisconnectReason::ClientDisconnect);
        assert_eq!(soon("the state", socket.connected()).await, Err(stopped));
        let outcome = soon("the failure", publish(&socket, 1)).await.unwrap();
        assert_eq!(outcome, Err(ErrorCode::Unavailable));
    });
}
