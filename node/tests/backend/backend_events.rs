//! Tests events between backends, and batches of operations.

use roomcast_proto::api::operation::{Tell, What};
use roomcast_proto::api::{Operation, Operations, from_backend, result, to_backend};

use crate::mock::{MockBackend, emit, event};
use crate::node::Node;

#[tokio::test]
async fn backends_of_a_namespace_exchange_events_and_acks() {
    let node = Node::start().await;
    let mut hello = MockBackend::hello(&["/a"]);
    hello.namespaces[0].hears = true;
    let mut programs = Vec::new();
    for _ in 0..3 {
        programs.push(MockBackend::dial(node.server.api_addr(), hello.clone()).await);
    }
    let mut deaf = node.program(&["/a"]).await;
    let mut asking = programs.remove(0);
    for (number, with_ack) in [(1, false), (2, true)] {
        let what = What::Tell(Tell {
            key: String::new(),
            event: Some(event("how?", "[1]")),
            with_ack,
            timeout_ms: 10_000,
        });
        MockBackend::operate_by(&asking.mouth(), 0, number, "/a", what).await;
        for other in &mut programs {
            let Some((call, to_backend::Message::BackendEvent(told))) = other.next().await else {
                panic!("nothing is told");
            };
            assert_eq!(told.from, asking.welcome.backend_id);
            assert_eq!(
                (told.namespace.as_str(), told.wants_answer),
                ("/a", with_ack)
            );
            assert_eq!(told.event.unwrap(), event("how?", "[1]"));
            other.answer(call, r#"["fine"]"#).await;
        }
        let result = asking.result().await;
        assert_eq!(result.number, number);
        if let Some(result::Outcome::Answers(answers)) = result.outcome {
            assert!(with_ack);
            let mut from: Vec<_> = answers.answers.iter().map(|one| &one.socket).collect();
            let mut others: Vec<_> = programs.iter().map(|one| &one.welcome.backend_id).collect();
            from.sort();
            others.sort();
            assert_eq!(from, others);
            assert!(answers.answers.iter().all(|one| one.args == r#"["fine"]"#));
            assert!(answers.missing.is_empty());
        } else {
            assert!(!with_ack, "{result:?}");
        }
    }
    deaf.is_silent().await;
    node.end().await;
}

#[tokio::test]
async fn many_operations_in_one_message_are_done_in_their_order() {
    let node = Node::start().await;
    let mut program = node.program(&["/a"]).await;
    let (mut client, id) = node.joined(&mut program).await;
    let operation = |number: u64| Operation {
        number,
        namespace: "/a".to_owned(),
        what: Some(emit(Some(&id), "n", &format!("[{number}]"))),
        ..Operation::default()
    };
    let operations = (1..=50).map(operation).collect();
    program
        .say(from_backend::Message::Operations(Operations {
            retry: false,
            operations,
        }))
        .await;
    for number in 1..=50 {
        let text = client.next_but_pings().await;
        assert!(
            text.starts_with(&format!(r#"42/a,["n",{number}"#)),
            "{text}"
        );
    }
    for number in 1..=50 {
        assert_eq!(program.result().await.number, number);
    }
    node.end().await;
}

#[tokio::test]
async fn rooms_of_the_backend_are_closed_to_the_built_in_handler() {
    let node = Node::start().await;
    let mut hello = MockBackend::hello(&["/a"]);
    let registration = &mut hello.namespaces[0];
    registration.events = vec!["history".to_owned()];
    registration.builtin = true;
    registration.reserved_rooms = vec!["staff:".to_owned()];
    let mut program = MockBackend::dial(node.server.api_addr(), hello).await;
    let (mut client, _) = node.joined(&mut program).await;
    for (event, expected) in [
        (r#"["join","staff:1"]"#, "forbidden"),
        (
            r#"["publish",{"rooms":["open","staff:1"]},"x"]"#,
            "forbidden",
        ),
        (r#"["join",["open","staff:1"]]"#, "forbidden"),
        (r#"["join","open",{"after":"z.1.0"}]"#, "handles history"),
        (r#"["join","open"]"#, r#""ok":true"#),
    ] {
        client.send(&format!("42/a,1{event}")).await;
        let answer = client.next_but_pings().await;
        assert!(answer.contains(expected), "{event}: {answer}");
    }
    node.end().await;
}
