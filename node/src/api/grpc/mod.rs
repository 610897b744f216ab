//! The gRPC service `roomcast.v1.Api` on the API port.
//!
//! - `service`: passes each call's message unchanged to `operations`.

mod service;

use std::sync::Arc;

use axum::Router;
use roomcast_proto::api::api_server::ApiServer;
use roomcast_types::limits;
use service::Service;

use crate::api::http::StatusSource;
use crate::api::operations::Operations;

/// Returns the gRPC routes, for [`crate::api::http::Extra`].
pub fn router(operations: Arc<Operations>, status: Arc<dyn StatusSource>) -> Router {
    let service = ApiServer::new(Service { operations, status })
        .max_decoding_message_size(limits::API_REQUEST_BYTES_MAX);
    Router::new().route_service("/roomcast.v1.Api/{*call}", service)
}
