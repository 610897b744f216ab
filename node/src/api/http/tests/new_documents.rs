//! Tests the operator token, and how access follows the document and the lease.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::response::Response;
use futures_util::FutureExt;
use http::{Request, header};
use http_body_util::BodyExt;
use roomcast_platform::tls::ClusterSecret;
use tokio::time::Instant;
use tower::ServiceExt;

use super::scopes::{endless, method, served};
use super::{empty, with_tokens};
use crate::api::http::ApiAuth;
use crate::config::{ApiTokens, LiveDocument, Losses, Mode, Scope, ServeConfig};

const SECRETS: [&str; 2] = [
    "4f1c9a7be2d3408c95b6e0a17d28f3c1",
    "b83e51d09c7a4f26a1e4d7c2905f6b38",
];
const OLD: &str = "old-0123456789abcdef";
const NEW: &str = "new-0123456789abcdef";
const SERVE: &str = "/roomcast.v1.Backend/Serve";

struct Port {
    auth: ApiAuth,
    router: Router,
    live: LiveDocument,
    has_lease: Arc<AtomicBool>,
}

impl Port {
    /// A port without a document, whose application routes always succeed.
    fn new(mode: Mode) -> Self {
        let has_lease = Arc::new(AtomicBool::new(true));
        let lease = Arc::clone(&has_lease);
        let live =
            LiveDocument::gated(move || lease.load(Relaxed).then_some(()).ok_or_else(String::new));
        let mut config = ServeConfig::defaults();
        config.mode = mode;
        config.tls.secret = Some(SECRETS.join(",").parse().unwrap());
        let auth = ApiAuth::new(&config, live.clone());
        let (ended, mut endings) = tokio::sync::mpsc::channel(1);
        tokio::spawn(async move { while endings.recv().await.is_some() {} });
        let routes = |paths: &[&str]| {
            let add = |all: Router, path: &&str| all.route(path, endless(ended.clone()));
            paths.iter().fold(Router::new(), add)
        };
        let http = routes(&["/v1/publish", "/v1/history", "/v1/revoke"]);
        Self {
            router: served(http, routes(&[SERVE])).with_auth(auth.clone()),
            auth,
            live,
            has_lease,
        }
    }

    /// Sends a request from loopback. An empty token is none.
    async fn send(&self, uri: &str, token: &str) -> Response {
        let kind = if uri == SERVE { "grpc" } else { "json" };
        let mut request = Request::builder()
            .uri(uri)
            .method(method(uri.split('?').next().unwrap()))
            .header(header::CONTENT_TYPE, format!("application/{kind}"))
            .extension(ConnectInfo(SocketAddr::from(([127, 0, 0, 1], 9))));
        if !token.is_empty() {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request.body(Body::from("{}")).unwrap();
        self.router.clone().oneshot(request).await.unwrap()
    }

    /// The statuses of a status request, a command and a publish.
    async fn statuses(&self, token: &str) -> [u16; 3] {
        let status = async |path| self.send(path, token).await.status().as_u16();
        [
            status("/v1/status").await,
            status("/v1/drain").await,
            status("/v1/publish").await,
        ]
    }
}

fn operator(secret: &str) -> String {
    secret.parse::<ClusterSecret>().unwrap().operator_token()
}

/// Reads a stream to its end, and returns its gRPC status.
async fn end_of(stream: Response) -> String {
    let whole = stream.into_body().collect().await.unwrap();
    let status = &whole.trailers().unwrap()["grpc-status"];
    status.to_str().unwrap().to_owned()
}

#[tokio::test]
async fn without_a_document_only_the_operator_and_loopback_have_status_and_commands() {
    for mode in [Mode::Production, Mode::Development] {
        let port = Port::new(mode);
        for secret in SECRETS {
            assert_eq!(port.statuses(&operator(secret)).await, [200, 200, 503]);
        }
        assert_eq!(port.statuses("").await, [200, 200, 503]);
        assert_eq!(port.statuses(OLD).await, [503; 3]);
        let foreign = ClusterSecret::random().operator_token();
        assert_eq!(port.statuses(&foreign).await, [503; 3]);
        let remote = Request::get("/v1/status").body(Body::empty()).unwrap();
        let response = port.router.clone().oneshot(remote).await.unwrap();
        assert_eq!(response.status(), 503);
        // A restored cluster gets its revocations before it admits clients.
        let revoked = port.send("/v1/revoke", &operator(SECRETS[0])).await;
        assert_eq!(revoked.status(), 200);
        assert_eq!(port.send("/v1/revoke", "").await.status(), 503);
        assert!(!port.auth.grants(OLD, Scope::Read));
    }
}

#[tokio::test]
async fn documents_add_the_first_token_and_remove_the_last_but_never_lock_the_operator_out() {
    let (port, operator) = (Port::new(Mode::Production), operator(SECRETS[0]));
    let closed = Some(Arc::new(empty(Mode::Production)));
    for (document, anonymous, with_token) in [
        (closed.clone(), [200, 200, 403], [200, 200, 403]),
        (with_tokens(&format!("a all {OLD}")), [401; 3], [200; 3]),
        (with_tokens("# no token"), [401; 3], [401; 3]),
        (
            with_tokens(&format!("a read {operator}")),
            [401; 3],
            [401; 3],
        ),
        (closed, [200, 200, 403], [200, 200, 403]),
    ] {
        port.live.replace(document);
        assert_eq!(port.statuses("").await, anonymous);
        assert_eq!(port.statuses(OLD).await, with_token);
        assert_eq!(port.statuses(&operator).await, [200; 3]);
        assert!(port.auth.grants(&operator, Scope::Operate));
    }
}

#[tokio::test]
async fn without_its_lease_a_token_only_diagnoses_the_cluster_and_repairs_its_own_node() {
    let port = Port::new(Mode::Production);
    port.live.replace(with_tokens(&format!("a all {OLD}")));
    port.has_lease.store(false, Relaxed);
    for (path, status) in [
        ("/v1/status", 200),
        ("/v1/drain", 200),
        ("/v1/snapshot", 200),
        ("/v1/drain?node=2", 503),
        ("/v1/remove-node", 503),
        ("/v1/backup", 503),
        ("/v1/history", 503),
        ("/v1/publish", 503),
    ] {
        assert_eq!(port.send(path, OLD).await.status(), status, "{path}");
    }
    assert_eq!(port.send(SERVE, OLD).await.headers()["grpc-status"], "14");
    assert_eq!(port.statuses(NEW).await, [503; 3], "it may be new");
    assert_eq!(port.statuses("").await, [401; 3]);
    assert_eq!(port.statuses(&operator(SECRETS[0])).await, [200; 3]);

    let open = Port::new(Mode::Development);
    open.live.replace(Some(Arc::new(empty(Mode::Development))));
    open.has_lease.store(false, Relaxed);
    assert_eq!(open.statuses("").await, [200, 200, 503]);
}

#[tokio::test(start_paused = true)]
async fn a_preview_counts_the_streams_that_settle_waits_for() {
    let port = Port::new(Mode::Production);
    let (old, new) = (format!("shop all {OLD}"), format!("shop all {NEW}"));
    port.live.replace(with_tokens(&format!("{old}\n{new}")));
    let streams = [port.send(SERVE, OLD).await, port.send(SERVE, OLD).await];
    let _kept = port.send(SERVE, NEW).await;
    let preview = |lines: &str| {
        let mut losses = Losses::default();
        port.auth.preview(&with_tokens(lines).unwrap(), &mut losses);
        losses.lines()
    };
    let tokens = ApiTokens::parse(&old).unwrap();
    let fingerprint = &tokens.principal(OLD).unwrap().fingerprint;
    let rotated = format!("API token \"shop\" with the fingerprint {fingerprint} is removed");
    assert_eq!(preview(&new), [format!("{rotated}: 2 open streams")]);
    let removed = "API token \"shop\" is removed: 3 open streams";
    assert_eq!(preview("# no token"), [removed]);
    let narrowed = "API token \"shop\" loses a scope or a namespace: 1 open stream";
    assert_eq!(preview(&format!("{old}\nshop read {NEW}")), [narrowed]);

    port.live.replace(with_tokens(&new));
    assert!(port.auth.settle().now_or_never().is_none());
    // A caller that does not read delays an `apply` only briefly.
    let started = Instant::now();
    port.auth.settle().await;
    assert!(started.elapsed() < Duration::from_secs(5));
    for stream in streams {
        assert_eq!(end_of(stream).await, "16");
    }
    assert!(port.auth.settle().now_or_never().is_some());
}

/// The gRPC codes are 14 (UNAVAILABLE) and 16 (UNAUTHENTICATED).
#[tokio::test]
async fn the_first_token_ends_anonymous_streams_and_a_lost_document_makes_callers_retry() {
    let port = Port::new(Mode::Development);
    port.live.replace(Some(Arc::new(empty(Mode::Development))));
    let anonymous = port.send(SERVE, "").await;
    port.live.replace(with_tokens(&format!("a all {OLD}")));
    assert_eq!(end_of(anonymous).await, "16");
    let known = port.send(SERVE, OLD).await;
    port.live.replace(None);
    assert_eq!(end_of(known).await, "14");
}

#[tokio::test]
async fn the_metrics_show_which_token_of_a_name_is_used() {
    let port = Port::new(Mode::Production);
    let lines = format!("rotated all {OLD}\nrotated all {NEW}");
    port.live.replace(with_tokens(&lines));
    port.statuses(NEW).await;
    let body = port.send("/metrics", "").await.into_body();
    let text = body.collect().await.unwrap().to_bytes();
    let (text, tokens) = (String::from_utf8_lossy(&text), ApiTokens::parse(&lines));
    for (principal, uses) in tokens.unwrap().principals().zip([0, 3]) {
        let fingerprint = &principal.fingerprint;
        let labels = format!("token=\"rotated\",fingerprint=\"{fingerprint}\"");
        let line = format!("roomcast_api_token_uses_total{{{labels}}} {uses}\n");
        assert!(text.contains(&line), "{line}");
    }
}
