//! Forwards API requests to another node. Node 3 serves a request with `node=3` in its query,
//! whichever node received it. The receiving node authorizes the request before it forwards it.
//! The other node does not learn the token, so a token that is limited to namespaces is rejected.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use roomcast_cluster::ApiRequestHandler;
use roomcast_cluster::NodeRequestError;
use roomcast_proto::peer::AskResponse;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tower::ServiceExt;

use super::error::{AdminError, HttpError};
use super::node::NodeHandle;
use super::scopes::rule;
use crate::config::Scope;
use crate::socketio::Refusal;

const PARAMETER: &str = "node=";

/// Sends API requests to other nodes.
#[async_trait]
pub(crate) trait Forwarding: Send + Sync + 'static {
    /// Returns the response of `node`, or `None` if `node` is this node.
    async fn forward(
        &self,
        node: NodeId,
        path: String,
        body: Option<Bytes>,
    ) -> Result<Option<AskResponse>, HttpError>;
}

#[async_trait]
impl Forwarding for NodeHandle {
    async fn forward(
        &self,
        node: NodeId,
        path: String,
        body: Option<Bytes>,
    ) -> Result<Option<AskResponse>, HttpError> {
        let cluster = self.started()?;
        if node == cluster.consensus().node_id() {
            return Ok(None);
        }
        let is_write = body.is_some();
        let response = roomcast_cluster::request_node(
            cluster.consensus(),
            node,
            path,
            body,
            limits::ASK_NODE_TIMEOUT,
        );
        response.await.map(Some).map_err(|error| match error {
            NodeRequestError::Unknown(_) => AdminError::Invalid(error.to_string()).into(),
            NodeRequestError::NoResponse(..) if is_write => {
                HttpError::unknown_outcome(error.to_string())
            }
            NodeRequestError::NoResponse(..) => AdminError::Unavailable(error.to_string()).into(),
        })
    }
}

/// Middleware that forwards a request if it names another node.
pub(super) async fn middleware(
    State(nodes): State<Arc<dyn Forwarding>>,
    request: Request,
    next: Next,
) -> Response {
    match route_request(&*nodes, request).await {
        Ok(Destination::Remote(remote)) => remote,
        Ok(Destination::Local(request)) => next.run(request).await,
        Err(rejection) => rejection.into_response(),
    }
}

enum Destination {
    Local(Request),
    Remote(Response),
}

async fn route_request(nodes: &dyn Forwarding, request: Request) -> Result<Destination, HttpError> {
    let Some((node, path)) = target_node(&request)? else {
        return Ok(Destination::Local(request));
    };
    let is_read = rule(request.uri().path()).scope == Scope::Read;
    if is_read && request.method() != Method::GET {
        // The local router rejects the method, so the other node need not be contacted.
        return Ok(Destination::Local(request));
    }
    let (mut parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, limits::API_REQUEST_BYTES_MAX).await;
    let too_large = |_| {
        let message = "the request body is too large to forward to another node";
        HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    };
    let body = body.map_err(too_large)?;
    let posted = (parts.method == Method::POST).then(|| body.clone());
    let is_json = parts.headers.get(header::CONTENT_TYPE).is_some_and(|kind| {
        let kind = kind.to_str().unwrap_or_default();
        kind.starts_with("application/json")
    });
    if posted.is_some() && !is_json {
        // The route would reject this too. Requiring JSON prevents cross-site requests from
        // browsers.
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        let message = "the request's content type must be application/json";
        return Err(HttpError::new(status, "invalid", message));
    }
    Ok(match nodes.forward(node, path.clone(), posted).await? {
        Some(remote) => Destination::Remote(response(remote)),
        None => {
            let invalid = || Refusal::invalid("the request path is not valid");
            parts.uri = path.parse().map_err(|_| invalid())?;
            Destination::Local(Request::from_parts(parts, Body::from(body)))
        }
    })
}

/// Whether a request has the `node` parameter.
pub(super) fn names_node(request: &Request) -> bool {
    !matches!(target_node(request), Ok(None))
}

/// Returns the node that a request names, and the request's path without the `node` parameter.
fn target_node(request: &Request) -> Result<Option<(NodeId, String)>, HttpError> {
    let query = request.uri().query().unwrap_or_default();
    let parts = || query.split('&');
    let Some(node) = parts().find_map(|part| part.strip_prefix(PARAMETER)) else {
        return Ok(None);
    };
    if rule(request.uri().path()).is_stream {
        return Err(Refusal::invalid(
            "a stream cannot be forwarded; send the request directly to that node",
        )
        .into());
    }
    let digits = !node.is_empty() && node.bytes().all(|byte| byte.is_ascii_digit());
    let id = node.parse().ok().filter(|_| digits);
    let id = id.ok_or_else(|| Refusal::invalid("node is not a valid node ID"))?;
    let rest = parts().filter(|part| !part.starts_with(PARAMETER));
    let rest: Vec<&str> = rest.collect();
    let path = request.uri().path();
    Ok(Some((id, format!("{path}?{}", rest.join("&")))))
}

fn response(remote: AskResponse) -> Response {
    let status = u16::try_from(remote.status).ok();
    let status = status.and_then(|status| StatusCode::from_u16(status).ok());
    let mut response = remote.body.into_response();
    *response.status_mut() = status.unwrap_or(StatusCode::BAD_GATEWAY);
    if let Ok(kind) = HeaderValue::try_from(remote.content_type) {
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
    }
    response
}

/// Serves the requests that other nodes forward to this node.
pub(crate) struct ForwardedRequests(pub(crate) Router);

#[async_trait]
impl ApiRequestHandler for ForwardedRequests {
    async fn respond(&self, path: String, body: Option<Bytes>) -> AskResponse {
        let method = match body {
            Some(_) => Method::POST,
            None => Method::GET,
        };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Body::from(body.unwrap_or_default()));
        let response = match request {
            Ok(request) => self.0.clone().oneshot(request).await.into_response(),
            Err(_) => StatusCode::BAD_REQUEST.into_response(),
        };
        let status = response.status();
        let kind = response.headers().get(header::CONTENT_TYPE);
        let kind = kind.and_then(|kind| kind.to_str().ok()).map(str::to_owned);
        let body = axum::body::to_bytes(response.into_body(), limits::ASKED_BYTES_MAX).await;
        let (status, body) = match body {
            Ok(body) => (status, body),
            Err(_) => (StatusCode::BAD_GATEWAY, Bytes::new()),
        };
        AskResponse {
            status: status.as_u16().into(),
            content_type: kind.unwrap_or_default(),
            body,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(uri: &str) -> Result<Option<(NodeId, String)>, String> {
        let request = Request::builder().uri(uri).body(Body::empty()).unwrap();
        target_node(&request).map_err(|rejection| format!("{rejection:?}"))
    }

    #[test]
    fn the_node_is_taken_out_of_the_query() {
        assert_eq!(asked("/v1/status"), Ok(None));
        assert_eq!(asked("/v1/status?hash=true"), Ok(None));
        let there = |id, path: &str| Ok(Some((id, path.to_owned())));
        assert_eq!(asked("/v1/status?node=3"), there(3, "/v1/status?"));
        assert_eq!(
            asked("/v1/rooms?namespace=/a%20b&node=12&limit=1"),
            there(12, "/v1/rooms?namespace=/a%20b&limit=1")
        );
        for wrong in ["", "x", "-1", "+1", "99999999999999999999999"] {
            assert!(
                asked(&format!("/v1/status?node={wrong}")).is_err(),
                "{wrong}"
            );
        }
    }
}
