//! Tests which requests each access mode allows.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::Response;
use http::{Request, StatusCode, header};
use http_body_util::BodyExt;
use serde_json::Value;
use tower::ServiceExt;

use super::scopes::served;
use super::{Fake, closed, open};
use crate::api::grpc;
use crate::api::http::{ApiAuth, json};
use crate::api::operations::Operations;
use crate::config::ApiOpen;

const TOKEN: &str = "a-token-of-this-test-1";

fn tokens() -> ApiAuth {
    ApiAuth::with_tokens(&format!("test all {TOKEN}"), ApiOpen::ALL).1
}

async fn ask(access: &ApiAuth, request: Request<Body>) -> Response {
    let fake = Arc::new(Fake::default());
    let operations = Arc::new(Operations::default());
    let grpc = grpc::router(Arc::clone(&operations), fake);
    let router = served(json::router(operations), grpc).with_auth(access.clone());
    router.oneshot(request).await.unwrap()
}

/// Sends an HTTP request with the method that the path expects.
async fn status_of(access: &ApiAuth, path: &str, authorization: Option<&str>) -> u16 {
    let post = !["/metrics", "/v1/status", "/v1/openapi.json", "/v1/rooms"].contains(&path);
    let mut request = Request::builder().uri(path);
    if post {
        request = request
            .method("POST")
            .header(header::CONTENT_TYPE, "application/json");
    }
    if let Some(value) = authorization {
        request = request.header(header::AUTHORIZATION, value);
    }
    let body = if path == "/v1/publish" {
        r#"{"event":"e"}"#
    } else {
        "{}"
    };
    let body = if post { body } else { "" };
    let answer = ask(access, request.body(Body::from(body)).unwrap()).await;
    let status = answer.status();
    if status == StatusCode::UNAUTHORIZED {
        assert_eq!(answer.headers()[header::WWW_AUTHENTICATE], "Bearer");
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        assert_eq!(answer.headers()[header::RETRY_AFTER], "1");
    }
    status.as_u16()
}

/// A 503 means that the request was authorized, by a node that has not joined its cluster.
#[tokio::test]
async fn protected_routes_require_a_valid_token() {
    let right = format!("bearer {TOKEN}");
    let wrong = format!("Bearer {TOKEN}x");
    let basic = format!("Basic {TOKEN}");
    let cases: [(ApiAuth, Option<&str>, [u16; 6]); 7] = [
        (open(), None, [200, 200, 200, 200, 503, 503]),
        (closed(), None, [200, 403, 200, 403, 403, 403]),
        (closed(), Some(&right), [200, 403, 200, 403, 403, 403]),
        (tokens(), None, [200, 401, 200, 401, 401, 401]),
        (tokens(), Some(&wrong), [200, 401, 200, 401, 401, 401]),
        (tokens(), Some(&basic), [200, 401, 200, 401, 401, 401]),
        (tokens(), Some(&right), [200, 200, 200, 200, 503, 503]),
    ];
    let paths = [
        "/metrics",
        "/v1/status",
        "/v1/openapi.json",
        "/v1/drain",
        "/v1/publish",
        "/v1/rooms",
    ];
    for (access, authorization, statuses) in cases {
        for (path, status) in paths.into_iter().zip(statuses) {
            let got = status_of(&access, path, authorization).await;
            assert_eq!(got, status, "{path} of {access:?} with {authorization:?}");
        }
    }
}

#[tokio::test]
async fn without_tokens_only_loopback_may_read_the_status_or_send_commands() {
    let cases = [
        (closed(), Some("127.0.0.1:9"), false),
        (closed(), Some("[::1]:9"), false),
        (closed(), Some("[::ffff:127.0.0.1]:9"), false),
        (closed(), Some("192.0.2.1:9"), true),
        (closed(), Some("[::ffff:192.0.2.1]:9"), true),
        (closed(), None, true),
        (open(), Some("192.0.2.1:9"), false),
        (tokens(), Some("192.0.2.1:9"), false),
    ];
    for (access, peer, is_rejected) in cases {
        for path in [
            "/v1/status",
            "/v1/problems",
            "/v1/drain",
            "/v1/snapshot",
            "/v1/transfer-leader",
            "/v1/add-node",
            "/v1/remove-node",
            "/v1/remove-node?node=2",
            "/v1/preview-settings",
            "/v1/confirm-settings",
        ] {
            let is_read = ["/v1/status", "/v1/problems"].contains(&path);
            let mut request = Request::builder()
                .method(if is_read { "GET" } else { "POST" })
                .uri(path)
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::AUTHORIZATION, format!("Bearer {TOKEN}"));
            if let Some(peer) = peer {
                request = request.extension(ConnectInfo(peer.parse::<SocketAddr>().unwrap()));
            }
            let answer = ask(&access, request.body(Body::from("{}")).unwrap()).await;
            let rejected = answer.status() == StatusCode::FORBIDDEN;
            assert_eq!(rejected, is_rejected, "{path} of {access:?} from {peer:?}");
        }
    }
}

#[tokio::test]
async fn without_tokens_loopback_may_suspend_a_customer_but_read_no_events() {
    for (method, path, is_command) in [
        ("POST", "/v1/close-namespaces", true),
        ("GET", "/v1/fences", true),
        ("GET", "/v1/revocations", true),
        ("GET", "/v1/history", false),
        ("POST", "/v1/publish", false),
        ("POST", "/v1/backup", false),
    ] {
        for (peer, is_allowed) in [([127, 0, 0, 1], is_command), ([192, 0, 2, 1], false)] {
            let request = Request::builder()
                .method(method)
                .uri(path)
                .header(header::CONTENT_TYPE, "application/json")
                .extension(ConnectInfo(SocketAddr::from((peer, 9))));
            let answer = ask(&closed(), request.body(Body::from("{}")).unwrap()).await;
            let is_rejected = answer.status() == StatusCode::FORBIDDEN;
            assert_eq!(is_rejected, !is_allowed, "{path} from {peer:?}");
        }
    }
}

#[tokio::test]
async fn without_tokens_a_web_page_or_a_proxy_is_not_a_local_caller() {
    for (name, value, in_development, in_production) in [
        ("host", "localhost:4000", 200, 200),
        ("host", "a.example:4000", 403, 403),
        ("origin", "https://a.example", 403, 403),
        ("origin", "http://localhost:8080", 200, 403),
        ("x-forwarded-for", "192.0.2.1", 200, 403),
    ] {
        for (access, path, expected) in [
            (open(), "/v1/status", in_development),
            (closed(), "/v1/status", in_production),
            (open(), "/metrics", 200),
            (closed(), "/metrics", 200),
        ] {
            let peer = ConnectInfo(SocketAddr::from(([127, 0, 0, 1], 9)));
            let request = Request::get(path).header(name, value).extension(peer);
            let answer = ask(&access, request.body(Body::empty()).unwrap()).await;
            assert_eq!(answer.status(), expected, "{path} of {access:?}: {value}");
        }
    }
    let history = Request::get("/v1/history?room=a").header("host", "a.example");
    let answer = ask(&open(), history.body(Body::empty()).unwrap()).await;
    assert_eq!(answer.status(), StatusCode::FORBIDDEN);
}

/// A browser's `EventSource` never reconnects after any other response.
#[tokio::test]
async fn a_node_that_waits_for_its_cluster_asks_stream_consumers_to_retry() {
    let request = || Request::get("/v1/follow?namespace=/chat").body(Body::empty());
    let answer = ask(&open(), request().unwrap()).await;
    assert_eq!(answer.status(), StatusCode::OK);
    assert_eq!(answer.headers()[header::CONTENT_TYPE], "text/event-stream");
    assert_eq!(answer.headers()["x-accel-buffering"], "no");
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    let told = std::str::from_utf8(&body).unwrap();
    assert!(told.ends_with("\nretry: 1000\n\n"), "{told}");
    assert!(!told.contains("data:"), "{told}");
    let final_one = ask(&tokens(), request().unwrap()).await;
    assert_eq!(final_one.status(), StatusCode::UNAUTHORIZED);
}

/// The gRPC codes are 14 (UNAVAILABLE), 16 (UNAUTHENTICATED) and 7 (PERMISSION_DENIED).
#[tokio::test]
async fn grpc_has_the_same_access_control_as_http() {
    let right = format!("Bearer {TOKEN}");
    for (access, authorization, code, word) in [
        (open(), None, "14", "unavailable"),
        (closed(), Some(&*right), "7", "forbidden"),
        (tokens(), None, "16", "unauthenticated"),
        (tokens(), Some("Bearer x"), "16", "unauthenticated"),
        (tokens(), Some(&*right), "14", "unavailable"),
    ] {
        let mut request = Request::post("/roomcast.v1.Api/Rooms")
            .header(header::CONTENT_TYPE, "application/grpc+proto");
        if let Some(value) = authorization {
            request = request.header(header::AUTHORIZATION, value);
        }
        let empty: &[u8] = &[0, 0, 0, 0, 0];
        let answer = ask(&access, request.body(Body::from(empty)).unwrap()).await;
        assert_eq!(answer.status(), StatusCode::OK, "{access:?}");
        assert_eq!(
            answer.headers()["grpc-status"],
            code,
            "{access:?} {authorization:?}"
        );
        assert_eq!(answer.headers()["roomcast-code"], word);
    }
}

/// Sends what a cross-origin page can send without a preflight request.
#[tokio::test]
async fn a_cross_origin_form_cannot_call_grpc_methods() {
    let request =
        Request::post("/roomcast.v1.Api/Rooms").header(header::CONTENT_TYPE, "text/plain");
    let empty: &[u8] = &[0, 0, 0, 0, 0];
    let answer = ask(&open(), request.body(Body::from(empty)).unwrap()).await;
    assert_eq!(answer.status(), StatusCode::UNSUPPORTED_MEDIA_TYPE);
}

#[tokio::test]
async fn a_forbidden_response_names_the_setting_that_grants_access() {
    let request = Request::post("/v1/publish").header(header::CONTENT_TYPE, "application/json");
    let answer = ask(&closed(), request.body(Body::from("{}")).unwrap()).await;
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    let said: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(said["error"]["code"], "forbidden");
    let message = said["error"]["message"].as_str().unwrap();
    assert!(message.contains("api_token_file"), "{message}");
}
