//! Hashes of the groups' states: equal on all replicas at one entry. Each costs as much as a
//! snapshot, so it is made only for whoever asks, away from the runtime's threads, one at a time on
//! a node, and once for an entry.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::adapter::group::Group;
use roomcast_core::ids::GroupId;

/// The hash of a group's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    /// The last entry applied to the state.
    pub index: u64,
    /// XXH3-128 of the state.
    pub hash: u128,
}

/// The last one of each group.
#[derive(Debug)]
pub(in crate::adapter) struct Digests {
    known: Arc<Vec<Mutex<Option<Digest>>>>,
    /// Whoever has it makes one.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Digests {
    pub(in crate::adapter) fn new(groups: usize) -> Self {
        let none = (0..groups).map(|_| Mutex::new(None));
        Self {
            known: Arc::new(none.collect()),
            turn: Arc::default(),
        }
    }

    /// The last one that was asked for.
    pub(in crate::adapter) fn last(&self, group: GroupId) -> Option<Digest> {
        *self.known.get(group as usize)?.lock()
    }

    /// Of everything that is applied now, or of a little more: those who wait for a turn share what
    /// was made meanwhile. `None` when the runtime ends.
    pub(in crate::adapter) async fn now(&self, group: &Arc<Group>) -> Option<Digest> {
        let wanted = group.view().position().index;
        let turn = Arc::clone(&self.turn).lock_owned().await;
        if let Some(last) = self.last(group.id)
            && last.index >= wanted
        {
            return Some(last);
        }
        let (known, id, view) = (Arc::clone(&self.known), group.id as usize, group.view());
        let made = tokio::task::spawn_blocking(move || {
            let digest = Digest {
                index: view.position().index,
                hash: view.hash(),
            };
            *known[id].lock() = Some(digest);
            // Held to the end, though whoever asked may be gone.
            drop(turn);
            digest
        });
        made.await.ok()
    }
}
