//! Tests the access rules and the bounds of health and reflection.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::ConnectInfo;
use axum::response::Response;
use futures_util::{StreamExt, stream};
use http::{Request, header};
use http_body_util::BodyExt;
use prost::Message;
use roomcast_types::limits;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus::{NotServing, ServiceUnknown, Serving};
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tower::ServiceExt;

use super::{health, reflection};
use crate::api::http::{ApiAuth, ApiListener, serve, standard_grpc};
use crate::client_port::Readiness;
use crate::config::ApiOpen;

const CHECK: &str = "/grpc.health.v1.Health/Check";
const WATCH: &str = "/grpc.health.v1.Health/Watch";
const REFLECT: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
const REFLECT_ALPHA: &str = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo";
const TOKENS: &str = "reader read reader-0123456789abcdef\nwriter publish writer-0123456789abcdef";

#[derive(Default)]
struct Node {
    is_ready: AtomicBool,
    draining: CancellationToken,
    stop: CancellationToken,
}

impl Readiness for Node {
    fn ready(&self) -> Result<(), String> {
        let is_ready = self.is_ready.load(Relaxed);
        is_ready.then_some(()).ok_or_else(String::new)
    }
}

fn node(open: ApiOpen) -> (Arc<Node>, Router) {
    let node = Arc::new(Node::default());
    let auth = ApiAuth::with_tokens(TOKENS, open).1;
    let health = health::router(Arc::clone(&node) as _, node.draining.clone(), &node.stop);
    let router = standard_grpc(health, reflection::router(&node.stop), auth);
    (node, router)
}

fn of(service: &str) -> HealthCheckRequest {
    let service = service.to_owned();
    HealthCheckRequest { service }
}

fn list_services() -> ServerReflectionRequest {
    ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    }
}

/// Sends one message from the address `127.0.0.host`.
async fn call(router: &Router, path: &str, host: u8, token: &str) -> Response {
    let message = match path {
        CHECK | WATCH => Vec::new(),
        _ => list_services().encode_to_vec(),
    };
    let frame = [&[0, 0, 0, 0, message.len() as u8], &message[..]].concat();
    let mut request = Request::post(path)
        .header(header::CONTENT_TYPE, "application/grpc")
        .extension(ConnectInfo(SocketAddr::from(([127, 0, 0, host], 1))));
    if !token.is_empty() {
        let bearer = format!("Bearer {token}-0123456789abcdef");
        request = request.header(header::AUTHORIZATION, bearer);
    }
    let body = stream::iter([Ok::<_, Infallible>(Bytes::from(frame))]);
    let request = request.body(Body::from_stream(body)).unwrap();
    router.clone().oneshot(request).await.unwrap()
}

/// The status of a call that has failed before its first message.
fn early_code(response: &Response) -> Code {
    let status = response.headers().get("grpc-status");
    status.map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()))
}

#[tokio::test(start_paused = true)]
async fn health_follows_readiness_and_draining_without_a_token() {
    let (node, router) = node(ApiOpen::NONE);
    let mut client = HealthClient::new(router);
    let mut changes = client.watch(of("")).await.unwrap().into_inner();
    let steps: [(&dyn Fn(), _); 5] = [
        (&|| (), NotServing),
        (&|| node.is_ready.store(true, Relaxed), Serving),
        (&|| node.is_ready.store(false, Relaxed), NotServing),
        (&|| node.is_ready.store(true, Relaxed), Serving),
        (&|| node.draining.cancel(), NotServing),
    ];
    for (step, expected) in steps {
        step();
        assert_eq!(changes.message().await.unwrap().unwrap().status(), expected);
        for service in ["", "roomcast.v1.Api"] {
            let checked = client.check(of(service)).await.unwrap();
            assert_eq!(checked.get_ref().status(), expected);
        }
    }
    let unknown = client.check(of("other")).await.unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
    let mut unknown = client.watch(of("other")).await.unwrap().into_inner();
    let status = unknown.message().await.unwrap().unwrap().status();
    assert_eq!(status, ServiceUnknown);
    let long = "x".repeat(limits::OPEN_CALL_MESSAGE_BYTES_MAX);
    let too_long = client.check(of(&long)).await.unwrap_err();
    assert_eq!(too_long.code(), Code::OutOfRange);
}

#[tokio::test]
async fn reflection_needs_a_token_if_the_openapi_document_does() {
    for (open, token, expected) in [
        (ApiOpen::ALL, "", Code::Ok),
        (ApiOpen::NONE, "", Code::Unauthenticated),
        (ApiOpen::NONE, "writer", Code::PermissionDenied),
        (ApiOpen::NONE, "reader", Code::Ok),
    ] {
        for path in [REFLECT, REFLECT_ALPHA] {
            let response = call(&node(open).1, path, 1, token).await;
            assert_eq!(early_code(&response), expected, "{path} {token}");
            let body = response.into_body().collect().await.unwrap().to_bytes();
            let body = String::from_utf8_lossy(&body);
            let is_listed = ["roomcast.v1.Backend", "grpc.health.v1.Health"]
                .map(|service| body.contains(service));
            assert_eq!(is_listed, [expected == Code::Ok; 2], "{body}");
            assert!(!body.contains("Peer"), "{body}");
        }
    }
}

#[tokio::test]
async fn the_streams_of_one_address_block_neither_other_addresses_nor_probes() {
    for (path, capacity) in [
        (WATCH, limits::HEALTH_CALLS_MAX),
        (REFLECT, limits::REFLECTION_STREAMS_MAX),
    ] {
        let (_node, router) = node(ApiOpen::ALL);
        let mut open = Vec::new();
        for host in 1..=20 {
            for _ in 0..capacity {
                open.push(call(&router, path, host, "").await);
            }
            let rejected = open.last().unwrap();
            assert_eq!(early_code(rejected), Code::ResourceExhausted, "{path}");
            open.retain(|response| early_code(response) == Code::Ok);
            match host {
                1 => assert_eq!(open.len(), capacity / 2, "{path}"),
                _ => assert!((capacity / 2 + 1..=capacity).contains(&open.len())),
            }
        }
        assert_eq!(early_code(&call(&router, CHECK, 1, "").await), Code::Ok);
        drop(open);
        assert_eq!(early_code(&call(&router, path, 1, "").await), Code::Ok);
    }
}

#[tokio::test]
async fn open_streams_do_not_delay_the_stop_of_the_port() {
    let (node, router) = node(ApiOpen::ALL);
    let bound = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", bound.local_addr().unwrap());
    let port = tokio::spawn(serve(ApiListener::new(bound, 8), router, node.stop.clone()));
    let channel = Channel::from_shared(url).unwrap().connect().await.unwrap();
    let changes = HealthClient::new(channel.clone()).watch(of("")).await;
    let mut changes = changes.unwrap().into_inner();
    let requests = stream::iter([list_services()]).chain(stream::pending());
    let mut client = ServerReflectionClient::new(channel);
    let described = client.server_reflection_info(requests).await;
    let mut described = described.unwrap().into_inner();
    changes.message().await.unwrap().unwrap();
    described.message().await.unwrap().unwrap();
    node.stop.cancel();
    let deadline = std::time::Duration::from_secs(30);
    timeout(deadline, port).await.unwrap().unwrap();
    let ended = changes.message().await.unwrap_err();
    assert_eq!(ended.code(), Code::Unavailable, "{ended}");
}
