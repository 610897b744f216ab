//! Translates between HTTP (bodies, statuses, headers) and the engine's polling transport.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, StreamExt};
use http::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, EXPECT, HeaderValue,
    SET_COOKIE,
};
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use roomcast_engine::account::{Account, UploadPart};
use roomcast_engine::{Forwarded, Newcomer, Owners, Polling, Refused, RequestError, Sid};
use roomcast_platform::memory::{Memory, UploadGrant, download};
use roomcast_platform::metrics;
use roomcast_proto::engineio::{HandshakeError, v3};
use roomcast_types::limits;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::addresses::user_at;
use super::compression::{Coding, compress};
use super::respond::RequestRejection;
use super::shared::{SessionPermit, Shared};

/// The content type of a binary payload of Engine.IO 3.
const BINARY: &str = "application/octet-stream";

/// The longest wait for the head of a POST's response. Many proxies allow 60 seconds.
const POST_HEAD_DEADLINE: Duration = Duration::from_secs(50);

/// Opens a polling session and responds with its first payload.
pub(super) async fn open(
    shared: &Shared,
    client: Newcomer,
    permit: SessionPermit,
    stamp: String,
    accepted: Option<Coding>,
) -> Result<Response<Body>, RequestRejection> {
    let (polling, session) = shared.engine.open_polling(client);
    shared.run_session(session, permit);
    let cookie = shared.http.cookie(&polling.session().sid());
    let mut response = get(shared, &Owner::Here(polling), stamp, accepted).await?;
    if let Some(cookie) = cookie {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    Ok(response)
}

/// The node that owns a session.
pub(super) enum Owner {
    /// This node.
    Here(Polling),
    /// The node that the sid names.
    Other(Arc<dyn Owners>, Sid),
}

/// Handles a GET or POST for an existing session. `stamp` identifies the request.
pub(super) async fn handle(
    shared: &Arc<Shared>,
    owner: Owner,
    address: IpAddr,
    stamp: String,
    request: Request<Incoming>,
) -> Result<Response<Body>, RequestRejection> {
    match *request.method() {
        Method::GET => get(shared, &owner, stamp, Coding::accepted(request.headers())).await,
        Method::POST => post_in_time(Arc::clone(shared), owner, address, stamp, request).await,
        _ => Ok(empty(StatusCode::BAD_REQUEST)),
    }
}

/// Handles a POST. Rate limits can hold its packets back for minutes, and a proxy would then mark
/// the node as failed. After a deadline, only the response's body therefore waits for the outcome.
async fn post_in_time(
    shared: Arc<Shared>,
    owner: Owner,
    address: IpAddr,
    stamp: String,
    request: Request<Incoming>,
) -> Result<Response<Body>, RequestRejection> {
    let mut posting = Box::pin(async move { post(&shared, &owner, address, stamp, request).await });
    if let Ok(outcome) = timeout(POST_HEAD_DEADLINE, &mut posting).await {
        return outcome;
    }
    let body = posting.map(|outcome| match outcome {
        Ok(response) if response.status().is_success() => Ok("ok"),
        _ => Err("a POST failed after its response had begun"),
    });
    Ok(ok_response(
        Body::from_stream(body.into_stream()),
        "text/html",
    ))
}

async fn get(
    shared: &Shared,
    owner: &Owner,
    stamp: String,
    accepted: Option<Coding>,
) -> Result<Response<Body>, RequestRejection> {
    let payload = match owner {
        Owner::Here(polling) => polling.get(stamp).await,
        Owner::Other(owners, sid) => owners.forward(*sid, Forwarded::Get(stamp)).await,
    };
    match payload {
        Ok(payload) => Ok(get_response(shared, payload, accepted).await),
        Err(error) => reject(error),
    }
}

async fn get_response(shared: &Shared, payload: Bytes, accepted: Option<Coding>) -> Response<Body> {
    let kind = match v3::is_binary_payload(&payload) {
        true => BINARY,
        false => "text/plain; charset=UTF-8",
    };
    let Some(coding) = shared.http.compression.coding(accepted, payload.len()) else {
        return payload_response(shared, payload, kind);
    };
    let compressed = compress(coding, &payload, &shared.compressing).await;
    let mut response = payload_response(shared, compressed, kind);
    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static(coding.name()));
    response
}

/// Counts a large payload until the client has read it.
fn payload_response(shared: &Shared, payload: Bytes, kind: &'static str) -> Response<Body> {
    let (pool, bytes) = (&shared.engine.memory().requests, payload.len());
    // Ends the reservation of the session, if the payload still has it.
    let payload = Vec::from(payload);
    if bytes <= limits::BURST_BYTES {
        return ok_response(payload, kind);
    }
    let memory = pool.charge("polling responses", bytes);
    let chunks = ReceiverStream::new(download(pool, memory.attach(payload.into())));
    let mut response = ok_response(Body::from_stream(chunks.map(Ok::<_, Infallible>)), kind);
    response.headers_mut().insert(CONTENT_LENGTH, bytes.into());
    response
}

async fn post(
    shared: &Shared,
    owner: &Owner,
    address: IpAddr,
    stamp: String,
    request: Request<Incoming>,
) -> Result<Response<Body>, RequestRejection> {
    let polling = match owner {
        Owner::Here(polling) => polling,
        Owner::Other(owners, sid) => {
            return forward(shared, &**owners, *sid, address, stamp, request).await;
        }
    };
    let upload = match polling.post() {
        Ok(upload) => upload,
        Err(error) => return reject(error),
    };
    if is_binary(&request) && !polling.session().sid().is_eio3() {
        // Binary payloads belong to Engine.IO v3. Dropping the upload closes the session.
        metrics::protocol_errors("content_type").increment(1);
        return Ok(empty(StatusCode::BAD_REQUEST));
    }
    let mut payer = Payer::Session(polling.session().account());
    let received = tokio::select! {
        biased;
        () = upload.session_over() => return Err(HandshakeError::UnknownSid.into()),
        received = receive(request, shared.engine.max_payload(), &mut payer) => received,
    };
    match received {
        Ok(body) => handled(upload.handle(stamp, body).await),
        Err(ReceiveError::TooLarge) => {
            upload.refuse();
            metrics::protocol_errors("too_large").increment(1);
            Ok(empty(StatusCode::PAYLOAD_TOO_LARGE))
        }
        // Dropping the upload closes the session.
        Err(ReceiveError::Aborted) => Ok(empty(StatusCode::BAD_REQUEST)),
    }
}

/// Forwards a POST to the session's owner, after receiving the whole body at the client's pace.
async fn forward(
    shared: &Shared,
    owners: &dyn Owners,
    sid: Sid,
    address: IpAddr,
    stamp: String,
    request: Request<Incoming>,
) -> Result<Response<Body>, RequestRejection> {
    let mut payer = Payer::Forwarder(shared.engine.memory(), address, None);
    let received = if is_binary(&request) && !sid.is_eio3() {
        metrics::protocol_errors("content_type").increment(1);
        Err(ReceiveError::Aborted)
    } else {
        let receiving = receive(request, shared.engine.max_payload(), &mut payer);
        let received = timeout(limits::FORWARD_RECEIVE_DEADLINE, receiving).await;
        received.unwrap_or(Err(ReceiveError::Aborted))
    };
    match received {
        Ok(body) => handled(
            owners
                .forward(sid, Forwarded::Post(stamp, body))
                .await
                .map(drop),
        ),
        Err(ReceiveError::TooLarge) => {
            metrics::protocol_errors("too_large").increment(1);
            Ok(empty(StatusCode::PAYLOAD_TOO_LARGE))
        }
        Err(ReceiveError::Aborted) => match owners.forward(sid, Forwarded::BrokenPost).await {
            Ok(_) => Ok(empty(StatusCode::BAD_REQUEST)),
            Err(error) => reject(error),
        },
    }
}

fn is_binary<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    content_type.is_some_and(|value| value == BINARY)
}

fn handled(outcome: Result<(), RequestError>) -> Result<Response<Body>, RequestRejection> {
    match outcome {
        Ok(()) => Ok(ok_response(Bytes::from_static(b"ok"), "text/html")),
        Err(error) => reject(error),
    }
}

/// Why a body was not received.
enum ReceiveError {
    /// The body exceeds the maximum payload size.
    TooLarge,
    /// The connection ended or failed, or the node has no memory for the body.
    Aborted,
}

/// Holds the memory of a POST's body.
enum Payer<'a> {
    /// A session of this node. It is closed if the body stalls.
    Session(&'a Account),
    /// This request, until the session's node has handled it. Only that node knows the session's
    /// user, so the request counts for its client's address.
    Forwarder(&'a Memory, IpAddr, Option<UploadGrant>),
}

impl Payer<'_> {
    /// Runs `read` after the node has memory for the whole body.
    async fn read<T>(
        &mut self,
        received: usize,
        expected: usize,
        read: impl Future<Output = T>,
    ) -> Result<T, ReceiveError> {
        match self {
            _ if received < limits::UPLOAD_ALLOWANCE_BYTES => {}
            Self::Session(account) => {
                let receiving = account.receive(UploadPart::Message, received, expected);
                receiving.await.map_err(|_| ReceiveError::Aborted)?;
            }
            Self::Forwarder(..) if received == expected => {}
            Self::Forwarder(memory, address, granted) => {
                let grant = match granted {
                    Some(grant) => grant,
                    None => {
                        let (owner, user) = ("forwarded requests", user_at(*address));
                        let grant = memory.reserve_upload(owner, user, received, expected).await;
                        granted.insert(grant.map_err(|_| ReceiveError::Aborted)?)
                    }
                };
                grant.pace.advance_to(received);
                let step = grant
                    .pace
                    .step_unless(|| memory.is_upload_in_the_way(grant), read);
                return step.await.ok_or(ReceiveError::Aborted);
            }
        }
        Ok(read.await)
    }
}

async fn receive(
    request: Request<Incoming>,
    bytes_max: usize,
    payer: &mut Payer<'_>,
) -> Result<Bytes, ReceiveError> {
    let expects_continue = request.headers().contains_key(EXPECT);
    let mut body = request.into_body();
    let announced = body.size_hint().lower();
    if announced > bytes_max as u64 {
        // A client that waits for `100 Continue` has not sent the body yet.
        if !expects_continue {
            discard(body).await;
        }
        return Err(ReceiveError::TooLarge);
    }
    let reserved = usize::try_from(announced).unwrap_or(bytes_max);
    let mut received = BytesMut::with_capacity(reserved.min(limits::UPLOAD_ALLOWANCE_BYTES));
    let expected = body.size_hint().exact().map_or(bytes_max, |_| reserved);
    while let Some(frame) = payer.read(received.len(), expected, body.frame()).await? {
        let Ok(data) = frame.map_err(|_| ReceiveError::Aborted)?.into_data() else {
            continue;
        };
        if received.len() + data.len() > bytes_max {
            discard(body).await;
            return Err(ReceiveError::TooLarge);
        }
        received.extend_from_slice(&data);
    }
    Ok(received.freeze())
}

/// Reads and discards part of an unwanted body. Some clients overlook a response that arrives while
/// they are still sending.
async fn discard(mut body: Incoming) {
    let reading = async {
        let mut bytes = 0;
        while let Some(Ok(frame)) = body.frame().await {
            bytes += frame.data_ref().map_or(0, Bytes::len);
            if bytes > limits::CLOSE_LINGER_BYTES_MAX {
                return;
            }
        }
    };
    // Anything still unread at the deadline is abandoned.
    timeout(limits::CLOSE_LINGER_DEADLINE, reading).await.ok();
}

fn reject(error: RequestError) -> Result<Response<Body>, RequestRejection> {
    match error {
        RequestError::Overlap => {
            metrics::protocol_errors("overlap").increment(1);
            Ok(empty(StatusCode::BAD_REQUEST))
        }
        error => Err(rejection(error)),
    }
}

/// Maps a polling error to its HTTP rejection. An overlap here is between two upgrades and does not
/// close the session.
pub(super) fn rejection(error: RequestError) -> RequestRejection {
    match error {
        RequestError::Unknown | RequestError::Repeated => HandshakeError::UnknownSid.into(),
        RequestError::Upgraded | RequestError::Overlap => HandshakeError::BadRequest.into(),
        // A load balancer may retry a 503 on another node.
        RequestError::Overloaded => RequestRejection::Temporary(Refused {
            retry_after_s: limits::RETRY_AFTER_S,
            reason: error.to_string(),
        }),
    }
}

fn ok_response(body: impl Into<Body>, content_type: &'static str) -> Response<Body> {
    let mut response = Response::new(body.into());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// An error response without a body. It closes the connection, which may have unread bytes.
fn empty(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
