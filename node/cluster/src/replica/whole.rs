//! Access to a group's whole state, which a gateway cannot obtain.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use roomcast_state::StateView;

use super::Replica;

/// A member's replica, which has the whole state.
///
/// Code that runs on every kind of node reads the `LocalState` instead, or runs a query.
#[derive(Debug, Clone)]
pub struct WholeReplica(Arc<Replica>);

impl Replica {
    /// Returns `None` on a gateway.
    pub fn whole(self: &Arc<Self>) -> Option<WholeReplica> {
        (!self.is_on_gateway()).then(|| WholeReplica(Arc::clone(self)))
    }
}

impl WholeReplica {
    /// Reads the state while blocking apply.
    pub fn read<T>(&self, at: impl FnOnce(&StateView) -> T) -> T {
        let state = self.state.read();
        at(state.whole().expect("a member rejects pages of effects"))
    }

    /// Returns an immutable view of the state. It is cheap to take and to hold.
    #[must_use]
    pub fn view(&self) -> StateView {
        self.read(StateView::clone)
    }

    /// Makes the backfill look for missing entries again. Call it after purged entries were removed
    /// from the log although the state may need them.
    pub(crate) fn recheck_entries(&self) {
        self.rechecks.fetch_add(1, Ordering::Release);
    }
}

impl Deref for WholeReplica {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use roomcast_raft::StateMachine;
    use roomcast_state::FEATURE_LEVEL;
    use roomcast_state::GroupState;
    use roomcast_state::thin::Page;

    use super::*;
    use crate::testing::founding;

    #[tokio::test]
    async fn a_replica_either_grants_the_whole_state_or_applies_effects() {
        let (mut state, founding) = (GroupState::new(), founding(FEATURE_LEVEL));
        state.apply_entry(1, &founding).unwrap();
        for is_whole in [true, false] {
            let (effects, _applied) = tokio::sync::mpsc::channel(1);
            let memory = roomcast_platform::memory::Memory::unlimited();
            let replica = Arc::new(match is_whole {
                true => Replica::new(0, effects),
                false => Replica::new(0, effects).on_gateway(&memory),
            });
            assert_eq!(replica.whole().is_some(), is_whole);
            let start = Page::encode_start(&state);
            assert_eq!(replica.apply_effects(start).await.is_err(), is_whole);
            assert_eq!(replica.whole_view().is_some(), is_whole);
        }
    }
}
