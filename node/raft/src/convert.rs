//! Conversions between openraft's types and protobuf. A missing field or an impossible value is an
//! `InvalidArgument`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use roomcast_proto::peer as pb;
use roomcast_types::limits::COUNTER_MAX;
use tonic::Status;

use crate::types::{
    Content, LeaderId, LogEntry, LogId, PeerNode, RaftMembership, SnapshotMeta, StoredMembership,
    TypeConfig, Vote, log_id,
};

fn missing(what: &str) -> Status {
    Status::invalid_argument(format!("{what} is missing"))
}

/// Converts a log id. It needs no node id, because a term has only one leader.
pub(crate) fn log_id_to_wire(id: &LogId) -> pb::LogId {
    pb::LogId {
        term: id.leader_id.term,
        node_id: 0,
        index: id.index,
    }
}

/// Rejects a term or an index that no log reaches, because adding to it could overflow.
pub(crate) fn check_counter(counter: u64) -> Result<u64, Status> {
    match counter > COUNTER_MAX {
        true => Err(Status::invalid_argument(format!(
            "the term or index {counter} is above the maximum of {COUNTER_MAX}"
        ))),
        false => Ok(counter),
    }
}

fn log_id_from_wire(id: Option<pb::LogId>) -> Result<Option<LogId>, Status> {
    let convert = |id: pb::LogId| Ok(log_id(check_counter(id.term)?, check_counter(id.index)?));
    id.map(convert).transpose()
}

pub(crate) fn vote_to_wire(vote: &Vote) -> pb::Vote {
    pb::Vote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub(crate) fn vote_from_wire(vote: Option<pb::Vote>) -> Result<Vote, Status> {
    let vote = vote.ok_or_else(|| missing("vote"))?;
    let leader_id = LeaderId {
        term: check_counter(vote.term)?,
        voted_for: vote.node_id,
    };
    Ok(Vote {
        leader_id,
        committed: vote.committed,
    })
}

pub(crate) fn membership_to_wire(membership: &RaftMembership) -> pb::Membership {
    let configs = membership.get_joint_config().iter();
    pb::Membership {
        configs: configs
            .map(|voters| pb::membership::Config {
                voters: voters.iter().copied().collect(),
            })
            .collect(),
        nodes: membership
            .nodes()
            .map(|(id, node)| {
                (
                    *id,
                    pb::Node {
                        peer_addr: node.address.clone(),
                    },
                )
            })
            .collect(),
    }
}

pub(crate) fn membership_from_wire(membership: pb::Membership) -> Result<RaftMembership, Status> {
    let configs: Vec<BTreeSet<u64>> = membership
        .configs
        .into_iter()
        .map(|c| c.voters.into_iter().collect())
        .collect();
    let nodes: BTreeMap<u64, PeerNode> = membership
        .nodes
        .into_iter()
        .map(|(id, node)| {
            (
                id,
                PeerNode {
                    address: node.peer_addr,
                },
            )
        })
        .collect();
    if configs.is_empty() && nodes.is_empty() {
        return Ok(RaftMembership::default());
    }
    if configs.iter().any(BTreeSet::is_empty) {
        return Err(Status::invalid_argument("a set of voters is empty"));
    }
    RaftMembership::new(configs, nodes).map_err(|e| Status::invalid_argument(e.to_string()))
}

/// Converts an entry without copying its payload.
pub(crate) fn entry_to_wire(entry: &LogEntry) -> pb::Entry {
    let payload = match &entry.content {
        Content::Blank => None,
        Content::Unread => unreachable!("an unread entry is neither sent nor stored"),
        Content::Command(command) => Some(pb::entry::Payload::Command(command.clone())),
        Content::Membership(membership) => Some(pb::entry::Payload::Membership(
            membership_to_wire(membership),
        )),
    };
    pb::Entry {
        log_id: Some(log_id_to_wire(&entry.log_id)),
        payload,
    }
}

pub(crate) fn entry_from_wire(entry: pb::Entry) -> Result<LogEntry, Status> {
    let log_id = log_id_from_wire(entry.log_id)?.ok_or_else(|| missing("log_id"))?;
    let content = match entry.payload {
        None => Content::Blank,
        Some(pb::entry::Payload::Command(command)) => Content::Command(command),
        Some(pb::entry::Payload::Membership(membership)) => {
            Content::Membership(Arc::new(membership_from_wire(membership)?))
        }
    };
    Ok(LogEntry { log_id, content })
}

pub(crate) fn append_to_wire(
    header: pb::Header,
    group: u32,
    request: &AppendEntriesRequest<TypeConfig>,
) -> pb::AppendRequest {
    pb::AppendRequest {
        header: Some(header),
        group,
        vote: Some(vote_to_wire(&request.vote)),
        prev_log_id: request.prev_log_id.as_ref().map(log_id_to_wire),
        leader_commit: request.leader_commit.as_ref().map(log_id_to_wire),
        entries: request.entries.iter().map(entry_to_wire).collect(),
        only_news: false,
    }
}

pub(crate) fn append_from_wire(
    request: pb::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    let request: AppendEntriesRequest<TypeConfig> = AppendEntriesRequest {
        vote: vote_from_wire(request.vote)?,
        prev_log_id: log_id_from_wire(request.prev_log_id)?,
        leader_commit: log_id_from_wire(request.leader_commit)?,
        entries: request
            .entries
            .into_iter()
            .map(entry_from_wire)
            .collect::<Result<_, _>>()?,
    };
    let mut last = request.prev_log_id;
    for LogEntry { log_id, .. } in &request.entries {
        let (term, next) = last.map_or((0, 0), |id| (id.leader_id.term, id.index + 1));
        if log_id.index != next || log_id.leader_id.term < term {
            return Err(Status::invalid_argument(
                "the entries of an append are not consecutive",
            ));
        }
        last = Some(*log_id);
    }
    check_leader(&request.vote, last)?;
    Ok(request)
}

/// Checks what openraft asserts about the sender of entries or of a snapshot that end with `last`.
pub(crate) fn check_leader(vote: &Vote, last: Option<LogId>) -> Result<(), Status> {
    if !vote.committed {
        return Err(Status::invalid_argument(
            "the leader's vote is not committed",
        ));
    }
    match last.is_some_and(|last| last.leader_id.term > vote.leader_id.term) {
        true => Err(Status::invalid_argument(
            "an entry has a later term than its leader",
        )),
        false => Ok(()),
    }
}

pub(crate) fn outcome_to_wire(result: AppendResult<TypeConfig>) -> pb::AppendResponse {
    use pb::append_response::Outcome;
    let (outcome, matching, vote) = match result {
        Ok(matching) => (Outcome::Success, matching, None),
        Err(AppendError::Conflict { log_id, hint: _ }) => (Outcome::Conflict, Some(log_id), None),
        Err(AppendError::HigherVote(vote)) => (Outcome::HigherVote, None, Some(vote)),
    };
    pb::AppendResponse {
        outcome: outcome.into(),
        matching: matching.as_ref().map(log_id_to_wire),
        vote: vote.as_ref().map(vote_to_wire),
        disk_lags: false,
    }
}

pub(crate) fn outcome_from_wire(
    response: &pb::AppendResponse,
) -> Result<AppendResult<TypeConfig>, Status> {
    use pb::append_response::Outcome;
    let matching = log_id_from_wire(response.matching)?;
    match response.outcome() {
        Outcome::Success | Outcome::PartialSuccess => Ok(Ok(matching)),
        Outcome::Conflict => {
            let log_id = matching.ok_or_else(|| missing("conflicting log_id"))?;
            Ok(Err(AppendError::Conflict { log_id, hint: None }))
        }
        Outcome::HigherVote => Ok(Err(AppendError::HigherVote(vote_from_wire(response.vote)?))),
    }
}

/// Omits the leadership transfer, whose conversion needs the recipient's vote.
pub(crate) fn vote_request_from_wire(
    request: &pb::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, Status> {
    let last = log_id_from_wire(request.last_log_id)?;
    Ok(VoteRequest::new(vote_from_wire(request.vote)?, last))
}

pub(crate) fn vote_response_to_wire(
    response: &VoteResponse<TypeConfig>,
    generations: pb::Lives,
) -> pb::VoteResponse {
    pb::VoteResponse {
        vote: Some(vote_to_wire(&response.vote)),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.as_ref().map(log_id_to_wire),
        lives: Some(generations),
    }
}

pub(crate) fn vote_response_from_wire(
    response: &pb::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, Status> {
    let last = log_id_from_wire(response.last_log_id)?;
    Ok(VoteResponse::new(
        vote_from_wire(response.vote)?,
        last,
        response.granted,
    ))
}

pub(crate) fn transfer_from_wire(
    request: &pb::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, Status> {
    let last = log_id_from_wire(request.last_log_id)?;
    Ok(TransferLeaderRequest::new(
        vote_from_wire(request.from_leader)?,
        request.to_node,
        last,
    ))
}

pub(crate) fn snapshot_meta_to_wire(meta: &SnapshotMeta) -> pb::SnapshotMeta {
    pb::SnapshotMeta {
        last_log_id: meta.last_log_id.as_ref().map(log_id_to_wire),
        membership_log_id: meta.last_membership.log_id().as_ref().map(log_id_to_wire),
        membership: Some(membership_to_wire(meta.last_membership.membership())),
        snapshot_id: String::new(),
    }
}

pub(crate) fn snapshot_meta_from_wire(meta: pb::SnapshotMeta) -> Result<SnapshotMeta, Status> {
    let membership = membership_from_wire(meta.membership.unwrap_or_default())?;
    let membership_at = log_id_from_wire(meta.membership_log_id)?;
    Ok(SnapshotMeta {
        last_log_id: log_id_from_wire(meta.last_log_id)?,
        last_membership: StoredMembership::new(membership_at, membership),
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn entries_survive_the_wire() {
        let nodes = BTreeMap::from([(
            7,
            PeerNode {
                address: "h:1".to_owned(),
            },
        )]);
        let membership = RaftMembership::new(vec![BTreeSet::from([7])], nodes).unwrap();
        let contents = [
            Content::Blank,
            Content::Command(Bytes::from_static(b"")),
            Content::Command(Bytes::from_static(b"x")),
            Content::Membership(Arc::new(membership)),
        ];
        for content in contents {
            let entry = LogEntry {
                log_id: log_id(3, 9),
                content,
            };
            let back = entry_from_wire(entry_to_wire(&entry)).unwrap();
            assert!(back.log_id == entry.log_id && back.content == entry.content);
        }
    }

    #[test]
    fn a_membership_with_an_empty_set_of_voters_is_rejected() {
        let config = |voters| pb::membership::Config { voters };
        let membership = pb::Membership {
            configs: vec![config(vec![7]), config(Vec::new())],
            nodes: [(7, pb::Node::default())].into(),
        };
        assert!(membership_from_wire(membership).is_err());
    }

    #[test]
    fn an_append_without_a_vote_is_an_invalid_argument() {
        let refused = append_from_wire(pb::AppendRequest::default()).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument);
    }

    #[test]
    fn an_append_that_no_leader_can_send_is_rejected() {
        let valid = crate::tests::fuzz::append(5, 9);
        assert!(append_from_wire(valid.clone()).is_ok());
        type Damage = fn(&mut pb::AppendRequest);
        let damages: [Damage; 7] = [
            |append| append.vote.as_mut().unwrap().term = u64::MAX,
            |append| append.vote.as_mut().unwrap().committed = false,
            |append| append.leader_commit.as_mut().unwrap().index = u64::MAX,
            |append| append.prev_log_id = None,
            |append| drop(append.entries.remove(1)),
            |append| append.entries[1].log_id.as_mut().unwrap().term = 4,
            |append| append.entries[2].log_id.as_mut().unwrap().term = 6,
        ];
        let rejected = damages.map(|damage| {
            let mut append = valid.clone();
            damage(&mut append);
            append_from_wire(append).is_err()
        });
        assert_eq!(rejected, [true; 7]);
    }
}
