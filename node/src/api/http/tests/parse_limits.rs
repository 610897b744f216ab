//! Tests the limits that apply before a request is parsed, on every route of a node.

use axum::body::Body;
use http::Request;
use roomcast_types::limits;
use serde_json::json;
use tower::ServiceExt;

use super::namespaces::{Port, code, text};
use crate::api::http::json::routes;
use crate::api::http::scopes::RULES;
use crate::testing::steady_clock;

const ITEMS: &str = "items together";

/// Parsing blocks the only thread, which must not cost the node its lease.
async fn start() -> Port {
    let port = Port::start().await;
    steady_clock();
    port
}

fn list(item: &str, count: usize) -> String {
    format!("[{}]", vec![item; count].join(","))
}

/// A length-delimited protobuf field.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut encoded = vec![number << 3 | 2];
    prost::encode_length_delimiter(content.len(), &mut encoded).unwrap();
    [&encoded, content].concat()
}

fn framed(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

fn grpc_message(response: &axum::response::Response) -> String {
    let status = tonic::Status::from_header_map(response.headers());
    status.map_or_else(String::new, |status| status.message().to_owned())
}

#[tokio::test]
async fn every_route_measures_its_body_whatever_its_content_type() {
    let port = start().await;
    let body = format!(r#"{{"a":{}}}"#, list("{}", 20_000));
    let is_post = |path: &&str| super::scopes::method(path) == "POST";
    for path in routes().iter().map(|route| route.0).filter(is_post) {
        for kind in ["json", "grpc+json"] {
            let response = port.send("ops", path, kind, body.clone().into()).await;
            assert_eq!(response.status(), 400, "{path}");
            assert!(text(response).await.contains(ITEMS), "{path}");
        }
    }
    port.node.end().await;
}

#[tokio::test]
async fn the_lists_of_a_batch_share_one_budget_that_payloads_do_not_use() {
    let port = start().await;
    let send = async |publish: String, count| {
        let body = format!(r#"{{"publishes":{}}}"#, list(&publish, count));
        let response = port.send("acme", "/v1/publish-batch", "json", body.into());
        text(response.await).await
    };
    let publish = |rooms, args| {
        let (rooms, args) = (list("1", rooms), list("1", args));
        format!(r#"{{"namespace":"/acme","event":"e","rooms":{rooms},"args":[{args}]}}"#)
    };
    let fitting = limits::REQUEST_ITEMS_MAX / (1000 + limits::OBJECT_ITEMS);
    assert!(!send(publish(1000, 0), fitting).await.contains(ITEMS));
    assert!(send(publish(1000, 0), fitting + 1).await.contains(ITEMS));
    let response = send(publish(1, 30_000), 10).await;
    assert_eq!(response.matches("offset").count(), 10, "{response}");
    port.node.end().await;
}

#[tokio::test]
async fn every_list_of_a_grpc_request_counts() {
    let port = start().await;
    let names = |number| field(number, b"").repeat(limits::REQUEST_ITEMS_MAX / 2 + 1);
    let target = field(2, &[names(1), names(2)].concat());
    let attachments = field(3, &names(3)).repeat(2);
    let publishes = field(1, b"").repeat(limits::REQUEST_ITEMS_MAX / limits::OBJECT_ITEMS + 1);
    for (method, body) in [
        ("Api/Publish", framed(&target)),
        ("Api/Publish", framed(&attachments)),
        ("Api/Publish", [framed(b""), framed(&target)].concat()),
        ("Api/PublishBatch", framed(&publishes)),
        ("Api/PublishBatch", framed(&field(1, &target))),
        ("Api/SocketsJoin", framed(&names(3).repeat(2))),
        ("Api/FetchSockets", framed(&target)),
        ("Api/Follow", framed(&names(2).repeat(2))),
        ("Namespaces/CloseNamespaces", framed(&names(1).repeat(2))),
    ] {
        let path = format!("/roomcast.v1.{method}");
        let response = port.send("ops", &path, "grpc", body).await;
        assert_eq!(code(&response), "invalid", "{method}");
        assert!(grpc_message(&response).contains(ITEMS), "{method}");
    }
    port.node.end().await;
}

/// A backend's stream has its own codec.
#[tokio::test]
async fn every_grpc_method_measures_even_its_smallest_message() {
    let port = start().await;
    let paths = RULES.iter().map(|rule| rule.path);
    for path in paths.filter(|path| path.starts_with("/roomcast.") && !path.ends_with("/Serve")) {
        let request = Request::post(path)
            .header("content-type", "application/grpc")
            .header("authorization", "Bearer ops-0123456789abcdef");
        let request = request.body(Body::from(framed(b"\x0a\x05"))).unwrap();
        let response = port.router.clone().oneshot(request).await.unwrap();
        assert!(grpc_message(&response).contains("valid protobuf"), "{path}");
    }
    port.node.end().await;
}

#[tokio::test]
async fn a_long_name_is_rejected_with_a_short_error() {
    let port = start().await;
    for bytes in [100_000, limits::REQUEST_TEXT_BYTES_MAX] {
        let long = "\u{7f}".repeat(bytes);
        let publish = |key: &str, value| {
            let mut body = json!({ "rooms": "r", "event": "e" });
            body[key] = value;
            ("publish", body)
        };
        let fields = [
            "namespace",
            "rooms",
            "except",
            "event",
            "key",
            "class",
            "attachments",
        ];
        let others = [
            publish(&long, json!(1)),
            publish("sender", json!({ "identity": long })),
            ("publish-batch", json!({ "publishes": long })),
            ("server-side-emit", json!({ "event": long })),
            ("sockets-join", json!({ "all": true, "join": long })),
            ("revoke", json!({ "identity": long })),
            ("revoke", json!({ "token": long })),
            ("lift-revocation", json!({ "identity": long })),
            ("lift-revocation", json!({ "token": long })),
            ("renew-tokens", json!({ "identity": long })),
            ("close-namespaces", json!({ "namespaces": long })),
        ];
        let publishes = fields.map(|key| publish(key, json!(long)));
        for (route, body) in publishes.into_iter().chain(others) {
            let (status, response) = port.http("ops", route, &body).await;
            let message = response["error"]["message"].as_str().unwrap_or_default();
            assert_eq!(status, 400, "{route}: {message}");
            assert!(message.len() <= limits::ERROR_MESSAGE_BYTES_MAX, "{route}");
        }
    }
    let long = [b'x'; 100_000];
    for (method, number) in [("Revoke", 1), ("Revoke", 2), ("Rooms", 4), ("Status", 1)] {
        let path = format!("/roomcast.v1.Api/{method}");
        let response = port.grpc("ops", &path, &field(number, &long)).await;
        assert_eq!(code(&response), "invalid", "{method}");
    }
    assert_eq!(
        port.get("ops", "revocations").await.1["revocations"],
        json!([])
    );
    port.node.end().await;
}
