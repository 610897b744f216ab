//! The server side of Raft: dispatches the messages of other nodes to their groups.
//!
//! - `absence`: reports the entries that this node lacks.
//! - `snapshot`: receives a snapshot.

mod absence;
mod snapshot;

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use prost::Message;
use roomcast_platform::edge::is_planted;
use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;
use roomcast_types::limits::NODE_ID_MAX;
use roomcast_wal::Wal;
use tonic::{Status, Streaming};

use self::snapshot::Incoming;
use crate::convert::{
    append_from_wire, entry_to_wire, outcome_to_wire, transfer_from_wire, vote_from_wire,
    vote_request_from_wire, vote_response_to_wire,
};
use crate::group::RaftGroup;
use crate::local::LocalNode;
use crate::network::acks::LastAck;
use crate::network::heartbeat::{UNANSWERED_MAX, report_disk};
use crate::network::promises;
use crate::peers::{AppendStream, CopyStream, Peers, RaftHandler, SnapshotStream};
use crate::repair;
use crate::safety::generation::Generations;
use crate::settings::{ENTRY_BYTES_MAX, PAGE_BYTES};
use crate::storage::space;
use crate::types::TypeConfig;

fn in_doubt() -> Status {
    Status::unavailable("this node's disk may lack acknowledged entries")
}

/// No other node can lead beside a sole voter. If one tries, the voter's disk is an old one, and
/// following would hide that its log has forked. [`crate::identify::other_cluster`] finds that out.
fn reject_if_leading_alone(group: &RaftGroup) -> Result<(), Status> {
    match group.raft.is_leader() && group.is_sole_voter() {
        true => Err(Status::unavailable("this node leads as the only voter")),
        false => Ok(()),
    }
}

/// Rejects a request whose vote names this node. openraft would make it the leader without an
/// election.
fn reject_own_vote(group: &RaftGroup, vote: Option<pb::Vote>) -> Result<(), Status> {
    match vote.is_some_and(|vote| vote.node_id == *group.raft.node_id()) {
        true => Err(Status::invalid_argument(
            "the sender's vote names the recipient",
        )),
        false => Ok(()),
    }
}

fn second_leader() -> Status {
    Status::unavailable("this node has followed another leader in the same term")
}

/// Checks whether this node may pass entries or a heartbeat to a group.
fn admit_append(
    peers: &Peers,
    generations: &Generations,
    group: &RaftGroup,
    request: pb::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    peers.check(request.header.as_ref())?;
    if request.group != group.id {
        return Err(Status::invalid_argument(
            "all appends on a stream must belong to the same group",
        ));
    }
    reject_own_vote(group, request.vote)?;
    space::admit(&group.wal, group.id, &request.entries)?;
    if !generations.barrier.accepts_entries() {
        return Err(in_doubt());
    }
    let mut request = append_from_wire(request)?;
    if is_planted("deliver-before-commit") {
        let last = request.entries.last().map(|entry| entry.log_id);
        request.leader_commit = request.leader_commit.max(last);
    }
    match group.may_follow(&request.vote) {
        true => Ok(request),
        false => Err(second_leader()),
    }
}

/// The first error in a request stream. It ends that stream and is sent as the last response.
type Fault = Arc<Mutex<Option<Status>>>;

fn record_fault<T>(fault: &Fault, item: Result<T, Status>) -> Option<T> {
    item.map_err(|status| *fault.lock() = Some(status)).ok()
}

/// Holds back entries while the disk's queue is full. HTTP/2 then stops the leader's stream, so the
/// backlog of a slow follower stays in the leader's log.
fn paced<S>(requests: S, wal: Wal, queue_bytes: usize) -> impl Stream<Item = S::Item>
where
    S: Stream<Item = Result<pb::AppendRequest, Status>>,
{
    requests.then(move |request| {
        let wal = wal.clone();
        async move {
            if request.as_ref().is_ok_and(|it| !it.entries.is_empty()) && !wal.is_stalled() {
                wal.room(queue_bytes).await;
            }
            request
        }
    })
}

#[async_trait]
impl RaftHandler for LocalNode {
    async fn on_identify(
        &self,
        request: pb::IdentifyRequest,
    ) -> Result<pb::IdentifyResponse, Status> {
        self.identify(&request)
    }

    async fn on_append(
        &self,
        first: pb::AppendRequest,
        rest: Streaming<pb::AppendRequest>,
    ) -> Result<AppendStream, Status> {
        let group = self.group(first.group)?.clone();
        reject_if_leading_alone(&group)?;
        let (peers, fault) = (self.peers.clone(), Fault::default());
        let (id, at_input) = (group.id, fault.clone());
        let (generations, follower) = (self.generations.clone(), group.clone());
        let heard = group.heard.clone();
        let term = first.vote.map_or(0, |vote| vote.term);
        // Only a stream of entries allows the follower to omit responses.
        let has_entries = first.only_news;
        let mut last_ack = has_entries.then(LastAck::default);
        let requests = stream::once(async { Ok(first) }).chain(rest);
        let requests = paced(requests, group.wal.clone(), peers.memory.log_queue_bytes());
        let requests = tokio_stream::StreamExt::map_while(requests, move |item| {
            let request = item.and_then(|it| admit_append(&peers, &generations, &follower, it));
            record_fault(&at_input, request)
        });
        let responses = group.raft.stream_append(requests);
        let responses =
            tokio_stream::StreamExt::filter_map(responses, move |response| match response {
                Ok(outcome) => {
                    if let Ok(last) = outcome {
                        promises::entries(id, term, last);
                        heard.now();
                    }
                    let is_due = last_ack
                        .as_mut()
                        .is_none_or(|last_ack| last_ack.is_new(&outcome));
                    is_due.then(|| Ok(outcome_to_wire(outcome)))
                }
                Err(fatal) => Some(Err(Status::unavailable(fatal.to_string()))),
            });
        let fault = stream::once(async move { fault.lock().take().map(Err) });
        let fault = fault.filter_map(std::future::ready);
        let responses = responses.chain(fault).boxed();
        Ok(match has_entries {
            true => responses,
            false => {
                let report = move |response| report_disk(response, &group.log, &group.wal).map(Ok);
                responses
                    .map_ok(report)
                    .try_buffered(UNANSWERED_MAX)
                    .boxed()
            }
        })
    }

    async fn on_heartbeat(&self, request: pb::AppendRequest) -> Result<pb::AppendResponse, Status> {
        if !request.entries.is_empty() {
            return Err(Status::invalid_argument("a heartbeat must have no entries"));
        }
        let group = self.group(request.group)?;
        reject_if_leading_alone(group)?;
        let request = admit_append(&self.peers, &self.generations, group, request)?;
        let term = request.vote.leader_id.term;
        let outcome = group.raft.append_entries(request).await;
        let outcome = outcome.map_err(|fatal| Status::unavailable(fatal.to_string()))?;
        if let Ok(last) = outcome {
            promises::entries(group.id, term, last);
            group.heard.now();
        }
        Ok(report_disk(outcome_to_wire(outcome), &group.log, &group.wal).await)
    }

    async fn on_vote(
        &self,
        from: NodeId,
        message: pb::VoteRequest,
    ) -> Result<pb::VoteResponse, Status> {
        let group = self.group(message.group)?;
        reject_own_vote(group, message.vote)?;
        reject_if_leading_alone(group)?;
        let generations = &self.generations;
        if !generations.observe(from, message.lives.as_ref()) {
            tracing::warn!(
                node = from,
                "rejecting the vote request of a node with an old disk"
            );
            return Ok(pb::VoteResponse {
                vote: message.vote,
                granted: false,
                last_log_id: None,
                lives: Some(generations.for_peer(from)),
            });
        }
        let mut request = vote_request_from_wire(&message)?;
        if !generations
            .barrier
            .may_vote_for(group.id, request.last_log_id.as_ref())
        {
            return Err(in_doubt());
        }
        if message.leadership_transfer {
            // The message does not name the former leader. A successor stands in the term after
            // that leader's, and a term has one leader.
            let own = group.vote().await.map_err(Status::unavailable)?;
            let is_successor = own.leader_id.term + 1 == request.vote.leader_id.term;
            request.leadership_transfer_from = is_successor.then_some(own);
        }
        let response = match message.pre_vote {
            true => group.raft.pre_vote(request).await,
            false => group.raft.vote(request).await,
        };
        let response = response.map_err(|e| Status::unavailable(e.to_string()))?;
        if response.vote_granted && !message.pre_vote {
            promises::vote(group.id, &response.vote);
        }
        Ok(vote_response_to_wire(&response, generations.for_peer(from)))
    }

    async fn on_snapshot(
        &self,
        from: NodeId,
        offer: pb::SnapshotOffer,
        chunks: Streaming<pb::SnapshotRequest>,
    ) -> Result<SnapshotStream, Status> {
        let group = self.group(offer.group)?;
        reject_own_vote(group, offer.vote)?;
        reject_if_leading_alone(group)?;
        if !self.generations.barrier.accepts_entries() {
            return Err(in_doubt());
        }
        if !group.may_follow(&vote_from_wire(offer.vote)?) {
            return Err(second_leader());
        }
        let incoming = Incoming::begin(from, group, offer, chunks).await?;
        Ok(incoming.responses().boxed())
    }

    async fn on_transfer_leader(
        &self,
        message: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, Status> {
        let group = self.group(message.group)?;
        if self.generations.barrier.is_closed() {
            return Err(in_doubt());
        }
        let request = transfer_from_wire(&message)?;
        let response = group.raft.handle_transfer_leader(request).await;
        let response = response.map_err(|e| Status::unavailable(e.to_string()))?;
        // This node's log is behind, so the old leader stays.
        response.map_err(|e| Status::aborted(e.to_string()))?;
        Ok(pb::TransferLeaderResponse {})
    }

    async fn on_read_entries(
        &self,
        message: pb::ReadEntriesRequest,
    ) -> Result<pb::ReadEntriesResponse, Status> {
        let group = self.group(message.group)?;
        group.divergence.check()?;
        if let Some(query) = &message.absence {
            return Ok(pb::ReadEntriesResponse {
                absent: self.absent(group, query, message.indexes).await?,
                ..pb::ReadEntriesResponse::default()
            });
        }
        // Members must not wait for each other's pools. Each reads one page at a time.
        let is_gateway = message.header.is_some_and(|it| it.from > NODE_ID_MAX);
        let pool = &self.peers.memory.reads;
        let (bytes_max, _reserved) = match is_gateway {
            _ if is_planted("replay-reads-whole-batches") => (ENTRY_BYTES_MAX, None),
            true => (PAGE_BYTES, Some(pool.reserve("gateways", PAGE_BYTES).await)),
            false => (PAGE_BYTES, None),
        };
        let read = group.read_some(message.indexes, bytes_max).await;
        let (entries, looked_at) = read.map_err(|e| Status::internal(e.to_string()))?;
        let entries: Vec<_> = entries.iter().map(entry_to_wire).collect();
        if message.background {
            let bytes = entries.iter().map(Message::encoded_len).sum();
            self.peers.bulk.take(bytes).await;
            roomcast_platform::metrics::transfer_sent_bytes("history").increment(bytes as u64);
        }
        Ok(pb::ReadEntriesResponse {
            entries,
            looked_at: u32::try_from(looked_at).unwrap_or(u32::MAX),
            absent: Vec::new(),
        })
    }

    async fn on_copy_entries(
        &self,
        request: pb::CopyEntriesRequest,
    ) -> Result<pb::CopyEntriesResponse, Status> {
        repair::serve::entries(self, request).await
    }

    async fn on_copy_snapshot(
        &self,
        request: pb::CopySnapshotRequest,
    ) -> Result<CopyStream, Status> {
        repair::serve::snapshot(self, request).await
    }
}
