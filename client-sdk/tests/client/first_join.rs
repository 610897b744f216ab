//! Tests rooms in the CONNECT with literal packets.

use roomcast_client::{Client, SubscriptionError};
use serde_json::json;

use crate::fake::*;
use crate::subscription::{CONNECT, JOINED, NOTICE, accept, expect, logged, read, resume};

const NAMED: &str = r#"40{"meta":true,"roomcast:join":["a","b"]}"#;
const JOIN: &str = r#"420["join",["a","b"]]"#;
const REPLY: &str = r#"40{"sid":"s","pid":"p"}"#;

fn subscribe(client: &Client) -> roomcast_client::SubscriptionBuilder {
    client.subscribe("/").rooms(["a", "b"])
}

async fn grant(peer: &mut Peer, rooms: &[&str]) {
    let session = json!({"pid": "p", "rooms": rooms, "offset": "e.1.0", "version": "0.5"});
    let packet = format!(r#"42["roomcast:session",{session},{NOTICE},"e.0.0"]"#);
    peer.send(&packet).await;
}

#[tokio::test]
async fn the_first_session_sends_no_join_and_the_next_one_replays_from_its_start() {
    steady_clock();
    let server = FakeServer::start().await;
    let client = client_of(&server);
    let (socket, events) = subscribe(&client).open().await.unwrap();
    let mut items = read(events);
    server.accept().await.expect(NAMED).await;
    let mut peer = server.accept_connect(NAMED, REPLY).await;
    grant(&mut peer, &["a", "b", "user"]).await;
    peer.send(&logged("2", "user", "e.2.0", "e.2.0")).await;
    expect(&mut items, &[Ok(2)]).await;
    socket.emit("e", "fence").unwrap();
    peer.expect(r#"42["e","fence"]"#).await;

    client.cut().await;
    let mut peer = accept(&server, &resume("p", "e.2.0"), "q").await;
    let joined = json!({"ok": true, "offset": "e.1.0", "complete": true});
    assert_eq!(peer.acknowledge(joined).await[2]["after"], "e.1.0");
    expect(&mut items, &[Err(true)]).await;
}

#[tokio::test]
async fn a_missing_or_late_session_event_leads_to_a_join() {
    for is_late in [false, true] {
        let server = FakeServer::start().await;
        let mut items = read(subscribe(&client_of(&server)).open().await.unwrap().1);
        let mut peer = server.accept_connect(NAMED, REPLY).await;
        peer.expect(JOIN).await;
        match is_late {
            true => grant(&mut peer, &["a", "b"]).await,
            false => peer.send(JOINED).await,
        }
        peer.send(r#"42["e",2,"e.2.0"]"#).await;
        expect(&mut items, &[Ok(2)]).await;
    }
}

#[tokio::test]
async fn a_connect_that_enters_some_rooms_ends_in_all_of_them_or_none() {
    for is_allowed in [true, false] {
        let server = FakeServer::start().await;
        let (_socket, mut events) = subscribe(&client_of(&server)).open().await.unwrap();
        let script = async {
            let mut peer = server.accept_connect(NAMED, REPLY).await;
            grant(&mut peer, &["a", "user"]).await;
            peer.send(&logged("2", "a", "e.2.0", "e.2.0")).await;
            peer.send(&logged("3", "user", "e.3.0", "e.3.0")).await;
            peer.expect(JOIN).await;
            peer
        };
        let (first, mut peer) = tokio::join!(soon("an event", events.recv()), script);
        assert_eq!(first.unwrap().unwrap().args, [3]);
        let forbidden = r#"430[{"ok":false,"error":{"code":"forbidden"}}]"#;
        peer.send(if is_allowed { JOINED } else { forbidden }).await;
        peer.send(&logged("4", "a", "e.4.0", "e.4.0")).await;
        let next = soon("the result", events.recv()).await.unwrap();
        if is_allowed {
            assert_eq!(next.unwrap().args, [4]);
        } else {
            assert!(matches!(next, Err(SubscriptionError::Join(_))), "{next:?}");
            peer.expect(r#"42["leave","a"]"#).await;
        }
    }
}

#[tokio::test]
async fn a_connect_names_no_rooms_that_need_a_replay_or_do_not_fit() {
    for (count, width, last, max_payload) in [
        (1, 1, 1, "100000"),
        (1001, 1, 0, "100000"),
        (100, 100, 0, "100000"),
        (10, 100, 0, "1024"),
    ] {
        let server = FakeServer::start().await;
        let rooms = (0..count).map(|number| format!("{number:0width$}"));
        let builder = client_of(&server).subscribe("/").rooms(rooms).last(last);
        let _items = read(builder.open().await.unwrap().1);
        let open = OPEN.replace("100000", max_payload);
        server.accept_with(&open).await.expect(CONNECT).await;
    }
}

#[tokio::test]
async fn a_subscription_that_is_not_polled_or_is_dropped_names_no_rooms() {
    let server = FakeServer::start().await;
    let (_socket, mut events) = subscribe(&client_of(&server)).open().await.unwrap();
    let mut peer = server.accept().await;
    peer.expect(CONNECT).await;
    assert!(futures_util::FutureExt::now_or_never(events.ready()).is_none());
    drop((events, peer));
    server.accept().await.expect(CONNECT).await;
}
