//! Computes hashes of the groups' states, which are equal on all replicas at the same index.
//!
//! A hash costs as much as a snapshot. It is therefore computed only on request, on a blocking
//! thread, one at a time per node, and at most once per index.

use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_types::ids::GroupId;

use crate::group::Group;

/// The hash of a group's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    /// The last entry applied to the state.
    pub index: u64,
    /// XXH3-128 of the state.
    pub hash: u128,
}

/// The most recent digest of each group.
#[derive(Debug)]
pub(crate) struct Digests {
    known: Arc<Vec<Mutex<Option<Digest>>>>,
    /// Held while a digest is being computed.
    computing: Arc<tokio::sync::Mutex<()>>,
}

impl Digests {
    pub(crate) fn new(groups: usize) -> Self {
        let none = (0..groups).map(|_| Mutex::new(None));
        Self {
            known: Arc::new(none.collect()),
            computing: Arc::default(),
        }
    }

    /// The group's most recent digest.
    pub(crate) fn last(&self, group: GroupId) -> Option<Digest> {
        *self.known.get(group as usize)?.lock()
    }

    /// A digest at the current applied index or slightly later. Callers that wait for the lock
    /// share a digest that was computed meanwhile. Returns `None` on a gateway, before the state
    /// is served, and if the runtime is shutting down.
    pub(crate) async fn now(&self, group: &Arc<Group>) -> Option<Digest> {
        let wanted = group.replica.whole_view()?.position().index;
        let computing = Arc::clone(&self.computing).lock_owned().await;
        if let Some(last) = self.last(group.id)
            && last.index >= wanted
        {
            return Some(last);
        }
        let (known, id) = (Arc::clone(&self.known), group.id as usize);
        let view = group.replica.whole_view().filter(|it| it.is_served())?;
        let task = edge::spawn_blocking(move || {
            let digest = Digest {
                index: view.position().index,
                hash: view.hash(),
            };
            *known[id].lock() = Some(digest);
            // Hold the lock until the work is done, even if the caller has gone.
            drop(computing);
            digest
        });
        task.await.ok()
    }
}
