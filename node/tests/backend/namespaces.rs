//! Tests backends with tokens that are limited to namespaces, and operations on fenced namespaces.

use roomcast_proto::api::namespaces_client::NamespacesClient;
use roomcast_proto::api::operation::What;
use roomcast_proto::api::result::Outcome;
use roomcast_proto::api::{
    BeginSplitRequest, CloseNamespacesRequest, DisconnectSocketsRequest, Hello, to_backend,
};
use tonic::Code;

use crate::mock::{MockBackend, emit};
use crate::node::{Node, WITH_TOKENS};

async fn with_tokens() -> Node {
    let owners = "backends = { '/a' = 'a', '/b' = 'b' }";
    Node::with_document(&[], &format!("{WITH_TOKENS}\n{owners}")).await
}

fn with_channels(namespace: &str) -> Hello {
    Hello {
        instance: "process".to_owned(),
        ..MockBackend::hello(&[namespace])
    }
}

/// Runs an operation and returns its error code, or `ok`.
pub(crate) async fn outcome(
    backend: &mut MockBackend,
    call: u64,
    namespace: &str,
    what: What,
) -> String {
    MockBackend::operate_by(&backend.mouth(), call, 1, namespace, what).await;
    for _ in 0..8 {
        if let (_, to_backend::Message::Result(result)) = backend.next().await.unwrap() {
            return match result.outcome {
                Some(Outcome::Error(error)) => error.code,
                _ => "ok".to_owned(),
            };
        }
    }
    panic!("the operation has no result");
}

#[tokio::test]
async fn a_limited_backend_registers_and_operates_only_in_its_namespaces() {
    let node = with_tokens().await;
    let dial = |hello| node.dial_as("a", hello);
    for other in ["/b", "/a*", "*"] {
        let rejected = dial(MockBackend::hello(&["/a", other])).await.err();
        assert_eq!(rejected.map(|it| it.code()), Some(Code::PermissionDenied));
    }
    let mut backend = dial(MockBackend::hello(&["/a"])).await.unwrap();
    let (mut client, _) = node.joined(&mut backend).await;
    client.send(r#"42/a,["e"]"#).await;
    let (open_call, _) = backend.event().await;
    let event = emit(Some("r"), "e", "[]");
    let foreign = What::DisconnectSockets(DisconnectSocketsRequest {
        namespace: "/b".to_owned(),
        ..Default::default()
    });
    let mut wider = MockBackend::hello(&["/a"]);
    wider.namespaces[0].more_namespaces.push("/b".to_owned());
    for (call, namespace, what, expected) in [
        (0, "/a", event.clone(), "ok"),
        (open_call, "", event.clone(), "ok"),
        (0, "", event, "forbidden"),
        (0, "/a", foreign.clone(), "forbidden"),
        (open_call, "", foreign, "forbidden"),
        (0, "/a", What::Register(wider), "forbidden"),
    ] {
        assert_eq!(outcome(&mut backend, call, namespace, what).await, expected);
    }
    backend.done(open_call, None).await;
    node.end().await;
}

#[tokio::test]
async fn a_backend_does_not_replace_the_same_instance_of_another_token() {
    let node = with_tokens().await;
    let mut backends = Vec::new();
    for (namespace, token) in [("/a", "a"), ("/b", "b")] {
        let dialed = node.dial_as(token, with_channels(namespace));
        backends.push((namespace, dialed.await.unwrap()));
    }
    for (namespace, mut backend) in backends {
        assert_eq!(
            outcome(&mut backend, 0, namespace, emit(Some("r"), "e", "[]")).await,
            "ok"
        );
    }
    node.end().await;
}

#[tokio::test]
async fn a_fence_does_not_hold_back_the_other_namespaces_of_a_backend() {
    let node = Node::start().await;
    let api = node.server.api_addr();
    let mut fences = NamespacesClient::connect(format!("http://{api}"))
        .await
        .unwrap();
    let namespaces = vec!["/closed".to_owned()];
    fences
        .close_namespaces(CloseNamespacesRequest { namespaces })
        .await
        .unwrap();
    let namespaces = vec!["/leaving".to_owned()];
    fences
        .begin_split(BeginSplitRequest { namespaces })
        .await
        .unwrap();
    for hello in [with_channels("/*"), MockBackend::hello(&["/*"])] {
        let mut backend = MockBackend::dial(api, hello).await;
        for (name, expected) in [
            ("/closed", "namespace_closed"),
            ("/leaving", "namespace_moving"),
            ("/a", "ok"),
        ] {
            assert_eq!(
                outcome(&mut backend, 0, name, emit(Some("r"), "e", "[]")).await,
                expected
            );
        }
    }
    node.end().await;
}
