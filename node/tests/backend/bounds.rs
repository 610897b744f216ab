//! Tests windows, deadlines, a full state and invalid `Hello` messages.

use std::collections::BTreeSet;

use roomcast_proto::api::operation::{Emit, What};
use roomcast_proto::api::{Hello, Target, result::Outcome, to_backend::Message};

use crate::mock::{MockBackend, event};
use crate::node::Node;

#[tokio::test]
async fn a_full_window_delays_new_calls_and_then_rejects_them() {
    let node = Node::start().await;
    let hello = Hello {
        window: 1,
        ..MockBackend::hello(&["/a"])
    };
    let mut program = MockBackend::dial(node.server.api_addr(), hello).await;
    assert_eq!(program.welcome.window, 1);
    let (mut one, _) = node.joined(&mut program).await;
    let (mut other, _) = node.joined(&mut program).await;
    one.send(r#"42/a,1["e"]"#).await;
    let (call, _) = program.event().await;
    other.send(r#"42/a,2["e"]"#).await;
    program.is_silent().await;
    program.answer(call, "[1]").await;
    assert_eq!(one.next_but_pings().await, "43/a,1[1]");
    let (held, _) = program.event().await;
    one.send(r#"42/a,3["e"]"#).await;
    let refused = one.next_but_pings().await;
    assert!(
        refused.starts_with("43/a,3[")
            && refused.contains("overloaded")
            && refused.contains(r#""retry_after_ms":1000"#),
        "{refused}"
    );
    program.answer(held, "[2]").await;
    assert_eq!(other.next_but_pings().await, "43/a,2[2]");
    node.end().await;
}

#[tokio::test]
async fn a_slow_call_times_out_and_the_next_call_proceeds() {
    let node = Node::configured(&[("backend_call_timeout", "1s")]).await;
    let mut program = node.program(&["/a"]).await;
    let (mut client, _) = node.joined(&mut program).await;
    client.send(r#"42/a,1["slow"]"#).await;
    let (slow, _) = program.event().await;
    let refused = client.next_but_pings().await;
    assert!(
        refused.starts_with("43/a,1[") && refused.contains(r#""timeout""#),
        "{refused}"
    );
    program.answer(slow, "[1]").await;
    client.send(r#"42/a,2["next"]"#).await;
    let (next, _) = program.event().await;
    program.answer(next, "[2]").await;
    assert_eq!(client.next_but_pings().await, "43/a,2[2]");
    // If no backend decides about a connect, the client is made to reconnect.
    let mut client = node.client().await;
    client.send("40/a,").await;
    program.admit().await;
    assert_eq!(client.next_or_end().await, None);
    node.end().await;
}

#[tokio::test]
async fn a_hello_that_is_wrong_ends_the_stream_with_its_reason() {
    let node = Node::start().await;
    let refused =
        MockBackend::try_dial(node.server.api_addr(), MockBackend::hello(&["chat"])).await;
    let status = refused.err().expect("no slash");
    assert_eq!(status.code(), tonic::Code::InvalidArgument);
    assert!(status.message().contains("slash"), "{status}");
    node.end().await;
}

#[tokio::test]
async fn a_full_namespace_does_not_hold_back_a_backends_other_operations() {
    let node = Node::with_document(&[("memory_limit", "128MiB")], "").await;
    let hello = Hello {
        instance: "one".to_owned(),
        ..MockBackend::hello(&["/a", "/b"])
    };
    let mut program = MockBackend::dial(node.server.api_addr(), hello).await;
    let mut publish = async |namespace, number: u64, rooms: usize| {
        let emit = What::Emit(Emit {
            target: Some(Target {
                rooms: (0..rooms).map(|room| format!("{number}:{room}")).collect(),
                ..Target::default()
            }),
            event: Some(event("e", "[]")),
            ..Emit::default()
        });
        MockBackend::operate_by(&program.mouth(), 0, number, namespace, emit).await;
        loop {
            if let (_, Message::Result(result)) = program.next().await.unwrap() {
                return result.outcome.unwrap();
            }
        }
    };
    let mut codes = BTreeSet::new();
    for number in 1..=120 {
        if let Outcome::Error(error) = publish("/a", number, 1000).await {
            codes.insert(error.code);
        }
    }
    assert_eq!(Vec::from_iter(codes), ["memory_full"]);
    assert!(matches!(publish("/b", 121, 1).await, Outcome::Done(_)));
    drop(program);
    node.end().await;
}
