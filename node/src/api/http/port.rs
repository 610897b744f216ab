//! Assembles the API port's router, and serves the metrics, status and admin routes.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::JsonRejection;
use axum::extract::{DefaultBodyLimit, MatchedPath, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use axum::{Json, Router, middleware};
use serde::{Deserialize, Serialize};

use super::backup;
use super::console;
use super::diagnostics;
use super::elsewhere::{self, OtherNodes};
use super::gate::{self, Access, Gate};
use super::json::{self, Given, OPENAPI, Parameters};
use super::refused::{Refused, method, unknown};
use super::source::{
    AdminError, AdminSource, NamespaceReport, NodeReport, SnapshotReport, StatusSource,
};
use crate::config::host_port;
use crate::diagnostics::{Diagnostics, Problems};
use roomcast_base::metrics::{self, Metrics};
use roomcast_core::ids::{GroupId, NodeId};

/// The size limit of an admin command's body.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The route label under which all gRPC calls are counted.
const GRPC: &str = "grpc";
/// The route label for unknown paths. Using the path itself would make the label unbounded.
const OTHER: &str = "other";
/// The time limit for a response. Snapshots of large groups take longest.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(super) struct Api {
    status: Arc<dyn StatusSource>,
    pub(super) admin: Arc<dyn AdminSource>,
    metrics: Metrics,
    diagnostics: Arc<Diagnostics>,
}

/// Additional routes for [`router`]. The routers must not have fallbacks of their own.
#[derive(Debug, Default)]
pub struct Extra {
    /// The access mode for all routes, including these.
    pub access: Access,
    /// HTTP routes. They get the same response time limit as the built-in routes.
    pub http: Router,
    /// gRPC routes. They have no time limit, so a stream lasts until either side ends it.
    pub grpc: Router,
}

/// The routes that need no token unless the operator restricts them.
pub(super) fn open_routes() -> Vec<(&'static str, MethodRouter<Api>)> {
    vec![
        ("/metrics", get(render)),
        ("/v1/status", get(report)),
        ("/v1/problems", get(problems)),
        ("/v1/openapi.json", get(openapi)),
    ]
}

/// The routes of the admin commands.
pub(super) fn command_routes() -> Vec<(&'static str, MethodRouter<Api>)> {
    vec![
        ("/v1/drain", post(drain)),
        ("/v1/transfer-leader", post(transfer_leader)),
        ("/v1/snapshot", post(snapshot)),
        ("/v1/add-node", post(add_node)),
        ("/v1/remove-node", post(remove_node)),
    ]
}

/// Returns the API port's router, for [`super::serve`].
pub fn router(
    status: Arc<dyn StatusSource>,
    admin: Arc<dyn AdminSource>,
    metrics: Metrics,
    extra: Extra,
) -> Router {
    let Extra { access, http, grpc } = extra;
    let served = Served {
        status,
        admin,
        diagnostics: Arc::new(Diagnostics::new(0, metrics.clone())),
        metrics,
        nodes: None,
        http,
        grpc,
    };
    served.behind(Gate::new(access))
}

/// Everything that the API port serves.
pub(crate) struct Served {
    pub(crate) status: Arc<dyn StatusSource>,
    pub(crate) admin: Arc<dyn AdminSource>,
    pub(crate) metrics: Metrics,
    pub(crate) diagnostics: Arc<Diagnostics>,
    /// Forwards `?node=` requests. `None` disables forwarding.
    pub(crate) nodes: Option<Arc<dyn OtherNodes>>,
    /// See [`Extra::http`].
    pub(crate) http: Router,
    /// See [`Extra::grpc`].
    pub(crate) grpc: Router,
}

impl Served {
    /// Returns the router with authorization in front of every route.
    pub(crate) fn behind(self, gate: Gate) -> Router {
        let open = middleware::from_fn_with_state(gate.clone(), gate::open);
        let commands = middleware::from_fn_with_state(gate.clone(), gate::commands);
        let requests = middleware::from_fn_with_state(gate.clone(), gate::requests);
        let calls = middleware::from_fn_with_state(gate, gate::calls);
        let grpc = self.grpc.clone();
        let streams = self.streams().route_layer(requests.clone());
        let [open_to_all, commanded, requested] = self.by_right();
        finished(
            open_to_all
                .route_layer(open)
                .merge(commanded.route_layer(commands))
                .merge(streams)
                .merge(gated(requested, requests).layer(middleware::from_fn(json::put_off)))
                .merge(console::router()),
        )
        .merge(gated(grpc, calls).layer(middleware::from_fn(counted)))
    }

    /// Returns the router for forwarded requests, which the forwarding node has authorized.
    pub(crate) fn for_nodes(self) -> Router {
        let here = Self {
            nodes: None,
            ..self
        };
        let [open_to_all, commanded, requested] = here.by_right();
        finished(open_to_all.merge(commanded).merge(requested))
    }

    /// Returns the open routes, the admin commands and the application operations, in that order.
    fn by_right(self) -> [Router; 3] {
        let (api, nodes) = (self.api(), self.nodes);
        let passed_on = |router: Router| match &nodes {
            Some(nodes) => {
                let nodes = Arc::clone(nodes);
                gated(
                    router,
                    middleware::from_fn_with_state(nodes, elsewhere::pass_on),
                )
            }
            None => router,
        };
        [
            passed_on(all(open_routes()).with_state(api.clone())),
            passed_on(all(command_routes()).with_state(api)),
            passed_on(self.http),
        ]
    }

    /// The routes whose response may outlast [`ANSWER_TIMEOUT`].
    fn streams(&self) -> Router {
        all(backup::routes()).with_state(self.api())
    }

    fn api(&self) -> Api {
        Api {
            status: Arc::clone(&self.status),
            admin: Arc::clone(&self.admin),
            metrics: self.metrics.clone(),
            diagnostics: Arc::clone(&self.diagnostics),
        }
    }
}

/// Builds a router from a list of routes.
pub(super) fn all<S: Clone + Send + Sync + 'static>(
    routes: Vec<(&'static str, MethodRouter<S>)>,
) -> Router<S> {
    let routes = routes.into_iter();
    routes.fold(Router::new(), |router, (path, method)| {
        router.route(path, method)
    })
}

/// Adds the fallbacks and limits that apply to every request except gRPC.
fn finished(router: Router) -> Router {
    router
        .fallback(unknown)
        .method_not_allowed_fallback(method)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(middleware::from_fn(bounded))
}

/// Applies `route_layer`, which panics on a router without routes.
fn gated<L>(router: Router, layer: L) -> Router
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
async fn bounded(path: Option<MatchedPath>, request: Request, next: Next) -> Response {
    let response = match tokio::time::timeout(ANSWER_TIMEOUT, next.run(request)).await {
        Ok(response) => response,
        Err(_) => Refused::new(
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
async fn counted(request: Request, next: Next) -> Response {
    let response = next.run(request).await;
    metrics::http_requests(GRPC, response.status().as_str().to_owned()).increment(1);
    response
}

/// Serves the OpenAPI document.
async fn openapi() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn render(State(api): State<Api>) -> Response {
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], api.metrics.render()).into_response()
}

#[derive(Serialize)]
struct StatusAnswer {
    #[serde(flatten)]
    node: NodeReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<NamespaceReport>,
}

/// The optional parts of a status request.
#[derive(Debug, Default)]
pub(crate) struct Asked {
    /// Report the group of this namespace.
    pub(crate) namespace: Option<String>,
    /// Compute the hash of each group's state.
    pub(crate) hash: bool,
}

async fn report(State(api): State<Api>, given: Given) -> Result<Json<StatusAnswer>, Refused> {
    let mut query = Parameters::of(given)?;
    let asked = Asked {
        namespace: query.one("namespace")?,
        hash: query.flag("hash", false)?,
    };
    query.end()?;
    Ok(Json(answer(&*api.status, asked).await))
}

async fn problems(State(api): State<Api>, given: Given) -> Result<Json<Problems>, Refused> {
    diagnostics::problems(&api.diagnostics, given).await
}

/// Returns the body of `GET /v1/status`, for the gRPC service.
pub(crate) async fn status_json(status: &dyn StatusSource, asked: Asked) -> String {
    let answer = answer(status, asked).await;
    serde_json::to_string(&answer).expect("strings and numbers serialize to JSON")
}

async fn answer(status: &dyn StatusSource, asked: Asked) -> StatusAnswer {
    let node = match asked.hash {
        true => status.hashed_report().await,
        false => status.report().await,
    };
    let namespace = asked.namespace.and_then(|name| {
        let group = status.group_of(&name)?;
        let known = node.groups.iter().find(|report| report.group == group);
        Some(NamespaceReport {
            name,
            group,
            leader: known.and_then(|report| report.leader),
        })
    });
    StatusAnswer { node, namespace }
}

/// The body of a command without arguments: `{}`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Nothing {}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Transfer {
    group: GroupId,
    to: NodeId,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Snapshot {
    group: Option<GroupId>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewNode {
    /// If absent, the cluster assigns the next ID.
    id: Option<NodeId>,
    address: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OldNode {
    id: NodeId,
}

#[derive(Serialize)]
struct Done {
    ok: bool,
    /// The ID of the added node.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<NodeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshots: Option<Vec<SnapshotReport>>,
}

const DONE: Done = Done {
    ok: true,
    id: None,
    snapshots: None,
};

pub(super) type Body<T> = Result<Json<T>, JsonRejection>;

async fn drain(State(api): State<Api>, body: Body<Nothing>) -> Result<Json<Done>, Refused> {
    let Json(Nothing {}) = body?;
    api.admin.drain().await?;
    Ok(Json(DONE))
}

async fn transfer_leader(
    State(api): State<Api>,
    body: Body<Transfer>,
) -> Result<Json<Done>, Refused> {
    let Json(Transfer { group, to }) = body?;
    api.admin.transfer_leader(group, to).await?;
    Ok(Json(DONE))
}

async fn snapshot(State(api): State<Api>, body: Body<Snapshot>) -> Result<Json<Done>, Refused> {
    let Json(Snapshot { group }) = body?;
    let snapshots = Some(api.admin.snapshot(group).await?);
    Ok(Json(Done { snapshots, ..DONE }))
}

async fn add_node(State(api): State<Api>, body: Body<NewNode>) -> Result<Json<Done>, Refused> {
    let Json(NewNode { id, address }) = body?;
    let address = host_port(&address).map_err(|(wrong, right)| {
        AdminError::Invalid(format!("address: {wrong}; expected: {right}"))
    })?;
    if id == Some(0) {
        return Err(AdminError::Invalid(
            "id: 0 is not a valid node ID; expected: 1 or higher".to_owned(),
        )
        .into());
    }
    let id = Some(api.admin.add_node(id, address).await?);
    Ok(Json(Done { id, ..DONE }))
}

async fn remove_node(State(api): State<Api>, body: Body<OldNode>) -> Result<Json<Done>, Refused> {
    let Json(OldNode { id }) = body?;
    api.admin.remove_node(id).await?;
    Ok(Json(DONE))
}
