//! What a node with an empty data directory does: join an existing cluster, or bootstrap one.
//!
//! A founder that finds no cluster waits until an operator asks for one, because its disk may
//! only be missing. It then stores that it is *ready*, with a random token. When all founders
//! are ready, the one with the lowest id creates the cluster from their tokens. The other
//! founders enter the cluster that has their token. Any other node without a cluster on its disk
//! is a newcomer, even if the cluster knows its id: the earlier owner of that id may have voted.
//!
//! The *founders* are the nodes in `initial_cluster`, or the first `bootstrap_expect` seeds. All
//! founders must respond with the same list of nodes and the same number of groups. Otherwise two
//! halves of a list could bootstrap two clusters.
//!
//! A node ID is never reused after its disk is lost. With `seeds`, an empty node is admitted under
//! a new ID. With `initial_cluster`, an empty node refuses to start if the cluster knows its ID,
//! unless the leader confirms that the ID has no vote.
//!
//! # Finding a cluster
//!
//! A node with an empty data directory queries every address that it can know: `initial_cluster` or
//! `seeds`, each address that a seed's name resolves to, each member that has called it, and each
//! member that a response lists. If any of these nodes belongs to a cluster, the node joins that
//! cluster. If a cluster only calls the node, the node joins it in two cases: the cluster has a
//! member at a configured address, or no other address is configured.
//!
//! If the node finds no cluster, it listens for two election timeouts (1.2 s by default). Every
//! running voter calls its members within that time. The node listens 4 s longer if an address is
//! silent, because other nodes may be starting. A call from a member of any cluster prevents a
//! bootstrap. A configured address that has a server but returns no response also prevents it,
//! because that server may be a member that hangs or has another secret.

use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;

use super::{Listened, PeerResponse};
use crate::peers::PeerAddress;

/// Formats members as `1=host:port,2=host:port`, sorted by id, so that equal lists compare equal.
pub fn canonical(members: &[PeerAddress]) -> String {
    let mut members: Vec<&PeerAddress> = members.iter().collect();
    members.sort_by_key(|member| member.id);
    let members: Vec<String> = members
        .iter()
        .map(|m| format!("{}={}", m.id, m.address))
        .collect();
    members.join(",")
}

/// What this node knows about itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate<'a> {
    /// Its id; with seeds, the id that it would have as a founder, or 0.
    pub(crate) node_id: NodeId,
    /// The founders, this node included. Empty if this node cannot bootstrap a cluster.
    pub(crate) founders: &'a [PeerAddress],
    /// The same list in canonical form.
    pub(crate) initial_cluster: &'a str,
    /// The number of groups that it would bootstrap a cluster with.
    pub(crate) groups: u32,
    /// Its token, after it has stored that it is ready.
    pub(crate) ready: Option<u64>,
    /// Whether an operator has asked for a new cluster.
    pub(crate) may_create: bool,
    /// Whether the cluster assigns its id (`seeds`), or the operator does.
    pub(crate) uses_seeds: bool,
    /// The addresses of other nodes in its configuration.
    pub(crate) configured: &'a [PeerAddress],
    /// The cluster whose leader did not know its id earlier in this run. The id is new there.
    pub(crate) unknown_to: Option<&'a str>,
    /// A member of some cluster that has called this node recently.
    pub(crate) called_by: Option<NodeId>,
    /// A configured address whose server gave no response, and the error. It may be a member that
    /// hangs or has another secret; the calls of such a member do not arrive either.
    pub(crate) unidentified: Option<(&'a str, &'a str)>,
    pub(crate) listened: Listened,
}

/// What to do after a round of requests.
#[derive(Debug, PartialEq)]
pub(crate) enum Step<'a> {
    /// Ask again. The text completes "waiting for".
    Wait(String),
    /// Ask again: the leader does not know this node's id, so an operator may add it.
    WaitToBeAdded(String, &'a pb::IdentifyResponse),
    /// Store that this node is ready to bootstrap.
    Ready,
    /// Create the cluster from the founders' tokens.
    Bootstrap { tokens: Vec<u64> },
    /// Enter this member's cluster as one of its founders.
    Enter(&'a pb::IdentifyResponse),
    /// Join this member's cluster under the id that an operator has added.
    Join(&'a pb::IdentifyResponse),
    /// Ask these members of one cluster to admit this node under a new id.
    Apply(Vec<RespondingMember<'a>>),
    /// Do not start: this member knows the node's id, and the data of that id is lost.
    Refuse(&'a pb::IdentifyResponse),
}

/// A node that has a cluster, and the address at which it responded.
pub(crate) type RespondingMember<'a> = (&'a str, &'a pb::IdentifyResponse);

/// Decides from the answers of every address that this node knows.
pub(crate) fn decide<'a>(me: Candidate<'_>, responses: &'a [PeerResponse]) -> Step<'a> {
    let members = members_of_one_cluster(me.configured, responses);
    if !members.is_empty() {
        return join(me, members);
    }
    if let Some(node) = me.called_by {
        return Step::Wait(format!(
            "a configured node to respond as a member: node {node} of an existing cluster calls \
             this address, so this node does not bootstrap a new cluster"
        ));
    }
    if me.founders.is_empty() {
        return Step::Wait(
            "a seed to have a cluster (this node's address is not among the seeds that bootstrap \
             it)"
            .to_owned(),
        );
    }
    let others = me.founders.iter().filter(|peer| peer.id != me.node_id);
    let others: Result<Vec<_>, _> = others.map(|peer| founder(me, peer, responses)).collect();
    let others = match others {
        Ok(others) => others,
        Err(obstacle) => return Step::Wait(obstacle),
    };
    if !me.listened.is_enough_for(responses) {
        return Step::Wait("calls from the members of an existing cluster".to_owned());
    }
    if let Some((address, error)) = me.unidentified {
        return Step::Wait(format!(
            "the server at {address} to respond ({error}): it may be a member of an existing \
             cluster, so this node does not bootstrap a new one. Check that both have the same \
             secret"
        ));
    }
    if !me.may_create {
        return Step::Wait(
            "`roomcast apply --create`, or `--create` for a single node, because the data \
             directory is empty. If this node had data, check data_dir and its volume instead"
                .to_owned(),
        );
    }
    let Some(token) = me.ready else {
        return Step::Ready;
    };
    if let Some(late) = others.iter().find(|one| one.stage() != pb::Stage::Ready) {
        return Step::Wait(format!("node {} to be ready", late.node_id));
    }
    match others.iter().map(|one| one.node_id).min() {
        Some(lowest) if lowest < me.node_id => {
            Step::Wait(format!("node {lowest} to bootstrap the cluster"))
        }
        _ => Step::Bootstrap {
            tokens: others.iter().map(|one| one.token).chain([token]).collect(),
        },
    }
}

/// The members that responded, of a cluster that the configuration leads to. A caller alone does
/// not choose the cluster, unless the configuration names no other node: it may be calling an
/// earlier owner of this address. Of several clusters, one that serves wins, and then the oldest.
fn members_of_one_cluster<'a>(
    configured: &[PeerAddress],
    responses: &'a [PeerResponse],
) -> Vec<RespondingMember<'a>> {
    let mut members: Vec<RespondingMember<'_>> = responses
        .iter()
        .filter_map(|(peer, response)| Some((peer.address.as_str(), response.as_ref().ok()?)))
        .filter(|(_, response)| response.stage() == pb::Stage::Member)
        .collect();
    let rank = |response: &pb::IdentifyResponse| match &response.cluster {
        Some(it) => (it.superseded_by.is_some(), !it.has_quorum, it.created_ms),
        None => (false, !response.leads, 0),
    };
    let is_configured = |address: &str| configured.iter().any(|peer| peer.address == address);
    let wanted = members.iter().filter(|(address, response)| {
        let mut listed = response.members.values();
        configured.is_empty() || is_configured(address) || listed.any(|it| is_configured(it))
    });
    let best = wanted
        .map(|(_, response)| *response)
        .min_by_key(|it| rank(it));
    members.retain(|(_, response)| best.is_some_and(|best| best.cluster_id == response.cluster_id));
    members
}

fn join<'a>(me: Candidate<'_>, members: Vec<RespondingMember<'a>>) -> Step<'a> {
    let find = |which: &dyn Fn(&pb::IdentifyResponse) -> bool| {
        members
            .iter()
            .copied()
            .find(|(_, response)| which(response))
    };
    if let Some(token) = me.ready
        && let Some((_, member)) = find(&|response| was_bootstrapped_with(response, token))
    {
        return Step::Enter(member);
    }
    if me.uses_seeds {
        return Step::Apply(members);
    }
    let leader = find(&|response| response.leads);
    if let Some((_, member)) = find(&|response| response.knows_sender) {
        // Only the leader knows for sure that the id has no vote.
        let was_unknown = me.unknown_to == Some(member.cluster_id.as_str());
        if was_unknown || leader.is_some_and(|(_, leader)| leader.may_be_empty) {
            return Step::Join(member);
        }
        return match member.may_be_empty {
            true => Step::Wait("the cluster's leader to confirm that this node is new".to_owned()),
            false => Step::Refuse(member),
        };
    }
    let (address, member) = leader.unwrap_or(members[0]);
    let (node, cluster, peer) = (me.node_id, &member.cluster_id, member.node_id);
    let what = format!(
        "node {node} to be added to cluster {cluster} of node {peer} at {address}: roomcast \
         add-node {node}=HOST:PORT --api ADDR"
    );
    match leader {
        Some(_) => Step::WaitToBeAdded(what, member),
        None => Step::Wait(what),
    }
}

/// A cluster that version 0.1 created has stored no tokens and no creation time, so the founder's
/// ID decides there.
fn was_bootstrapped_with(member: &pb::IdentifyResponse, token: u64) -> bool {
    match member.cluster.as_ref().filter(|it| it.created_ms > 0) {
        Some(cluster) => cluster.founder_tokens.contains(&token),
        None => member.knows_sender,
    }
}

/// The response of another founder, or why it does not allow a bootstrap.
fn founder<'a>(
    me: Candidate<'_>,
    peer: &PeerAddress,
    responses: &'a [PeerResponse],
) -> Result<&'a pb::IdentifyResponse, String> {
    let PeerAddress { id, address } = peer;
    let response = responses
        .iter()
        .find(|(queried, _)| queried.address == *address);
    let response = match response.map(|(_, response)| response) {
        Some(Ok(response)) => response,
        Some(Err(error)) => return Err(format!("node {id} at {address} to respond ({error})")),
        None => {
            return Err(format!(
                "node {id} to have an address of its own, not {address}"
            ));
        }
    };
    if response.node_id != *id {
        let found = response.node_id;
        return Err(format!(
            "{address} to be node {id}: node {found} responds there"
        ));
    }
    if response.initial_cluster != me.initial_cluster {
        return Err(format!(
            "node {id} to have the same initial cluster: it has {}, this node has {}",
            response.initial_cluster, me.initial_cluster
        ));
    }
    if response.groups != me.groups {
        return Err(format!(
            "node {id} to have the same number of groups: it has {}, this node has {}",
            response.groups, me.groups
        ));
    }
    Ok(response)
}
