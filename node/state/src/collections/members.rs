//! The member set of a room or namespace. Every replica keeps a private room for every session, so
//! a single member is stored without allocating a tree.

use std::ops::Bound;

use imbl::OrdSet;
use roomcast_types::ids::SocketId;

/// A set of sockets, ordered by id. Equal sets have the same representation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Members {
    /// The member, if there is exactly one.
    only: Option<SocketId>,
    /// The members, if there are more.
    several: OrdSet<SocketId>,
}

impl Members {
    pub(crate) fn insert(&mut self, id: SocketId) {
        if self.is_empty() {
            self.only = Some(id);
        } else if self.only != Some(id) {
            self.several.extend(self.only.take());
            self.several.insert(id);
        }
    }

    pub(crate) fn remove(&mut self, id: &SocketId) {
        self.only.take_if(|only| only == id);
        self.several.remove(id);
        if self.several.len() == 1 {
            self.only = std::mem::take(&mut self.several).get_min().copied();
        }
    }

    pub(crate) fn contains(&self, id: &SocketId) -> bool {
        self.only == Some(*id) || self.several.contains(id)
    }

    pub(crate) fn len(&self) -> usize {
        usize::from(self.only.is_some()) + self.several.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &SocketId> {
        self.only.iter().chain(&self.several)
    }

    /// Iterates over the members after `id`, or over all members if `id` is `None`.
    pub(crate) fn after(&self, id: Option<SocketId>) -> impl Iterator<Item = &SocketId> {
        let only = self.only.iter().filter(move |only| Some(**only) > id);
        let start = id.map_or(Bound::Unbounded, Bound::Excluded);
        only.chain(self.several.range((start, Bound::Unbounded)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn members_behave_as_a_set_for_any_sequence_of_operations(
            steps in prop::collection::vec((any::<bool>(), 0..4_u8), 0..40),
        ) {
            let (mut members, mut model) = (Members::default(), BTreeSet::new());
            for (enters, number) in steps {
                let id = SocketId([number; 16]);
                if enters {
                    members.insert(id);
                    model.insert(id);
                } else {
                    members.remove(&id);
                    model.remove(&id);
                }
                assert_eq!(members.len(), model.len());
                assert!(members.iter().eq(&model) && members.after(None).eq(&model));
                assert!(members.after(Some(id)).eq(model.iter().filter(|other| **other > id)));
                let mut anew = Members::default();
                model.iter().for_each(|id| anew.insert(*id));
                assert_eq!(members, anew);
            }
        }
    }
}
