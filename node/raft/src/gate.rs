//! Keeps a node that may lack acknowledged entries from voting and leading until it has caught up
//! (docs/design.md, "Old disks"): its log has lost its end, or its disk is an old one or a copy.
//! What it needs is worked out in [`super::healing`].

use std::sync::OnceLock;

use parking_lot::Mutex;
use roomcast_proto::peer as pb;
use tokio::sync::watch;

use super::types::LogId;
use roomcast_core::ids::GroupId;

/// One for all groups of a node, which share a disk.
#[derive(Debug)]
pub(crate) struct Gate {
    state: watch::Sender<State>,
    /// For people: what this node waits for.
    waiting: Mutex<String>,
    /// The cluster in whose favour this one has stopped serving, see [`super::meeting`].
    pub(crate) superseded_by: OnceLock<pb::OtherCluster>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Open,
    /// A sole voter asks at its start whether the cluster has grown. Nothing is in doubt yet.
    Checking,
    /// What the others have is not known: entries are not taken either. Such a node may have voted
    /// against the leader that sends them.
    Shut,
    /// By group, where a log ends that has everything that was ever acknowledged.
    Needs(Vec<Option<LogId>>),
}

impl Default for Gate {
    fn default() -> Self {
        Self {
            state: watch::Sender::new(State::Open),
            waiting: Mutex::default(),
            superseded_by: OnceLock::new(),
        }
    }
}

impl Gate {
    /// From now on this node does not vote.
    pub(crate) fn shut(&self) {
        self.state.send_replace(State::Shut);
        "the other nodes to say what they have".clone_into(&mut self.waiting.lock());
    }

    /// Holds an open gate closed until [`Self::checked`].
    pub(crate) fn check(&self) {
        if self.change(&State::Open, State::Checking) {
            self.says("calls from other members");
        }
    }

    /// Ends the check; false when the gate has been shut meanwhile.
    pub(crate) fn checked(&self) -> bool {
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
        matches!(*self.state.borrow(), State::Shut | State::Needs(_))
    }

    /// The others have said what they have.
    pub(crate) fn needs(&self, ends: Vec<Option<LogId>>) {
        self.state.send_replace(State::Needs(ends));
    }

    /// Opens it; false when it has been shut again meanwhile.
    pub(crate) fn open(&self) -> bool {
        self.state.send_if_modified(|state| {
            let is_known = matches!(state, State::Needs(_));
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

    /// Waits until it is closed.
    pub(crate) async fn closed(&self) {
        let mut state = self.state.subscribe();
        // The sender lives as long as `self`.
        state.wait_for(|state| *state != State::Open).await.ok();
    }

    /// Whether this node may add to its log, as a follower or as a leader.
    pub(crate) fn takes_entries(&self) -> bool {
        let is_known = matches!(*self.state.borrow(), State::Open | State::Needs(_));
        is_known && self.superseded_by.get().is_none()
    }

    /// Whether it may vote for a candidate whose log ends with `last`: one that has everything can
    /// be elected by nodes that have not.
    pub(crate) fn votes_for(&self, group: GroupId, last: Option<&LogId>) -> bool {
        match &*self.state.borrow() {
            _ if self.superseded_by.get().is_some() => false,
            State::Open => true,
            State::Checking | State::Shut => false,
            State::Needs(ends) => ends
                .get(group as usize)
                .is_some_and(|end| last >= end.as_ref()),
        }
    }

    /// Says what this node waits for while it is closed.
    pub(crate) fn says(&self, what: &str) {
        what.clone_into(&mut self.waiting.lock());
    }

    /// What it waits for; `None` when it is open.
    pub(crate) fn waiting(&self) -> Option<String> {
        self.is_closed().then(|| self.waiting.lock().clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn it_votes_for_those_who_have_everything_and_opens_only_when_that_is_known() {
        let gate = Gate::default();
        assert!(gate.votes_for(0, None) && !gate.is_closed());
        gate.shut();
        assert!(!gate.votes_for(0, Some(&log_id(9, 9))) && !gate.takes_entries());
        assert!(!gate.open(), "nobody has said what is missing");
        gate.needs(vec![Some(log_id(3, 7)), None]);
        assert!(gate.takes_entries() && gate.is_closed());
        assert!(!gate.votes_for(0, Some(&log_id(2, 100))), "an earlier term");
        assert!(gate.votes_for(0, Some(&log_id(3, 7))) && gate.votes_for(1, None));
        assert!(gate.open() && gate.waiting().is_none());
    }
}
