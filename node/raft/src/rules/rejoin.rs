//! When a node may trust its disk again, and when it has been removed.
//!
//! A disk in doubt may have forgotten entries, votes and membership changes. The node therefore
//! takes the newest membership that any peer reports, and waits for enough of its voters that one
//! of them was in every majority.
//!
//! Half of the voters in that membership must respond with disks that are not in doubt, because
//! every majority then included one of them. Alternatively, all voters must respond, which allows
//! copies of all disks to start together. After that, the node follows no leader of an earlier
//! term, and it votes only for a candidate that has all entries. The node is trusted again after
//! its own log has all entries.
//!
//! A sole voter queries its peers before it leads, because it needs no votes and no peer could stop
//! it later. It listens for as long as an empty node does. If its disk is in doubt, every address
//! that it knows must respond. If it has led alone and later learns that the cluster had grown, its
//! log has forked. It then stops serving permanently, as a younger cluster does, and must be
//! replaced. A rolled-back sole voter that lacks the other members' secret cannot learn that
//! the cluster had grown, because it does not wait for a server that may be unrelated. Only the
//! groups in which the node is the sole voter count in this check: a node may stop while its
//! cluster grows, and the groups that have already grown may change without it.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_proto::command::NewEpoch;
use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Listened, PeerResponse, first_silent, received};

/// The term and index of an entry. Positions compare as Raft compares the ends of logs.
pub(crate) type TermAndIndex = Option<(u64, u64)>;

/// What this node's disk says.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DiskState<'a> {
    pub(crate) node_id: NodeId,
    pub(crate) cluster_id: &'a str,
    /// One entry per group.
    pub(crate) logs: &'a [pb::LogEnd],
}

/// What a node must have of a group before it votes again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Needs {
    /// The highest term in which it may have voted.
    pub(crate) term: u64,
    /// A log that ends here has every acknowledged entry.
    pub(crate) last: TermAndIndex,
}

/// The other nodes of this cluster that have reported their logs, by id.
type Witnesses<'a> = BTreeMap<NodeId, &'a pb::IdentifyResponse>;

fn witnesses<'a>(disk: DiskState<'_>, responses: &'a [PeerResponse]) -> Witnesses<'a> {
    received(responses)
        .filter(|response| {
            response.cluster_id == disk.cluster_id && response.node_id != disk.node_id
        })
        .filter(|response| response.log_ends.len() == disk.logs.len())
        .map(|response| (response.node_id, response))
        .collect()
}

fn position(id: Option<&pb::LogId>) -> TermAndIndex {
    id.map(|id| (id.term, id.index))
}

fn membership_at(log: &pb::LogEnd) -> TermAndIndex {
    position(log.membership_log_id.as_ref())
}

/// The log that has the newest membership of a group.
fn newest<'a>(group: usize, disk: DiskState<'a>, witnesses: &Witnesses<'a>) -> &'a pb::LogEnd {
    let logs = witnesses.values().map(|response| &response.log_ends[group]);
    logs.fold(&disk.logs[group], |newest, log| {
        match membership_at(log) > membership_at(newest) {
            true => log,
            false => newest,
        }
    })
}

/// The sets of voters that each need a majority: two during a change.
fn configs(log: &pb::LogEnd) -> Vec<BTreeSet<NodeId>> {
    let configs = log.membership.iter().flat_map(|it| &it.configs);
    configs
        .map(|config| config.voters.iter().copied().collect())
        .collect()
}

fn lists(log: &pb::LogEnd, node: NodeId) -> bool {
    let membership = log.membership.as_ref();
    membership.is_some_and(|it| it.nodes.contains_key(&node))
}

/// What a node whose disk is in doubt needs of each group. The error completes "waiting for".
pub(crate) fn needs(
    disk: DiskState<'_>,
    responses: &[PeerResponse],
    called_by: &[NodeId],
    listened: Listened,
) -> Result<Vec<Needs>, String> {
    let witnesses = witnesses(disk, responses);
    let of_group = |group: usize| {
        let newest = newest(group, disk, &witnesses);
        let configs = configs(newest);
        if configs.is_empty() {
            return Err("a member to report the current membership".to_owned());
        }
        let voters: BTreeSet<NodeId> = configs.iter().flatten().copied().collect();
        if voters.iter().all(|voter| *voter == disk.node_id) {
            alone(&witnesses, responses, called_by, listened)?;
        }
        for config in &configs {
            if let Some(node) = missing_voter(disk.node_id, config, &witnesses) {
                return Err(describe_missing(node, responses));
            }
        }
        let log = |response: &&pb::IdentifyResponse| response.log_ends[group].clone();
        // A learner cannot be elected, so an entry that only learners have would never arrive.
        let of_voters = voters.iter().filter_map(|id| witnesses.get(id)).map(log);
        let terms = witnesses.values().map(|it| it.log_ends[group].term);
        Ok(Needs {
            term: terms.max().unwrap_or_default(),
            last: of_voters.filter_map(|it| position(it.last.as_ref())).max(),
        })
    };
    (0..disk.logs.len()).map(of_group).collect()
}

/// A sole voter can grow its cluster without any other node, so no majority can vouch for its
/// membership. It needs a response from every address and every caller instead.
fn alone(
    witnesses: &Witnesses<'_>,
    responses: &[PeerResponse],
    called_by: &[NodeId],
    listened: Listened,
) -> Result<(), String> {
    if let Some((peer, error)) = first_silent(responses) {
        return Err(format!(
            "{} to report whether the cluster has grown since this copy was made ({error}); if no \
             node will run there, remove the address from the configuration, or create the file \
             `newest` in the data directory, and restart this node",
            peer.address
        ));
    }
    if let Some(node) = called_by.iter().find(|id| !witnesses.contains_key(id)) {
        return Err(describe_missing(*node, responses));
    }
    match listened {
        Listened::ForStartingNodes => Ok(()),
        _ => Err("calls from nodes that joined after this copy was made".to_owned()),
    }
}

/// A voter that has to respond, unless the trusted responders already overlap every majority.
/// When every voter has responded, the furthest log is the best there is, trusted or not.
fn missing_voter(own: NodeId, config: &BTreeSet<NodeId>, witnesses: &Witnesses) -> Option<NodeId> {
    if is_vouched_for(config, witnesses) {
        return None;
    }
    let mut others = config.iter().copied().filter(|id| *id != own);
    others.find(|id| !witnesses.contains_key(id))
}

/// Whether every majority of these voters includes a responder whose disk is trusted.
fn is_vouched_for(config: &BTreeSet<NodeId>, witnesses: &Witnesses) -> bool {
    let is_trusted = |id: &&NodeId| witnesses.get(id).is_some_and(|it| !it.in_doubt);
    config.iter().filter(is_trusted).count() >= config.len().div_ceil(2)
}

/// The epoch that a group must start, if even its furthest log may lack acknowledged entries. The
/// responses must have satisfied [`needs`]. `run` is the random id of this node's process, and
/// `has_loss` says whether damage has destroyed the end of its log.
///
/// The epoch is a hash of the voters' runs. All nodes therefore choose the same one, and another
/// start from the same copies gets a different one.
pub(crate) fn new_epoch(
    disk: DiskState<'_>,
    (run, has_loss): (u64, bool),
    responses: &[PeerResponse],
    group: usize,
) -> Option<NewEpoch> {
    let witnesses = witnesses(disk, responses);
    let voters = configs(newest(group, disk, &witnesses)).pop()?;
    if is_vouched_for(&voters, &witnesses) {
        return None;
    }
    let (mut epoch, mut logs) = (group as u64, Vec::new());
    for id in &voters {
        let (run, log) = witnesses.get(id).map_or((run, &disk.logs[group]), |peer| {
            let life = peer.lives.as_ref().and_then(|lives| lives.own);
            (life.map_or(0, |life| life.run), &peer.log_ends[group])
        });
        epoch = xxh3_64_with_seed(&run.to_le_bytes(), epoch);
        logs.push(log);
    }
    // After the copies were made, a leader may have replaced the entries that only a minority had.
    logs.sort_by_key(|log| position(log.last.as_ref()));
    let majority = logs.iter().rev().take(logs.len() / 2 + 1);
    let stored = majority.map(|log| log.last.map_or(0, |id| id.index)).min();
    let applied = logs.iter().map(|log| log.applied).max();
    let mut others = voters.iter().filter_map(|id| witnesses.get(id));
    let is_loss = has_loss && voters.contains(&disk.node_id) || others.any(|peer| peer.has_loss);
    let epoch = epoch.max(1);
    Some(NewEpoch {
        epoch,
        loss: if is_loss { epoch } else { 0 },
        shared_through: stored.max(applied)?,
    })
}

fn describe_missing(node: NodeId, responses: &[PeerResponse]) -> String {
    let Some((peer, response)) = responses.iter().find(|(peer, _)| peer.id == node) else {
        return format!("node {node} to report its log");
    };
    let reason = match response {
        Ok(response) if response.node_id != node => "another node responds there",
        Ok(_) => "it has not read its log, or belongs to another cluster",
        Err(error) => error,
    };
    let address = &peer.address;
    format!("node {node} at {address} to report its log ({reason})")
}

/// What a sole voter does at its start when nothing on its disk shows that it is old.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SoleVoter {
    /// Ask again.
    Wait,
    /// The disk is old: a peer knows a later membership.
    Doubt,
    /// Stand for election.
    Lead,
}

/// A sole voter needs no vote to lead, so no peer could stop it later. It asks first. The wait is
/// bounded, because a silent address is no evidence against the disk.
pub(crate) fn sole_voter(
    disk: DiskState<'_>,
    responses: &[PeerResponse],
    called_by: &[NodeId],
    listened: Listened,
) -> SoleVoter {
    let witnesses = witnesses(disk, responses);
    let has_grown = (0..disk.logs.len()).any(|group| {
        let (own, newest) = (&disk.logs[group], newest(group, disk, &witnesses));
        let is_alone = |log| {
            configs(log)
                .into_iter()
                .flatten()
                .all(|id| id == disk.node_id)
        };
        // A group that already has other voters may change while this node is down.
        membership_at(newest) > membership_at(own) && is_alone(own) && !is_alone(newest)
    });
    let is_unknown = |id: &NodeId| !witnesses.contains_key(id) && !lists(&disk.logs[0], *id);
    if has_grown {
        SoleVoter::Doubt
    } else if listened.is_enough_for(responses) && !called_by.iter().any(is_unknown) {
        SoleVoter::Lead
    } else {
        SoleVoter::Wait
    }
}

/// A peer which proves that this node has committed entries as the sole voter of a cluster that had
/// grown. Its log has then forked, and Raft cannot repair that. `leads` says whether the node has
/// led in this run.
pub(crate) fn forked_from<'a>(
    disk: DiskState<'_>,
    responses: &'a [PeerResponse],
    leads: bool,
) -> Option<&'a pb::IdentifyResponse> {
    let alone = [BTreeSet::from([disk.node_id])];
    let has_forked = |(own, other): (&pb::LogEnd, &pb::LogEnd)| {
        // A joint membership may be uncommitted. A single configuration comes after its commit.
        let has_grown = configs(other).len() == 1 && configs(other) != alone;
        let is_later = membership_at(other) > membership_at(own);
        // A prefix of the peer's log that reached this far would contain that membership.
        let has_passed = position(own.last.as_ref()) >= membership_at(other);
        configs(own) == alone && has_grown && is_later && (leads || has_passed)
    };
    let mut witnesses = witnesses(disk, responses).into_values();
    witnesses.find(|peer| disk.logs.iter().zip(&peer.log_ends).any(has_forked))
}

/// Whether a leader reports that this node was removed, and no later membership lists the node.
/// `disk.logs` is empty if the node cannot read its log.
pub(crate) fn was_removed(disk: DiskState<'_>, responses: &[PeerResponse]) -> bool {
    let ours = || received(responses).filter(|response| response.cluster_id == disk.cluster_id);
    let logs = ours().filter_map(|response| response.log_ends.first());
    let listing = logs
        .chain(disk.logs.first())
        .filter(|log| lists(log, disk.node_id));
    let last_listed = listing.filter_map(membership_at).max();
    ours()
        .filter(|response| response.was_removed)
        .any(|leader| {
            let at = leader.log_ends.first().and_then(membership_at);
            at > last_listed
        })
}
