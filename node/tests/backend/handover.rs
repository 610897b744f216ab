//! A socket belongs to the backend that admitted it, until that backend releases it.

use roomcast_proto::api::admission::Decision;
use roomcast_proto::api::{Admission, Unread, done, from_backend};

use crate::node::Node;

#[tokio::test]
async fn the_backend_that_admits_a_client_gets_its_socket_id_and_serves_it() {
    let node = Node::start().await;
    let mut programs = [node.program(&["/a"]).await, node.program(&["/a"]).await];
    let mut served = [0, 0];
    for _ in 0..12 {
        let mut client = node.client().await;
        client.send(r#"40/a,{"token":"t"}"#).await;
        let [first, second] = &mut programs;
        let (which, (call, admit)) = tokio::select! {
            asked = first.admit() => (0, asked),
            asked = second.admit() => (1, asked),
        };
        let program = &mut programs[which];
        program.accept(call, "ann").await;
        assert_eq!(client.connected("/a").await, admit.socket);
        let (call, connected) = program.connected().await;
        assert_eq!(connected.admitted, admit.socket);
        assert_eq!(connected.socket.unwrap().id, admit.socket);
        assert_eq!(connected.auth, r#"{"token":"t"}"#);
        program.done(call, None).await;
        served[which] += 1;
    }
    assert!(served.iter().all(|count| *count > 0), "{served:?}");
    node.end().await;
}

#[tokio::test]
async fn unread_calls_are_reassigned_to_another_backend() {
    let node = Node::start().await;
    let mut first = node.program(&["/a"]).await;
    let mut client = node.client().await;
    client.send(r#"40/a,{"token":"t"}"#).await;
    let id = first.welcome("ann").await;
    client.connected("/a").await;
    client.send(r#"42/a,1["one"]"#).await;
    let (event, _) = first.event().await;
    let mut applicant = node.client().await;
    applicant.send("40/a,").await;
    let (admit, _) = first.admit().await;
    let mut second = node.program(&["/a"]).await;
    first.goodbye().await;
    let unread = done::Outcome::Unread(Unread {});
    first.done(event, Some(unread)).await;
    let (call, connected) = second.connected().await;
    assert!(connected.known, "its state is with the first one");
    assert_eq!(connected.auth, r#"{"token":"t"}"#, "told again");
    assert_eq!(connected.socket.unwrap().id, id);
    second.done(call, None).await;
    let (call, asked) = second.event().await;
    assert_eq!(asked.event.unwrap().name, "one");
    second.answer(call, "[1]").await;
    assert_eq!(client.next_but_pings().await, "43/a,1[1]");
    let decision = Some(Decision::Unread(Unread {}));
    let admission = Admission {
        call: admit,
        decision,
    };
    first.say(from_backend::Message::Admission(admission)).await;
    second.welcome("bob").await;
    applicant.connected("/a").await;
    assert!(first.next().await.is_none(), "its stream ends");
    node.end().await;
}

#[tokio::test]
async fn a_backend_can_make_a_client_reconnect() {
    let node = Node::start().await;
    let mut first = node.program(&["/a"]).await;
    let (mut client, _) = node.joined(&mut first).await;
    client.send(r#"42/a,1["one"]"#).await;
    let (call, _) = first.event().await;
    first.answer(call, "[1]").await;
    assert_eq!(client.next_but_pings().await, "43/a,1[1]");
    drop(first);
    let mut second = node.program(&["/a"]).await;
    let (call, connected) = second.connected().await;
    assert!(connected.known);
    let reconnect = done::Outcome::Reconnect(done::Reconnect {});
    second.done(call, Some(reconnect)).await;
    // No DISCONNECT packet is sent, so Socket.IO clients reconnect automatically.
    while let Some(frame) = client.next_or_end().await {
        assert!(!frame.starts_with("41"), "{frame}");
    }
    node.end().await;
}
