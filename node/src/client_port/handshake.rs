//! Handles requests to the Engine.IO path.
//!
//! A request is rejected with the Node.js server's error codes, served as polling, or upgraded and
//! passed to the engine. An upgraded connection keeps no HTTP state in memory.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use bytes::Bytes;
use http::header::{
    HeaderValue, ORIGIN, SEC_WEBSOCKET_EXTENSIONS, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION,
    UPGRADE,
};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use hyper::body::Incoming;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use roomcast_engine::moving::RemoteSession;
use roomcast_engine::wire::Deflate;
use roomcast_engine::{ClientKind, Denied, Handshake, Newcomer, Polling, Sid, WebSocketConnection};
use roomcast_platform::edge::TcpStream;
use roomcast_platform::outages::{Activity, Affects, Outages};
use roomcast_platform::tls::BoundedTls;
use roomcast_platform::write_timeout::WriteTimeout;
use roomcast_proto::engineio::{
    HandshakeError, Query, RequestKind, Target, Transport, handshake, v3,
};
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::sleep;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tracing::debug;

use super::compression::Coding;
use super::credentials::trusted_headers;
use super::head_timer::TimedStream;
use super::polling::{self, Owner};
use super::respond::{self, RequestRejection, refused};
use super::shared::{SessionPermit, Shared};
use super::{stamps, unknown_sids};

/// The transports that a request may use.
const ENABLED: [Transport; 2] = [Transport::Polling, Transport::WebSocket];

/// The only supported `Sec-WebSocket-Version`.
const WEBSOCKET_VERSION: &str = "13";

/// Handles a request to the Engine.IO path.
pub(super) async fn handle(
    shared: &Arc<Shared>,
    remote: SocketAddr,
    request: Request<Incoming>,
) -> Response<Body> {
    if let Some(response) = shared.http.preflight(&request) {
        return response;
    }
    let counters = shared.engine.counters();
    let origin = request.headers().get(ORIGIN).cloned();
    let version = request.headers().get(SEC_WEBSOCKET_VERSION);
    let knows_version = version.is_none_or(|version| version == WEBSOCKET_VERSION);
    let uri = request.uri().clone();
    let ignores_status = unknown_sids::ignores_status(&request);
    let mut response = match dispatch(shared, remote, request).await {
        Ok(response) => response,
        Err(RequestRejection::Permanent(error)) => {
            counters.handshake_bad();
            debug!(%remote, code = error.code(), %error, "rejected an invalid Engine.IO request");
            let mut response = respond::bad_handshake(&error);
            if error == HandshakeError::UnknownSid
                && ignores_status
                && keeps_polling_unknown_sid(shared, &uri)
            {
                response = unknown_sids::truncate(response);
            }
            response
        }
        Err(RequestRejection::Temporary(rejection)) => {
            counters.handshake_rejected();
            debug!(%remote, reason = %rejection.reason, "rejected a handshake temporarily");
            respond::retry_later(StatusCode::SERVICE_UNAVAILABLE, &rejection)
        }
        Err(RequestRejection::Overloaded) => {
            counters.handshake_rejected();
            // A gate can reject its whole queue at once, which must not delay the heartbeats.
            let turns = &shared.engine.memory().admission.turns;
            turns.take(1, || "rejected handshakes".into()).await;
            let rejection = refused("overloaded");
            respond::retry_later(StatusCode::TOO_MANY_REQUESTS, &rejection)
        }
        Err(RequestRejection::ClientLimit(rejection)) => {
            counters.handshake_rejected();
            debug!(%remote, reason = %rejection.reason,
                "rejected a handshake at a limit of its client");
            // Delay the response, so that a client gains nothing by retrying immediately.
            sleep(Duration::from_secs(rejection.retry_after_s.into())).await;
            respond::retry_later(StatusCode::TOO_MANY_REQUESTS, &rejection)
        }
    };
    if !knows_version {
        // RFC 6455, 4.4: list the supported version.
        let version = HeaderValue::from_static(WEBSOCKET_VERSION);
        response
            .headers_mut()
            .insert(SEC_WEBSOCKET_VERSION, version);
    }
    shared.http.allow(origin, response.headers_mut());
    response
}

/// Counts a request for an unknown session. Returns true if its client keeps ignoring the error.
fn keeps_polling_unknown_sid(shared: &Shared, uri: &Uri) -> bool {
    let query = Query::parse(uri.query().unwrap_or_default());
    let sid = query.ok().and_then(|query| Sid::parse(&query.sid?));
    sid.is_some_and(|sid| shared.unknown_sids.record_request(sid))
}

/// The futures for long-polling are boxed, or every connection's task would reserve their size.
async fn dispatch(
    shared: &Arc<Shared>,
    remote: SocketAddr,
    request: Request<Incoming>,
) -> Result<Response<Body>, RequestRejection> {
    let query = parse_query(shared, request.uri())?;
    if is_jsonp(&query) {
        return Err(HandshakeError::BadRequest.into());
    }
    let kind = request_kind(&request);
    match query.verify(kind, &ENABLED)? {
        Target::New { transport } => {
            let first_stamp = stamps::stamp(&query);
            let handshake = Handshake::new(
                query.rest,
                &trusted_headers(&shared.http.origins.current().cors, request.headers()),
                remote,
            );
            let kind = match handshake.is_eio3() {
                // No Socket.IO 2 library uses offsets or close codes.
                true => ClientKind::Other,
                false => client_kind(shared, &request, transport),
            };
            let (permit, headers) = admit(shared, &handshake).await?;
            let client = Newcomer { handshake, kind };
            let mut response = match transport {
                Transport::WebSocket => {
                    let session = Purpose::New(client, permit);
                    upgrade(shared, request, session)?
                }
                Transport::Polling => {
                    let coding = Coding::accepted(request.headers());
                    Box::pin(polling::open(shared, client, permit, first_stamp, coding)).await?
                }
            };
            response.headers_mut().extend(headers);
            Ok(response)
        }
        Target::Existing { sid, transport } => {
            let sid = Sid::parse(&sid).ok_or(HandshakeError::UnknownSid)?;
            let owner = match &shared.owners {
                Some(owners) if sid.node() != shared.engine.node() => {
                    Owner::Other(Arc::clone(owners), sid)
                }
                _ => Owner::Here(shared.engine.polling(&sid).map_err(polling::rejection)?),
            };
            match (transport, kind) {
                (Transport::WebSocket, RequestKind::Upgrade) => match owner {
                    Owner::Here(polling) => upgrade(shared, request, Purpose::Upgrade(polling)),
                    Owner::Other(owners, sid) => {
                        let permit = admit_session(shared, remote)?;
                        let owner = owners.upgrade(sid).await.map_err(polling::rejection)?;
                        upgrade(
                            shared,
                            request,
                            Purpose::UpgradeElsewhere(sid, owner, permit),
                        )
                    }
                },
                (Transport::Polling, RequestKind::Get | RequestKind::Other) => {
                    let stamp = stamps::stamp(&query);
                    if stamp.is_empty() && stamps::is_redirected(&request) {
                        return Ok(stamps::redirect(&request, &sid));
                    }
                    Box::pin(polling::handle(shared, owner, remote.ip(), stamp, request)).await
                }
                _ => Err(HandshakeError::BadRequest.into()),
            }
        }
    }
}

/// Parses a request's query. If `EIO=3` is allowed, it passes the version check and becomes part of
/// the [`Handshake`]. It is then also the default, because the Swift client 15 sends no version.
fn parse_query(shared: &Shared, uri: &Uri) -> Result<Query, HandshakeError> {
    let mut query = Query::parse(uri.query().unwrap_or_default())?;
    let is_eio3 = matches!(query.eio.as_deref(), None | Some("" | v3::VERSION));
    if shared.engine.wire().allow_eio3 && is_eio3 {
        query.eio = Some(handshake::VERSION.to_owned());
        query.rest.push(("EIO".to_owned(), v3::VERSION.to_owned()));
    }
    Ok(query)
}

/// Detects the client library from a handshake request.
fn client_kind<B>(shared: &Shared, request: &Request<B>, transport: Transport) -> ClientKind {
    let query = request.uri().query().unwrap_or_default();
    let kind = ClientKind::detect(query, request.headers(), transport, SystemTime::now());
    if shared.http.offsets_to_all && !kind.takes_codes() && !kind.is_javascript() {
        return ClientKind::Unjudged;
    }
    kind
}

/// Whether the request asks for JSONP polling, a feature of Engine.IO v3. Such a client could not
/// use any other response format.
fn is_jsonp(query: &Query) -> bool {
    query.transport.as_deref() == Some(Transport::Polling.name()) && query.get("j").is_some()
}

/// Admits and authorizes a new session. Returns its permit and extra response headers.
async fn admit(
    shared: &Shared,
    handshake: &Handshake,
) -> Result<(SessionPermit, HeaderMap), RequestRejection> {
    let outages = &shared.engine.memory().admission.outages;
    let report = |rejection: &RequestRejection| report_rejection(outages, rejection);
    let admitted = admit_session(shared, handshake.remote);
    let mut permit = admitted.inspect_err(report)?;
    permit.add_handshake(handshake);
    // The client's work is counted when it begins.
    let turn = shared.engine.memory().admission.handshakes.enter(0).await;
    let turn = turn.ok_or(RequestRejection::Overloaded);
    drop(turn.inspect_err(report)?);
    // A client that takes the last place does not show that the others can connect.
    if shared.sessions.available_permits() > 0 {
        outages.succeeded(Activity::Handshake, "");
    }
    // The node may have begun to drain meanwhile.
    shared.admit().map_err(RequestRejection::Temporary)?;
    match shared.engine.acceptor().allow(handshake).await {
        Ok(headers) => Ok((permit, headers)),
        Err(Denied::Forbidden(forbidden)) => {
            Err(HandshakeError::Forbidden(forbidden.message.into()).into())
        }
        Err(Denied::Refused(rejection)) => Err(RequestRejection::ClientLimit(rejection)),
    }
}

/// Reports a rejection that any client would have got, for the detection of outages.
fn report_rejection(outages: &Outages, rejection: &RequestRejection) {
    let reason = match rejection {
        RequestRejection::Temporary(_) => "it has no room for more connections",
        RequestRejection::Overloaded => "it is overloaded",
        _ => return,
    };
    outages.failed(Activity::Handshake, "", Affects::Everyone, reason);
}

/// Acquires a session permit. Per-IP limits are checked first, so that a client over its limit
/// receives a 429 from every node and is not sent on to the next one.
fn admit_session(shared: &Shared, remote: SocketAddr) -> Result<SessionPermit, RequestRejection> {
    let address = shared.http.addresses.session(remote.ip());
    let address = address.map_err(RequestRejection::ClientLimit)?;
    shared.admit().map_err(RequestRejection::Temporary)?;
    shared.session_permit(address)
}

/// The purpose of a WebSocket connection.
enum Purpose {
    /// Open a new session, which holds the permit.
    New(Newcomer, SessionPermit),
    /// Upgrade a local polling session.
    Upgrade(Polling),
    /// Upgrade another node's session. The permit is needed in case the session moves here.
    UpgradeElsewhere(Sid, Box<dyn RemoteSession>, SessionPermit),
}

fn upgrade(
    shared: &Arc<Shared>,
    mut request: Request<Incoming>,
    mut purpose: Purpose,
) -> Result<Response<Body>, RequestRejection> {
    let mut response =
        create_response_with_body(&request, Body::empty).map_err(|_| HandshakeError::BadRequest)?;
    if let Some(protocol) = first_protocol(request.headers()) {
        response
            .headers_mut()
            .insert(SEC_WEBSOCKET_PROTOCOL, protocol);
    }
    let (deflate, extension) = negotiate(shared, request.headers(), &mut purpose).unzip();
    if let Some(extension) = extension {
        response
            .headers_mut()
            .insert(SEC_WEBSOCKET_EXTENSIONS, extension);
    }
    let on_upgrade = hyper::upgrade::on(&mut request);
    let owner = Arc::clone(shared);
    shared
        .tasks
        .spawn(serve(owner, on_upgrade, deflate, purpose));
    Ok(response)
}

/// Negotiates compression, if this node and the client support it.
fn negotiate(
    shared: &Shared,
    request: &HeaderMap,
    purpose: &mut Purpose,
) -> Option<(Deflate, HeaderValue)> {
    let bytes_min = shared.engine.wire().compression_bytes_min?;
    let (deflate, header) = Deflate::negotiate(request, bytes_min)?;
    if let Purpose::UpgradeElsewhere(_, owner, _) = purpose {
        owner.use_compression(deflate);
    }
    Some((deflate, header))
}

fn request_kind<B>(request: &Request<B>) -> RequestKind {
    let asks_for_websocket = request
        .headers()
        .get(UPGRADE)
        .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"websocket"));
    match (request.method() == Method::GET, asks_for_websocket) {
        (false, _) => RequestKind::Other,
        (true, true) => RequestKind::Upgrade,
        (true, false) => RequestKind::Get,
    }
}

/// Returns the first subprotocol that the client offers, as the Node.js server does. A browser
/// closes the connection if the server selects none.
pub(super) fn first_protocol(headers: &HeaderMap) -> Option<HeaderValue> {
    let offered = headers.get(SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let first = offered.split(',').next()?.trim();
    if first.is_empty() {
        None
    } else {
        HeaderValue::from_str(first).ok()
    }
}

/// Waits for the HTTP upgrade to complete and passes the connection to the engine.
async fn serve(
    shared: Arc<Shared>,
    on_upgrade: OnUpgrade,
    deflate: Option<Deflate>,
    purpose: Purpose,
) {
    let upgraded = match tokio::time::timeout(limits::UPGRADE_DEADLINE, on_upgrade).await {
        Ok(Ok(upgraded)) => upgraded,
        Ok(Err(error)) => return debug!(%error, "client left during the upgrade"),
        Err(_) => return debug!("client left during the upgrade"),
    };
    match take_stream::<TcpStream>(upgraded) {
        Ok((stream, received)) => {
            run(&shared, stream.into_split(), received, deflate, purpose);
        }
        Err(upgraded) => {
            let secured = take_stream::<Box<BoundedTls<TcpStream>>>(upgraded);
            let (stream, received) = secured.expect("a connection is either plain TCP or TLS");
            run(
                &shared,
                tokio::io::split(stream),
                received,
                deflate,
                purpose,
            );
        }
    }
}

/// Spawns a separate task, so that it is only as large as this kind of connection needs.
fn run<R, W>(
    shared: &Shared,
    (read, write): (R, W),
    received: Bytes,
    deflate: Option<Deflate>,
    purpose: Purpose,
) where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    let connection = WebSocketConnection {
        read,
        write,
        received,
        deflate,
    };
    let engine = Arc::clone(&shared.engine);
    match purpose {
        Purpose::New(client, permit) => {
            shared.run_session(engine.open_websocket(connection, client), permit);
        }
        Purpose::Upgrade(polling) => {
            let upgrade = async move { engine.upgrade_polling(&polling, connection).await };
            shared.tasks.spawn(upgrade);
        }
        Purpose::UpgradeElsewhere(sid, owner, permit) => {
            let session = async move { engine.upgrade_elsewhere(sid, connection, owner).await };
            shared.run_session(session, permit);
        }
    }
}

/// Unwraps an upgraded connection into its stream and the bytes already read. Returns the
/// connection unchanged if its stream is not an `S`.
fn take_stream<S>(upgraded: Upgraded) -> Result<(S, Bytes), Upgraded>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let parts = upgraded.downcast::<TokioIo<TimedStream<WriteTimeout<S>>>>()?;
    // Copy the few bytes that followed the handshake. Otherwise the session would keep hyper's 8
    // KiB buffer for its whole life.
    let received = Bytes::copy_from_slice(&parts.read_buf);
    Ok((parts.io.into_inner().into_inner().into_inner(), received))
}
