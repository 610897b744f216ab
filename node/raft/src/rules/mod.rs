//! The decisions that keep a cluster one cluster (docs/design.md, "One cluster"). This module is
//! pure: the inputs are what the disk says and what peers responded, and the output is what to do.
//! Its tests explore every order of responses, crashes and disk losses.
//!
//! - `bootstrap`: what a node with an empty data directory does.
//! - `rejoin`: when a node may trust its disk again, and when it has been removed.
//! - `meeting`: which of two clusters stops serving.
//! - `plan`: the next membership change that the leader makes automatically.
//! - `change`: when a membership change is safe, and when it is finished.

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
pub(super) type Answer = (PeerAddress, Result<pb::IdentifyResponse, String>);

/// The results of one round of requests.
pub(super) type Answers = Vec<Answer>;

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
    fn is_enough_for(self, answers: &[Answer]) -> bool {
        match first_silent(answers) {
            Some(_) => self == Self::ForStartingNodes,
            None => self >= Self::ForRunningNodes,
        }
    }
}

/// The first address that did not respond, with the reason.
fn first_silent(answers: &[Answer]) -> Option<(&PeerAddress, &String)> {
    let mut answers = answers.iter();
    answers.find_map(|(peer, answer)| Some((peer, answer.as_ref().err()?)))
}

/// The responses that arrived.
fn responses(answers: &[Answer]) -> impl Iterator<Item = &pb::IdentifyResponse> {
    answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok())
}
