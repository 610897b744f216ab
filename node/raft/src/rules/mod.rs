//! The decisions that keep a cluster one cluster (docs/internals/design.md, "One cluster"). This
//! module is pure: the inputs are what the disk says and what peers responded, and the output is
//! what to do. Its tests explore every order of responses, crashes and disk losses.
//!
//! - `bootstrap`: what a node with an empty data directory does.
//! - `rejoin`: when a node may trust its disk again, and when it has been removed.
//! - `meeting`: which of two clusters stops serving.
//! - `plan`: the next membership change that the leader makes automatically.
//! - `change`: when a membership change is safe, and when it is finished.
//!
//! Two models run these functions for three to five nodes, and visit every reachable state.
//!
//! The models check three properties: at most one cluster acknowledges writes, no acknowledged
//! entry is lost while a majority of the current disks survives, and such a majority can elect a
//! leader. They abstract Raft to its committed log, and they assume that a running member calls a
//! node that is listening for it.

pub(super) mod bootstrap;
pub(super) mod change;
pub(super) mod meeting;
pub(super) mod plan;
pub(super) mod rejoin;

#[cfg(test)]
mod tests;

use roomcast_proto::peer as pb;

use crate::peers::PeerAddress;

/// The response from an address, or why there is none. The id beside the address is the node that
/// was expected there (0 if unknown). Only the id in the response identifies the responder.
pub(super) type PeerResponse = (PeerAddress, Result<pb::IdentifyResponse, String>);

/// The results of one round of requests.
pub(super) type PeerResponses = Vec<PeerResponse>;

/// How long a node has listened for calls from the members of an existing cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Listened {
    /// A running member may not have called yet.
    NotEnough,
    /// Every running member that knows this node's address has had time to call.
    ForRunningNodes,
    /// Nodes that start at the same time as this one have had time to start and call.
    ForStartingNodes,
}

impl Listened {
    /// Whether a node may act on having heard of no cluster. A silent address takes longer.
    fn is_enough_for(self, responses: &[PeerResponse]) -> bool {
        match first_silent(responses) {
            Some(_) => self == Self::ForStartingNodes,
            None => self >= Self::ForRunningNodes,
        }
    }
}

/// The first address that did not respond, with the reason.
fn first_silent(responses: &[PeerResponse]) -> Option<(&PeerAddress, &String)> {
    let mut responses = responses.iter();
    responses.find_map(|(peer, response)| Some((peer, response.as_ref().err()?)))
}

/// The responses that arrived.
fn received(responses: &[PeerResponse]) -> impl Iterator<Item = &pb::IdentifyResponse> {
    responses
        .iter()
        .filter_map(|(_, response)| response.as_ref().ok())
}
