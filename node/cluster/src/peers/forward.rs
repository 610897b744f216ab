//! Forwards long-polling requests to the node that owns their Engine.IO session, and serves them on
//! the owner.
//!
//! Each request is one call on a dedicated peer connection. If the client disconnects, the call is
//! dropped, which cancels the request on the owner.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use roomcast_engine::moving::RemoteSession;
use roomcast_engine::{Engine, Forwarded, Owners, RequestError, Sid};
use roomcast_platform::late::Late;
use roomcast_proto::peer::{ForwardKind, ForwardOutcome, ForwardRequest, ForwardResponse};
use roomcast_raft::Consensus;
use roomcast_raft::peers::Class;
use roomcast_types::limits;
use tokio::sync::Semaphore;
use tonic::Status;

use super::upgrade::{self, outcome_of, read_outcome};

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

    async fn send(&self, sid: Sid, request: Forwarded) -> Result<Bytes, RequestError> {
        let Ok(_permit) = self.permits.try_acquire() else {
            return Err(RequestError::Overloaded);
        };
        let owner = sid.node();
        let consensus = self.consensus.get().ok_or(RequestError::Overloaded)?;
        let client = consensus.peers().client(owner, Class::Forward);
        let mut client = client.ok_or(RequestError::Unknown)?;
        let (kind, body) = match request {
            Forwarded::Get(stamp) => (ForwardKind::Get, stamp.into()),
            Forwarded::Post(body) => (ForwardKind::Post, body),
            Forwarded::BrokenPost => (ForwardKind::BrokenPost, Bytes::new()),
        };
        let request = ForwardRequest {
            header: Some(consensus.peers().header(owner)),
            sid: sid.reveal(),
            kind: kind.into(),
            body,
        };
        match tokio::time::timeout(self.deadline, client.forward(request)).await {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                read_outcome(response.outcome()).map(|()| response.payload)
            }
            Ok(Err(status)) => {
                tracing::debug!(owner, %status,
                    "the session's owner did not respond to a forwarded request");
                Err(RequestError::Unknown)
            }
            Err(_) => Err(RequestError::Unknown),
        }
    }
}

#[async_trait]
impl Owners for Forwarder {
    async fn forward(&self, sid: Sid, request: Forwarded) -> Result<Bytes, RequestError> {
        let answered = self.send(sid, request).await;
        let result = match &answered {
            Ok(_) => "done",
            Err(RequestError::Unknown) => "unknown",
            Err(RequestError::Upgraded) => "upgraded",
            Err(RequestError::Overlap) => "overlap",
            Err(RequestError::Repeated) => "repeated",
            Err(RequestError::Overloaded) => "overloaded",
        };
        roomcast_platform::metrics::forwards(result).increment(1);
        answered
    }

    async fn upgrade(&self, sid: Sid) -> Result<Box<dyn RemoteSession>, RequestError> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let begun = match (permit, self.consensus.get()) {
            (Err(_), _) => Err(RequestError::Overloaded),
            (_, None) => Err(RequestError::Overloaded),
            (Ok(permit), Some(consensus)) => upgrade::begin(consensus, sid, permit).await,
        };
        if begun.is_err() {
            roomcast_platform::metrics::forwarded_upgrades("refused").increment(1);
        }
        begun
    }
}

/// Serves a forwarded request on the session's owner.
pub(crate) async fn serve(
    engine: &Engine,
    request: ForwardRequest,
) -> Result<ForwardResponse, Status> {
    let kind = request.kind();
    let sid = Sid::parse(&request.sid);
    let sid = sid.ok_or_else(|| Status::invalid_argument("invalid session id"))?;
    let request = match kind {
        ForwardKind::Get => {
            let stamp = String::from_utf8(request.body.to_vec());
            Forwarded::Get(stamp.unwrap_or_default())
        }
        ForwardKind::Post => Forwarded::Post(request.body),
        ForwardKind::BrokenPost => Forwarded::BrokenPost,
        ForwardKind::Unspecified => return Err(Status::invalid_argument("missing request kind")),
    };
    let (outcome, payload) = match engine.answer_forwarded(&sid, request).await {
        Ok(payload) => (ForwardOutcome::Done, payload),
        Err(error) => (outcome_of(error), Bytes::new()),
    };
    Ok(ForwardResponse {
        outcome: outcome.into(),
        payload,
    })
}

#[cfg(test)]
mod tests {
    use roomcast_types::ids::Entropy;

    use super::*;

    /// A node that does not know the owner yet responds with 503, so that a load balancer tries
    /// another node.
    #[tokio::test]
    async fn a_node_that_waits_for_its_cluster_does_not_call_a_session_unknown() {
        let forwarder = Forwarder::new(Duration::from_secs(1));
        let sid = Sid::generate(2, &Entropy::from_seed(7));
        let answered = forwarder.forward(sid, Forwarded::Get(String::new())).await;
        assert_eq!(answered, Err(RequestError::Overloaded));
        let moved = forwarder.upgrade(sid).await.map(|_| ());
        assert_eq!(moved, Err(RequestError::Overloaded));
    }
}
