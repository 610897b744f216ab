//! The client side of Raft: openraft's network traits over tonic.
//!
//! Appends are pipelined on one stream per peer and group, and heartbeats on another. Votes and
//! snapshots use separate connections.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream as RaftStream};
use openraft::errors::{ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory};
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::answers::Awaited;
use super::convert::{
    append_to_wire, log_id_to_wire, outcome_from_wire, vote_response_from_wire, vote_to_wire,
};
use super::lives::Lives;
use super::pulse::Pulse;
use super::settings::APPEND_TIMEOUT;
use super::snapshot::SnapshotFile;
use super::state_machine::MachineSnapshot;
use super::transfer::{Outgoing, Sendings};
use super::types::{PeerNode, RpcError, TypeConfig, Vote};
use crate::peers::{Class, Peers};
use roomcast_core::ids::{GroupId, NodeId};

/// Creates the clients of one group.
pub(crate) struct Network {
    pub(crate) peers: Arc<Peers>,
    pub(crate) group: GroupId,
    pub(crate) vote_timeout: Duration,
    /// The snapshots that the group is sending.
    pub(crate) sendings: Arc<Sendings>,
    /// The disk generations, which are sent with every vote request.
    pub(crate) lives: Arc<Lives>,
}

/// One group's client for one peer.
pub(crate) struct Link {
    peers: Arc<Peers>,
    group: GroupId,
    target: NodeId,
    /// Whether the client carries entries, heartbeats or snapshots.
    class: Class,
    pulse: Pulse,
    vote_timeout: Duration,
    sendings: Arc<Sendings>,
    lives: Arc<Lives>,
}

impl Network {
    fn link(&self, target: NodeId, node: &PeerNode, class: Class) -> Link {
        self.peers.learn(target, &node.address);
        Link {
            peers: self.peers.clone(),
            group: self.group,
            target,
            class,
            pulse: Pulse::default(),
            vote_timeout: self.vote_timeout,
            sendings: self.sendings.clone(),
            lives: self.lives.clone(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, node: &PeerNode) -> Link {
        self.link(target, node, Class::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &PeerNode) -> Link {
        self.link(target, node, Class::Control)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &PeerNode) -> Link {
        self.link(target, node, Class::Bulk)
    }
}

impl Link {
    fn client(&self, class: Class) -> Result<PeerClient<Channel>, Status> {
        self.peers.try_client(self.target, class)
    }

    async fn ask_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let message = pb::VoteRequest {
            header: Some(self.peers.header(self.target)),
            group: self.group,
            vote: Some(vote_to_wire(&request.vote)),
            last_log_id: request.last_log_id.as_ref().map(log_id_to_wire),
            leadership_transfer: request.leadership_transfer,
            pre_vote,
            lives: Some(self.lives.tell(self.target)),
        };
        let answer = async { self.client(Class::Control)?.vote(message).await };
        let answer = tokio::time::timeout(self.vote_timeout, answer).await;
        let answer = answer.map_err(|_| unreachable("the vote request timed out"))?;
        let answer = answer.map_err(|status| self.failed(&status))?.into_inner();
        // A node with an old disk neither grants nor receives votes, except in a group in which the
        // candidate has every acknowledged entry.
        let is_newest = self.lives.heard(self.target, answer.lives.as_ref());
        let last = request.last_log_id.as_ref();
        if !is_newest || !self.lives.gate.votes_for(self.group, last) {
            return Err(unreachable(
                "the vote is ignored because one node's disk is in doubt",
            ));
        }
        vote_response_from_wire(&answer).map_err(|status| self.failed(&status))
    }

    /// Whether to ignore a pre-vote from a node with the same log, which could win just as well.
    ///
    /// Two candidates that stand within half a round trip of each other split the vote, and on a
    /// slow link most rounds would end that way. So the node with the higher id usually lets the
    /// other one go first. It does not always, because the other one may be unable to stand.
    fn gives_way(&self, round_trip: Duration) -> bool {
        let is_slow = round_trip > self.vote_timeout / 4;
        is_slow && self.target < self.peers.node_id() && rand::random_ratio(3, 4)
    }

    /// Another node at the target's address is normal while a node is replaced. The contact check
    /// reports the target as unreachable, with this reason.
    fn failed(&self, status: &Status) -> RpcError {
        if status.code() == Code::FailedPrecondition {
            tracing::debug!(
                node = self.target,
                group = self.group,
                reason = status.message(),
                "a peer rejects this node's messages",
            );
        }
        unreachable(format!("{:?}: {}", status.code(), status.message()))
    }
}

/// Returns the error after which openraft backs off before it retries.
fn unreachable(reason: impl ToString) -> RpcError {
    RpcError::Unreachable(Unreachable::from_string(reason))
}

impl NetBackoff<TypeConfig> for Link {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetVote<TypeConfig> for Link {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_vote(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let (asked, last) = (Instant::now(), request.last_log_id);
        let response = self.ask_vote(request, true).await?;
        let is_rival = response.vote_granted && response.last_log_id == last;
        if is_rival && self.gives_way(asked.elapsed()) {
            return Err(unreachable("a node with a lower id may stand first"));
        }
        Ok(response)
    }
}

impl NetTransferLeader<TypeConfig> for Link {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let message = pb::TransferLeaderRequest {
            header: Some(self.peers.header(self.target)),
            group: self.group,
            from_leader: Some(vote_to_wire(request.from_leader())),
            to_node: *request.to_node_id(),
            last_log_id: request.last_log_id().map(log_id_to_wire),
        };
        let answer = async { self.client(Class::Control)?.transfer_leader(message).await };
        let answer = tokio::time::timeout(APPEND_TIMEOUT, answer).await;
        let answer = answer.map_err(|_| unreachable("the leadership transfer timed out"))?;
        answer
            .map(|_| Ok(()))
            .map_err(|status| self.failed(&status))
    }
}

type AppendResult = Result<StreamAppendResult<TypeConfig>, RpcError>;

impl Link {
    async fn open_append<'s, S>(&'s self, input: S) -> Result<BoxStream<'s, AppendResult>, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let awaited = Arc::new(Awaited::new());
        let (header, group) = (self.peers.header(self.target), self.group);
        let sender = awaited.clone();
        // openraft applies its backoff when it produces a request. A node that is down rejects the
        // call before it reads one, so without this peek the backoff would never apply.
        let mut input = input.peekable();
        if Pin::new(&mut input).peek().await.is_none() {
            return Ok(stream::empty().boxed());
        }
        let requests = input.map(move |request| {
            sender.sent(&request);
            pb::AppendRequest {
                only_news: true,
                ..append_to_wire(header.clone(), group, &request)
            }
        });
        let mut client = self
            .client(self.class)
            .map_err(|status| self.failed(&status))?;
        let opened = awaited.wait(client.append(requests)).await;
        let opened = opened.ok_or_else(|| unreachable("the append timed out"))?;
        let answers = opened.map_err(|status| self.failed(&status))?.into_inner();
        let answers = stream::unfold(Some(answers), move |answers| {
            let awaited = awaited.clone();
            async move {
                let mut answers = answers?;
                let answer = self.next_answer(&mut answers, &awaited).await?;
                let rest = matches!(answer, Ok(Ok(_))).then_some(answers);
                Some((answer, rest))
            }
        });
        Ok(answers.boxed())
    }

    /// Sends a heartbeat and waits for the outcome. The future is boxed because the compiler cannot
    /// otherwise prove that the enclosing generic future is `Send`.
    fn beat(
        &mut self,
        heartbeat: AppendEntriesRequest<TypeConfig>,
        patience: Duration,
    ) -> BoxFuture<'_, AppendResult> {
        let heartbeat = append_to_wire(self.peers.header(self.target), self.group, &heartbeat);
        Box::pin(async move {
            let answer = self
                .pulse
                .beat(&self.peers, self.target, heartbeat, patience)
                .await;
            let outcome = answer.and_then(|answer| outcome_from_wire(&answer));
            outcome.map_err(|status| self.failed(&status))
        })
    }

    async fn next_answer(
        &self,
        answers: &mut Streaming<pb::AppendResponse>,
        awaited: &Awaited,
    ) -> Option<AppendResult> {
        let Some(answer) = awaited.wait(answers.message()).await else {
            return Some(Err(unreachable("the append timed out")));
        };
        match answer {
            Ok(None) => None,
            Ok(Some(answer)) => {
                let outcome = outcome_from_wire(&answer);
                if let Ok(Ok(end)) = outcome {
                    awaited.answered(end);
                }
                Some(outcome.map_err(|status| self.failed(&status)))
            }
            Err(status) => Some(Err(self.failed(&status))),
        }
    }
}

impl NetStreamAppend<TypeConfig> for Link {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<RaftStream<'s, AppendResult>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.class != Class::Control {
                let answers: RaftStream<'s, AppendResult> = self.open_append(input).await?;
                return Ok(answers);
            }
            let patience = option.hard_ttl() / 2;
            let outcome = match input.next().await {
                Some(heartbeat) => Some(Ok(self.beat(heartbeat, patience).await?)),
                None => None,
            };
            let answers: RaftStream<'s, AppendResult> = stream::iter(outcome).boxed();
            Ok(answers)
        })
    }
}

impl NetSnapshot<TypeConfig> for Link {
    type SnapshotData = SnapshotFile;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: MachineSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let unreachable = |reason: String| Unreachable::<TypeConfig>::from_string(reason);
        let client = self.client(Class::Bulk);
        let outgoing = Outgoing {
            client: client.map_err(|status| unreachable(status.to_string()))?,
            peers: self.peers.clone(),
            target: self.target,
            group: self.group,
            vote,
            file: snapshot.snapshot,
            sendings: self.sendings.clone(),
            install_timeout: option.hard_ttl(),
        };
        let answer = tokio::select! {
            biased;
            closed = cancel => {
                self.sendings.ended(self.target);
                return Err(closed.into());
            }
            answer = outgoing.send() => answer,
        };
        match answer {
            Ok(vote) => Ok(SnapshotResponse::new(vote)),
            // openraft retries after a pause, and the receiver retains what it has received.
            Err(status) => {
                let reason = format!("{:?}: {}", status.code(), status.message());
                tracing::debug!(
                    node = self.target,
                    group = self.group,
                    reason,
                    "a snapshot transfer was interrupted"
                );
                Err(unreachable(reason).into())
            }
        }
    }
}
