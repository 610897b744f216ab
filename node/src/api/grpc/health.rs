//! The standard health service `grpc.health.v1.Health`, which reports what `/readyz` reports.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use futures_util::stream::{self, BoxStream, StreamExt};
use roomcast_platform::limiter::table;
use roomcast_proto::api::{api_server, backend_server, namespaces_server};
use roomcast_types::limits;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::open_calls::bounded;
use crate::client_port::Readiness;

/// The names whose health a caller can request. The empty name means the whole node.
const SERVICES: [&str; 4] = [
    "",
    api_server::SERVICE_NAME,
    backend_server::SERVICE_NAME,
    namespaces_server::SERVICE_NAME,
];
/// How often a `Watch` stream checks the readiness, which has no notification.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
struct NodeHealth {
    readiness: Arc<dyn Readiness>,
    draining: CancellationToken,
}

/// Returns the routes of the health service. Its streams end when `stop` is cancelled.
pub(crate) fn router(
    readiness: Arc<dyn Readiness>,
    draining: CancellationToken,
    stop: &CancellationToken,
) -> Router {
    let health = NodeHealth {
        readiness,
        draining,
    };
    let server =
        HealthServer::new(health).max_decoding_message_size(limits::OPEN_CALL_MESSAGE_BYTES_MAX);
    // Each method has its own limiter, so that open streams cannot fail a probe.
    let route = |path| {
        let route = Router::new().route_service(path, server.clone());
        bounded(route, &table::HEALTH_CALLS, stop)
    };
    route("/grpc.health.v1.Health/Check").merge(route("/grpc.health.v1.Health/Watch"))
}

impl NodeHealth {
    fn status(&self, service: &str) -> ServingStatus {
        if !SERVICES.contains(&service) {
            ServingStatus::ServiceUnknown
        } else if self.draining.is_cancelled() || self.readiness.ready().is_err() {
            ServingStatus::NotServing
        } else {
            ServingStatus::Serving
        }
    }

    /// Waits until the status differs from `last`. The start of a drain is noticed immediately.
    async fn change(&self, service: &str, last: Option<ServingStatus>) -> ServingStatus {
        loop {
            let status = self.status(service);
            if last != Some(status) {
                return status;
            }
            tokio::select! {
                () = sleep(WATCH_INTERVAL) => {}
                () = self.draining.cancelled(), if status == ServingStatus::Serving => {}
            }
        }
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    let status = status.into();
    HealthCheckResponse { status }
}

#[async_trait]
impl Health for NodeHealth {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        match self.status(&request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found(format!(
                "the service of this health check is unknown; expected one of: {SERVICES:?}"
            ))),
            status => Ok(Response::new(response(status))),
        }
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let start = (self.clone(), request.into_inner().service, None);
        let changes = stream::unfold(start, |(health, service, last)| async move {
            let status = health.change(&service, last).await;
            Some((Ok(response(status)), (health, service, Some(status))))
        });
        Ok(Response::new(changes.boxed()))
    }
}
