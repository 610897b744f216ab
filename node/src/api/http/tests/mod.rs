//! Tests the API port over loopback, with a fake node.

mod access;
mod document;
mod http2;
mod namespaces;
mod new_documents;
mod parse_limits;
pub(super) mod schemas;
mod scopes;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::StatusCode;
use parking_lot::Mutex;
use roomcast_cluster::SettingInForce;
use roomcast_platform::request::{self, ApiRequest};
use roomcast_raft::MissingEvents;
use roomcast_types::ids::{GroupId, NodeId};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::admin::{Commands, SnapshotReport};
use super::error::{AdminError, HttpError};
use super::status::PeerReport;
use super::*;
use crate::api::messages::BackendReport;
use crate::config::{ApiOpen, Document, LiveDocument, Mode, ServeConfig};

#[derive(Default)]
struct Fake {
    /// The commands, in order of arrival.
    commands: Mutex<Vec<String>>,
}

#[async_trait]
impl StatusSource for Fake {
    async fn report(&self) -> NodeReport {
        let group = |group, leader| GroupReport {
            group,
            leader,
            term: 3,
            applied: 12,
            first: 1,
            connected: 2,
            away: 1,
            hash: String::new(),
            hash_at: None,
            document_version: 8,
        };
        NodeReport {
            node_id: 1,
            cluster_id: "c".to_owned(),
            version: "0".to_owned(),
            zone: None,
            ready: false,
            reason: Some("no quorum".to_owned()),
            nodes: vec![PeerReport {
                id: 2,
                address: "h:1".to_owned(),
                up: false,
                last_contact_ms: Some(1200),
                error: Some("refused".to_owned()),
                votes: true,
                host: None,
            }],
            gateways: vec![GatewayReport {
                id: 9,
                address: "g:1".to_owned(),
                connected: 4,
                host: None,
            }],
            groups: vec![group(0, Some(2)), group(1, None)],
            backends: vec![BackendReport {
                id: "b".to_owned(),
                name: "chat".to_owned(),
                node: 2,
                namespaces: vec!["/chat".to_owned()],
                open_calls: 3,
            }],
            settings: vec![SettingInForce {
                key: "retention".to_owned(),
                value: "30m".to_owned(),
            }],
            document: Some(crate::document::DocumentStatus {
                version: 8,
                applied_ms: 1_700_000_000_000,
                problem: None,
                pending: vec![crate::document::PendingLimit {
                    key: "retention_count".to_owned(),
                    value: "1000".to_owned(),
                    wanted: "100".to_owned(),
                }],
                has_old_secret: false,
            }),
        }
    }

    async fn hashed_report(&self) -> NodeReport {
        let mut report = self.report().await;
        for group in &mut report.groups {
            (group.hash, group.hash_at) = ("00ff".to_owned(), Some(12));
        }
        report
    }

    fn group_of(&self, namespace: &str) -> Option<GroupId> {
        (namespace == "/chat & more").then_some(0)
    }
}

#[async_trait]
impl Commands for Fake {
    async fn drain(&self) -> Result<(), HttpError> {
        self.commands.lock().push("drain".to_owned());
        Ok(())
    }

    async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), HttpError> {
        self.commands
            .lock()
            .push(format!("transfer {group} to {to}"));
        Err(HttpError::from(match group {
            0 => return Ok(()),
            1 => AdminError::Unavailable("node 2 leads".to_owned()),
            2 => AdminError::Failed("disk".to_owned()),
            _ => AdminError::Invalid("no such group".to_owned()),
        }))
    }

    async fn add_node(&self, _: Option<NodeId>, _: String) -> Result<NodeId, HttpError> {
        Err(AdminError::Unavailable("this server cannot add nodes".into()).into())
    }

    async fn remove_node(&self, _: NodeId, _: MissingEvents) -> Result<(), HttpError> {
        Err(AdminError::Unavailable("this server cannot remove nodes".into()).into())
    }

    async fn backup(&self) -> Result<admin::BackupStream, HttpError> {
        Ok(Box::pin(futures_util::stream::iter([Ok("backup".into())])))
    }

    async fn snapshot(&self, group: Option<GroupId>) -> Result<Vec<SnapshotReport>, HttpError> {
        self.commands.lock().push(format!("snapshot {group:?}"));
        Ok(vec![SnapshotReport {
            group: 0,
            index: 12,
        }])
    }
}

/// The access mode of a node in development.
fn open() -> ApiAuth {
    following(
        Mode::Development,
        LiveDocument::fixed(empty(Mode::Development)),
    )
}

/// The access mode of a production node without tokens.
fn closed() -> ApiAuth {
    following(
        Mode::Production,
        LiveDocument::fixed(empty(Mode::Production)),
    )
}

fn following(mode: Mode, live: LiveDocument) -> ApiAuth {
    let mut config = ServeConfig::defaults();
    config.mode = mode;
    ApiAuth::new(&config, live)
}

fn empty(mode: Mode) -> Document {
    Document::of(mode, "", &[])
}

/// A production document with these lines of a token file.
fn with_tokens(lines: &str) -> Option<Arc<Document>> {
    let (text, files) = ("api_token_file = 'tokens'", [("tokens", lines)]);
    Some(Arc::new(Document::of(Mode::Production, text, &files)))
}

impl ApiAuth {
    /// The access of a production node with these lines of a token file, and its document.
    pub(in crate::api) fn with_tokens(lines: &str, open: ApiOpen) -> (LiveDocument, Self) {
        let (mut config, live) = (ServeConfig::defaults(), LiveDocument::default());
        config.api.open = open;
        live.replace(with_tokens(lines));
        (live.clone(), Self::new(&config, live))
    }
}

struct Fixture {
    address: String,
    fake: Arc<Fake>,
    _stop: tokio_util::sync::DropGuard,
}

async fn port(connections_max: usize) -> Fixture {
    let fake = Arc::new(Fake::default());
    let here = |text: &'static str| axum::routing::post(move || async move { text });
    let http = axum::Router::new().route("/v1/more", here("more"));
    let grpc = axum::Router::new().route("/package.Service/{*call}", here("called"));
    let services = Services {
        admin: Arc::clone(&fake) as _,
        ..scopes::served(http, grpc)
    };
    let router = services.with_auth(open());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let stop = CancellationToken::new();
    tokio::spawn(serve(
        ApiListener::new(listener, connections_max),
        router,
        stop.clone(),
    ));
    Fixture {
        address,
        fake,
        _stop: stop.drop_guard(),
    }
}

impl Fixture {
    async fn ask(&self, path: &str, body: Option<Value>) -> (StatusCode, Value) {
        let patience = Duration::from_secs(10);
        let asked = ApiRequest {
            path,
            body: body.as_ref(),
            token: None,
        };
        let answer = request::request(&self.address, asked, patience).await;
        let (status, bytes) = answer.unwrap();
        let text = String::from_utf8(bytes.to_vec()).unwrap();
        (
            status,
            serde_json::from_str(&text).unwrap_or(Value::String(text)),
        )
    }
}

#[tokio::test]
async fn status_has_the_shape_of_the_contract() {
    let port = port(8).await;
    let (status, answer) = port.ask("/v1/status", None).await;
    assert_eq!(status, StatusCode::OK);
    let group = |group: u32, leader: Value| {
        json!({
            "group": group, "leader": leader, "term": 3, "applied": 12, "first": 1,
            "connected": 2, "away": 1, "hash": "", "hash_at": null, "document_version": 8,
        })
    };
    let groups = [group(0, json!(2)), group(1, Value::Null)];
    let mut expected = json!({
        "node_id": 1, "cluster_id": "c", "version": "0", "zone": null, "ready": false,
        "feature_level": null, "reason": "no quorum", "groups": groups, "nodes": [{
            "id": 2, "address": "h:1", "up": false, "last_contact_ms": 1200, "error": "refused",
            "votes": true,
        }], "gateways": [{ "id": 9, "address": "g:1", "connected": 4 }], "backends": [{
            "id": "b", "name": "chat", "node": 2, "namespaces": ["/chat"], "open_calls": 3,
        }],
        "settings": [{ "key": "retention", "value": "30m" }],
        "awaiting_restart": [],
        "document": {
            "version": 8, "applied_ms": 1_700_000_000_000_u64, "problem": null,
            "pending": [{ "key": "retention_count", "value": "1000", "wanted": "100" }],
            "has_old_secret": false,
        },
    });
    assert_eq!(answer, expected);
    let (_, answer) = port
        .ask("/v1/status?namespace=/chat%20%26%20more", None)
        .await;
    expected["namespace"] = json!({ "name": "/chat & more", "group": 0, "leader": 2 });
    assert_eq!(answer, expected);
}

#[tokio::test]
async fn the_status_includes_state_hashes_only_on_request() {
    let port = port(8).await;
    let hashes = |answer: Value| {
        let groups = answer["groups"].as_array().unwrap().clone();
        groups
            .iter()
            .map(|group| (group["hash"].clone(), group["hash_at"].clone()))
            .collect::<Vec<_>>()
    };
    for (path, hash) in [
        ("/v1/status?hash=false", (json!(""), Value::Null)),
        ("/v1/status?hash=true", (json!("00ff"), json!(12))),
    ] {
        let (status, answer) = port.ask(path, None).await;
        assert_eq!(status, StatusCode::OK);
        assert_eq!(hashes(answer), [hash.clone(), hash], "{path}");
    }
    let (status, _) = port.ask("/v1/status?hash=yes", None).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn commands_reach_the_node_and_their_errors_reach_the_caller() {
    let port = port(8).await;
    let refused = |code: &str, message: &str| {
        let error = json!({ "code": code, "message": message });
        json!({ "ok": false, "error": error })
    };
    let transfer = |group: u32| Some(json!({ "group": group, "to": 2 }));
    for (path, body, status, answer) in [
        ("/v1/drain", Some(json!({})), 200, json!({ "ok": true })),
        (
            "/v1/transfer-leader",
            transfer(0),
            200,
            json!({ "ok": true }),
        ),
        (
            "/v1/transfer-leader",
            transfer(1),
            503,
            refused("unavailable", "node 2 leads"),
        ),
        (
            "/v1/transfer-leader",
            transfer(2),
            500,
            refused("failed", "disk"),
        ),
        (
            "/v1/transfer-leader",
            transfer(3),
            400,
            refused("invalid", "no such group"),
        ),
        (
            "/v1/snapshot",
            Some(json!({ "group": null })),
            200,
            json!({ "ok": true, "snapshots": [{ "group": 0, "index": 12 }] }),
        ),
        (
            "/v1/nothing",
            None,
            404,
            refused("not_found", "the API has no such path"),
        ),
        (
            "/v1/drain",
            None,
            405,
            refused("invalid", "this path does not support the request method"),
        ),
    ] {
        let (got, said) = port.ask(path, body.clone()).await;
        assert_eq!((got.as_u16(), said), (status, answer), "{path} {body:?}");
    }
    let commands = port.fake.commands.lock().clone();
    assert_eq!(commands[..2], ["drain", "transfer 0 to 2"]);
    assert_eq!(commands.last().unwrap(), "snapshot None");
    assert_eq!(commands.len(), 6, "what is malformed reaches nobody");
}

#[tokio::test]
async fn malformed_commands_are_rejected_with_a_json_error() {
    let port = port(8).await;
    for (path, body) in [
        ("/v1/drain", json!({ "now": true })),
        ("/v1/transfer-leader", json!({ "group": 0 })),
        ("/v1/transfer-leader", json!({ "group": -1, "to": 2 })),
        ("/v1/snapshot", json!([])),
        ("/v1/snapshot", json!({ "groups": 1 })),
    ] {
        let (status, answer) = port.ask(path, Some(body.clone())).await;
        assert!(status.is_client_error(), "{path} {body} {status}");
        assert_eq!(answer["error"]["code"], "invalid", "{path} {body}");
    }
    assert!(port.fake.commands.lock().is_empty());
}

/// Sends what a cross-origin page can send without a preflight request.
#[tokio::test]
async fn a_cross_origin_form_cannot_run_commands() {
    let port = port(8).await;
    let mut stream = TcpStream::connect(&port.address).await.unwrap();
    let head = "POST /v1/drain HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\n";
    let rest = "Content-Length: 2\r\nConnection: close\r\n\r\n{}";
    stream
        .write_all(format!("{head}{rest}").as_bytes())
        .await
        .unwrap();
    let mut answer = String::new();
    tokio::io::AsyncReadExt::read_to_string(&mut stream, &mut answer)
        .await
        .unwrap();
    assert!(answer.starts_with("HTTP/1.1 415 "), "{answer}");
    assert!(port.fake.commands.lock().is_empty());
}

#[tokio::test]
async fn metrics_are_rendered_and_requests_are_counted_by_route() {
    let port = port(8).await;
    port.ask("/v1/some/path", None).await;
    let (status, text) = port.ask("/metrics", None).await;
    assert_eq!(status, StatusCode::OK);
    let text = text.as_str().unwrap();
    assert!(text.contains("# TYPE roomcast_sessions gauge\n"), "{text}");
    let counted = "roomcast_http_requests_total{route=\"other\",status=\"404\"}";
    assert!(text.contains(counted), "{text}");
    assert!(!text.contains("/v1/some"), "a path is no label");
}

#[tokio::test]
async fn connections_above_the_bound_wait_for_their_turn() {
    let port = port(1).await;
    let idle = TcpStream::connect(&port.address).await.unwrap();
    tokio::time::sleep(Duration::from_millis(50)).await;
    let short = Duration::from_millis(300);
    let waiting = request::request(&port.address, ApiRequest::get("/v1/status"), short).await;
    assert!(
        matches!(waiting, Err(request::RequestError::Timeout { .. })),
        "{waiting:?}"
    );
    drop(idle);
    let (status, _) = port.ask("/v1/status", None).await;
    assert_eq!(status, StatusCode::OK);
}

#[tokio::test]
async fn a_pool_of_idle_connections_does_not_lock_out_an_operator() {
    let port = port(8).await;
    let mut pool = Vec::new();
    for number in 0..12 {
        let mut stream = TcpStream::connect(&port.address).await.unwrap();
        let request = b"GET /v1/status HTTP/1.1\r\nhost: localhost\r\n\r\n";
        stream.write_all(request).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let byte = tokio::time::timeout(Duration::from_secs(10), stream.read_u8());
            head.push(byte.await.expect("a response").unwrap().into());
        }
        assert_eq!(head.contains("connection: close"), number >= 8, "{head}");
        pool.push(stream);
    }
    assert_eq!(port.ask("/v1/status", None).await.0, StatusCode::OK);
}

#[tokio::test]
async fn the_api_port_serves_http_2_and_additional_routes() {
    let port = port(8).await;
    let (status, text) = port.ask("/v1/more", Some(json!({}))).await;
    assert_eq!((status, text), (StatusCode::OK, json!("more")));
    let stream = TcpStream::connect(&port.address).await.unwrap();
    let io = hyper_util::rt::TokioIo::new(stream);
    let executor = hyper_util::rt::TokioExecutor::new();
    let (mut sender, connection) = hyper::client::conn::http2::handshake(executor, io)
        .await
        .unwrap();
    tokio::spawn(connection);
    for (path, expected) in [
        ("/v1/more", StatusCode::OK),
        ("/package.Service/Call", StatusCode::OK),
        ("/v1/nothing", StatusCode::NOT_FOUND),
    ] {
        let request = http::Request::post(format!("http://{}{path}", port.address))
            .header("content-type", "application/grpc")
            .body(http_body_util::Empty::<bytes::Bytes>::new())
            .unwrap();
        let answer = sender.send_request(request).await.unwrap();
        assert_eq!(answer.version(), http::Version::HTTP_2);
        assert_eq!(answer.status(), expected, "{path}");
    }
    let counted = roomcast_platform::metrics::install().unwrap().render();
    let line = "roomcast_http_requests_total{route=\"grpc\",status=\"200\"}";
    assert!(counted.contains(line), "{counted}");
}
