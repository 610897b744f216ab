//! Sends commands to a group's leader, in order.
//!
//! The link uses one stream per leader and term, also if this node leads. It guarantees order but
//! not delivery, so the proposer resends.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use roomcast_platform::edge::{self, is_planted};
use roomcast_proto::peer::{GrantRequest, GrantResponse, ProposeRequest};
use roomcast_raft::Consensus;
use roomcast_raft::peers::Class;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_types::limits;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::leadership::Leadership;

/// The pause after a request for a grant has failed.
const GRANT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The proposer's view of a group's leader. Commands keep their order but may be lost.
pub(crate) trait Leader: Send + 'static {
    /// Sends a command without waiting for its outcome. `grant` is the id of its grant, or 0. An
    /// empty command returns the grant.
    fn send(&mut self, command: Bytes, grant: u64);
    /// Waits until the leader can take a batch of `min` to `max` bytes. Dropping the future
    /// withdraws the request.
    fn grant(&self, min: usize, max: usize) -> BoxFuture<'static, GrantResponse>;
    /// Whether the sent commands went to the current leader, on a stream that is still open.
    fn is_intact(&self) -> bool;
    /// Resolves when a command may have been lost.
    fn send_failed(&self) -> impl Future<Output = ()> + Send;
    /// The longest measured round trip to another member, or zero if none is known.
    fn round_trip(&self) -> Duration;
}

/// The link from this node to the current leader of one group.
#[derive(Debug)]
pub(crate) struct LeaderLink {
    group: GroupId,
    consensus: Consensus,
    leadership: Option<Arc<Leadership>>,
    /// The stream to the most recent leader.
    stream: Option<Stream>,
    failed: Arc<Notify>,
    /// The number of the last request.
    sent: Arc<AtomicU64>,
}

#[derive(Debug)]
struct Stream {
    leader: NodeId,
    term: u64,
    requests: mpsc::Sender<ProposeRequest>,
}

impl LeaderLink {
    pub(crate) fn new(
        group: GroupId,
        consensus: Consensus,
        leadership: Option<Arc<Leadership>>,
    ) -> Self {
        Self {
            group,
            consensus,
            leadership,
            stream: None,
            failed: Arc::new(Notify::new()),
            sent: Arc::default(),
        }
    }

    fn open(&self, leader: NodeId, term: u64) -> Option<Stream> {
        let (requests, receiver) = mpsc::channel(limits::PROPOSE_STREAM_MAX);
        match leader == self.consensus.node_id() {
            true => self.serve_locally(receiver)?,
            false => self.call(leader, receiver)?,
        }
        Some(Stream {
            leader,
            term,
            requests,
        })
    }

    /// A command may wait for room, and the proposer must keep its deadlines meanwhile.
    fn serve_locally(&self, mut receiver: mpsc::Receiver<ProposeRequest>) -> Option<()> {
        let (leadership, failed) = (self.leadership.clone()?, Arc::clone(&self.failed));
        edge::spawn(async move {
            while let Some(ProposeRequest { command, grant, .. }) = receiver.recv().await {
                if leadership.admit(&command, grant).await.is_err() {
                    failed.notify_one();
                }
            }
        });
        Some(())
    }

    fn call(&self, leader: NodeId, receiver: mpsc::Receiver<ProposeRequest>) -> Option<()> {
        let mut client = self.consensus.peers().client(leader, Class::Traffic)?;
        let failed = Arc::clone(&self.failed);
        let (group, sent) = (self.group, Arc::clone(&self.sent));
        edge::spawn(async move {
            match client.propose(ReceiverStream::new(receiver)).await {
                Ok(response) => {
                    let (mut responses, mut resent_through) = (response.into_inner(), 0);
                    while let Ok(Some(response)) = responses.message().await {
                        // One resend covers all requests that preceded the rejection.
                        if !response.accepted && response.sequence > resent_through {
                            resent_through = sent.load(Relaxed);
                            failed.notify_one();
                        }
                    }
                }
                Err(status) => tracing::debug!(group, leader, %status,
                    "cannot open the proposal stream"),
            }
            failed.notify_one();
        });
        Some(())
    }
}

/// Asks one node for a grant.
async fn request_grant(
    consensus: &Consensus,
    leadership: Option<&Leadership>,
    leader: NodeId,
    mut request: GrantRequest,
) -> Option<GrantResponse> {
    if is_planted("leader-ignores-slow-disk") {
        let bytes = request.bytes_max;
        return Some(GrantResponse { id: 0, bytes });
    }
    if leader == consensus.node_id() {
        return leadership?.grant(&request).await.ok();
    }
    request.header = Some(consensus.peers().header(leader));
    let mut client = consensus.peers().client(leader, Class::Control)?;
    Some(client.grant(request).await.ok()?.into_inner())
}

impl Leader for LeaderLink {
    fn send(&mut self, command: Bytes, grant: u64) {
        if !self.is_intact() {
            let status = self.consensus.status(self.group);
            let stream = status.leader.and_then(|it| self.open(it, status.term));
            if std::mem::replace(&mut self.stream, stream).is_some() {
                // The commands on the former stream may be lost.
                self.failed.notify_one();
            }
        }
        let is_sent = self.stream.as_ref().is_some_and(|stream| {
            let request = ProposeRequest {
                header: Some(self.consensus.peers().header(stream.leader)),
                group: self.group,
                command,
                sequence: self.sent.fetch_add(1, Relaxed) + 1,
                grant,
            };
            stream.requests.try_send(request).is_ok()
        });
        if !is_sent {
            self.failed.notify_one();
        }
    }

    fn grant(&self, min: usize, max: usize) -> BoxFuture<'static, GrantResponse> {
        let (consensus, leadership) = (self.consensus.clone(), self.leadership.clone());
        let request = GrantRequest {
            header: None,
            group: self.group,
            bytes_min: min as u32,
            bytes_max: max as u32,
        };
        Box::pin(async move {
            let mut statuses = consensus.watch(request.group);
            loop {
                let leader = statuses.borrow().leader;
                let granted = async {
                    request_grant(&consensus, leadership.as_deref(), leader?, request.clone()).await
                };
                let granted = tokio::select! {
                    biased;
                    granted = granted => granted,
                    _ = statuses.wait_for(|status| status.leader != leader) => None,
                };
                match granted {
                    Some(grant) => return grant,
                    None => tokio::time::sleep(GRANT_RETRY_PAUSE).await,
                }
            }
        })
    }

    fn is_intact(&self) -> bool {
        let status = self.consensus.status(self.group);
        self.stream.as_ref().is_some_and(|it| {
            (Some(it.leader), it.term) == (status.leader, status.term) && !it.requests.is_closed()
        })
    }

    async fn send_failed(&self) {
        self.failed.notified().await;
    }

    fn round_trip(&self) -> Duration {
        let contacts = &self.consensus.peers().contacts;
        let members = self.consensus.members().into_iter();
        let measured = members.filter_map(|member| contacts.round_trip(member.id));
        measured.max().unwrap_or_default()
    }
}
