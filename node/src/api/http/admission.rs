//! Keeps application requests and their responses within the pool `requests`.
//!
//! A request's namespace is unknown until its body is parsed. The owner of a small request is
//! therefore its connection, and larger bodies have one owner per size class. A token that is
//! limited to namespaces owns all its requests and responses.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::{ConnectInfo, Request};
use axum::http::{Version, header};
use axum::middleware::Next;
use axum::response::Response;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use roomcast_platform::admission::AdmissionControl;
use roomcast_platform::memory::{Memory, Pace, Pool, Reservation, download};
use roomcast_types::limits;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::json::batch;
use super::listener::SpareRequest;
use super::scopes::Rule;
use crate::api::caller::Caller;
use crate::api::messages::GRPC_PREFIX_BYTES;
use crate::config::Scope;
use crate::parse_limits::{self, MessageType};
use crate::socketio::{Code, OperationError, Refusal};
use crate::spelling;

/// The content type of gRPC requests. A codec suffix may follow it.
const GRPC_TYPE: &str = "application/grpc";
/// Reading stops above this size, and the handler rejects the request as too large.
const BODY_BYTES_MAX: usize = limits::API_REQUEST_BYTES_MAX + GRPC_PREFIX_BYTES;
/// The owner of the bodies above [`limits::BURST_BYTES`].
const LARGE_REQUESTS: &str = "large API requests";
/// A body exists as bytes, in parsed form and as operations.
const COPIES: usize = 3;
/// Lists may take this multiple of a request's reservation after parsing. It covers a batch of the
/// smallest real publishes, which has already waited for its memory.
const LIST_OVERDRAFT: usize = 8;
/// How long a body waits for memory. A longer wait would be no better than a retry.
const WAIT_MAX: Duration = Duration::from_secs(limits::RETRY_AFTER_S as u64);

/// Decides from the start of a large body whether its gate would reject the request.
type Rejects<'a> = &'a (dyn Fn(&[u8]) -> bool + Sync);

/// How a large response gets its memory.
#[derive(Clone, Copy)]
enum Held {
    /// Only a read can still be rejected as not applied.
    IfItFits,
    /// The acknowledgements of an emit have counted in the pool until now.
    Always,
}

impl Held {
    /// Returns `None` for a path whose responses are small.
    fn of(rule: Rule) -> Option<Self> {
        match rule.scope {
            Scope::Read => Some(Self::IfItFits),
            _ => rule.collects_acks.then_some(Self::Always),
        }
    }
}

pub(super) fn is_grpc(request: &Request) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    kind.starts_with(GRPC_TYPE)
}

fn overloaded() -> Refusal {
    Refusal::new(
        Code::Overloaded,
        "this node has no memory for further API requests",
    )
}

/// The owner of a request's memory, if its token is limited to namespaces.
fn token_owner(request: &Request) -> Option<String> {
    let name = request.extensions().get::<Caller>()?.limited_name()?;
    Some(format!("API token {name}"))
}

/// Reserves the fixed cost of a request. Each connection can always run a few small ones.
pub(super) fn admit(pool: &Arc<Pool>, request: &Request) -> Result<Reservation, Refusal> {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let port = peer.map_or(0, |peer| peer.0.port());
    let owner = token_owner(request).unwrap_or_else(|| format!("API caller at port {port}"));
    let bytes = limits::API_CALL_BYTES;
    pool.try_reserve_above(4 * bytes, &owner, bytes)
        .ok_or_else(overloaded)
}

/// Runs a request that is not a stream.
pub(super) async fn serve(
    memory: &Memory,
    rule: Rule,
    request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let AdmissionControl { batches, turns, .. } = &memory.admission;
    let caller = Caller::of(request.extensions());
    let rejects = |start: &[u8]| {
        rule.path == batch::PATH
            && batch::first_namespace(start)
                .map(spelling::namespace)
                .is_some_and(|it| caller.may_use(&it) && batches.rejects(&it))
    };
    let response = run(&memory.requests, Held::of(rule), request, &rejects, |it| {
        next.run(it)
    })
    .await;
    let is_success =
        |it: &Response| it.status().is_success() && !it.headers().contains_key("grpc-status");
    if !response.as_ref().is_ok_and(is_success) {
        // Callers that retry at once must not occupy the CPU.
        turns.take(1, || "rejected API requests".into()).await;
    }
    response
}

/// Buffers and checks the only message of a gRPC call whose response is a stream.
pub(super) async fn receive_message(
    pool: &Arc<Pool>,
    memory: &mut Reservation,
    request: &mut Request,
) -> Result<(), Refusal> {
    Box::pin(receive(pool, memory, request, &|_| false)).await
}

async fn run<F: Future<Output = Response>>(
    pool: &Arc<Pool>,
    held: Option<Held>,
    mut request: Request,
    rejects: Rejects<'_>,
    handler: impl FnOnce(Request) -> F,
) -> Result<Response, Refusal> {
    let mut memory = admit(pool, &request)?;
    let is_spare = request.extensions().get::<SpareRequest>().is_some();
    // Protobuf is so dense that even a small message must be measured.
    let needs_buffer = is_spare || is_grpc(&request);
    match request.body().size_hint().exact().map(usize::try_from) {
        Some(Ok(bytes @ ..=limits::UPLOAD_ALLOWANCE_BYTES)) if !needs_buffer => {
            memory.resize(cost(bytes));
        }
        _ => Box::pin(receive(pool, &mut memory, &mut request, rejects)).await?,
    }
    let owner = token_owner(&request);
    let response = handler(request).await;
    drop(memory);
    let is_small = |bytes| bytes <= limits::BURST_BYTES as u64;
    match held.filter(|_| !response.body().size_hint().exact().is_some_and(is_small)) {
        Some(held) => Box::pin(hold(pool, held, owner.as_deref(), response)).await,
        None => Ok(response),
    }
}

fn cost(body_bytes: usize) -> usize {
    limits::API_CALL_BYTES + COPIES * body_bytes
}

/// Buffers and checks the body. A large one replaces `memory` with a reservation for its size.
async fn receive(
    pool: &Arc<Pool>,
    memory: &mut Reservation,
    request: &mut Request,
    rejects: Rejects<'_>,
) -> Result<(), Refusal> {
    let mut body = std::mem::take(request.body_mut());
    let (length, mut received) = (body.size_hint().exact(), Vec::new());
    let spare = request.extensions().get::<SpareRequest>().cloned();
    let blocks_callers = || spare.as_ref().is_some_and(SpareRequest::blocks_callers);
    let pace = Pace::starting_at(0);
    while received.len() <= limits::UPLOAD_ALLOWANCE_BYTES {
        let step = pace.step_unless(blocks_callers, read(&mut body, &mut received));
        if !step.await.ok_or_else(overloaded)?? {
            break;
        }
    }
    if received.len() > limits::UPLOAD_ALLOWANCE_BYTES {
        let length = match (is_grpc(request), &received[..]) {
            (true, &[_, a, b, c, d, ..]) => {
                Some(u64::from(u32::from_be_bytes([a, b, c, d])) + GRPC_PREFIX_BYTES as u64)
            }
            _ => length,
        };
        let mut expected = length.map_or(limits::BURST_BYTES, |it| {
            it.min(BODY_BYTES_MAX as u64) as usize
        });
        // A waiting request must hold nothing.
        memory.resize(0);
        if rejects(&received) {
            drop(received);
            discard(&mut body).await;
            return Err(OperationError::Overloaded.into());
        }
        let owner = token_owner(request);
        let owner = owner.as_deref();
        *memory = reserve(pool, owner, request.version(), expected, &mut body).await?;
        received.reserve_exact(expected.saturating_sub(received.len()));
        let mut pace = Pace::starting_at(received.len());
        while received.len() <= BODY_BYTES_MAX {
            // A body of unknown length cannot wait, because it already holds memory.
            if received.len() > expected {
                expected = BODY_BYTES_MAX.min(2 * received.len());
                memory.resize(0);
                *memory = pool
                    .try_reserve(owner.unwrap_or(LARGE_REQUESTS), cost(expected))
                    .ok_or_else(overloaded)?;
            }
            let is_in_the_way = || pool.is_scarce() || blocks_callers();
            let step = pace.step_unless(is_in_the_way, read(&mut body, &mut received));
            if !step.await.ok_or_else(overloaded)?? {
                break;
            }
            pace.advance_to(received.len());
        }
        received.shrink_to_fit();
    }
    reserve_lists(pool, memory, request, &received)?;
    *request.body_mut() = received.into();
    Ok(())
}

/// Checks the lists of a complete body, and resizes `memory` to what the parsed request will take.
fn reserve_lists(
    pool: &Arc<Pool>,
    memory: &mut Reservation,
    request: &Request,
    body: &[u8],
) -> Result<(), Refusal> {
    let items = match MessageType::of_method(request.uri().path()) {
        Some(kind) => kind.check(grpc_messages(body)),
        // The handler rejects it without parsing it.
        None if body.len() > limits::API_REQUEST_BYTES_MAX => Ok(0),
        None => parse_limits::check_json(body, limits::REQUEST_ITEMS_MAX),
    };
    let list_bytes = limits::REQUEST_ITEM_BYTES * items.map_err(Refusal::invalid)?;
    if list_bytes <= LIST_OVERDRAFT * cost(body.len()) {
        memory.resize(list_bytes.max(cost(body.len())));
        return Ok(());
    }
    memory.resize(0);
    let owner = token_owner(request);
    let reserved = pool.try_reserve(owner.as_deref().unwrap_or(LARGE_REQUESTS), list_bytes);
    *memory = reserved.ok_or_else(overloaded)?;
    Ok(())
}

/// Returns the messages that tonic would decode, which includes those after a unary call's first.
/// It rejects a compressed or an incomplete one.
fn grpc_messages(mut body: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || match *body.split_off(..GRPC_PREFIX_BYTES)? {
        [0, a, b, c, d] => body.split_off(..u32::from_be_bytes([a, b, c, d]) as usize),
        _ => None,
    })
}

/// Appends the next part of a body. Returns false at its end.
async fn read(body: &mut Body, received: &mut Vec<u8>) -> Result<bool, Refusal> {
    let frame = body.frame().await.transpose();
    let frame = frame.map_err(|_| Refusal::invalid("the request body is incomplete"))?;
    if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
        received.extend_from_slice(data);
    }
    Ok(frame.is_some())
}

async fn reserve(
    pool: &Arc<Pool>,
    owner: Option<&str>,
    version: Version,
    bytes: usize,
    body: &mut Body,
) -> Result<Reservation, Refusal> {
    let owner = owner.unwrap_or(match bytes {
        ..=limits::BURST_BYTES => "medium API requests",
        _ => LARGE_REQUESTS,
    });
    // An HTTP/2 stream would buffer its whole window while it waits.
    if version == Version::HTTP_2 {
        return pool.try_reserve(owner, cost(bytes)).ok_or_else(overloaded);
    }
    if let Ok(memory) = timeout(WAIT_MAX, pool.reserve(owner, cost(bytes))).await {
        return Ok(memory);
    }
    discard(body).await;
    Err(overloaded())
}

/// Many callers overlook a response that arrives while they are still sending.
async fn discard(body: &mut Body) {
    let discard = async { while let Some(Ok(_)) = body.frame().await {} };
    timeout(limits::STALL_DEADLINE, discard).await.ok();
}

/// Counts a large response until the caller has read it.
async fn hold(
    pool: &Arc<Pool>,
    held: Held,
    owner: Option<&str>,
    response: Response,
) -> Result<Response, Refusal> {
    if response.body().is_end_stream() {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let body = body.collect().await.map_err(|_| Refusal::internal())?;
    let (trailers, data) = (body.trailers().cloned(), body.to_bytes());
    if trailers.is_none() {
        head.headers
            .insert(header::CONTENT_LENGTH, data.len().into());
    }
    let chunks = match data.len() {
        ..=limits::BURST_BYTES => stream::iter([data]).left_stream(),
        bytes => {
            let owner = owner.unwrap_or("API responses");
            let memory = match held {
                Held::IfItFits => pool.try_reserve(owner, bytes).ok_or_else(overloaded)?,
                Held::Always => pool.charge(owner, bytes),
            };
            ReceiverStream::new(download(pool, memory.attach(data))).right_stream()
        }
    };
    let frames = chunks
        .map(Frame::data)
        .chain(stream::iter(trailers.map(Frame::trailers)));
    let body = StreamBody::new(frames.map(Ok::<_, Infallible>));
    Ok(Response::from_parts(head, Body::new(body)))
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use roomcast_platform::limiter::table;
    use tokio::time::sleep;

    use super::*;

    const LARGE: usize = 100_000;

    /// Runs a request whose handler takes ten seconds and returns the body.
    async fn echo(pool: Arc<Pool>, request: Request) -> Result<usize, Code> {
        let handler = |request: Request| async {
            sleep(Duration::from_secs(10)).await;
            Response::new(request.into_body())
        };
        let response = run(&pool, Some(Held::IfItFits), request, &|_| false, handler).await;
        let body = response.map_err(|refusal| refusal.code)?.into_body();
        Ok(to_bytes(body, usize::MAX).await.unwrap().len())
    }

    fn post(bytes: usize) -> Request {
        Request::new(vec![0; bytes].into())
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_large_requests_is_rejected_and_smaller_ones_succeed() {
        let pool = Pool::new(&table::REQUESTS, 5 * cost(LARGE));
        let sizes = [LARGE; 20].into_iter().chain([20_000, 100]);
        let calls = sizes.map(|bytes| echo(Arc::clone(&pool), post(bytes)));
        let outcomes = futures_util::future::join_all(calls).await;
        assert_eq!(outcomes[..4], [Ok(LARGE); 4]);
        assert_eq!(outcomes[4..20], [Err(Code::Overloaded); 16]);
        assert_eq!(outcomes[20..], [Ok(20_000), Ok(100)]);
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_message_with_long_lists_reserves_their_memory() {
        let publishes = 10_000;
        let parsed = publishes * limits::OBJECT_ITEMS * limits::REQUEST_ITEM_BYTES;
        let pool = Pool::new(&table::REQUESTS, 2 * parsed);
        let length = (2 * publishes as u32).to_be_bytes();
        let body = [&[0][..], &length, &b"\n\0".repeat(publishes)].concat();
        let calls = [(); 3].map(|()| {
            let request = Request::post("/roomcast.v1.Api/PublishBatch");
            let request = request.header(header::CONTENT_TYPE, GRPC_TYPE);
            echo(
                Arc::clone(&pool),
                request.body(body.clone().into()).unwrap(),
            )
        });
        let outcomes = futures_util::future::join_all(calls).await;
        let overloaded = Err(Code::Overloaded);
        assert_eq!(outcomes, [Ok(body.len()), overloaded, overloaded]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_grpc_message_gives_way_to_a_waiting_request() {
        let pool = Pool::new(&table::REQUESTS, 2 * cost(LARGE));
        let start = [&[0][..], &(LARGE as u32).to_be_bytes(), &[0; 10_000]].concat();
        let body = stream::iter([Ok::<_, Infallible>(start)]).chain(stream::pending());
        let request = Request::builder().header(header::CONTENT_TYPE, GRPC_TYPE);
        let request = request.body(Body::from_stream(body)).unwrap();
        let stalled = tokio::spawn(echo(Arc::clone(&pool), request));
        sleep(10 * limits::STALL_DEADLINE).await;
        assert_eq!(pool.used(), cost(LARGE + GRPC_PREFIX_BYTES));
        assert_eq!(echo(pool, post(LARGE)).await, Ok(LARGE));
        assert_eq!(stalled.await.unwrap(), Err(Code::Overloaded));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_upload_of_a_spare_connection_gives_way_to_further_callers() {
        for sent in [10, LARGE] {
            let unanswered = Arc::new(tokio::sync::Semaphore::new(2));
            let own = Arc::clone(&unanswered).try_acquire_owned().unwrap();
            let body = stream::iter([Ok::<_, Infallible>(vec![0; sent])]).chain(stream::pending());
            let request = Request::builder().extension(SpareRequest::of(&own));
            let request = request.body(Body::from_stream(body)).unwrap();
            let stalled = tokio::spawn(echo(Pool::new(&table::REQUESTS, 100 * LARGE), request));
            sleep(10 * limits::STALL_DEADLINE).await;
            assert!(!stalled.is_finished());
            let _last = unanswered.try_acquire().unwrap();
            let outcome = timeout(limits::STALL_DEADLINE, stalled).await;
            assert_eq!(outcome.unwrap().unwrap(), Err(Code::Overloaded));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn collected_acknowledgements_count_until_they_are_read_even_in_a_full_pool() {
        let pool = Pool::new(&table::REQUESTS, LARGE);
        let _others = pool.charge("API responses", LARGE);
        let handler = |_| async { Response::new(vec![0; 3 * LARGE].into()) };
        let response = run(&pool, Some(Held::Always), post(10), &|_| false, handler).await;
        assert_eq!(pool.used(), 4 * LARGE);
        let body = to_bytes(response.ok().unwrap().into_body(), usize::MAX).await;
        assert_eq!((body.unwrap().len(), pool.used()), (3 * LARGE, LARGE));
    }
}
