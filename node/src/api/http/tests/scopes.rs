//! Tests token scopes and revocation.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::response::Response;
use axum::{Router, routing};
use futures_util::stream;
use http::{Method, Request, StatusCode, header};
use http_body_util::BodyExt;
use serde_json::Value;
use tokio::time::timeout;
use tower::ServiceExt;

use super::{Fake, with_tokens};
use crate::api::grpc;
use crate::api::http::diagnostics;
use crate::api::http::json::{self, OPENAPI};
use crate::api::http::scopes::{RULES, rule};
use crate::api::http::{ApiAuth, Services};
use crate::api::http::{admin, settings, status};
use crate::api::operations::Operations;
use crate::backend::BackendDoor;
use crate::config::{ApiOpen, LiveDocument, Scope};
use crate::diagnostics::Diagnostics;

/// The protobuf definitions of the port's services.
const PROTOS: [&str; 2] = [
    include_str!("../../../../../proto/proto/api.proto"),
    include_str!("../../../../../proto/proto/backend.proto"),
];
const JSON: &str = "application/json";
const GRPC: &str = "application/grpc";
const SOON: Duration = Duration::from_secs(30);

/// For each scope, one token with only that scope and one with all others.
fn tokens() -> String {
    let words = Scope::ALL.map(Scope::name);
    let lines = words.map(|word| {
        let others: Vec<&str> = words.into_iter().filter(|other| *other != word).collect();
        let others = others.join(",");
        let only = format!("only-{word} {word} {word}-0123456789abcdef\n");
        only + &format!("no-{word} {others} no-{word}-0123456789abcdef\n")
    });
    lines.concat()
}

fn auth(open: ApiOpen) -> (LiveDocument, ApiAuth) {
    ApiAuth::with_tokens(&tokens(), open)
}

pub(super) fn served(http: Router, grpc: Router) -> Services {
    let fake = Arc::new(Fake::default());
    let metrics = roomcast_platform::metrics::install().unwrap();
    let diagnostics = Arc::new(Diagnostics::new(0, metrics.clone()));
    Services {
        status: Arc::clone(&fake) as _,
        admin: fake,
        metrics,
        http: http.merge(diagnostics::router(Arc::clone(&diagnostics))),
        diagnostics,
        nodes: None,
        grpc,
    }
}

/// All routes of a node that has not joined its cluster.
fn node(auth: &ApiAuth) -> Router {
    let operations = Arc::new(Operations::default());
    let grpc = grpc::router(Arc::clone(&operations), Arc::new(Fake::default()));
    let grpc = grpc.merge(BackendDoor::default().router());
    served(json::router(operations), grpc).with_auth(auth.clone())
}

fn is_grpc(path: &str) -> bool {
    path.starts_with("/roomcast.")
}

/// Returns the method that the OpenAPI document lists for a path.
pub(super) fn method(path: &str) -> Method {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    match document["paths"][path]["get"].is_object() {
        true => Method::GET,
        false => Method::POST,
    }
}

pub(super) async fn ask(router: &Router, path: &str, token: Option<&str>) -> Response {
    let kind = if is_grpc(path) { GRPC } else { JSON };
    let mut request = Request::builder()
        .uri(path)
        .method(method(path))
        .header(header::CONTENT_TYPE, kind);
    if let Some(token) = token {
        request = request.header(
            header::AUTHORIZATION,
            format!("Bearer {token}-0123456789abcdef"),
        );
    }
    let request = request.body(Body::empty()).unwrap();
    router.clone().oneshot(request).await.unwrap()
}

/// Returns the error code and message, or `None` if the request was authorized.
async fn refusal(router: &Router, path: &str, token: Option<&str>) -> Option<(String, String)> {
    let answer = ask(router, path, token).await;
    if is_grpc(path) {
        let of = |name| Some(answer.headers().get(name)?.to_str().unwrap().to_owned());
        let refused = ["7", "16"].contains(&of("grpc-status").as_deref()?);
        let message = of("grpc-message").unwrap_or_default();
        return refused.then(|| (of("roomcast-code").unwrap(), message.replace("%20", " ")));
    }
    let refused = [StatusCode::FORBIDDEN, StatusCode::UNAUTHORIZED].contains(&answer.status());
    let body = answer.into_body();
    if !refused {
        return None;
    }
    let body: Value = serde_json::from_slice(&body.collect().await.unwrap().to_bytes()).unwrap();
    let word = |key: &str| body["error"][key].as_str().unwrap().to_owned();
    Some((word("code"), word("message")))
}

#[test]
fn every_route_and_method_has_its_scope_and_nothing_else_has_one() {
    let mut served = BTreeSet::new();
    served.extend(status::routes().iter().map(|(path, _)| (*path).to_owned()));
    served.extend(admin::routes().iter().map(|(path, _)| (*path).to_owned()));
    served.extend(
        admin::backup_routes()
            .iter()
            .map(|(path, _)| (*path).to_owned()),
    );
    served.extend(
        settings::routes()
            .iter()
            .map(|(path, _)| (*path).to_owned()),
    );
    served.extend(json::routes().iter().map(|(path, _)| (*path).to_owned()));
    served.extend(
        diagnostics::routes()
            .iter()
            .map(|(path, _)| (*path).to_owned()),
    );
    for proto in PROTOS.iter().flat_map(|it| it.split("\nservice ").skip(1)) {
        let after = |line: &str, word: &str| {
            let rest = line.trim().strip_prefix(word)?;
            Some(rest.split(['(', ' ']).next().unwrap().to_owned())
        };
        let service = proto.split(' ').next().unwrap();
        let methods = proto.lines().filter_map(|line| {
            let method = after(line, "rpc ")?;
            let is_stream = line.contains("returns (stream ");
            Some((format!("/roomcast.v1.{service}/{method}"), is_stream))
        });
        for (path, is_stream) in methods {
            assert_eq!(rule(&path).is_stream, is_stream, "{path}");
            served.insert(path);
        }
    }
    let listed: Vec<String> = RULES.iter().map(|rule| rule.path.to_owned()).collect();
    assert_eq!(listed.iter().cloned().collect::<BTreeSet<_>>(), served);
    assert_eq!(listed.len(), served.len(), "a path has one row");
    assert_eq!(rule("/v1/anything").scope, Scope::Operate);
}

#[tokio::test]
async fn a_token_grants_exactly_its_scopes() {
    let (_changes, auth) = auth(ApiOpen::NONE);
    let router = node(&auth);
    for rule in RULES {
        let (path, own) = (rule.path, rule.scope.name());
        assert_eq!(refusal(&router, path, Some(own)).await, None, "{path}");
        let without = refusal(&router, path, Some(&format!("no-{own}"))).await;
        let lacks = format!("the token no-{own} lacks the scope {own}");
        assert_eq!(without, Some(("forbidden".to_owned(), lacks)), "{path}");
        for (token, words) in [(None, "is missing"), (Some("unknown"), "is not known")] {
            let (code, message) = refusal(&router, path, token).await.unwrap();
            assert_eq!(code, "unauthenticated", "{path}");
            assert!(message.contains(words), "{path}: {message}");
        }
    }
    let counted = roomcast_platform::metrics::install().unwrap().render();
    let line = "roomcast_api_refusals_total{token=\"no-sockets\",reason=\"sockets\"}";
    assert!(counted.contains(line), "{counted}");
}

#[tokio::test]
async fn only_routes_configured_as_open_need_no_token() {
    let metrics = ApiOpen {
        metrics: true,
        ..ApiOpen::NONE
    };
    for (open, statuses) in [
        (ApiOpen::ALL, [200, 401, 200]),
        (ApiOpen::NONE, [401, 401, 401]),
        (metrics, [200, 401, 401]),
    ] {
        let (_changes, auth) = auth(open);
        let router = node(&auth);
        let paths = ["/metrics", "/v1/status", "/v1/openapi.json"];
        for (path, status) in paths.into_iter().zip(statuses) {
            let answer = ask(&router, path, None).await;
            assert_eq!(answer.status(), status, "{path} {open:?}");
            let answer = ask(&router, path, Some("read")).await;
            assert_eq!(answer.status(), 200, "{path} {open:?}");
        }
    }
}

/// Sends one chunk and then keeps the response open. Signals when the request body has ended.
pub(super) fn endless(ended: tokio::sync::mpsc::Sender<()>) -> routing::MethodRouter {
    routing::any(move |request: Request<Body>| async move {
        tokio::spawn(async move {
            let _whole = request.into_body().collect().await;
            ended.send(()).await.unwrap();
        });
        let word = stream::iter([Ok::<_, std::io::Error>(Bytes::from_static(b"word"))]);
        Body::from_stream(futures_util::StreamExt::chain(word, stream::pending()))
    })
}

#[tokio::test]
async fn a_stream_ends_when_its_token_no_longer_authorizes_it() {
    let (changes, auth) = auth(ApiOpen::ALL);
    let (ended, mut endings) = tokio::sync::mpsc::channel(2);
    let http = Router::new().route("/v1/follow", endless(ended.clone()));
    let serve = "/roomcast.v1.Backend/Serve";
    let router = served(http, Router::new().route(serve, endless(ended))).with_auth(auth);
    let open = |path: &'static str, kind, token| {
        let request = Request::post(path)
            .header(header::CONTENT_TYPE, kind)
            .header(
                header::AUTHORIZATION,
                format!("Bearer {token}-0123456789abcdef"),
            );
        let said = Body::from_stream(stream::pending::<Result<Bytes, std::io::Error>>());
        router.clone().oneshot(request.body(said).unwrap())
    };
    let mut follow = open("/v1/follow", JSON, "read").await.unwrap().into_body();
    let mut serve = open(serve, GRPC, "backend").await.unwrap().into_body();
    for body in [&mut follow, &mut serve] {
        let word = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!(&word[..], b"word");
    }
    // Removing an unrelated token ends neither stream.
    let left = "a read read-0123456789abcdef\nb backend backend-0123456789abcdef";
    changes.replace(with_tokens(left));
    let still = timeout(Duration::from_millis(100), follow.frame()).await;
    assert!(still.is_err(), "{still:?}");
    assert!(endings.is_empty());

    // One token is removed, and the other changes its scope.
    changes.replace(with_tokens("b read backend-0123456789abcdef"));
    let end = timeout(SOON, follow.frame()).await.unwrap();
    assert!(end.is_none(), "{end:?}");
    let end = timeout(SOON, serve.frame()).await.unwrap().unwrap();
    let trailers = end.unwrap().into_trailers().unwrap();
    assert_eq!(trailers["grpc-status"], "16");
    assert!(timeout(SOON, serve.frame()).await.unwrap().is_none());
    for _ in 0..2 {
        timeout(SOON, endings.recv()).await.unwrap().unwrap();
    }
}

fn post(path: &str, body: Body) -> Request<Body> {
    let bearer = format!("Bearer {}-0123456789abcdef", rule(path).scope.name());
    let request = Request::post(path)
        .header(
            header::CONTENT_TYPE,
            if is_grpc(path) { GRPC } else { JSON },
        )
        .header(header::AUTHORIZATION, bearer);
    request.body(body).unwrap()
}

#[tokio::test]
async fn a_request_is_rejected_if_its_token_is_removed_before_its_body_arrives() {
    let (changes, auth) = auth(ApiOpen::NONE);
    let router = node(&auth);
    let unary = RULES
        .iter()
        .filter(|rule| !rule.is_stream)
        .map(|rule| rule.path);
    for path in unary.filter(|path| method(path) == Method::POST) {
        changes.replace(with_tokens(&tokens()));
        let body = Body::from_stream(stream::pending::<Result<Bytes, std::io::Error>>());
        let mut response = Box::pin(router.clone().oneshot(post(path, body)));
        assert!(futures_util::poll!(&mut response).is_pending(), "{path}");
        changes.replace(with_tokens("other all other-0123456789abcdef"));
        let response = timeout(SOON, response).await.expect(path).unwrap();
        match is_grpc(path) {
            true => assert_eq!(response.headers()["grpc-status"], "16", "{path}"),
            false => assert_eq!(response.status(), 401, "{path}"),
        }
    }
}

#[tokio::test]
async fn a_backup_fails_visibly_when_its_token_is_removed() {
    let (changes, auth) = auth(ApiOpen::NONE);
    let response = node(&auth)
        .oneshot(post(admin::BACKUP_PATH, "{}".into()))
        .await
        .unwrap();
    assert_eq!(response.status(), 200);
    changes.replace(with_tokens("other all other-0123456789abcdef"));
    response.into_body().collect().await.unwrap_err();
}
