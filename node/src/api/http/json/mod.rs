//! The application operations under `/v1/`, as HTTP with JSON.
//!
//! - `batch`: finds the namespace of a batch before it is parsed.
//! - `handlers`: one handler per route.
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
mod handlers;

mod object;
mod query;
mod requests;

mod responses;
mod text;

pub(super) mod follow;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::{MethodRouter, get, post};
pub(super) use responses::Done;
use roomcast_types::limits;

use super::route_list::all;
use crate::api::operations::Operations;

/// The OpenAPI document, which describes every path of the API port.
pub(super) const OPENAPI: &str = include_str!("openapi.json");

type Shared = Arc<Operations>;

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
        (follow::PATH, get(follow::follow)),
    ]
}

/// Returns the routes of the application operations, for [`super::Extra`].
pub fn router(operations: Shared) -> Router {
    all(routes())
        .layer(DefaultBodyLimit::max(limits::API_REQUEST_BYTES_MAX))
        .with_state(operations)
}

#[cfg(test)]
mod tests;
