//! A request to the Engine.IO path: refused with the reference's codes, answered as polling, or
//! upgraded and handed to the engine. The HTTP side of an upgraded connection ends there; nothing
//! of it stays in memory.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use bytes::Bytes;
use http::header::{HeaderValue, ORIGIN, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use hyper::body::Incoming;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use roomcast_proto::engineio::{HandshakeError, Query, RequestKind, Target, Transport};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::TlsStream;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tracing::debug;

use super::compression::Coding;
use super::lost::Cut;
use super::pace::Paced;
use super::polling::Owner;
use super::port::{SessionPermit, Shared};
use super::{polling, respond};
use roomcast_core::limits;
use roomcast_engine::WebSocketConnection;
use roomcast_engine::moving::RemoteSession;
use roomcast_engine::{ClientKind, Denied, Handshake, Newcomer, Polling, Refused, Sid};

/// Transports a request may speak.
const ENABLED: [Transport; 2] = [Transport::Polling, Transport::WebSocket];

/// The version of WebSocket.
const WEBSOCKET_VERSION: &str = "13";

/// Why a handshake gets no session.
pub(super) enum Rejection {
    /// For good: the reference's codes.
    Bad(HandshakeError),
    /// For now: 503.
    Later(Refused),
    /// For now, and because of its address: 429, so that no balancer tries another node.
    TooMany(Refused),
}

impl From<HandshakeError> for Rejection {
    fn from(error: HandshakeError) -> Self {
        Self::Bad(error)
    }
}

/// Answers a request to the Engine.IO path.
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
    let mut response = match answer(shared, remote, request).await {
        Ok(response) => response,
        Err(Rejection::Bad(error)) => {
            counters.handshake_bad();
            debug!(%remote, code = error.code(), %error, "handshake is bad");
            let mut response = respond::bad_handshake(&error);
            if error == HandshakeError::UnknownSid && is_asked_in_vain(shared, &uri) {
                response.extensions_mut().insert(Cut);
            }
            response
        }
        Err(Rejection::Later(refused)) => {
            counters.handshake_refused();
            debug!(%remote, reason = %refused.reason, "handshake refused for now");
            respond::refused(StatusCode::SERVICE_UNAVAILABLE, &refused)
        }
        Err(Rejection::TooMany(refused)) => {
            counters.handshake_refused();
            debug!(%remote, reason = %refused.reason, "an address has too much");
            // Who tries again at once gains nothing by it.
            sleep(Duration::from_secs(refused.retry_after_s.into())).await;
            respond::refused(StatusCode::TOO_MANY_REQUESTS, &refused)
        }
    };
    if !knows_version {
        // RFC 6455, 4.4: what would be understood.
        let version = HeaderValue::from_static(WEBSOCKET_VERSION);
        response
            .headers_mut()
            .insert(SEC_WEBSOCKET_VERSION, version);
    }
    shared.http.cors.allow(origin, response.headers_mut());
    response
}

/// Whether the session of a request is gone, and its client does not hear that.
fn is_asked_in_vain(shared: &Shared, uri: &Uri) -> bool {
    let query = Query::parse(uri.query().unwrap_or_default());
    let sid = query.ok().and_then(|query| Sid::parse(&query.sid?));
    sid.is_some_and(|sid| shared.lost.asked(sid))
}

async fn answer(
    shared: &Arc<Shared>,
    remote: SocketAddr,
    request: Request<Incoming>,
) -> Result<Response<Body>, Rejection> {
    let query = Query::parse(request.uri().query().unwrap_or(""))?;
    if is_jsonp(&query) {
        return Err(HandshakeError::BadRequest.into());
    }
    let kind = kind(&request);
    match query.verify(kind, &ENABLED)? {
        Target::New { transport } => {
            let kind = client_kind(shared, &request, transport);
            let handshake = Handshake::new(query.rest, request.headers(), remote);
            let (permit, headers) = admit(shared, &handshake).await?;
            let client = Newcomer { handshake, kind };
            let mut response = match transport {
                Transport::WebSocket => {
                    let session = Wanted::New(client, permit);
                    upgrade(shared, request, session)?
                }
                Transport::Polling => {
                    let coding = Coding::accepted(request.headers());
                    polling::open(shared, client, permit, coding).await?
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
                    Owner::Here(polling) => upgrade(shared, request, Wanted::Upgrade(polling)),
                    Owner::Other(owners, sid) => {
                        let permit = admit_session(shared, remote)?;
                        let owner = owners.upgrade(sid).await.map_err(polling::rejection)?;
                        upgrade(
                            shared,
                            request,
                            Wanted::UpgradeElsewhere(sid, owner, permit),
                        )
                    }
                },
                (Transport::Polling, RequestKind::Get | RequestKind::Other) => {
                    let stamp = stamp(&query);
                    polling::handle(shared, &owner, stamp, request).await
                }
                _ => Err(HandshakeError::BadRequest.into()),
            }
        }
    }
}

/// Which kind of client sends a handshake.
fn client_kind<B>(shared: &Shared, request: &Request<B>, transport: Transport) -> ClientKind {
    let query = request.uri().query().unwrap_or_default();
    let kind = ClientKind::judge(query, request.headers(), transport, SystemTime::now());
    if shared.http.offsets_to_all && !kind.takes_codes() {
        return ClientKind::Unjudged;
    }
    kind
}

/// The client's `t`, when it tells one GET from the next. A number is its clock, which may stand
/// still from one to the other: for a second, or for a tick of 16 ms on Windows.
fn stamp(query: &Query) -> String {
    let tells =
        |stamp: &&str| stamp.len() <= limits::STAMP_BYTES_MAX && stamp.parse::<f64>().is_err();
    query.get("t").filter(tells).unwrap_or_default().to_owned()
}

/// Polling by `<script>` elements is for browsers of version 3; a client that asks for it could do
/// nothing with another answer.
fn is_jsonp(query: &Query) -> bool {
    query.transport.as_deref() == Some(Transport::Polling.name()) && query.get("j").is_some()
}

/// A place for a new session, when the node takes one of this client, and headers for its answer.
async fn admit(
    shared: &Shared,
    handshake: &Handshake,
) -> Result<(SessionPermit, HeaderMap), Rejection> {
    let permit = admit_session(shared, handshake.remote)?;
    match shared.engine.acceptor().allow(handshake).await {
        Ok(headers) => Ok((permit, headers)),
        Err(Denied::Forbidden(forbidden)) => {
            Err(HandshakeError::Forbidden(forbidden.message.into()).into())
        }
        Err(Denied::Refused(refused)) => Err(Rejection::Later(refused)),
    }
}

/// A place for a session, when the node takes one. Its address comes first: whoever has too much is
/// to be told that by every node, not to be sent to the next one.
fn admit_session(shared: &Shared, remote: SocketAddr) -> Result<SessionPermit, Rejection> {
    let address = shared.http.addresses.session(remote.ip());
    let address = address.map_err(Rejection::TooMany)?;
    shared.admit().map_err(Rejection::Later)?;
    shared.session_permit(address).ok_or_else(|| {
        Rejection::Later(Refused {
            retry_after_s: limits::RETRY_AFTER_S,
            reason: "too many sessions".to_owned(),
        })
    })
}

/// What an upgraded connection is for.
enum Wanted {
    /// A session of its own; the permit lives as long as that.
    New(Newcomer, SessionPermit),
    /// To take this one over.
    Upgrade(Polling),
    /// To take one over that this owner has; the permit is for the case that it moves here.
    UpgradeElsewhere(Sid, Box<dyn RemoteSession>, SessionPermit),
}

fn upgrade(
    shared: &Arc<Shared>,
    mut request: Request<Incoming>,
    wanted: Wanted,
) -> Result<Response<Body>, Rejection> {
    let mut response =
        create_response_with_body(&request, Body::empty).map_err(|_| HandshakeError::BadRequest)?;
    if let Some(protocol) = first_protocol(request.headers()) {
        response
            .headers_mut()
            .insert(SEC_WEBSOCKET_PROTOCOL, protocol);
    }
    let on_upgrade = hyper::upgrade::on(&mut request);
    let owner = Arc::clone(shared);
    shared.tasks.spawn(serve(owner, on_upgrade, wanted));
    Ok(response)
}

fn kind<B>(request: &Request<B>) -> RequestKind {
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

/// The reference's WebSocket library takes the first subprotocol that a client offers; a browser
/// refuses a connection on which none was chosen.
fn first_protocol(headers: &HeaderMap) -> Option<HeaderValue> {
    let offered = headers.get(SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let first = offered.split(',').next()?.trim();
    if first.is_empty() {
        None
    } else {
        HeaderValue::from_str(first).ok()
    }
}

/// Waits for the upgraded connection and runs its session, or brings it to the session it is for.
async fn serve(shared: Arc<Shared>, on_upgrade: OnUpgrade, wanted: Wanted) {
    let upgraded = match tokio::time::timeout(limits::UPGRADE_DEADLINE, on_upgrade).await {
        Ok(Ok(upgraded)) => upgraded,
        Ok(Err(error)) => return debug!(%error, "client left during the upgrade"),
        Err(_) => return debug!("client left during the upgrade"),
    };
    match take_stream::<TcpStream>(upgraded) {
        Ok((stream, received)) => {
            let (read, write) = stream.into_split();
            let connection = WebSocketConnection {
                read,
                write,
                received,
            };
            run(&shared, connection, wanted);
        }
        Err(upgraded) => {
            let secured = take_stream::<Box<TlsStream<TcpStream>>>(upgraded);
            let (stream, received) = secured.expect("a connection is plain or has TLS");
            let (read, write) = tokio::io::split(stream);
            let connection = WebSocketConnection {
                read,
                write,
                received,
            };
            run(&shared, connection, wanted);
        }
    }
}

/// In a task of its own, which is as large as this kind of connection needs.
fn run<R, W>(shared: &Shared, connection: WebSocketConnection<R, W>, wanted: Wanted)
where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    let engine = Arc::clone(&shared.engine);
    match wanted {
        Wanted::New(client, permit) => {
            shared.run_session(engine.open_websocket(connection, client), permit);
        }
        Wanted::Upgrade(polling) => {
            let upgrade = async move { engine.upgrade_polling(&polling, connection).await };
            shared.tasks.spawn(upgrade);
        }
        Wanted::UpgradeElsewhere(sid, owner, permit) => {
            let session = async move { engine.upgrade_elsewhere(sid, connection, owner).await };
            shared.run_session(session, permit);
        }
    }
}

/// The stream under an upgraded connection, and what was read ahead of it; or the connection as it
/// is, when another kind of stream carries it.
fn take_stream<S>(upgraded: Upgraded) -> Result<(S, Bytes), Upgraded>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let parts = upgraded.downcast::<TokioIo<Paced<S>>>()?;
    // What came behind the handshake, which is little. hyper's buffer has 8 KiB, and the session
    // would keep it as long as it lives.
    let received = Bytes::copy_from_slice(&parts.read_buf);
    Ok((parts.io.into_inner().into_inner(), received))
}
