//! Ids of nodes. Each is given once, so that no node is ever taken for one that is gone.

use roomcast_proto::command;

use super::group::{GroupState, LEVEL_OF_GATEWAYS};
use roomcast_core::ids::NodeId;

/// The highest assigned node id. All lower ids count as assigned too, so that a new node is never
/// mistaken for a former one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GivenNode {
    /// The id; 0 if none was assigned since the cluster was bootstrapped.
    pub node: NodeId,
    /// A random number that identifies the request, because two leaders may propose the same id.
    pub token: u64,
}

impl GroupState {
    /// Assigns a node id, unless the same or a higher id was already assigned.
    pub(super) fn give_node(&mut self, give: command::GiveNode) {
        if self.feature_level >= LEVEL_OF_GATEWAYS && give.node_id > self.given.node {
            self.given = GivenNode {
                node: give.node_id,
                token: give.token,
            };
        }
    }

    /// Returns the last assigned node id.
    #[must_use]
    pub fn given_node(&self) -> GivenNode {
        self.given
    }
}

#[cfg(test)]
mod tests {
    use roomcast_proto::command::command::Body;
    use roomcast_proto::command::{Command, Founding, GiveNode, RaiseLevel};

    use super::super::group::{COMMAND_VERSION, LEVEL_OF_RIGHTS};
    use super::*;

    fn apply(state: &mut GroupState, index: u64, body: Body) {
        let command = Command {
            version: COMMAND_VERSION,
            body: Some(body),
            ..Command::default()
        };
        state.apply(index, &command).unwrap();
    }

    fn give(node_id: NodeId, token: u64) -> Body {
        Body::GiveNode(GiveNode { node_id, token })
    }

    #[test]
    fn an_id_is_given_once_and_a_snapshot_remembers_it() {
        let mut state = GroupState::new();
        let founding = Founding {
            epoch: 1,
            feature_level: LEVEL_OF_RIGHTS,
            ..Founding::default()
        };
        apply(&mut state, 1, Body::Founding(founding));
        apply(&mut state, 2, give(4, 9));
        assert_eq!(state.given_node(), GivenNode::default(), "not understood");
        let without = GroupState::decode(&state.encode()).unwrap();
        assert_eq!(without, state);
        let feature_level = LEVEL_OF_GATEWAYS;
        apply(
            &mut state,
            3,
            Body::RaiseLevel(RaiseLevel { feature_level }),
        );
        apply(&mut state, 4, give(4, 1));
        for (index, later) in [(5, give(4, 2)), (6, give(3, 3))] {
            apply(&mut state, index, later);
            assert_eq!(state.given_node(), GivenNode { node: 4, token: 1 });
        }
        let restored = GroupState::decode(&state.encode()).unwrap();
        assert_eq!((restored.given_node().node, &restored), (4, &state));
    }
}
