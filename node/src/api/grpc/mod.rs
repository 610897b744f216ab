//! The gRPC services on the API port: `roomcast.v1.Api`, `roomcast.v1.Namespaces`, health and
//! reflection.
//!
//! - `service`: passes each call's message unchanged to `operations`.
//! - `follow`: encodes the response of `Follow`.
//! - `namespaces`: the same for the second service.
//! - `health`: reports the node's readiness.
//! - `reflection`: describes the services to tools.
//! - `open_calls`: bounds the calls of those two, which need no token.

mod follow;
pub(crate) mod health;
mod namespaces;
mod open_calls;
pub(crate) mod reflection;
mod service;

use std::sync::Arc;

use axum::Router;
use axum::middleware::map_response;
use roomcast_proto::api::api_server::ApiServer;
use roomcast_proto::api::namespaces_server::NamespacesServer;
use roomcast_types::limits;
use service::Service;

use crate::api::http::StatusSource;
use crate::api::operations::Operations;

/// Returns the gRPC routes.
pub(crate) fn router(operations: Arc<Operations>, status: Arc<dyn StatusSource>) -> Router {
    let service = Arc::new(Service { operations, status });
    let namespaces = NamespacesServer::from_arc(Arc::clone(&service))
        .max_decoding_message_size(limits::API_REQUEST_BYTES_MAX);
    let api = ApiServer::from_arc(service).max_decoding_message_size(limits::API_REQUEST_BYTES_MAX);
    Router::new()
        .route_service("/roomcast.v1.Api/{*call}", api)
        .route_layer(map_response(follow::replace_body))
        .route_service("/roomcast.v1.Namespaces/{*call}", namespaces)
}

#[cfg(test)]
mod tests;
