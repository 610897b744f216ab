//! The HTTP server of the API port: HTTP/1 and HTTP/2 on one port, with optional TLS. The protocol
//! is detected from the client's first bytes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ConnectInfo;
use axum::http::{HeaderValue, Request};
use axum::middleware::{AddExtension, map_response};
use axum::response::Response;
use axum::{Extension, Router};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_platform::tls::BoundedTls;
use roomcast_proto::version;
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower::{Layer, ServiceExt};

use super::listener::{ApiListener, SpareRequest};

/// A spare connection accepts requests for this long, if it uses HTTP/2 or has sent nothing.
const SPARE_TIME: Duration = Duration::from_secs(2);

/// Serves until `stop` is cancelled, then finishes the responses in progress.
pub(crate) async fn serve(listener: ApiListener, router: Router, stop: CancellationToken) {
    let router = router.layer(map_response(state_version));
    let tls = listener.tls();
    let connections = GracefulShutdown::new();
    loop {
        let (mut stream, remote) = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        let router = Extension(ConnectInfo(remote)).layer(router.clone());
        let (tls, watcher) = (tls.clone(), connections.watcher());
        let memory = Arc::clone(&listener.memory);
        edge::spawn(async move {
            let spare = stream.spare.take();
            let served = match tls {
                None => serve_connection(stream, spare, router, watcher).await,
                Some(tls) => {
                    let serving = async {
                        memory.admission.turns.take_for_tls().await?;
                        let stream = tls.accept(stream).await?.into();
                        let stream = BoundedTls::new(stream, &memory.deliveries);
                        serve_connection(stream, spare, router, watcher).await
                    };
                    serving.await
                }
            };
            if let Err(error) = served {
                tracing::debug!(%remote, error, "a connection to the API port failed");
            }
        });
    }
    drop(listener);
    connections.shutdown().await;
}

/// Errors have the header too, because an SDK takes a node that omits it for an outdated one.
async fn state_version(mut response: Response) -> Response {
    let stated = HeaderValue::from_static(version::STATED);
    response.headers_mut().insert(version::HEADER, stated);
    response
}

async fn serve_connection<S>(
    stream: S,
    spare: Option<OwnedSemaphorePermit>,
    router: AddExtension<Router, ConnectInfo<SocketAddr>>,
    watcher: Watcher,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (builder, stream) = (builder(spare.is_none()), TokioIo::new(stream));
    let Some(spare) = spare else {
        let connection = builder.serve_connection(stream, TowerToHyperService::new(router));
        return watcher.watch(connection.into_owned()).await;
    };
    let router = Extension(SpareRequest::of(&spare)).layer(router);
    let spare = Arc::new(Mutex::new(Some(spare)));
    let router = ServiceExt::<Request<Incoming>>::map_response(router, move |response| {
        spare.lock().take();
        response
    });
    let mut connection =
        Box::pin(builder.serve_connection(stream, TowerToHyperService::new(router)));
    if let Ok(served) = timeout(SPARE_TIME, &mut connection).await {
        return served;
    }
    connection.as_mut().graceful_shutdown();
    connection.await
}

/// Configures HTTP/2. Keep-alive pings detect dead clients that hold a stream open. The other
/// limits stop the HTTP/2 library from treating a busy client as an attack and closing its
/// connection with all its streams.
fn builder(keeps_alive: bool) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .keep_alive(keeps_alive)
        .timer(TokioTimer::new())
        // The longest path and query must fit together with the headers.
        .max_buf_size(2 * limits::HEAD_BYTES_READ_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(limits::API_KEEPALIVE_INTERVAL)
        .keep_alive_timeout(limits::API_KEEPALIVE_TIMEOUT)
        .max_concurrent_streams(limits::API_STREAMS_MAX)
        .max_pending_accept_reset_streams(limits::API_RESETS_MAX)
        .initial_stream_window_size(limits::API_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::API_CONNECTION_WINDOW_BYTES);
    builder
}
