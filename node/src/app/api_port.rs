//! Wires up the API port's routes and authorization.

use std::sync::Arc;

use axum::Router;
use roomcast_platform::shutdown::Tasks;

use super::{Node, NodeHandle};
use crate::api::grpc;
use crate::api::http::{self, ApiAuth, Services};
use crate::config::{LiveDocument, ServeConfig};

/// Returns the API port's router. Its health and reflection streams end when `tasks` stop.
pub(super) fn router(node: &Node, auth: &ApiAuth, tasks: &Tasks) -> Router {
    let (readiness, stop) = (Arc::<NodeHandle>::clone(&node.handle), tasks.token());
    let health = grpc::health::router(readiness, node.draining.clone(), &stop);
    let standard = http::standard_grpc(health, grpc::reflection::router(&stop), auth.clone());
    services(node).with_auth(auth.clone()).merge(standard)
}

/// Collects Roomcast's own services.
pub(super) fn services(node: &Node) -> Services {
    let (operations, admin) = (&node.operations, &node.handle);
    let http = http::json::router(Arc::clone(operations));
    let grpc = grpc::router(Arc::clone(operations), Arc::<NodeHandle>::clone(admin));
    Services {
        status: Arc::<NodeHandle>::clone(admin),
        admin: Arc::<NodeHandle>::clone(admin),
        metrics: node.metrics.clone(),
        diagnostics: Arc::clone(&node.diagnostics),
        nodes: Some(Arc::<NodeHandle>::clone(admin)),
        http: http.merge(http::diagnostics::router(Arc::clone(&node.diagnostics))),
        grpc: grpc.merge(node.backends.router()),
    }
}

/// Returns the port's authorization, which follows the document.
pub(super) fn auth(config: &ServeConfig, live: LiveDocument) -> ApiAuth {
    ApiAuth::new(config, live)
}
