//! Sends commands to a group's leader, in order.
//!
//! The link makes a direct call if this node leads, and otherwise uses one stream per leader. It
//! guarantees order but not delivery, so the proposer resends.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roomcast_platform::edge;
use roomcast_proto::peer::ProposeRequest;
use roomcast_raft::Consensus;
use roomcast_raft::peers::Class;
use roomcast_types::ids::{GroupId, NodeId};
use roomcast_types::limits;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::leadership::Leadership;

/// The proposer's view of a group's leader. Commands keep their order but may be lost.
pub(crate) trait Leader: Send + 'static {
    /// Sends a command without waiting for its outcome.
    fn send(&mut self, command: Bytes) -> impl Future<Output = ()> + Send;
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
    /// The stream to the most recent remote leader.
    stream: Option<Stream>,
    failed: Arc<Notify>,
}

#[derive(Debug)]
struct Stream {
    leader: NodeId,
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
        }
    }

    fn send_to(&mut self, leader: NodeId, command: Bytes) {
        let usable = self
            .stream
            .as_ref()
            .is_some_and(|stream| stream.leader == leader && !stream.requests.is_closed());
        if !usable {
            self.stream = self.open(leader);
        }
        let header = Some(self.consensus.peers().header(leader));
        let request = ProposeRequest {
            header,
            group: self.group,
            command,
            sequence: 0,
        };
        let Some(stream) = &self.stream else {
            self.failed.notify_one();
            return;
        };
        match stream.requests.try_send(request) {
            Ok(()) => {}
            // The proposer resends the command after its timeout.
            Err(mpsc::error::TrySendError::Full(_)) => {
                tracing::debug!(
                    group = self.group,
                    leader,
                    "the proposal stream to the leader is full"
                );
            }
            Err(mpsc::error::TrySendError::Closed(_)) => {
                self.stream = None;
                self.failed.notify_one();
            }
        }
    }

    fn open(&self, leader: NodeId) -> Option<Stream> {
        let mut client = self.consensus.peers().client(leader, Class::Traffic)?;
        let (requests, receiver) = mpsc::channel(limits::PROPOSE_STREAM_MAX);
        let failed = Arc::clone(&self.failed);
        let group = self.group;
        edge::spawn(async move {
            match client.propose(ReceiverStream::new(receiver)).await {
                Ok(response) => {
                    let mut responses = response.into_inner();
                    while let Ok(Some(response)) = responses.message().await {
                        if !response.accepted {
                            failed.notify_one();
                        }
                    }
                }
                Err(status) => tracing::debug!(group, leader, %status,
                    "cannot open the proposal stream"),
            }
            failed.notify_one();
        });
        Some(Stream { leader, requests })
    }
}

impl Leader for LeaderLink {
    async fn send(&mut self, command: Bytes) {
        let status = self.consensus.status(self.group);
        if status.leading
            && let Some(leadership) = &self.leadership
        {
            self.stream = None;
            if leadership.propose(&command).await.is_err() {
                self.failed.notify_one();
            }
            return;
        }
        match status
            .leader
            .filter(|leader| *leader != self.consensus.node_id())
        {
            Some(leader) => self.send_to(leader, command),
            None => self.failed.notify_one(),
        }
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
