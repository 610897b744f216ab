//! What this node is, as the others may ask, and its answers to their Raft messages, each by its
//! group. Asked from before this node has a cluster.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use prost::Message;
use roomcast_proto::peer as pb;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::answers::Told;
use super::convert::{
    append_from_wire, entry_to_wire, log_id_to_wire, outcome_to_wire, transfer_from_wire,
    vote_from_wire, vote_request_from_wire, vote_response_to_wire,
};
use super::following::Feed;
use super::group::Group;
use super::lives::Lives;
use super::settings::{ENTRY_BYTES_MAX, PAGE_BYTES};
use super::space;
use super::transfer::Incoming;
use crate::ids::{GroupId, NodeId};
use crate::peers::{AppendStream, FollowStream, PeerAddress, Peers, RaftHandler, SnapshotStream};

/// What this node is, as others may ask; shared by founding, service and the handle.
pub(crate) struct Local {
    /// The other nodes, and our cluster's id.
    pub(crate) peers: Arc<Peers>,
    /// `--initial-cluster` in canonical form.
    pub(crate) initial_cluster: String,
    /// Stage, and number of groups.
    pub(crate) standing: Mutex<(pb::Stage, u32)>,
    /// Founding members; known before a group is, and never forgotten: a removed id is not used
    /// again.
    pub(crate) founders: OnceLock<Vec<NodeId>>,
    /// Set once all groups have started.
    pub(crate) groups: OnceLock<Vec<Arc<Group>>>,
    /// Whether this node's disk is the newest it had.
    pub(crate) lives: Arc<Lives>,
    /// Members change one after the other.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// Who is to get no vote any more, as long as this node leads the first group.
    pub(crate) leaving: Mutex<BTreeSet<NodeId>>,
    /// See `Consensus::is_complete`.
    pub(crate) is_complete: AtomicBool,
    /// The cluster has let this node go.
    pub(crate) removed: CancellationToken,
}

impl Local {
    /// A started group.
    pub(crate) fn group(&self, id: GroupId) -> Result<&Arc<Group>, Status> {
        let groups = self
            .groups
            .get()
            .ok_or_else(|| Status::unavailable("starting"))?;
        let unknown = || Status::invalid_argument(format!("there is no group {id}"));
        groups.get(id as usize).ok_or_else(unknown)
    }

    /// All groups once they have started, none before.
    pub(crate) fn started(&self) -> &[Arc<Group>] {
        self.groups.get().map_or(&[], Vec::as_slice)
    }

    /// The other voters, at the addresses this node would dial.
    pub(crate) fn others(&self) -> Vec<PeerAddress> {
        let mut voters = self
            .started()
            .first()
            .map_or(Vec::new(), |group| group.voters());
        if voters.is_empty() {
            // Openraft has not said them yet, or the log has lost even them.
            let founders = self.founders.get().into_iter().flatten();
            voters = founders.map(|id| (*id, String::new())).collect();
        }
        let others = voters
            .into_iter()
            .filter(|(id, _)| *id != self.peers.node_id());
        let address = |(id, address)| PeerAddress {
            id,
            address: self.peers.address(id).unwrap_or(address),
        };
        others.map(address).collect()
    }

    /// What this node knows of another one. A member that has not read its log yet does not say no.
    fn standing_of(&self, node: NodeId, stage: pb::Stage) -> Result<Standing, Status> {
        let groups = self.started();
        let mut founders = self.founders.get().into_iter().flatten();
        let is_founder = founders.any(|founder| *founder == node);
        if groups.is_empty() && !is_founder && stage == pb::Stage::Member {
            return Err(Status::unavailable("starting"));
        }
        let has = |nodes: Vec<(NodeId, String)>| nodes.iter().any(|(id, _)| *id == node);
        let is_member = groups.iter().any(|group| has(group.members()));
        Ok(Standing {
            is_known: is_founder || is_member,
            is_member,
            votes: groups.iter().any(|group| has(group.voters())),
        })
    }
}

/// What a node is to the cluster.
struct Standing {
    /// It is a member, or has founded the cluster.
    is_known: bool,
    /// Of some group.
    is_member: bool,
    /// In some group.
    votes: bool,
}

fn log_end(group: &Group) -> pb::LogEnd {
    pb::LogEnd {
        term: group.term(),
        last: group.last().as_ref().map(log_id_to_wire),
        hashes: group.agreement.hashes(),
    }
}

fn in_doubt() -> Status {
    Status::unavailable("this node's disk may lack acknowledged entries")
}

fn second_leader() -> Status {
    Status::unavailable("another node has led this one in that term")
}

/// Ends a stream of requests at its first fault, which the stream of answers then ends with.
type Fault = Arc<Mutex<Option<Status>>>;

fn kept<T>(fault: &Fault, item: Result<T, Status>) -> Option<T> {
    item.map_err(|status| *fault.lock() = Some(status)).ok()
}

#[async_trait]
impl RaftHandler for Local {
    async fn on_identify(
        &self,
        question: pb::IdentifyRequest,
    ) -> Result<pb::IdentifyResponse, Status> {
        let (stage, groups) = *self.standing.lock();
        let sender = self.standing_of(question.from, stage)?;
        let first = self.started().first();
        let leads = first.is_some_and(|first| first.status().leading);
        let cluster_id = self.peers.cluster_id();
        let is_ours = !cluster_id.is_empty() && question.cluster_id == cluster_id;
        let lives = is_ours.then(|| {
            self.lives.heard(question.from, question.lives.as_ref());
            self.lives.tell(question.from)
        });
        Ok(pb::IdentifyResponse {
            node_id: self.peers.node_id(),
            cluster_id: cluster_id.to_owned(),
            initial_cluster: self.initial_cluster.clone(),
            knows_sender: sender.is_known,
            stage: stage.into(),
            groups,
            leads,
            lives,
            log_ends: self.started().iter().map(|group| log_end(group)).collect(),
            was_removed: leads && is_ours && !sender.is_member,
            may_be_empty: sender.is_member && !sender.votes,
            is_complete: self.is_complete.load(Ordering::Relaxed),
        })
    }

    async fn on_append(
        &self,
        first: pb::AppendRequest,
        rest: Streaming<pb::AppendRequest>,
    ) -> Result<AppendStream, Status> {
        let group = self.group(first.group)?.clone();
        let (peers, fault) = (self.peers.clone(), Fault::default());
        let (id, at_input) = (group.id, fault.clone());
        let (lives, follower) = (self.lives.clone(), group.clone());
        let heard = group.heard.clone();
        let mut told = first.only_news.then(Told::default);
        let requests = stream::once(async { Ok(first) }).chain(rest);
        let requests = tokio_stream::StreamExt::map_while(requests, move |item| {
            let request = item.and_then(|request: pb::AppendRequest| {
                peers.check(request.header.as_ref())?;
                if request.group != id {
                    return Err(Status::invalid_argument("one stream, one group"));
                }
                space::admit(&follower, &request.entries)?;
                if !lives.gate.takes_entries() {
                    return Err(in_doubt());
                }
                let request = append_from_wire(request)?;
                match follower.may_follow(&request.vote) {
                    true => Ok(request),
                    false => Err(second_leader()),
                }
            });
            kept(&at_input, request)
        });
        let answers = group.raft.stream_append(requests);
        let answers = tokio_stream::StreamExt::filter_map(answers, move |answer| match answer {
            Ok(outcome) => {
                if outcome.is_ok() {
                    heard.now();
                }
                let is_due = told.as_mut().is_none_or(|told| told.is_news(&outcome));
                is_due.then(|| Ok(outcome_to_wire(outcome)))
            }
            Err(fatal) => Some(Err(Status::unavailable(fatal.to_string()))),
        });
        let fault = stream::once(async move { fault.lock().take().map(Err) });
        let fault = fault.filter_map(std::future::ready);
        Ok(answers.chain(fault).boxed())
    }

    async fn on_vote(
        &self,
        from: NodeId,
        message: pb::VoteRequest,
    ) -> Result<pb::VoteResponse, Status> {
        let group = self.group(message.group)?;
        let lives = &self.lives;
        if !lives.heard(from, message.lives.as_ref()) {
            tracing::warn!(node = from, "it runs on an old disk: it gets no vote");
            return Ok(pb::VoteResponse {
                vote: message.vote,
                granted: false,
                last_log_id: None,
                lives: Some(lives.tell(from)),
            });
        }
        let request = vote_request_from_wire(&message)?;
        if !lives.gate.votes_for(group.id, request.last_log_id.as_ref()) {
            return Err(in_doubt());
        }
        let answer = match message.pre_vote {
            true => group.raft.pre_vote(request).await,
            false => group.raft.vote(request).await,
        };
        let answer = answer.map_err(|e| Status::unavailable(e.to_string()))?;
        Ok(vote_response_to_wire(&answer, lives.tell(from)))
    }

    async fn on_snapshot(
        &self,
        from: NodeId,
        offer: pb::SnapshotOffer,
        pieces: Streaming<pb::SnapshotRequest>,
    ) -> Result<SnapshotStream, Status> {
        let group = self.group(offer.group)?;
        if !self.lives.gate.takes_entries() {
            return Err(in_doubt());
        }
        if !group.may_follow(&vote_from_wire(offer.vote)?) {
            return Err(second_leader());
        }
        let incoming = Incoming::begin(from, group, offer, pieces).await?;
        Ok(incoming.answers().boxed())
    }

    async fn on_transfer_leader(
        &self,
        message: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, Status> {
        let group = self.group(message.group)?;
        if self.lives.gate.is_closed() {
            return Err(in_doubt());
        }
        let request = transfer_from_wire(&message)?;
        let answer = group.raft.handle_transfer_leader(request).await;
        let answer = answer.map_err(|e| Status::unavailable(e.to_string()))?;
        // Not ready for it (its log is behind): the old leader goes on.
        answer.map_err(|e| Status::aborted(e.to_string()))?;
        Ok(pb::TransferLeaderResponse {})
    }

    async fn on_read_entries(
        &self,
        message: pb::ReadEntriesRequest,
    ) -> Result<pb::ReadEntriesResponse, Status> {
        let group = self.group(message.group)?;
        let bytes_max = match message.background {
            true => PAGE_BYTES,
            false => ENTRY_BYTES_MAX,
        };
        let read = group.read_some(message.indexes, bytes_max).await;
        let (entries, looked_at) = read.map_err(|e| Status::internal(e.to_string()))?;
        let entries: Vec<_> = entries.iter().map(entry_to_wire).collect();
        if message.background {
            let bytes = entries.iter().map(Message::encoded_len).sum();
            self.peers.bulk.take(bytes).await;
            crate::metrics::transfer_sent_bytes("history").increment(bytes as u64);
        }
        Ok(pb::ReadEntriesResponse {
            entries,
            looked_at: u32::try_from(looked_at).unwrap_or(u32::MAX),
        })
    }

    async fn on_follow(
        &self,
        from: NodeId,
        request: pb::FollowRequest,
    ) -> Result<FollowStream, Status> {
        let group = self.group(request.group)?;
        let feed = Feed::begin(group, &self.peers, from, request.applied).await?;
        Ok(feed.steps())
    }
}
