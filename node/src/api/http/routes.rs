//! Assembles the API port's router from the routes and their middleware.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, MatchedPath, Request};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Router, middleware};
use roomcast_platform::metrics::{self, Metrics};

use super::admin::{self, Commands};
use super::auth::{self, ApiAuth};
use super::console;
use super::error::{HttpError, unknown_path, unsupported_method};
use super::forward::{self, Forwarding};
use super::route_list::all;
use super::settings;
use super::status::{self, StatusSource};
use crate::diagnostics::Diagnostics;

/// The size limit of an admin command's body.
pub(super) const BODY_BYTES_MAX: usize = 64 << 10;
/// The route label under which all gRPC calls are counted.
const GRPC: &str = "grpc";
/// The route label for unknown paths. Using the path itself would make the label unbounded.
const OTHER: &str = "other";
/// The time limit for a response. Snapshots of large groups take longest.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Everything that the API port serves.
pub(crate) struct Services {
    pub(crate) status: Arc<dyn StatusSource>,
    pub(crate) admin: Arc<dyn Commands>,
    pub(crate) metrics: Metrics,
    pub(crate) diagnostics: Arc<Diagnostics>,
    /// Forwards `?node=` requests. `None` disables forwarding.
    pub(crate) nodes: Option<Arc<dyn Forwarding>>,
    /// Further HTTP routes, without a fallback. They get the same time limit as the built-in ones.
    pub(crate) http: Router,
    /// The gRPC routes, without a fallback. They have no time limit, so a stream lasts until either
    /// side ends it.
    pub(crate) grpc: Router,
}

impl Services {
    /// Returns the router with authorization in front of every route.
    pub(crate) fn with_auth(self, auth: ApiAuth) -> Router {
        let open = middleware::from_fn_with_state(auth.clone(), auth::open);
        let admin_commands = middleware::from_fn_with_state(auth.clone(), auth::admin_commands);
        let http_requests = middleware::from_fn_with_state(auth.clone(), auth::http_requests);
        let grpc_calls = middleware::from_fn_with_state(auth, auth::grpc_calls);
        let grpc = self.grpc.clone();
        let streams = self.streams().route_layer(http_requests.clone());
        let [open_routes, admin_routes, operation_routes] = self.by_access();
        with_defaults(
            open_routes
                .route_layer(open)
                .merge(admin_routes.route_layer(admin_commands))
                .merge(streams)
                .merge(with_route_layer(operation_routes, http_requests))
                .merge(console::router()),
        )
        .merge(with_route_layer(grpc, grpc_calls).layer(middleware::from_fn(count_grpc)))
    }

    /// Returns the router for forwarded requests, which the forwarding node has authorized.
    pub(crate) fn for_forwarded(self) -> Router {
        let here = Self {
            nodes: None,
            ..self
        };
        let [open_routes, admin_routes, operation_routes] = here.by_access();
        with_defaults(open_routes.merge(admin_routes).merge(operation_routes))
    }

    /// Returns the open routes, the admin commands and the application operations, in that order.
    fn by_access(self) -> [Router; 3] {
        let settings: Router = all(settings::routes()).with_state(Arc::clone(&self.diagnostics));
        let sources = status::Sources {
            status: self.status,
            metrics: self.metrics,
            diagnostics: self.diagnostics,
        };
        let forwarding = |router: Router| match &self.nodes {
            Some(nodes) => {
                let nodes = Arc::clone(nodes);
                with_route_layer(
                    router,
                    middleware::from_fn_with_state(nodes, forward::middleware),
                )
            }
            None => router,
        };
        [
            forwarding(all(status::routes()).with_state(sources)),
            forwarding(all(admin::routes()).with_state(self.admin).merge(settings)),
            forwarding(self.http),
        ]
    }

    /// The routes whose response may outlast [`RESPONSE_TIMEOUT`].
    fn streams(&self) -> Router {
        all(admin::backup_routes()).with_state(Arc::clone(&self.admin))
    }
}

/// Returns the routes of gRPC's standard services. Probes send no token, so `health` needs none.
pub(crate) fn standard_grpc(health: Router, reflection: Router, auth: ApiAuth) -> Router {
    let reflection = reflection.route_layer(middleware::from_fn_with_state(auth, auth::reflection));
    let routes = health.merge(reflection);
    routes.route_layer(middleware::from_fn(count_grpc))
}

/// Adds the fallbacks and limits that apply to every request except gRPC.
fn with_defaults(router: Router) -> Router {
    router
        .fallback(unknown_path)
        .method_not_allowed_fallback(unsupported_method)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(middleware::from_fn(limit_and_count))
}

/// Applies `route_layer`, which panics on a router without routes.
fn with_route_layer<L>(router: Router, layer: L) -> Router
where
    L: tower::Layer<axum::routing::Route> + Clone + Send + Sync + 'static,
    L::Service:
        tower::Service<Request, Error = std::convert::Infallible> + Clone + Send + Sync + 'static,
    <L::Service as tower::Service<Request>>::Response: IntoResponse + 'static,
    <L::Service as tower::Service<Request>>::Future: Send + 'static,
{
    if router.has_routes() {
        router.route_layer(layer)
    } else {
        router
    }
}

/// Limits the response time, and counts responses by route.
async fn limit_and_count(path: Option<MatchedPath>, request: Request, next: Next) -> Response {
    let response = match tokio::time::timeout(RESPONSE_TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => HttpError::new(
            StatusCode::GATEWAY_TIMEOUT,
            "timeout",
            "the request timed out",
        )
        .into_response(),
    };
    let route = path.map_or_else(|| OTHER.to_owned(), |path| path.as_str().to_owned());
    metrics::http_requests(route, response.status().as_str().to_owned()).increment(1);
    response
}

/// Counts a gRPC call by its HTTP status. The gRPC status is known only when the call ends.
async fn count_grpc(request: Request, next: Next) -> Response {
    let response = next.run(request).await;
    metrics::http_requests(GRPC, response.status().as_str().to_owned()).increment(1);
    response
}
