//! Tests what clients get while no backend serves a namespace.

use roomcast_proto::api::{Hello, Registration};

use crate::mock::MockBackend;
use crate::node::{Node, WITH_TOKENS};

const OWNERS: &str = "backends = { '/a' = 'test', '/other' = 'test', '/wait' = 'test' }";

/// Guests may also use `/lab-*`.
async fn in_production(wait: &str) -> Node {
    let settings = [("mode", "production"), ("test_backend_wait", wait)];
    let document = format!("{WITH_TOKENS}\n{OWNERS}\n['/lab-*'.guests]\nr = 'join members'");
    Node::with_document(&settings, &document).await
}

async fn in_development(wait: &str) -> Node {
    Node::with_document(&[("test_backend_wait", wait)], OWNERS).await
}

#[tokio::test]
async fn without_a_backend_a_namespace_is_closed_or_built_in_or_its_clients_retry() {
    let node = in_production("300ms").await;
    let mut client = node.client().await;
    client.send("40/nobody,").await;
    assert!(client.next_but_pings().await.contains("Invalid namespace"));
    client.send("40/lab-1,").await;
    client.connected("/lab-1").await;
    client.send(r#"42/lab-1,1["join","r"]"#).await;
    assert!(
        client
            .next_but_pings()
            .await
            .starts_with(r#"43/lab-1,1[{"ok":true"#)
    );
    client.send("40/wait,").await;
    assert_eq!(client.next_or_end().await, None, "it comes again");
    node.end().await;
}

#[tokio::test]
async fn waiting_clients_are_served_when_a_backend_connects() {
    let node = in_development("10s").await;
    let mut client = node.client().await;
    client.send("40/wait,").await;
    client.is_silent().await;
    let mut program = node.program(&["/wait"]).await;
    program.welcome("ann").await;
    client.connected("/wait").await;
    drop(program);
    client.send(r#"42/wait,1["e"]"#).await;
    client.is_silent().await;
    let mut program = node.program(&["/wait"]).await;
    let (call, connected) = program.connected().await;
    assert!(
        !connected.known,
        "the first was told, and gone before it had heard"
    );
    program.done(call, None).await;
    let (call, _) = program.event().await;
    program.answer(call, "[1]").await;
    assert_eq!(client.next_but_pings().await, "43/wait,1[1]");
    node.end().await;
}

#[tokio::test]
async fn a_join_with_a_starting_point_is_repeated_by_a_reconnect_if_no_backend_comes() {
    let node = in_development("300ms").await;
    let mut program = node.program(&["/wait"]).await;
    let mut client = node.client().await;
    client.send(r#"40/wait,{"meta":true}"#).await;
    program.welcome("ann").await;
    client.connected("/wait").await;
    assert!(client.next_but_pings().await.contains("roomcast:session"));
    drop(program);
    client.send(r#"42/wait,1["join","r"]"#).await;
    assert!(
        client
            .next_but_pings()
            .await
            .starts_with(r#"43/wait,1[{"ok":false"#)
    );
    client.send(r#"42/wait,2["join","r",{"after":null}]"#).await;
    assert_eq!(client.next_or_end().await, None);
    node.end().await;
}

/// This is the situation after all nodes of a cluster have restarted.
#[tokio::test]
async fn a_node_that_has_just_started_waits_for_backends_that_it_has_never_seen() {
    let node = in_production("10s").await;
    let mut client = node.client().await;
    client.send("40/wait,").await;
    client.is_silent().await;
    let program = node.dial_as("test", MockBackend::hello(&["/wait"])).await;
    program.expect("it is welcome").welcome("ann").await;
    client.connected("/wait").await;
    node.end().await;
}

#[tokio::test]
async fn in_production_a_client_that_a_backend_admits_has_no_rights_without_a_policy() {
    let node = in_production("10s").await;
    let mut hello = MockBackend::hello(&["/a"]);
    hello.namespaces[0].events = vec!["own".to_owned()];
    hello.namespaces[0].builtin = true;
    let program = node.dial_as("test", hello).await;
    let mut program = program.expect("it is welcome");
    let (mut client, _) = node.joined(&mut program).await;
    for event in ["join", "history", "members", "presence"] {
        client.send(&format!(r#"42/a,1["{event}","r"]"#)).await;
        let answer = client.next_but_pings().await;
        assert!(answer.contains("forbidden"), "{event}: {answer}");
    }
    client.send(r#"42/a,1["publish","r","e"]"#).await;
    assert!(client.next_but_pings().await.contains("forbidden"));
    node.end().await;
}

/// A client of `/club` waits for the admitting backend, although another backend serves `/club`.
async fn lets_in_by_decision_alone(node: Node, mut barkeeper: MockBackend) {
    let mut client = node.client().await;
    client.send("40/club,").await;
    client.is_silent().await;
    barkeeper.is_silent().await;
    let mut admitting = node.program(&["/club"]).await;
    let (call, _) = admitting.admit().await;
    admitting.reject(call, "full", "").await;
    assert_eq!(
        client.next_but_pings().await,
        r#"44/club,{"message":"full"}"#
    );
    node.end().await;
}

#[tokio::test]
async fn no_client_is_admitted_while_the_admitting_backend_is_disconnected() {
    let node = in_development("10s").await;
    let admitting = node.program(&["/club"]).await;
    let hello = Hello {
        name: "barkeeper".to_owned(),
        namespaces: vec![Registration {
            namespace: "/club".to_owned(),
            open: true,
            ..Registration::default()
        }],
        window: 0,
        ..Hello::default()
    };
    let barkeeper = MockBackend::dial(node.server.api_addr(), hello).await;
    drop(admitting);
    lets_in_by_decision_alone(node, barkeeper).await;
}

#[tokio::test]
async fn a_guarded_namespace_admits_no_client_before_its_admitting_backend_connects() {
    let node = in_development("10s").await;
    let mut hello = MockBackend::hello(&["/club"]);
    (hello.namespaces[0].admits, hello.namespaces[0].guarded) = (false, true);
    let barkeeper = MockBackend::dial(node.server.api_addr(), hello).await;
    lets_in_by_decision_alone(node, barkeeper).await;
}

#[tokio::test]
async fn in_production_the_built_in_handler_ignores_self_declared_identities() {
    let node = in_production("300ms").await;
    let mut client = node.client().await;
    client
        .send(r#"40/lab-1,{"identity":"root","data":{"admin":true}}"#)
        .await;
    client.connected("/lab-1").await;
    client.send(r#"42/lab-1,1["join","r"]"#).await;
    client.next_but_pings().await;
    client.send(r#"42/lab-1,2["members","r"]"#).await;
    let members = client.next_but_pings().await;
    assert!(members.contains("\"members\":[{"), "{members}");
    assert!(
        !members.contains("root") && !members.contains("admin"),
        "{members}"
    );
    node.end().await;
}

#[tokio::test]
async fn events_without_a_backend_go_to_the_built_in_handler_or_are_unknown() {
    let node = in_development("300ms").await;
    let registration = |name: &str| Registration {
        namespace: name.to_owned(),
        events: vec!["mine".to_owned()],
        open: true,
        ..Registration::default()
    };
    let hello = Hello {
        name: "picky".to_owned(),
        namespaces: vec![registration("/lab-1"), registration("/other")],
        window: 0,
        ..Hello::default()
    };
    let mut program = MockBackend::dial(node.server.api_addr(), hello).await;
    let mut client = node.client().await;
    for (namespace, expected) in [("/lab-1", r#"{"ok":true"#), ("/other", "unknown_event")] {
        client.send(&format!("40{namespace},")).await;
        client.connected(namespace).await;
        let (call, _) = program.connected().await;
        program.done(call, None).await;
        client
            .send(&format!(r#"42{namespace},1["join","r"]"#))
            .await;
        let answer = client.next_but_pings().await;
        assert!(answer.contains(expected), "{answer}");
        client.send(&format!(r#"42{namespace},2["mine"]"#)).await;
        let (call, _) = program.event().await;
        program.answer(call, "[]").await;
        assert_eq!(client.next_but_pings().await, format!("43{namespace},2[]"));
    }
    node.end().await;
}
