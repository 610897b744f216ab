//! Bounds the gRPC calls that need no token. It limits their number per address, and ends them when
//! the node stops.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use futures_util::FutureExt;
use roomcast_platform::limiter::{Limit, Limiter};
use tokio_util::sync::CancellationToken;

use crate::api::messages::refusal_status;
use crate::api::until::{Ending, until};
use crate::socketio::{Code, Refusal};

type Bounds = (Arc<Limiter<IpAddr>>, CancellationToken);

/// Gives `routes` one common limiter.
pub(super) fn bounded(
    routes: Router,
    limit: &'static Limit<IpAddr>,
    stop: &CancellationToken,
) -> Router {
    let bounds: Bounds = (limit.limiter(), stop.clone());
    routes.route_layer(middleware::from_fn_with_state(bounds, run))
}

async fn run(State((limiter, stop)): State<Bounds>, request: Request, next: Next) -> Response {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let address = peer.map_or(Ipv4Addr::UNSPECIFIED.into(), |peer| peer.0.ip());
    let Some(permit) = limiter.try_reserve(&address, 1) else {
        let message = format!(
            "this node has too many open calls of {}; close some, or retry later",
            request.uri().path()
        );
        return refusal_status(&Refusal::new(Code::Overloaded, message)).into_http();
    };
    // An open request would keep its connection alive after the response has ended.
    let stopped = stop.clone().cancelled_owned();
    let request = request.map(|body| until(body, stopped.map(|()| Ending::Complete)));
    let response = next.run(request).await;
    // An error that precedes the first message is in the headers, and must have no body.
    if response.headers().contains_key("grpc-status") {
        return response;
    }
    let stopped = async move {
        // The response body owns this future, so the permit lasts as long as the stream.
        let _permit = permit;
        stop.cancelled().await;
        let refusal = Refusal::new(Code::Unavailable, "this node has stopped");
        Ending::with_status(&refusal_status(&refusal))
    };
    response.map(|body| until(body, stopped))
}
