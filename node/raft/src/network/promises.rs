//! Tells the simulation what a response promises. In a real node, these functions do nothing.

use roomcast_platform::edge::{Promise, promised};
use roomcast_types::ids::GroupId;

use crate::types::{LogId, Vote};

/// This node grants a vote.
pub(crate) fn vote(group: GroupId, vote: &Vote) {
    let (term, candidate) = (vote.leader_id.term, vote.leader_id.voted_for);
    promised(group, Promise::Vote { term, candidate });
}

/// This node acknowledges entries to the leader of `term`.
pub(crate) fn entries(group: GroupId, term: u64, last: Option<LogId>) {
    let last = last.map(|id| (id.leader_id.term, id.index));
    promised(group, Promise::Entries { term, last });
}
