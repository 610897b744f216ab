//! The client side of Raft: openraft's network traits over tonic.
//!
//! Appends are pipelined on one stream per peer and group. Heartbeats, votes and snapshots use
//! separate connections.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream as RaftStream};
use openraft::errors::{ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory};
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_types::ids::{GroupId, NodeId};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::convert::{
    append_to_wire, log_id_to_wire, outcome_from_wire, vote_response_from_wire, vote_to_wire,
};
use crate::network::acks::PendingAcks;
use crate::network::heartbeat::{Heartbeats, LaggingDisks};
use crate::network::lent::lend;
use crate::peers::{Class, Peers};
use crate::safety::generation::Generations;
use crate::settings::APPEND_TIMEOUT;
use crate::storage::outgoing::OutgoingSnapshots;
use crate::storage::snapshot::SnapshotFile;
use crate::storage::state_machine::MachineSnapshot;
use crate::transfer::Outgoing;
use crate::types::{Content, PeerNode, RpcError, TypeConfig, Vote};

/// Creates the clients of one group.
pub(crate) struct Network {
    pub(crate) peers: Arc<Peers>,
    pub(crate) group: GroupId,
    pub(crate) vote_timeout: Duration,
    /// The snapshots that the group is sending.
    pub(crate) transfers: Arc<OutgoingSnapshots>,
    /// The disk generations, which are sent with every vote request.
    pub(crate) generations: Arc<Generations>,
    pub(crate) lagging_disks: Arc<LaggingDisks>,
}

/// One group's client for one peer.
pub(crate) struct GroupClient {
    peers: Arc<Peers>,
    group: GroupId,
    target: NodeId,
    /// Whether the client carries entries, heartbeats or snapshots.
    class: Class,
    heartbeats: Heartbeats,
    lagging_disks: Arc<LaggingDisks>,
    vote_timeout: Duration,
    transfers: Arc<OutgoingSnapshots>,
    generations: Arc<Generations>,
}

/// openraft keeps a snapshot's client across retries, and drops it to cancel the transfer.
impl Drop for GroupClient {
    fn drop(&mut self) {
        if self.class == Class::Bulk {
            self.transfers.ended(self.target);
        }
    }
}

impl Network {
    fn client_for(&self, target: NodeId, node: &PeerNode, class: Class) -> GroupClient {
        self.peers.learn(target, &node.address);
        GroupClient {
            peers: self.peers.clone(),
            group: self.group,
            target,
            class,
            heartbeats: Heartbeats::new(),
            lagging_disks: self.lagging_disks.clone(),
            vote_timeout: self.vote_timeout,
            transfers: self.transfers.clone(),
            generations: self.generations.clone(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = GroupClient;

    async fn new_client(&mut self, target: NodeId, node: &PeerNode) -> GroupClient {
        self.client_for(target, node, Class::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &PeerNode) -> GroupClient {
        self.client_for(target, node, Class::Control)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &PeerNode) -> GroupClient {
        self.client_for(target, node, Class::Bulk)
    }
}

impl GroupClient {
    fn client(&self, class: Class) -> Result<PeerClient<Channel>, Status> {
        self.peers.try_client(self.target, class)
    }

    async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let message = pb::VoteRequest {
            header: Some(self.peers.header(self.target)),
            group: self.group,
            vote: Some(vote_to_wire(&request.vote)),
            last_log_id: request.last_log_id.as_ref().map(log_id_to_wire),
            leadership_transfer: request.leadership_transfer_from.is_some(),
            pre_vote,
            lives: Some(self.generations.for_peer(self.target)),
        };
        let response = async { self.client(Class::Control)?.vote(message).await };
        let response = tokio::time::timeout(self.vote_timeout, response).await;
        let response = response.map_err(|_| unreachable("the vote request timed out"))?;
        let response = response
            .map_err(|status| self.failed(&status))?
            .into_inner();
        // A node with an old disk neither grants nor receives votes, except in a group in which the
        // candidate has every acknowledged entry.
        let is_newest = self
            .generations
            .observe(self.target, response.lives.as_ref());
        let last = request.last_log_id.as_ref();
        if !is_newest || !self.generations.barrier.may_vote_for(self.group, last) {
            return Err(unreachable(
                "the vote is ignored because one node's disk is in doubt",
            ));
        }
        vote_response_from_wire(&response).map_err(|status| self.failed(&status))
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

impl NetBackoff<TypeConfig> for GroupClient {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetVote<TypeConfig> for GroupClient {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.request_vote(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let (sent_at, last) = (Instant::now(), request.last_log_id);
        let response = self.request_vote(request, true).await?;
        let is_rival = response.vote_granted && response.last_log_id == last;
        if is_rival && self.gives_way(sent_at.elapsed()) {
            return Err(unreachable("a node with a lower id may stand first"));
        }
        Ok(response)
    }
}

impl NetTransferLeader<TypeConfig> for GroupClient {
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
        let response = async { self.client(Class::Control)?.transfer_leader(message).await };
        let response = tokio::time::timeout(APPEND_TIMEOUT, response).await;
        let response = response.map_err(|_| unreachable("the leadership transfer timed out"))?;
        response
            .map(|_| Ok(()))
            .map_err(|status| self.failed(&status))
    }
}

type Outcome = Result<AppendResult<TypeConfig>, RpcError>;

impl GroupClient {
    async fn open_append<'s, S>(&'s self, input: S) -> Result<BoxStream<'s, Outcome>, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let pending = Arc::new(PendingAcks::new(self.peers.cadence));
        let (header, group) = (self.peers.header(self.target), self.group);
        // openraft purges nothing that an open stream needs. A stream that cannot pass a damaged
        // entry therefore fails, and the follower receives a snapshot after the purge.
        let blocked = Arc::new(AtomicBool::new(false));
        let at_input = blocked.clone();
        let input = tokio_stream::StreamExt::take_while(input, move |request| {
            let is_blocked = (request.entries.iter()).any(|it| it.content == Content::Unread);
            at_input.store(is_blocked, Ordering::Relaxed);
            !is_blocked
        });
        let end = stream::iter([blocked]).filter_map(|blocked| {
            let failure = || Err(unreachable("the next entry is damaged"));
            std::future::ready(blocked.load(Ordering::Relaxed).then(failure))
        });
        // A stream can end before its first request, and a follower rejects an empty call.
        let mut input = input.peekable();
        if Pin::new(&mut input).peek().await.is_none() {
            return Ok(end.boxed());
        }
        let (loan, input) = lend(input);
        let requests = pending
            .clone()
            .track(input)
            .map(move |request| pb::AppendRequest {
                only_news: true,
                ..append_to_wire(header.clone(), group, &request)
            });
        let mut client = self
            .client(self.class)
            .map_err(|status| self.failed(&status))?;
        let opened = pending
            .wait(client.append(requests), || loan.advance())
            .await;
        let opened = opened.ok_or_else(|| unreachable("the append timed out"))?;
        let responses = opened.map_err(|status| self.failed(&status))?.into_inner();
        let responses = stream::unfold(Some((responses, loan)), move |call| {
            let pending = pending.clone();
            async move {
                let (mut responses, loan) = call?;
                let response = pending.wait(responses.message(), || loan.advance()).await;
                let response = self.outcome_of(response, &pending)?;
                let rest = matches!(response, Ok(Ok(_))).then_some((responses, loan));
                Some((response, rest))
            }
        });
        Ok(responses.chain(end).boxed())
    }

    /// Sends a heartbeat and waits for the outcome. The future is boxed because the compiler cannot
    /// otherwise prove that the enclosing generic future is `Send`.
    fn send_heartbeat(
        &mut self,
        heartbeat: AppendEntriesRequest<TypeConfig>,
        interval: Duration,
    ) -> BoxFuture<'_, Outcome> {
        let heartbeat = append_to_wire(self.peers.header(self.target), self.group, &heartbeat);
        Box::pin(async move {
            let response = self
                .heartbeats
                .send(&self.peers, self.target, heartbeat, interval)
                .await;
            let outcome = response.and_then(|response| {
                self.lagging_disks.record(self.target, response.disk_lags);
                outcome_from_wire(&response)
            });
            outcome.map_err(|status| self.failed(&status))
        })
    }

    /// Converts the next response, which is `None` after a timeout.
    fn outcome_of(
        &self,
        response: Option<Result<Option<pb::AppendResponse>, Status>>,
        pending: &PendingAcks,
    ) -> Option<Outcome> {
        let Some(response) = response else {
            return Some(Err(unreachable("the append timed out")));
        };
        match response {
            Ok(None) => None,
            Ok(Some(response)) => {
                let outcome = outcome_from_wire(&response);
                if let Ok(Ok(end)) = outcome {
                    pending.acknowledged(end);
                }
                Some(outcome.map_err(|status| self.failed(&status)))
            }
            Err(status) => Some(Err(self.failed(&status))),
        }
    }
}

impl NetStreamAppend<TypeConfig> for GroupClient {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<RaftStream<'s, Outcome>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.class != Class::Control {
                let responses: RaftStream<'s, Outcome> = self.open_append(input).await?;
                return Ok(responses);
            }
            let interval = option.hard_ttl();
            let outcome = match input.next().await {
                Some(heartbeat) => Some(Ok(self.send_heartbeat(heartbeat, interval).await?)),
                None => None,
            };
            let responses: RaftStream<'s, Outcome> = stream::iter(outcome).boxed();
            Ok(responses)
        })
    }
}

impl NetSnapshot<TypeConfig> for GroupClient {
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
            transfers: self.transfers.clone(),
            install_timeout: option.hard_ttl(),
        };
        let response = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            response = outgoing.send() => response,
        };
        match response {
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
