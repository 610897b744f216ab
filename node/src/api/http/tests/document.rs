//! Checks that the OpenAPI document matches the routes.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use http::{Method, Request, StatusCode};
use serde_json::Value;
use tower::ServiceExt;

use super::open;
use super::scopes::served;
use crate::api::http::json::{self, OPENAPI};
use crate::api::http::scopes::rule;
use crate::api::http::{admin, diagnostics, settings, status};
use crate::api::operations::Operations;

const METHODS: [Method; 5] = [
    Method::GET,
    Method::POST,
    Method::PUT,
    Method::PATCH,
    Method::DELETE,
];

fn port() -> axum::Router {
    let http = json::router(Arc::new(Operations::default()));
    served(http, axum::Router::new()).with_auth(open())
}

/// Returns each route's path with every method that it supports.
async fn routes() -> BTreeSet<(String, Method)> {
    let mut paths: Vec<&'static str> = Vec::new();
    paths.extend(status::routes().iter().map(|(path, _)| *path));
    paths.extend(admin::routes().iter().map(|(path, _)| *path));
    paths.extend(admin::backup_routes().iter().map(|(path, _)| *path));
    paths.extend(settings::routes().iter().map(|(path, _)| *path));
    paths.extend(json::routes().iter().map(|(path, _)| *path));
    paths.extend(diagnostics::routes().iter().map(|(path, _)| *path));
    let router = port();
    let mut found = BTreeSet::new();
    for path in paths {
        for method in METHODS {
            let request = Request::builder().method(&method).uri(path);
            let request = request.body(Body::empty()).unwrap();
            let answer = router.clone().oneshot(request).await.unwrap();
            assert_ne!(answer.status(), StatusCode::NOT_FOUND, "{path}");
            if answer.status() != StatusCode::METHOD_NOT_ALLOWED {
                found.insert((path.to_owned(), method));
            }
        }
    }
    found
}

#[tokio::test]
async fn the_document_describes_every_route_and_no_other() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut described = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            let method = Method::from_bytes(method.to_uppercase().as_bytes()).unwrap();
            described.insert((path.clone(), method));
        }
    }
    let served = routes().await;
    assert!(served.len() > 15, "{served:?}");
    assert_eq!(served, described);
}

/// A route's error for an unknown parameter names all parameters that the route reads.
#[tokio::test]
async fn the_document_describes_every_query_parameter_and_no_other() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let router = port();
    for (path, method) in routes().await {
        let operation = &document["paths"][&path][method.as_str().to_lowercase()];
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let described: BTreeSet<&str> = parameters
            .map(|it| match it["$ref"].as_str() {
                Some(reference) => document.pointer(&reference[1..]).unwrap(),
                None => it,
            })
            .filter(|it| it["in"] == "query")
            .map(|it| it["name"].as_str().unwrap())
            .collect();
        let body = match path.as_str() {
            "/v1/preview-settings" => r#"{"settings":""}"#,
            _ => "{}",
        };
        let request = Request::builder().method(method).uri(format!("{path}?x=1"));
        let request = request.header("content-type", "application/json");
        let response = router
            .clone()
            .oneshot(request.body(Body::from(body)).unwrap());
        let body = to_bytes(response.await.unwrap().into_body(), usize::MAX).await;
        let body: Value = serde_json::from_slice(&body.unwrap()).unwrap_or_default();
        let message = body["error"]["message"].as_str().unwrap_or_default();
        let names = message.strip_prefix(r#"unknown query parameter "x"; expected: "#);
        let names = names.into_iter().flat_map(|names| names.split(", "));
        let node = (!rule(&path).is_stream).then_some("node");
        assert_eq!(described, names.chain(node).collect(), "{path}");
    }
}

#[test]
fn the_openapi_document_states_the_required_scope_of_each_path() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for operation in methods.as_object().unwrap().values() {
            let wanted = operation["security"].as_array().unwrap().last().unwrap();
            assert_eq!(wanted["token"][0], rule(path).scope.name(), "{path}");
        }
    }
}

/// Every reference in the document resolves.
#[test]
fn every_reference_in_the_openapi_document_resolves() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut open = vec![&document];
    let mut count = 0;
    while let Some(value) = open.pop() {
        if let Some(Value::String(reference)) = value.get("$ref") {
            let pointer = reference.strip_prefix('#').unwrap();
            assert!(document.pointer(pointer).is_some(), "{reference}");
            count += 1;
        }
        match value {
            Value::Array(items) => open.extend(items),
            Value::Object(fields) => open.extend(fields.values()),
            _ => {}
        }
    }
    assert!(count > 100, "{count}");
}
