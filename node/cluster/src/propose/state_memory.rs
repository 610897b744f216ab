//! Decides when a leader writes the memory limit of the state to its log (see
//! `node/state/src/memory.rs`).
//!
//! Each node reports its capacity when it renews its leases. A group's leader writes the smallest
//! capacity to its log, with the bytes that the groups use. It repeats that when the group's view
//! of the used bytes may be wrong by an eighth of the free memory. One group can therefore use all
//! of the capacity, and several groups cannot exceed it together.

use std::collections::BTreeMap;

use roomcast_proto::command::MemoryLimit;
use roomcast_state::{StateBytes, StateView};
use roomcast_types::ids::NodeId;

/// The bytes that each node has for the state. `None` means that a node has not reported.
pub(super) type Capacities = BTreeMap<NodeId, Option<u64>>;

/// Returns a new limit if that of `state` is out of date. `others` has the memory of each other
/// group.
pub(super) fn due_limit(
    state: &StateView,
    capacities: &Capacities,
    others: &[StateBytes],
) -> Option<MemoryLimit> {
    let known = state.memory_limit().map(|it| (it.capacity, it.node_id));
    // A node that is down must be able to return, so the capacity does not rise meanwhile.
    let capacity_of = |(&node, reported): (&NodeId, &Option<u64>)| match reported {
        Some(capacity) => Some((*capacity, node)),
        None => known,
    };
    let all = capacities.iter().filter_map(capacity_of);
    let (capacity, node_id) = all.min_by_key(|it| (it.0, Some(*it) != known))?;
    let (own, other): (_, StateBytes) = (state.state_bytes(), others.iter().copied().sum());
    let limit = MemoryLimit {
        capacity,
        node_id,
        own_bytes: own.total,
        other_bytes: other.total,
        own_session_bytes: own.sessions,
        other_session_bytes: other.sessions,
        groups: 1 + others.len() as u32,
    };
    state.needs_memory_limit(limit).then_some(limit)
}

#[cfg(test)]
mod tests {
    use roomcast_proto::command::{Founding, command::Body};
    use roomcast_state::GroupState;

    use super::*;
    use crate::propose::encode;

    #[test]
    fn the_limit_follows_the_smallest_node_and_the_other_groups() {
        let mut state = GroupState::new();
        let founding = Body::Founding(Founding {
            feature_level: roomcast_state::FEATURE_LEVEL,
            ..Founding::default()
        });
        state.apply_entry(1, &encode(founding)).unwrap();
        let mut written = |capacities: &[Option<u64>], total| {
            let capacities = (1..).zip(capacities.iter().copied()).collect();
            let limit = due_limit(&state, &capacities, &[StateBytes { total, sessions: 0 }])?;
            let (index, entry) = (state.position().index + 1, encode(Body::MemoryLimit(limit)));
            state.apply_entry(index, &entry).unwrap();
            Some((
                limit.node_id,
                limit.capacity.saturating_sub(limit.other_bytes),
            ))
        };
        assert_eq!(written(&[None, Some(900)], 0), Some((2, 900)));
        assert_eq!(written(&[Some(900), Some(900)], 0), None);
        assert_eq!(written(&[Some(900), Some(500)], 0), Some((2, 500)));
        assert_eq!(written(&[Some(900), None], 20), None, "node 2 is down");
        assert_eq!(written(&[Some(900), None], 200), Some((2, 300)));
        assert_eq!(written(&[Some(900)], 200), Some((1, 700)), "it was removed");
        assert_eq!(written(&[Some(900)], 2000), Some((1, 0)));
        assert_eq!(written(&[Some(900)], 2000), None);
        assert_eq!(
            written(&[Some(900)], 1500),
            Some((1, 0)),
            "although nothing is free"
        );
    }
}
