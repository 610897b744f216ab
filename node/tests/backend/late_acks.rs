//! Tests acknowledgements that arrive after the handler has returned, or never.

use roomcast_proto::api::{done, result};

use crate::mock::{MockBackend, emit, join};
use crate::node::Node;

fn later() -> Option<done::Outcome> {
    Some(done::Outcome::Later(done::Later {}))
}

#[tokio::test]
async fn a_late_or_missing_ack_does_not_block_later_events() {
    let node = Node::start().await;
    let mut program = node.program(&["/a"]).await;
    let (mut client, _) = node.joined(&mut program).await;
    for (number, name) in [(1, "never"), (2, "late"), (3, "at once")] {
        client.send(&format!(r#"42/a,{number}["{name}"]"#)).await;
    }
    let (never, _) = program.event().await;
    program.done(never, later()).await;
    let (late, _) = program.event().await;
    program.done(late, later()).await;
    let (at_once, _) = program.event().await;
    program.answer(at_once, "[3]").await;
    assert_eq!(client.next_but_pings().await, "43/a,3[3]");
    program.answer_late(late, "[2]", "").await;
    assert_eq!(client.next_but_pings().await, "43/a,2[2]");
    // A disconnected client needs no acknowledgement, and the backend is notified immediately.
    client.send("41/a,").await;
    program.answer_late(never, "[1]", "").await;
    program.is_silent().await;
    node.end().await;
}

#[tokio::test]
async fn a_session_whose_setup_continues_is_recoverable_only_after_the_late_answer() {
    let node = Node::start().await;
    let mut program = node.program(&["/a"]).await;
    let (mut auth, mut clients) = (serde_json::json!({ "recovery": true }), Vec::new());
    // Each connection stays open, as it does if its node has not noticed a break.
    for (is_recovered, ends_setup) in [(false, false), (false, true), (true, false)] {
        let mut client = node.client().await;
        client.send(&format!("40/a,{auth}")).await;
        let (call, _) = program.admit().await;
        program.accept(call, "ann").await;
        let (setup, connected) = program.connected().await;
        assert_eq!(connected.recovered, is_recovered);
        program.done(setup, later()).await;
        let reply = client.next_but_pings().await;
        let reply: serde_json::Value = serde_json::from_str(&reply["40/a,".len()..]).unwrap();
        auth["pid"] = reply["pid"].clone();
        if ends_setup {
            program.answer_late(setup, "[]", "").await;
            // The end of the setup is in the log before this event's join.
            client.send(r#"42/a,1["e"]"#).await;
            let (call, _) = program.event().await;
            program.operate(call, 1, join("room")).await;
            program.result().await;
            program.answer(call, "[]").await;
            assert_eq!(client.next_but_pings().await, "43/a,1[]");
        }
        clients.push(client);
    }
    node.end().await;
}

#[tokio::test]
async fn a_late_ack_is_sent_after_the_offset_that_it_names() {
    let node = Node::start().await;
    let mut program = node.program(&["/a"]).await;
    let (mut client, id) = node.joined(&mut program).await;
    for round in 0..20 {
        client.send(&format!(r#"42/a,{round}["go"]"#)).await;
        let (call, _) = program.event().await;
        program.done(call, later()).await;
        let what = emit(Some(&id), "said", "");
        MockBackend::operate_by(&program.mouth(), 0, round + 1, "/a", what).await;
        let result = program.result().await;
        let Some(result::Outcome::Done(published)) = result.outcome else {
            panic!("{result:?}");
        };
        program.answer_late(call, "[]", &published.offset).await;
        assert!(client.next_but_pings().await.starts_with(r#"42/a,["said""#));
        assert_eq!(client.next_but_pings().await, format!("43/a,{round}[]"));
    }
    node.end().await;
}

#[tokio::test]
async fn lost_calls_of_a_silent_backend_get_no_error_ack() {
    let node = Node::start().await;
    let mut hello = MockBackend::hello(&["/a"]);
    hello.namespaces[0].silent = true;
    let mut first = MockBackend::dial(node.server.api_addr(), hello.clone()).await;
    let (mut client, _) = node.joined(&mut first).await;
    client.send(r#"42/a,1["late"]"#).await;
    let (call, _) = first.event().await;
    first.done(call, later()).await;
    client.send(r#"42/a,2["open"]"#).await;
    first.event().await;
    drop(first);
    let mut second = MockBackend::dial(node.server.api_addr(), hello).await;
    let (call, connected) = second.connected().await;
    assert!(connected.known);
    second.done(call, None).await;
    client.send(r#"42/a,3["next"]"#).await;
    let (call, _) = second.event().await;
    second.answer(call, "[3]").await;
    assert_eq!(client.next_but_pings().await, "43/a,3[3]");
    node.end().await;
}
