//! Tests how a durable subscriber acknowledges events in a namespace that a backend serves.

use roomcast_proto::api::operation::{Acknowledge, What};
use roomcast_proto::api::{Hello, result};
use roomcast_testkit::wire::Wire;

use crate::mock::{MockBackend, emit};
use crate::node::Node;

/// A subscriber that must acknowledge explicitly. A PONG does not acknowledge for it.
const CONNECT: &str = r#"40/a,{"subscriber":"s","ack":"manual","recovery":true}"#;

/// Connects the subscriber.
async fn subscriber(node: &Node, program: &mut MockBackend) -> (Wire, String) {
    let mut client = node.client().await;
    client.send(CONNECT).await;
    let socket = program.welcome("ann").await;
    client.connected("/a").await;
    (client, socket)
}

/// Sends the subscriber one event and returns its offset.
async fn told(program: &mut MockBackend, client: &mut Wire, socket: &str, name: &str) -> String {
    let mouth = program.mouth();
    MockBackend::operate_by(&mouth, 0, 1, "/a", emit(Some(socket), name, "[1]")).await;
    let offset = match program.result().await.outcome {
        Some(result::Outcome::Done(done)) => done.offset,
        other => panic!("{other:?}"),
    };
    let text = client.next_but_pings().await;
    assert!(text.starts_with(&format!(r#"42/a,["{name}",1"#)), "{text}");
    offset
}

fn hello(events: &[&str]) -> Hello {
    let mut hello = MockBackend::hello(&["/a"]);
    let names = events.iter().map(ToString::to_string);
    hello.namespaces[0].events = names.collect();
    hello
}

/// The `ack` event with an offset advances the cursor, in every namespace whose application has no
/// `ack` handler of its own. An application's acknowledgement on behalf of a client has the same
/// effect.
#[tokio::test]
async fn events_that_a_subscriber_has_acknowledged_are_not_redelivered() {
    let node = Node::start().await;
    let mut program = MockBackend::dial(node.server.api_addr(), hello(&["line"])).await;
    let (mut client, socket) = subscriber(&node, &mut program).await;
    let handled = told(&mut program, &mut client, &socket, "handled").await;
    client.send(&format!(r#"42/a,1["ack","{handled}"]"#)).await;
    let answer = client.next_but_pings().await;
    assert!(
        answer.starts_with(r#"43/a,1[{"ok":true,"offset":"#),
        "{answer}"
    );
    told(&mut program, &mut client, &socket, "unhandled").await;
    drop(client);
    let (mut client, _) = subscriber(&node, &mut program).await;
    let again = client.next_but_pings().await;
    assert!(again.starts_with(r#"42/a,["unhandled",1"#), "{again}");
    client.send(r#"42/a,2["ack","soon"]"#).await;
    let refused = client.next_but_pings().await;
    assert!(refused.contains(r#""code":"invalid""#), "{refused}");
    node.end().await;
}

#[tokio::test]
async fn a_backend_has_an_ack_of_its_own_and_may_acknowledge_for_its_client() {
    let node = Node::start().await;
    let mut program = MockBackend::dial(node.server.api_addr(), hello(&[])).await;
    let (mut client, socket) = subscriber(&node, &mut program).await;
    let first = told(&mut program, &mut client, &socket, "first").await;
    client.send(&format!(r#"42/a,1["ack","{first}"]"#)).await;
    let answer = client.next_but_pings().await;
    assert!(answer.starts_with(r#"43/a,1[{"ok":true"#), "{answer}");
    let second = told(&mut program, &mut client, &socket, "second").await;
    client.send(r#"42/a,2["ack","order-7"]"#).await;
    let (call, event) = program.event().await;
    assert_eq!(event.event.unwrap().args, r#"["order-7"]"#);
    let acknowledge = |offset: &str| {
        What::Acknowledge(Acknowledge {
            offset: offset.to_owned(),
        })
    };
    program.operate(call, 7, acknowledge(&second)).await;
    program.operate(call, 8, acknowledge("x")).await;
    let (mut done, mut refused) = (false, false);
    for _ in 0..2 {
        let result = program.result().await;
        match result.outcome {
            Some(result::Outcome::Done(_)) => done = result.number == 7,
            Some(result::Outcome::Error(error)) => refused = error.code == "invalid",
            other => panic!("{other:?}"),
        }
    }
    assert!(done && refused);
    program.answer(call, "[1]").await;
    assert_eq!(client.next_but_pings().await, "43/a,2[1]");
    drop(client);
    let (mut client, socket) = subscriber(&node, &mut program).await;
    told(&mut program, &mut client, &socket, "third").await;
    node.end().await;
}
