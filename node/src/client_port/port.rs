//! Runs the client port and shuts it down gracefully. Routes `/socket.io/`, `/healthz`, `/readyz`
//! and, in development, the pages of an extra router.

use std::convert::Infallible;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use axum::Router;
use axum::body::Body;
use http::header::{ACCESS_CONTROL_REQUEST_HEADERS, CONNECTION, HeaderValue, ORIGIN};
use http::{Method, Request, Response, StatusCode};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use roomcast_engine::{CloseReason, DrainPace, Engine, Owners};
use roomcast_platform::edge::{TcpListener, TcpStream};
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::outages::{Activity, Affects};
use roomcast_platform::shutdown::Tasks;
use roomcast_platform::tls::{BoundedTls, MaybeTlsStream};
use roomcast_platform::write_timeout::WriteTimeout;
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tower::ServiceExt;
use tracing::debug;

use super::handshake;
use super::head_timer::HeadTimer;
use super::listener::{Accepted, ConnectionLimit, accept_loop, close_with, linger};
use super::preamble;
use super::remote;
use super::respond;
use super::settings::HttpSettings;
use super::shared::Readiness;
use super::shared::Shared;
use super::shedding;
use super::unknown_sids::UnknownSids;
use super::waiting::{Waiter, Waiting};
use crate::config::CLIENT_BUNDLE_FILES;

/// Bytes of request headers that a response may repeat. nginx marks a node as failed if a
/// response's head exceeds 4 KiB.
const ECHOED_BYTES_MAX: usize = 3 * 1024;

static FOREIGN_SITES: LogThrottle = LogThrottle::new();

/// The dependencies and limits of a client port.
pub struct ClientPortParts {
    /// Opens the sessions.
    pub engine: Arc<Engine>,
    /// Decides the response to `/readyz`.
    pub readiness: Arc<dyn Readiness>,
    /// Reaches sessions on other nodes. `None` without a cluster.
    pub owners: Option<Arc<dyn Owners>>,
    /// HTTP settings.
    pub http: HttpSettings,
    /// Serves all other paths, such as the demo page in development.
    pub extra: Option<Router>,
    /// Maximum concurrent sessions. Further handshakes receive a 503.
    pub sessions_max: usize,
    /// Maximum concurrent HTTP connections, excluding WebSockets. Further connections receive a 503
    /// before their request is read.
    pub http_connections_max: usize,
}

/// A running client port. Dropping it stops nothing.
#[derive(Clone)]
pub struct ClientPort {
    shared: Arc<Shared>,
    local: SocketAddr,
}

impl ClientPort {
    /// Serves a bound listener (see [`super::listener::bind`]) until [`ClientPort::stop`].
    ///
    /// # Errors
    /// When the listener has no address.
    pub fn start(listener: TcpListener, parts: ClientPortParts, tasks: Tasks) -> io::Result<Self> {
        let local = listener.local_addr()?;
        let limit = ConnectionLimit::new(parts.http_connections_max);
        let shared = Arc::new(Shared {
            engine: parts.engine,
            tasks,
            readiness: parts.readiness,
            owners: parts.owners,
            http: parts.http,
            extra: parts.extra,
            sessions: Arc::new(Semaphore::new(
                parts.sessions_max.min(Semaphore::MAX_PERMITS),
            )),
            rejecting: Semaphore::new(limits::REFUSALS_IN_FLIGHT_MAX),
            compressing: Semaphore::new(limits::COMPRESSIONS_MAX),
            draining: AtomicBool::new(false),
            unknown_sids: UnknownSids::default(),
        });
        let counters = Arc::clone(shared.engine.counters());
        let outages = Arc::clone(&shared.engine.memory().admission.outages);
        let owner = Arc::clone(&shared);
        let accepting = accept_loop(
            listener,
            limit,
            Waiting::new(&shared.engine.memory().connections),
            shared.tasks.clone(),
            move |accepted| serve_connection(Arc::clone(&owner), accepted),
            move || {
                counters.connection_rejected();
                let reason = "the client port has too many TCP connections";
                outages.failed(Activity::Handshake, "", Affects::Everyone, reason);
            },
        );
        shared.tasks.spawn(accepting);
        Ok(Self { shared, local })
    }

    /// The address that the port listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// The engine that runs the port's sessions.
    #[must_use]
    pub fn engine(&self) -> &Arc<Engine> {
        &self.shared.engine
    }

    /// Starts a graceful shutdown: new sessions receive a 503 and `/readyz` fails. Existing
    /// sessions and probes are still served.
    pub fn begin_drain(&self) {
        self.shared.draining.store(true, Relaxed);
    }

    /// Calls [`Self::begin_drain`], then closes all sessions at the given rate with a code that
    /// lets clients recover on another node. Returns when no session is left.
    pub async fn drain(&self, pace: DrainPace) {
        self.begin_drain();
        self.shared
            .engine
            .registry()
            .drain(pace, CloseReason::Draining)
            .await;
    }

    /// Stops accepting, closes idle HTTP connections and waits for all tasks. This does not close
    /// sessions, so drain first.
    pub async fn stop(&self) {
        self.begin_drain();
        self.shared.tasks.stop();
        self.shared.tasks.ended().await;
    }
}

async fn serve_connection(shared: Arc<Shared>, accepted: Accepted) {
    let Accepted {
        stream,
        remote,
        permit: _permit,
        waiter,
    } = accepted;
    // Clients behind a trusted proxy are limited by sessions only, not by connections.
    let is_proxy = shared.http.trusted_proxies.contains(remote.ip());
    let permit = match is_proxy {
        true => Ok(None),
        false => shared.http.addresses.connection(remote.ip()),
    };
    let Ok(_permit) = permit else {
        shared.engine.counters().connection_rejected();
        debug!(%remote, "too many connections from this address");
        return Box::pin(reject_connection(&shared, stream, remote)).await;
    };
    let negotiated = tokio::select! {
        biased;
        () = shared.tasks.stopping() => return,
        negotiated = preamble::negotiate(&shared, stream, remote) => negotiated,
        () = waiter.evicted.cancelled() => return,
    };
    match negotiated {
        Ok((MaybeTlsStream::Plain(mut stream), remote)) => {
            if !shedding::rejects(&shared, &mut stream).await {
                serve_http(shared, stream, remote, waiter).await
            }
        }
        Ok((MaybeTlsStream::Tls(stream), remote)) => {
            let stream = Box::new(BoundedTls::new(*stream, &shared.engine.memory().deliveries));
            serve_http(shared, stream, remote, waiter).await
        }
        Err(error) => debug!(%remote, %error, "connection ended before its first request"),
    }
}

/// Sends a 429, or just drops the connection if too many rejections are in flight.
async fn reject_connection(shared: &Shared, stream: TcpStream, remote: SocketAddr) {
    let Ok(_permit) = shared.rejecting.try_acquire() else {
        return;
    };
    let sending = async {
        let (stream, _) = preamble::negotiate(shared, stream, remote).await?;
        close_with(stream, respond::TOO_MANY_REQUESTS).await
    };
    if let Ok(Err(error)) = timeout(limits::CLOSE_LINGER_DEADLINE, sending).await {
        debug!(%remote, %error, "failed to send 429 to a connection over the limit");
    }
}

async fn serve_http<S>(shared: Arc<Shared>, stream: S, remote: SocketAddr, waiter: Waiter)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let tasks = shared.tasks.clone();
    let inactive_max = shared.http.idle_timeout + limits::HEADER_READ_TIMEOUT;
    let evicted = waiter.evicted.clone();
    let head_timer = HeadTimer::new(waiter);
    let stream = TokioIo::new(head_timer.watch(WriteTimeout::new(stream, inactive_max)));
    let serving = head_timer.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let (shared, head_timer) = (Arc::clone(&shared), serving.clone());
        async move {
            let has_body = !request.body().is_end_stream();
            let is_post = request.method() == Method::POST;
            let mut response = head_timer
                .serving(pin!(route(&shared, remote, request)))
                .await;
            if has_body && !(is_post && response.status().is_success()) {
                // An unread body ends the connection, so a proxy must not reuse it.
                let close = HeaderValue::from_static("close");
                response.headers_mut().entry(CONNECTION).or_insert(close);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(inactive_max)
        .max_headers(limits::HEADERS_READ_MAX)
        .max_buf_size(limits::HEAD_BYTES_READ_MAX)
        .serve_connection(stream, service)
        .with_upgrades();
    let serving = async {
        let mut connection = Pin::new(&mut connection);
        tokio::select! {
            biased;
            ended = connection.as_mut() => return ended,
            () = tasks.stopping() => {}
            () = evicted.cancelled() => if head_timer.is_running() {
                return Ok(());
            },
        }
        connection.as_mut().graceful_shutdown();
        connection.await
    };
    tokio::select! {
        biased;
        ended = serving => if let Err(error) = ended {
            debug!(%remote, %error, "http connection failed");
            // hyper responds to a malformed request. After other errors there is no response.
            if !error.is_parse() {
                return;
            }
        },
        () = head_timer.overdue() => return debug!(%remote, "timed out reading request headers"),
    }
    let Some(stream) = connection.into_parts().map(|parts| parts.io.into_inner()) else {
        return;
    };
    tokio::select! {
        biased;
        () = tasks.stopping() => {}
        () = evicted.cancelled() => {}
        _ = timeout(limits::CLOSE_LINGER_DEADLINE, linger(stream)) => {}
    }
}

async fn route(
    shared: &Arc<Shared>,
    remote: SocketAddr,
    request: Request<Incoming>,
) -> Response<Body> {
    let remote = remote::client(&shared.http.trusted_proxies, remote, request.headers());
    if echoed_bytes(&request) > ECHOED_BYTES_MAX {
        return respond::head_too_large();
    }
    if is_head_too_large(&request) {
        let origin = request.headers().get(ORIGIN).cloned();
        let mut response = respond::head_too_large();
        shared.http.allow(origin, response.headers_mut());
        return response;
    }
    let is_probe = matches!(request.uri().path(), "/healthz" | "/readyz") && is_read(&request);
    if let Some(sites) = &shared.http.origins.current().sites
        && !is_probe
        && let Err(message) = sites.check(&request)
    {
        // A browser hides the response from the page, so the developer needs this line.
        FOREIGN_SITES.count(message, |reason, count| {
            tracing::warn!(reason, count, "rejected a request to the client port");
        });
        return respond::text(StatusCode::FORBIDDEN, format!("{message}\n"));
    }
    match request.uri().path() {
        "/healthz" if is_read(&request) => respond::text(StatusCode::OK, "ok\n"),
        "/readyz" if is_read(&request) => shared.ready(),
        path => match (shared.http.rest(path), &shared.extra) {
            (Some(rest), _) => match serve_bundle(&shared.http, rest, &request) {
                Some(response) => response,
                None => handshake::handle(shared, remote, request).await,
            },
            (None, Some(router)) => {
                let request = request.map(Body::new);
                router
                    .clone()
                    .oneshot(request)
                    .await
                    .unwrap_or_else(|never| match never {})
            }
            (None, None) => respond::not_found(),
        },
    }
}

/// Handles a request for a bundle file, or returns `None` for any other request. Responds with 404
/// if no bundle is configured.
fn serve_bundle<B>(
    http: &HttpSettings,
    rest: &str,
    request: &Request<B>,
) -> Option<Response<Body>> {
    // If the path has no trailing slash, `rest` starts with the slash before the file name.
    let name = match http.path.ends_with('/') {
        true => rest,
        false => rest.strip_prefix('/')?,
    };
    if !CLIENT_BUNDLE_FILES.contains(&name) {
        return None;
    }
    if let Some(response) = http.preflight(request) {
        return Some(response);
    }
    if !is_read(request) {
        return None;
    }
    let headers = request.headers();
    let file = http
        .bundle
        .as_ref()
        .and_then(|bundle| bundle.serve(name, headers));
    let mut response = file.unwrap_or_else(respond::not_found);
    let origin = headers.get(ORIGIN).cloned();
    http.allow(origin, response.headers_mut());
    Some(response)
}

/// Returns the size of the request headers that the response may repeat.
fn echoed_bytes<B>(request: &Request<B>) -> usize {
    let headers = request.headers();
    let protocol = handshake::first_protocol(headers);
    let requested = headers.get(ACCESS_CONTROL_REQUEST_HEADERS);
    let echoed = [headers.get(ORIGIN), requested, protocol.as_ref()];
    echoed.into_iter().flatten().map(HeaderValue::len).sum()
}

/// Checks the size limits here, because hyper's own error response has no CORS headers.
fn is_head_too_large<B>(request: &Request<B>) -> bool {
    let headers = request.headers().iter();
    let bytes: usize = headers
        .map(|(name, value)| name.as_str().len() + value.len() + ": \r\n".len())
        .sum();
    let target = request.uri().path_and_query();
    let target = target.map_or(0, |target| target.as_str().len());
    request.headers().len() > limits::HEADERS_MAX || bytes + target > limits::HEAD_BYTES_MAX
}

fn is_read<B>(request: &Request<B>) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD)
}

impl fmt::Debug for ClientPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientPort")
            .field("local", &self.local)
            .field("engine", &self.shared.engine)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for ClientPortParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientPortParts")
            .field("engine", &self.engine)
            .field("sessions_max", &self.sessions_max)
            .finish_non_exhaustive()
    }
}
