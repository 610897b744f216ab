//! Forwards long-polling requests to the node that owns their Engine.IO session, and serves them on
//! the owner.
//!
//! Each request is one call on a dedicated peer connection. If the client disconnects, the call is
//! dropped, which cancels the request on the owner.
//!
//! A large response travels only while both nodes count it in `requests`. The owner holds it and
//! returns a ticket. The forwarder waits for memory, fetches the response, and releases the ticket.
//! The two roles are different owners of the pool, so nodes that wait for each other make progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_engine::moving::RemoteSession;
use roomcast_engine::{Engine, Forwarded, Owners, RequestError, Sid};
use roomcast_platform::late::Late;
use roomcast_platform::memory::{Pool, Reservation};
use roomcast_platform::{edge, metrics};
use roomcast_proto::peer::{ForwardKind, ForwardOutcome, ForwardRequest, ForwardResponse};
use roomcast_raft::Consensus;
use roomcast_raft::peers::Class;
use roomcast_types::limits;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::upgrade::{self, outcome_of, read_outcome};

/// The owner of the forwarded requests in `connections`.
const FORWARDS: &str = "forwarded polling";

/// Forwards requests and upgrades to the nodes that own their sessions.
#[derive(Debug)]
pub struct Forwarder {
    /// Unset until this node has joined its cluster. Until then, no owner can be reached.
    consensus: Late<Consensus>,
    /// Limits the requests and upgrades in flight.
    permits: Arc<Semaphore>,
    /// The timeout of a forwarded request. It exceeds the longest wait of a polling GET.
    deadline: Duration,
}

impl Forwarder {
    /// Creates a forwarder. `heartbeat` is the longest time that a session can be silent: the ping
    /// interval plus the ping timeout.
    #[must_use]
    pub fn new(heartbeat: Duration) -> Arc<Self> {
        Arc::new(Self {
            consensus: Late::new(),
            permits: Arc::new(Semaphore::new(limits::FORWARDS_IN_FLIGHT_MAX)),
            deadline: heartbeat + limits::FORWARD_SLACK,
        })
    }

    /// Starts to reach owners through `consensus`.
    pub fn connect(&self, consensus: Consensus) {
        self.consensus.set(consensus);
    }

    /// Sends a request, and counts its result.
    async fn count(&self, sid: Sid, request: Forwarded) -> Result<Bytes, RequestError> {
        let answered = self.send(sid, request).await;
        let result = match &answered {
            Ok(_) => "done",
            Err(RequestError::Unknown) => "unknown",
            Err(RequestError::Upgraded) => "upgraded",
            Err(RequestError::Overlap) => "overlap",
            Err(RequestError::Repeated) => "repeated",
            Err(RequestError::Overloaded) => "overloaded",
        };
        metrics::forwards(result).increment(1);
        answered
    }

    async fn send(&self, sid: Sid, request: Forwarded) -> Result<Bytes, RequestError> {
        let Ok(_permit) = self.permits.try_acquire() else {
            return Err(RequestError::Overloaded);
        };
        let owner = sid.node();
        let consensus = self.consensus.get().ok_or(RequestError::Overloaded)?;
        let client = consensus.peers().client(owner, Class::Forward);
        let client = client.ok_or(RequestError::Unknown)?;
        let memory = &consensus.peers().memory;
        let _memory = reserve_request(&memory.connections)?;
        let (kind, stamp, body) = match request {
            Forwarded::Get(stamp) => (ForwardKind::Get, stamp, Bytes::new()),
            Forwarded::Post(stamp, body) => (ForwardKind::Post, stamp, body),
            Forwarded::BrokenPost => (ForwardKind::BrokenPost, String::new(), Bytes::new()),
        };
        let request = ForwardRequest {
            header: Some(consensus.peers().header(owner)),
            sid: sid.reveal(),
            kind: kind.into(),
            body,
            ticket: 0,
            stamp,
        };
        let call = move |request: ForwardRequest| {
            let mut client = client.clone();
            async move {
                client
                    .forward(request)
                    .await
                    .map(tonic::Response::into_inner)
            }
        };
        let exchanged = timeout(self.deadline, exchange(call, request, &memory.requests)).await;
        exchanged.unwrap_or(Err(RequestError::Unknown))
    }
}

/// Counts a forwarded request. A rejection ends a session, so it happens only if handshakes are
/// rejected too, and these requests are the main cause.
fn reserve_request(pool: &Arc<Pool>) -> Result<Reservation, RequestError> {
    if pool.free() == 0 && pool.held_by(FORWARDS) > pool.capacity() / 2 {
        metrics::overloads(pool.name()).increment(1);
        return Err(RequestError::Overloaded);
    }
    Ok(pool.charge(FORWARDS, limits::FORWARD_BYTES))
}

/// Sends a request to the owner, and returns the response body. A large one counts in `pool`.
async fn exchange<F: Future<Output = Result<ForwardResponse, Status>> + Send + 'static>(
    call: impl Fn(ForwardRequest) -> F,
    request: ForwardRequest,
    pool: &Arc<Pool>,
) -> Result<Bytes, RequestError> {
    let (header, sid) = (request.header.clone(), request.sid.clone());
    let response = checked(call(request).await)?;
    if response.ticket == 0 {
        return Ok(response.payload);
    }
    let with_ticket = |kind: ForwardKind| ForwardRequest {
        header: header.clone(),
        sid: sid.clone(),
        kind: kind.into(),
        ticket: response.ticket,
        ..ForwardRequest::default()
    };
    let (_fetching, ended) = oneshot::channel::<()>();
    let release = call(with_ticket(ForwardKind::Release));
    edge::spawn(async move {
        ended.await.ok();
        // Without this call, the owner releases the response at its deadline.
        timeout(limits::FORWARD_FETCH_DEADLINE, release).await.ok();
    });
    let bytes = usize::try_from(response.held_bytes).or(Err(RequestError::Unknown))?;
    let memory = pool.reserve("forwarded responses", bytes).await;
    let fetched = checked(call(with_ticket(ForwardKind::Fetch)).await)?;
    Ok(memory.attach(fetched.payload))
}

fn checked(response: Result<ForwardResponse, Status>) -> Result<ForwardResponse, RequestError> {
    let response = response.map_err(|status| {
        tracing::debug!(%status, "the session's owner did not respond to a forwarded request");
        RequestError::Unknown
    })?;
    read_outcome(response.outcome()).map(|()| response)
}

#[async_trait]
impl Owners for Forwarder {
    async fn forward(&self, sid: Sid, request: Forwarded) -> Result<Bytes, RequestError> {
        self.count(sid, request).await
    }

    async fn upgrade(&self, sid: Sid) -> Result<Box<dyn RemoteSession>, RequestError> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let begun = match (permit, self.consensus.get()) {
            (Err(_), _) => Err(RequestError::Overloaded),
            (_, None) => Err(RequestError::Overloaded),
            (Ok(permit), Some(consensus)) => upgrade::begin(consensus, sid, permit).await,
        };
        if begun.is_err() {
            metrics::forwarded_upgrades("refused").increment(1);
        }
        begun
    }
}

/// The large responses that wait for the nodes that forwarded their GETs. Each keeps the
/// reservation that its session made for it.
#[derive(Debug, Default)]
pub(crate) struct HeldResponses(Arc<Mutex<Tickets>>);

#[derive(Debug, Default)]
struct Tickets {
    last: u64,
    held: BTreeMap<u64, Held>,
}

#[derive(Debug)]
struct Held {
    /// Tickets start again after a restart, but sessions do not.
    sid: Sid,
    payload: Bytes,
    _expiry: AbortOnDropHandle<()>,
}

impl HeldResponses {
    fn hold(&self, sid: Sid, payload: Bytes) -> u64 {
        let (weak, mut tickets) = (Arc::downgrade(&self.0), self.0.lock());
        tickets.last += 1;
        let ticket = tickets.last;
        let expiry = edge::spawn(async move {
            sleep(limits::FORWARD_FETCH_DEADLINE).await;
            metrics::limits_reached("stalled_transfer").increment(1);
            if let Some(tickets) = weak.upgrade() {
                tickets.lock().held.remove(&ticket);
            }
        });
        let held = Held {
            sid,
            payload,
            _expiry: AbortOnDropHandle::new(expiry),
        };
        tickets.held.insert(ticket, held);
        ticket
    }

    fn fetch(&self, sid: Sid, ticket: u64) -> Result<Bytes, RequestError> {
        let tickets = self.0.lock();
        let held = tickets.held.get(&ticket).filter(|held| held.sid == sid);
        Ok(held.ok_or(RequestError::Unknown)?.payload.clone())
    }

    fn release(&self, sid: Sid, ticket: u64) -> Result<Bytes, RequestError> {
        self.fetch(sid, ticket)?;
        self.0.lock().held.remove(&ticket);
        Ok(Bytes::new())
    }
}

/// Serves a forwarded request on the session's owner.
pub(crate) async fn serve(
    engine: &Engine,
    held: &HeldResponses,
    request: ForwardRequest,
) -> Result<ForwardResponse, Status> {
    let kind = request.kind();
    let sid = Sid::parse(&request.sid);
    let sid = sid.ok_or_else(|| Status::invalid_argument("invalid session id"))?;
    let request = match kind {
        ForwardKind::Get => Forwarded::Get(request.stamp),
        ForwardKind::Post => Forwarded::Post(request.stamp, request.body),
        ForwardKind::BrokenPost => Forwarded::BrokenPost,
        ForwardKind::Fetch => return Ok(response(held.fetch(sid, request.ticket))),
        ForwardKind::Release => return Ok(response(held.release(sid, request.ticket))),
        ForwardKind::Unspecified => return Err(Status::invalid_argument("missing request kind")),
    };
    Ok(match engine.answer_forwarded(&sid, request).await {
        Ok(payload) if payload.len() > limits::BURST_BYTES => ForwardResponse {
            held_bytes: payload.len() as u64,
            ticket: held.hold(sid, payload),
            ..response(Ok(Bytes::new()))
        },
        served => response(served),
    })
}

fn response(served: Result<Bytes, RequestError>) -> ForwardResponse {
    let (outcome, payload) = match served {
        Ok(payload) => (ForwardOutcome::Done, payload),
        Err(error) => (outcome_of(error), Bytes::new()),
    };
    ForwardResponse {
        outcome: outcome.into(),
        payload,
        ..ForwardResponse::default()
    }
}

#[cfg(test)]
mod tests;
