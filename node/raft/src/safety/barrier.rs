//! The vote barrier, which keeps a node from voting and leading while it may lack acknowledged
//! entries (see `node/raft/src/rules/rejoin.rs`).
//!
//! The barrier closes when the log has lost its tail, or when the disk is old or a copy.
//! [`crate::catch_up`] opens it again after the node has caught up.

use std::sync::OnceLock;

use parking_lot::Mutex;
use roomcast_proto::peer as pb;
use roomcast_types::ids::GroupId;
use tokio::sync::watch;

use crate::types::LogId;

/// Decides whether this node may vote and lead. All groups share one, as they share the disk.
#[derive(Debug)]
pub(crate) struct VoteBarrier {
    state: watch::Sender<State>,
    /// A description of what this node is waiting for.
    waiting: Mutex<String>,
    /// The cluster in whose favour this one has stopped serving.
    pub(crate) superseded_by: OnceLock<pb::OtherCluster>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Open,
    /// A sole voter asks at its start whether the cluster has grown. Nothing is in doubt yet.
    Checking,
    /// The peers' logs are not known yet. The node accepts no entries either, because it may have
    /// voted against the leader that sends them.
    Closed,
    /// The node is catching up. For each group, a log that ends here has every acknowledged entry.
    CatchingUp(Vec<Option<LogId>>),
}

impl Default for VoteBarrier {
    fn default() -> Self {
        Self {
            state: watch::Sender::new(State::Open),
            waiting: Mutex::default(),
            superseded_by: OnceLock::new(),
        }
    }
}

impl VoteBarrier {
    /// Stops this node from voting and from accepting entries.
    pub(crate) fn close(&self) {
        self.state.send_replace(State::Closed);
        "the other nodes to report their logs".clone_into(&mut self.waiting.lock());
    }

    /// Holds an open barrier closed until [`Self::end_check`].
    pub(crate) fn begin_check(&self) {
        if self.change(&State::Open, State::Checking) {
            self.set_reason("calls from other members");
        }
    }

    /// Ends the check. Returns false if the disk has come into doubt in the meantime.
    pub(crate) fn end_check(&self) -> bool {
        self.change(&State::Checking, State::Open)
    }

    fn change(&self, from: &State, to: State) -> bool {
        self.state.send_if_modified(|state| {
            let applies = state == from;
            if applies {
                *state = to;
            }
            applies
        })
    }

    /// Whether there is evidence that the disk may lack acknowledged entries.
    pub(crate) fn is_in_doubt(&self) -> bool {
        matches!(*self.state.borrow(), State::Closed | State::CatchingUp(_))
    }

    /// Records the log ends that this node must reach.
    pub(crate) fn needs(&self, ends: Vec<Option<LogId>>) {
        self.state.send_replace(State::CatchingUp(ends));
    }

    /// Opens the barrier. Returns false if it has been closed again in the meantime.
    pub(crate) fn open(&self) -> bool {
        self.state.send_if_modified(|state| {
            let is_known = matches!(state, State::CatchingUp(_));
            if is_known {
                *state = State::Open;
            }
            is_known
        })
    }

    /// Whether this node must not vote or lead.
    pub(crate) fn is_closed(&self) -> bool {
        *self.state.borrow() != State::Open
    }

    /// Waits until the barrier is closed.
    pub(crate) async fn closed(&self) {
        let mut state = self.state.subscribe();
        // The sender lives as long as `self`.
        state.wait_for(|state| *state != State::Open).await.ok();
    }

    /// Whether this node may add to its log, as a follower or as a leader.
    pub(crate) fn accepts_entries(&self) -> bool {
        let is_known = matches!(*self.state.borrow(), State::Open | State::CatchingUp(_));
        is_known && self.superseded_by.get().is_none()
    }

    /// Whether this node may vote for a candidate whose log ends with `last`. Nodes that are still
    /// catching up may elect a candidate that has every acknowledged entry.
    pub(crate) fn may_vote_for(&self, group: GroupId, last: Option<&LogId>) -> bool {
        match &*self.state.borrow() {
            _ if self.superseded_by.get().is_some() => false,
            State::Open => true,
            State::Checking | State::Closed => false,
            State::CatchingUp(ends) => ends
                .get(group as usize)
                .is_some_and(|end| last >= end.as_ref()),
        }
    }

    /// Records what this node is waiting for while the barrier is closed.
    pub(crate) fn set_reason(&self, what: &str) {
        what.clone_into(&mut self.waiting.lock());
    }

    /// Returns what this node is waiting for, or `None` if the barrier is open.
    pub(crate) fn waiting(&self) -> Option<String> {
        self.is_closed().then(|| self.waiting.lock().clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn a_closed_barrier_votes_only_for_complete_logs_and_opens_only_with_known_targets() {
        let barrier = VoteBarrier::default();
        assert!(barrier.may_vote_for(0, None) && !barrier.is_closed());
        barrier.close();
        assert!(!barrier.may_vote_for(0, Some(&log_id(9, 9))) && !barrier.accepts_entries());
        assert!(!barrier.open(), "nobody has said what is missing");
        barrier.needs(vec![Some(log_id(3, 7)), None]);
        assert!(barrier.accepts_entries() && barrier.is_closed());
        assert!(
            !barrier.may_vote_for(0, Some(&log_id(2, 100))),
            "an earlier term"
        );
        assert!(barrier.may_vote_for(0, Some(&log_id(3, 7))) && barrier.may_vote_for(1, None));
        assert!(barrier.open() && barrier.waiting().is_none());
    }
}
