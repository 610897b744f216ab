//! The application operations under `/v1/`, as HTTP with JSON.
//!
//! - `batch`: finds the namespace of a batch before it is parsed.
//! - `handlers`: one handler per route.
//! - `fences`: the handlers and bodies for fences and splits.
//! - `object`: extracts a request body that must be a JSON object.
//! - `query`: the query parameters of each operation.
//! - `requests`: the request bodies.
//! - `responses`: the response bodies.
//! - `text`: raw JSON and base64 conversions.
//! - `follow`: streams a namespace as server-sent events.
//! - `tests`: generates the schemas in `openapi.json`.
//!
//! Event arguments keep the caller's exact JSON text. Binary attachments are sent as base64, and
//! the arguments contain their placeholders.

pub(super) mod batch;
mod fences;
mod handlers;

mod object;
mod query;
mod requests;

mod responses;
mod text;

pub(super) mod follow;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, FromRequestParts};
use axum::http::request::Parts;
use axum::routing::{MethodRouter, get, post};
pub(super) use responses::Done;
use roomcast_types::limits;

use super::route_list::all;
use crate::api::operations::Operations;

/// The OpenAPI document, which describes every path of the API port.
pub(super) const OPENAPI: &str = include_str!("openapi.json");

type Shared = Arc<Operations>;

/// Extracts the operations that the request's token may use.
struct Permitted(Shared);

impl FromRequestParts<Shared> for Permitted {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, all: &Shared) -> Result<Self, Infallible> {
        Ok(Self(all.for_request(&head.extensions)))
    }
}

pub(super) fn routes() -> Vec<(&'static str, MethodRouter<Shared>)> {
    vec![
        ("/v1/publish", post(handlers::publish)),
        (batch::PATH, post(handlers::publish_batch)),
        ("/v1/emit-with-ack", post(handlers::emit_with_ack)),
        ("/v1/server-side-emit", post(handlers::server_side_emit)),
        ("/v1/sockets-join", post(handlers::sockets_join)),
        ("/v1/sockets-leave", post(handlers::sockets_leave)),
        ("/v1/disconnect-sockets", post(handlers::disconnect_sockets)),
        ("/v1/set-data", post(handlers::set_data)),
        ("/v1/revoke", post(handlers::revoke)),
        ("/v1/lift-revocation", post(handlers::lift_revocation)),
        ("/v1/delete-event", post(handlers::delete_event)),
        ("/v1/revocations", get(handlers::revocations)),
        ("/v1/sockets", get(handlers::sockets)),
        ("/v1/members", get(handlers::members)),
        ("/v1/rooms", get(handlers::rooms)),
        ("/v1/history", get(handlers::history)),
        ("/v1/event", get(handlers::event)),
        (follow::PATH, get(follow::follow)),
        ("/v1/renew-tokens", post(handlers::renew_tokens)),
        ("/v1/close-namespaces", post(fences::close_namespaces)),
        ("/v1/open-namespaces", post(fences::open_namespaces)),
        ("/v1/purge-namespaces", post(fences::purge_namespaces)),
        ("/v1/begin-split", post(fences::begin_split)),
        ("/v1/abandon-split", post(fences::abandon_split)),
        ("/v1/release-split", post(fences::release_split)),
        ("/v1/accept-split", post(fences::accept_split)),
        ("/v1/fences", get(fences::list)),
    ]
}

/// Returns the routes of the application operations.
pub(crate) fn router(operations: Shared) -> Router {
    all(routes())
        .layer(DefaultBodyLimit::max(limits::API_REQUEST_BYTES_MAX))
        .with_state(operations)
}

#[cfg(test)]
mod tests;
