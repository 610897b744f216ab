//! The application operations under `/v1/`, as HTTP with JSON.
//!
//! - `calls`: one handler per route.
//! - `object`: extracts a request body that must be a JSON object.
//! - `query`: parses query parameters.
//! - `requests`: the request bodies.
//! - `answers`: the response bodies.
//! - `text`: raw JSON and base64 conversions.
//! - `follow`: streams a namespace as server-sent events.
//!
//! Event arguments keep the caller's exact JSON text. Binary attachments are sent as base64, and
//! the arguments contain their placeholders.

mod calls;

mod object;
mod query;
mod requests;

mod answers;
mod text;

mod follow;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::{MethodRouter, get, post};

pub(super) use follow::put_off;
pub(super) use query::{Given, Parameters};

use super::port::all;
use crate::api::operations::Operations;
use roomcast_core::limits;

/// The OpenAPI document, which describes every path of the API port.
pub(super) const OPENAPI: &str = include_str!("openapi.json");

type Shared = Arc<Operations>;

pub(super) fn routes() -> Vec<(&'static str, MethodRouter<Shared>)> {
    vec![
        ("/v1/publish", post(calls::publish)),
        ("/v1/publish-batch", post(calls::publish_batch)),
        ("/v1/emit-with-ack", post(calls::emit_with_ack)),
        ("/v1/server-side-emit", post(calls::server_side_emit)),
        ("/v1/sockets-join", post(calls::sockets_join)),
        ("/v1/sockets-leave", post(calls::sockets_leave)),
        ("/v1/disconnect-sockets", post(calls::disconnect_sockets)),
        ("/v1/set-data", post(calls::set_data)),
        ("/v1/revoke", post(calls::revoke)),
        ("/v1/sockets", get(calls::sockets)),
        ("/v1/members", get(calls::members)),
        ("/v1/rooms", get(calls::rooms)),
        ("/v1/history", get(calls::history)),
        (follow::PATH, get(follow::follow)),
    ]
}

/// Returns the routes of the application operations, for [`super::Extra`].
pub fn router(operations: Shared) -> Router {
    all(routes())
        .layer(DefaultBodyLimit::max(limits::API_REQUEST_BYTES_MAX))
        .with_state(operations)
}
