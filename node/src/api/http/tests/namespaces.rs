//! Tests fences, and tokens that are limited to namespaces, on a node.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::response::Response;
use http::Request;
use prost::Message as _;
use roomcast_proto::api::{PublishBatchRequest, PublishRequest, RoomsRequest};
use roomcast_types::limits;
use serde_json::{Value, json};
use tokio::time::timeout;
use tower::ServiceExt;

use super::scopes::{ask, method, served};
use super::{Fake, with_tokens};
use crate::api::grpc;
use crate::api::http::ApiAuth;
use crate::api::http::json::router;
use crate::api::http::scopes::RULES;
use crate::api::operations::Operations;
use crate::config::{ApiOpen, LiveDocument, Scope};
use crate::socketio::testing::Node;
use crate::socketio::{Io, Namespaces};

const TOKENS: &str = "ops all ops-0123456789abcdef\n\
    acme all,/acme acme-0123456789abcdef\n\
    shop all,/shop-* shop-0123456789abcdef";

pub(super) struct Port {
    pub(super) node: Node,
    pub(super) router: Router,
    live: LiveDocument,
}

impl Port {
    pub(super) async fn start() -> Self {
        let node = Node::start_with_groups(Namespaces::closed(), 2).await;
        let operations = Arc::new(Operations::default());
        operations.unlock(Io::new(Arc::clone(&node.cluster), "/".into()));
        let (live, auth) = ApiAuth::with_tokens(TOKENS, ApiOpen::NONE);
        let grpc = grpc::router(Arc::clone(&operations), Arc::new(Fake::default()));
        let router = served(router(operations), grpc).with_auth(auth);
        Self { node, router, live }
    }

    pub(super) async fn send(&self, token: &str, uri: &str, kind: &str, body: Vec<u8>) -> Response {
        let request = Request::builder()
            .uri(uri)
            .method(method(uri.split('?').next().unwrap()))
            .header("content-type", format!("application/{kind}"))
            .header("authorization", format!("Bearer {token}-0123456789abcdef"));
        let request = request.body(Body::from(body)).unwrap();
        self.router.clone().oneshot(request).await.unwrap()
    }

    pub(super) async fn grpc(&self, token: &str, path: &str, message: &[u8]) -> Response {
        let length = (message.len() as u32).to_be_bytes();
        self.send(
            token,
            path,
            "grpc",
            [&[0][..], &length[..], message].concat(),
        )
        .await
    }

    pub(super) async fn http(&self, token: &str, route: &str, body: &Value) -> (u16, Value) {
        let (uri, body) = (format!("/v1/{route}"), body.to_string().into_bytes());
        let response = self.send(token, &uri, "json", body).await;
        let status = response.status().as_u16();
        (status, serde_json::from_str(&text(response).await).unwrap())
    }

    pub(super) async fn get(&self, token: &str, route: &str) -> (u16, Value) {
        self.http(token, route, &Value::Null).await
    }

    async fn follow(&self, token: &str, namespace: &str) -> Response {
        self.grpc(
            token,
            "/roomcast.v1.Api/Follow",
            &[&naming(namespace)[..], &WITH_EVENTS[..]].concat(),
        )
        .await
    }
}

/// `FollowRequest.events` and `FollowRequest.all` are true.
const WITH_EVENTS: [u8; 4] = [4 << 3, 1, 6 << 3, 1];

/// Any request, with only its first field, which is the namespace.
fn naming(namespace: &str) -> Vec<u8> {
    let request = RoomsRequest {
        namespace: namespace.to_owned(),
        ..RoomsRequest::default()
    };
    request.encode_to_vec()
}

pub(super) fn code(response: &Response) -> &str {
    response
        .headers()
        .get("roomcast-code")
        .map_or("", |it| it.to_str().unwrap())
}

pub(super) async fn text(response: Response) -> String {
    let body = timeout(
        Duration::from_secs(30),
        to_bytes(response.into_body(), usize::MAX),
    );
    String::from_utf8_lossy(&body.await.unwrap().unwrap()).into_owned()
}

/// A body that the route can parse.
fn body_for(route: &str, namespace: &str) -> Value {
    let mut body = match route {
        "publish" | "emit-with-ack" => json!({"event": "e", "all": true}),
        "server-side-emit" => json!({"event": "e"}),
        "sockets-join" => json!({"join": "r"}),
        "sockets-leave" => json!({"leave": "r"}),
        "set-data" => json!({"socket": "s", "data": 1}),
        "delete-event" => json!({"offset": "o"}),
        "renew-tokens" => json!({"identity": "ann"}),
        _ => json!({}),
    };
    body["namespace"] = namespace.into();
    body
}

#[tokio::test]
async fn no_path_serves_a_limited_token_outside_its_namespaces() {
    // These filter their results, or are tested with a backend.
    let others = [
        "openapi.json",
        "publish-batch",
        "PublishBatch",
        "fences",
        "Fences",
        "Serve",
    ];
    let port = Port::start().await;
    for rule in RULES {
        let name = rule.path.rsplit('/').next().unwrap();
        if others.contains(&name) {
            continue;
        }
        for namespace in ["/acme", "acme", "/acme2", "/acme*", "/"] {
            let is_forbidden = if rule.path.starts_with("/roomcast.") {
                code(&port.grpc("acme", rule.path, &naming(namespace)).await) == "forbidden"
            } else {
                let uri = format!("{}?namespace={namespace}", rule.path);
                let body = body_for(name, namespace).to_string().into_bytes();
                port.send("acme", &uri, "json", body).await.status() == 403
            };
            let is_own = rule.is_namespaced && namespace.ends_with("acme");
            assert_eq!(is_forbidden, !is_own, "{} {namespace}", rule.path);
        }
    }
    for path in [
        "/metrics",
        "/v1/status",
        "/v1/revoke",
        "/v1/backup",
        "/v1/begin-split",
    ] {
        assert_eq!(
            ask(&port.router, path, Some("acme")).await.status(),
            403,
            "{path}"
        );
    }
    let own = json!({"namespaces": ["/acme"]});
    for route in ["close-namespaces", "open-namespaces", "purge-namespaces"] {
        assert_eq!(port.http("acme", route, &own).await.0, 403, "{route}");
    }
    assert_eq!(
        port.get("acme", "rooms?namespace=/acme&node=2").await.0,
        403
    );
    // The Admin UI shows all namespaces.
    let (_, auth) = ApiAuth::with_tokens(TOKENS, ApiOpen::NONE);
    assert!(!auth.grants("acme-0123456789abcdef", Scope::Operate));
    port.node.end().await;
}

#[tokio::test]
async fn each_publish_of_a_batch_is_checked_and_no_foreign_gate_is_used() {
    let port = Port::start().await;
    let io = Io::new(Arc::clone(&port.node.cluster), "/".into());
    let full = io.admission().batches.enter("/other", 1 << 30).await;
    let publishes = ["/other", "/acme", "/"].map(|it| body_for("publish", it));
    let (_, done) = port
        .http("acme", "publish-batch", &json!({"publishes": publishes}))
        .await;
    let codes = [0, 1, 2].map(|at: usize| done["outcomes"][at]["error"]["code"].as_str());
    assert_eq!(codes, [Some("forbidden"), None, Some("forbidden")]);
    let publishes = vec![PublishRequest::default()];
    let batch = PublishBatchRequest { publishes }.encode_to_vec();
    let done = port
        .grpc("acme", "/roomcast.v1.Api/PublishBatch", &batch)
        .await;
    assert!(text(done).await.contains("forbidden"));
    drop(full);
    port.node.end().await;
}

#[tokio::test]
async fn a_token_cannot_take_the_streams_of_other_tokens() {
    let port = Port::start().await;
    let mut open = Vec::new();
    for _ in 0..limits::LIMITED_FOLLOWERS_MAX / limits::LIMITED_TOKEN_PARTS {
        open.push(port.follow("acme", "/acme").await);
    }
    assert!(open.iter().all(|it| code(it).is_empty()));
    assert_eq!(code(&port.follow("acme", "/acme").await), "overloaded");
    assert_eq!(code(&port.follow("shop", "/shop-1").await), "");
    assert_eq!(port.get("acme", "rooms?namespace=/acme").await.0, 200);
    drop(open);
    assert_eq!(code(&port.follow("acme", "/acme").await), "");
    port.node.end().await;
}

#[tokio::test]
async fn a_stream_ends_when_its_token_loses_a_namespace() {
    let port = Port::start().await;
    let streams = [
        port.follow("ops", "/shop-1").await,
        port.follow("shop", "/shop-1").await,
    ];
    let narrower = TOKENS
        .replace("ops all", "ops all,/ops")
        .replace("/shop-*", "/shop-2");
    port.live.replace(with_tokens(&narrower));
    for stream in streams {
        assert_eq!(code(&stream), "");
        assert_eq!(text(stream).await, "");
    }
    port.node.end().await;
}

#[tokio::test]
async fn a_closed_namespace_rejects_writes_and_serves_reads_until_it_is_opened() {
    let port = Port::start().await;
    let acme = json!({"namespaces": ["/acme"]});
    assert_eq!(port.http("ops", "close-namespaces", &acme).await.0, 200);
    let publish =
        |class: &str| json!({"namespace": "/acme", "all": true, "event": "e", "class": class});
    for class in ["logged", "volatile", "transient"] {
        let (status, body) = port.http("acme", "publish", &publish(class)).await;
        assert_eq!(
            (status, body["error"]["code"].as_str()),
            (409, Some("namespace_closed"))
        );
    }
    assert_eq!(
        port.get("acme", "history?namespace=/acme&room=r").await.0,
        200
    );
    assert_eq!(port.http("ops", "open-namespaces", &acme).await.0, 200);
    assert_eq!(
        port.http("acme", "publish", &publish("logged")).await.0,
        200
    );
    port.node.end().await;
}

#[tokio::test]
async fn a_leaving_main_namespace_is_unavailable_but_cluster_operations_work() {
    let port = Port::start().await;
    let main = json!({"namespaces": ["/"]});
    assert_eq!(port.http("ops", "begin-split", &main).await.0, 200);
    assert_eq!(port.get("ops", "rooms").await.0, 503);
    assert_eq!(port.http("ops", "close-namespaces", &main).await.0, 409);
    assert_eq!(
        port.http("ops", "revoke", &json!({"identity": "ann"}))
            .await
            .0,
        200
    );
    assert_eq!(port.http("ops", "abandon-split", &json!({})).await.0, 200);
    assert_eq!(port.get("ops", "rooms").await.0, 200);
    port.node.end().await;
}

#[tokio::test]
async fn fences_are_paged_and_a_limited_token_sees_only_its_own() {
    let port = Port::start().await;
    let closed = json!({"namespaces": ["/a*", "/other", "/shop-1"]});
    assert_eq!(port.http("ops", "close-namespaces", &closed).await.0, 200);
    for (token, query, pattern, next) in [
        ("ops", "limit=1&after=/a*", "/other", Some("/other")),
        ("ops", "limit=1&after=/other", "/shop-1", None),
        ("acme", "limit=9", "/acme", None),
        ("shop", "limit=9", "/shop-1", None),
    ] {
        let (_, page) = port.get(token, &format!("fences?{query}")).await;
        let one = json!({"namespaces":pattern, "closed":true, "location":"here", "complete":true});
        assert_eq!(
            (&page["fences"], page["next"].as_str()),
            (&json!([one]), next)
        );
    }
    let page = port
        .grpc("acme", "/roomcast.v1.Namespaces/Fences", &[])
        .await;
    let page = text(page).await;
    assert!(page.contains("/acme") && !page.contains("/other"), "{page}");
    port.node.end().await;
}
