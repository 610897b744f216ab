//! Tests the hand-off of a client from one Engine.IO session to another, on a single node.

use bytes::Bytes;
use roomcast_engine::moving::Departed;
use roomcast_engine::{Message, SessionHandle};

use super::super::testing::handshake;
use super::*;
use crate::pubsub::Pubsub;
use crate::socketio::testing::{session, texts};
use crate::socketio::{Resolver, SharedCallbacks, callbacks};

/// The capacity of an outbox that is never drained.
const FRAMES: usize = 1000;

type Client = Box<dyn roomcast_engine::Handler>;

async fn say(client: &mut Client, text: &'static str) {
    let text = Message::Text(Bytes::from_static(text.as_bytes()));
    client.on_message(text).await.unwrap();
}

/// Returns the next text messages of a session, at least one.
async fn hear(node: &Node, session: &SessionHandle) -> Vec<String> {
    node.until("a frame", |_| session.outbox_depth().0 > 0)
        .await;
    let depth = session.outbox_depth();
    let texts = texts(session);
    session.outbox().written(roomcast_engine::outbox::Written {
        frames: depth.0,
        bytes: depth.1,
    });
    texts
}

/// Returns a client that is connected to `/`, and its session.
async fn joined(node: &Node) -> (Client, SessionHandle) {
    let session = session(FRAMES);
    let mut client = node.acceptor().open(handshake(), session.clone());
    say(&mut client, "0").await;
    assert!(hear(node, &session).await[0].starts_with("40{"));
    (client, session)
}

async fn depart(client: &mut Client) -> Departed {
    timeout(Duration::from_secs(20), client.depart())
        .await
        .expect("nothing is under way")
        .expect("it can move")
}

/// A moved client keeps its ID, its partly received packet and its open acknowledgement requests.
/// The new node delivers requests that were issued during the move.
#[tokio::test]
async fn a_moved_client_continues_on_its_new_connection() {
    let script = Script::new();
    let node = script.node().await;
    let (mut client, old) = joined(&node).await;
    let id = script.socket.lock().clone().unwrap().id().to_owned();
    // The client has sent half a packet, and still owes an acknowledgement.
    say(&mut client, r#"51-7["bin",{"_placeholder":true,"num":0}]"#).await;
    let socket = script.socket.lock().clone().unwrap();
    let asking = tokio::spawn(async move {
        let question = Bytes::from_static(br#"["q"]"#);
        let asked = socket
            .own()
            .timeout(Duration::from_secs(20))
            .emit_with_ack_raw(question, Vec::new());
        asked.await.unwrap()
    });
    let question = hear(&node, &old).await.remove(0);
    let number = question
        .strip_prefix("42")
        .unwrap()
        .strip_suffix(r#"["q"]"#)
        .unwrap();

    let Departed { state, left } = depart(&mut client).await;
    drop(client);
    let new = session(FRAMES);
    let adopted = node.acceptor().adopt(state, new.clone()).unwrap();
    assert!(adopted.in_place.await);
    left.taken();
    let mut client = adopted.handler;
    client
        .on_message(Message::Binary(Bytes::from_static(b"\x01")))
        .await
        .unwrap();
    assert_eq!(
        hear(&node, &new).await,
        [r#"461-7["done"]"#],
        "no CONNECT: the client has it"
    );
    let answer = format!(r#"3{number}["yes"]"#);
    client
        .on_message(Message::Text(answer.into()))
        .await
        .unwrap();
    let answers = asking.await.unwrap();
    assert_eq!((answers.missing.len(), answers.answers.len()), (0, 1));
    let socket = script.socket.lock().clone().unwrap();
    assert_eq!((socket.id(), socket.recovered()), (id.as_str(), true));
    let event = Bytes::from_static(br#"["e"]"#);
    socket.own().emit_raw(event, Vec::new()).await.unwrap();
    assert!(hear(&node, &new).await[0].starts_with(r#"42["e","#));
    assert_eq!(node.connected(), 1);
    assert_eq!(texts(&old), [""; 0]);
    let mut seen = script.seen();
    seen.sort();
    assert_eq!(
        seen,
        [
            r#"bin [{"_placeholder":true,"num":0}]"#,
            "connected",
            "connected",
            "connecting",
            "connecting",
            "gone: transport moved"
        ]
    );
    node.end().await;
}

#[tokio::test]
async fn an_ack_request_sent_during_a_move_reaches_the_new_connection() {
    let script = Script::new();
    let node = script.node().await;
    let (mut client, _old) = joined(&node).await;
    let socket = script.socket.lock().clone().unwrap();
    let Departed { state, left } = depart(&mut client).await;
    drop(client);
    let io = socket.io();
    let to_it = io.to(socket.id()).timeout(Duration::from_secs(20));
    let question = Bytes::from_static(br#"["q"]"#);
    let mut asking = Box::pin(to_it.emit_with_ack_raw(question, Vec::new()));
    assert!(futures_util::poll!(&mut asking).is_pending(), "issued");
    io.to("nobody").emit("later", ()).await.unwrap();

    let new = session(FRAMES);
    let mut adopted = node.acceptor().adopt(state, new.clone()).unwrap();
    assert!(adopted.in_place.await);
    left.taken();
    let question = hear(&node, &new).await.remove(0);
    let id = question.strip_prefix("42").unwrap();
    let id = id.strip_suffix(r#"["q"]"#).unwrap();
    let answer = Message::Text(format!("3{id}[1]").into());
    adopted.handler.on_message(answer).await.unwrap();
    let answers = asking.await.unwrap();
    assert_eq!((answers.missing.len(), answers.answers.len()), (0, 1));
    node.end().await;
}

#[tokio::test]
async fn a_late_event_for_a_namespace_left_before_the_move_is_tolerated() {
    let node = Script::new().node().await;
    let (mut client, _old) = joined(&node).await;
    say(&mut client, "1").await;
    say(&mut client, r#"2["late"]"#).await;
    let Departed { state, left } = depart(&mut client).await;
    drop(client);
    let mut adopted = node.acceptor().adopt(state, session(FRAMES)).unwrap();
    assert!(adopted.in_place.await);
    left.taken();
    say(&mut adopted.handler, r#"2["late"]"#).await;
    node.end().await;
}

#[tokio::test]
async fn a_move_waits_for_running_handlers() {
    let script = Script::new();
    let node = script.node().await;
    let (mut client, old) = joined(&node).await;
    say(&mut client, r#"27["slow"]"#).await;
    let early = timeout(Duration::from_millis(100), client.depart()).await;
    assert!(early.is_err(), "a handler is at work");
    script.gate.add_permits(1);
    assert_eq!(
        hear(&node, &old).await,
        [r#"437["done"]"#],
        "and not disturbed"
    );
    depart(&mut client).await;
    node.end().await;
}

#[tokio::test]
async fn a_moving_session_that_no_node_adopts_is_disconnected() {
    let script = Script::new();
    let node = script.node().await;
    let (mut client, _old) = joined(&node).await;
    let departed = depart(&mut client).await;
    assert_eq!(node.connected(), 1);
    drop(departed);
    node.until("an end", |node| node.connected() == 0).await;
    node.end().await;
}

#[tokio::test]
async fn an_unreadable_client_is_not_adopted() {
    let script = Script::new();
    let node = script.node().await;
    for state in [&b""[..], b"\xff"] {
        let state = Bytes::from_static(state);
        assert!(node.acceptor().adopt(state, session(FRAMES)).is_none());
    }
    node.end().await;
}

#[tokio::test]
async fn a_move_asks_the_client_to_renew_each_open_presence_subscription() {
    let node = Node::start(Namespaces::closed().open("/", Pubsub::default())).await;
    let (mut client, old) = joined(&node).await;
    for request in [
        r#"21["join","open"]"#,
        r#"22["presence","open"]"#,
        r#"23["presence","open"]"#,
        r#"24["presence","ended"]"#,
        r#"25["presence","ended",{"end":true}]"#,
    ] {
        say(&mut client, request).await;
        hear(&node, &old).await;
    }
    let departed = depart(&mut client).await;
    let notices = texts(&old);
    assert_eq!(notices.len(), 1, "{notices:?}");
    let event: serde_json::Value = serde_json::from_str(&notices[0][2..]).unwrap();
    let fields = json!([
        event[0],
        event[1]["room"],
        event[1]["more"],
        event[1]["count"]
    ]);
    assert_eq!(fields, json!(["presence", "open", true, 1]));
    drop((departed, client));
    node.end().await;
}

/// Serves every namespace with one handler, under the name of its current owner.
struct Owned(Arc<parking_lot::Mutex<&'static str>>);

impl Resolver for Owned {
    fn resolve(&self, _: &str) -> Option<SharedCallbacks> {
        Some(callbacks(Arc::new(Pubsub::default())))
    }

    fn last_resort(&self, _: &str) -> Option<SharedCallbacks> {
        None
    }

    fn knows(&self, _: &str) -> bool {
        true
    }

    fn owner(&self, _: &str, _: Option<&Socket>) -> String {
        (*self.0.lock()).to_owned()
    }
}

#[tokio::test]
async fn a_client_is_not_adopted_if_its_namespace_got_another_owner_during_the_move() {
    let owner = Arc::new(parking_lot::Mutex::new("shop"));
    let node = Node::start(Namespaces::closed().with_resolver(Owned(Arc::clone(&owner)))).await;
    for (next, is_adopted) in [("shop", true), ("games", false)] {
        let (mut client, _old) = joined(&node).await;
        let Departed { state, left } = depart(&mut client).await;
        *owner.lock() = next;
        let adopted = node.acceptor().adopt(state, session(FRAMES));
        assert_eq!(adopted.is_some(), is_adopted, "{next}");
        drop((left, client));
    }
    node.end().await;
}
