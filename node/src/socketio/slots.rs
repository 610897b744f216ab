//! The sockets of one connection, by namespace; shared by the client that reads its packets and the
//! handlers that may end it whole.

use std::sync::Arc;

use parking_lot::Mutex;

use super::slot::Slot;
use roomcast_core::limits;

/// The slots of one connection, by namespace. The packet reader shares them with handlers, which
/// may disconnect them all.
///
/// They are sorted, so that a connection is always torn down in the same order. A `Vec` is used
/// because most connections have one socket, and a `BTreeMap` allocates room for at least eleven.
#[derive(Debug, Default)]
pub(crate) struct Slots(Mutex<Vec<Named>>);

type Named = (Arc<str>, Arc<Slot>);

fn find(slots: &[Named], namespace: &str) -> Result<usize, usize> {
    slots.binary_search_by(|(name, _)| (**name).cmp(namespace))
}

impl Slots {
    pub(crate) fn get(&self, namespace: &str) -> Option<Arc<Slot>> {
        let slots = self.0.lock();
        let at = find(&slots, namespace).ok()?;
        Some(Arc::clone(&slots[at].1))
    }

    pub(crate) fn insert(&self, namespace: Arc<str>, slot: Arc<Slot>) {
        let mut slots = self.0.lock();
        match find(&slots, &namespace) {
            Ok(at) => slots[at].1 = slot,
            Err(at) => {
                slots.reserve_exact(1);
                slots.insert(at, (namespace, slot));
            }
        }
    }

    pub(crate) fn remove(&self, namespace: &str) -> Option<Arc<Slot>> {
        let mut slots = self.0.lock();
        let at = find(&slots, namespace).ok()?;
        Some(slots.remove(at).1)
    }

    pub(crate) fn all(&self) -> Vec<Arc<Slot>> {
        let slots = self.0.lock();
        slots.iter().map(|(_, slot)| Arc::clone(slot)).collect()
    }

    /// Whether the connection has reached its limit of namespaces. Rejected and ended slots are
    /// removed first.
    pub(crate) fn is_full(&self) -> bool {
        let mut slots = self.0.lock();
        if slots.len() >= limits::NAMESPACES_PER_SESSION_MAX {
            slots.retain(|(_, slot)| !slot.is_over());
        }
        slots.len() >= limits::NAMESPACES_PER_SESSION_MAX
    }
}
