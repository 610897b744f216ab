//! Wires up the API port's routes and authorization.

use std::sync::Arc;

use super::{Admin, Node, ServeError, secrets};
use crate::api::grpc;
use crate::api::http::{self, Access, Gate, Served};
use crate::config::{Mode, ServeConfig};
use roomcast_base::shutdown::Tasks;

/// Collects everything that the API port serves.
pub(super) fn served(node: &Node) -> Served {
    let (operations, admin) = (&node.operations, &node.admin);
    let http = http::json::router(Arc::clone(operations));
    let grpc = grpc::router(Arc::clone(operations), Arc::<Admin>::clone(admin));
    Served {
        status: Arc::<Admin>::clone(admin),
        admin: Arc::<Admin>::clone(admin),
        metrics: node.metrics.clone(),
        diagnostics: Arc::clone(&node.diagnostics),
        nodes: Some(Arc::<Admin>::clone(admin)),
        http: http.merge(http::diagnostics::router(Arc::clone(&node.diagnostics))),
        grpc: grpc.merge(node.backends.router()),
    }
}

/// Without a token file, a production node rejects all application requests.
pub(super) fn gate(config: &ServeConfig, tasks: &Tasks) -> Result<Gate, ServeError> {
    match (&config.api_tokens, config.mode) {
        (Some(tokens), _) => {
            let tokens = secrets::of_api(tokens, tasks)?;
            Ok(Gate::watching(tokens, config.api_open))
        }
        (None, Mode::Development) => Ok(Gate::new(Access::Open)),
        (None, Mode::Production) => Ok(Gate::new(Access::Closed)),
    }
}
