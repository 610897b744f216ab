//! Sockets stay connected when backends disconnect, gracefully or not.

use roomcast_proto::api::to_backend;

use crate::mock::MockBackend;
use crate::node::Node;

#[tokio::test]
async fn a_backend_that_leaves_gracefully_finishes_its_call_and_another_takes_over() {
    let node = Node::start().await;
    let mut first = node.program(&["/a"]).await;
    let (mut client, id) = node.joined(&mut first).await;
    client.send(r#"42/a,1["one"]"#).await;
    let (call, _) = first.event().await;
    let mut second = node.program(&["/a"]).await;
    first.goodbye().await;
    client.send(r#"42/a,2["two"]"#).await;
    second.is_silent().await;
    first.answer(call, "[1]").await;
    assert_eq!(client.next_but_pings().await, "43/a,1[1]");
    assert!(first.next().await.is_none(), "its stream ends");
    let (call, connected) = second.connected().await;
    assert!(connected.known, "told before anything else");
    assert_eq!(connected.socket.unwrap().id, id);
    second.done(call, None).await;
    let (call, asked) = second.event().await;
    assert_eq!(asked.event.unwrap().name, "two");
    second.answer(call, "[2]").await;
    assert_eq!(client.next_but_pings().await, "43/a,2[2]");
    node.end().await;
}

#[tokio::test]
async fn only_events_sent_to_a_dead_backend_have_an_unknown_outcome() {
    let node = Node::start().await;
    let mut first = node.program(&["/a"]).await;
    let (mut client, id) = node.joined(&mut first).await;
    let mut applicant = node.client().await;
    applicant.send("40/a,").await;
    first.admit().await;
    client.send(r#"42/a,1["one"]"#).await;
    first.event().await;
    let mut second = node.program(&["/a"]).await;
    drop(first);
    let refused = client.next_but_pings().await;
    assert!(refused.contains("unknown_outcome"), "{refused}");
    let mut seen = Vec::new();
    for _ in 0..3 {
        match second.next().await.expect("the stream is there") {
            (call, to_backend::Message::Admit(_)) => {
                second.accept(call, "bob").await;
                seen.push("admit".to_owned());
            }
            (call, to_backend::Message::Connected(connected)) => {
                second.done(call, None).await;
                let own = connected.socket.unwrap().id == id;
                seen.push(format!("{own} {}", connected.known));
            }
            other => panic!("{other:?}"),
        }
    }
    applicant.connected("/a").await;
    seen.sort_unstable();
    assert_eq!(seen, ["admit", "false false", "true true"]);
    client.send(r#"42/a,2["two"]"#).await;
    let (call, _) = second.event().await;
    second.answer(call, "[2]").await;
    assert_eq!(client.next_but_pings().await, "43/a,2[2]");
    node.end().await;
}

#[tokio::test]
async fn a_stopping_node_closes_the_backend_stream_after_its_open_calls() {
    let node = Node::start().await;
    let mut program = node.program(&["/a"]).await;
    let (mut client, _) = node.joined(&mut program).await;
    client.send(r#"42/a,1["last"]"#).await;
    let (call, _) = program.event().await;
    let api = node.server.api_addr();
    let ending = tokio::spawn(node.end());
    // The client has disconnected, but its call is still open, so the stream stays open.
    while client.next_or_end().await.is_some() {}
    program.is_silent().await;
    let refused = MockBackend::try_dial(api, MockBackend::hello(&["/a"])).await;
    assert!(refused.is_err(), "no backend is taken in");
    program.answer(call, "[1]").await;
    assert!(program.next().await.is_none());
    ending.await.unwrap();
}
