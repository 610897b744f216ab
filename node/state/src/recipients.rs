//! The connected recipients of an event, captured without visiting them.

use imbl::OrdSet;
use roomcast_types::ids::SocketId;

use crate::members::Members;

/// The sockets that are in any of some sets and in none of some others. The sets share their memory
/// with the state, so capturing them costs the same for rooms of any size.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recipients {
    pub(super) targets: Vec<Members>,
    pub(super) except: Vec<Members>,
    /// Sessions that have no connection.
    pub(super) absent: Vec<OrdSet<SocketId>>,
}

impl Recipients {
    /// Whether a socket is a recipient.
    #[must_use]
    pub fn contains(&self, id: &SocketId) -> bool {
        self.targets.iter().any(|room| room.contains(id)) && !self.is_excluded(id)
    }

    /// Iterates over the recipients. A socket occurs once for each of its target rooms.
    pub fn iter(&self) -> impl Iterator<Item = &SocketId> {
        let all = self.targets.iter().flat_map(Members::iter);
        all.filter(|id| !self.is_excluded(id))
    }

    /// Counts the sockets that [`Self::iter`] visits, including those that it skips.
    #[must_use]
    pub fn candidate_count(&self) -> usize {
        self.targets.iter().map(Members::len).sum()
    }

    /// Lists the recipients, sorted by id and without duplicates.
    #[must_use]
    pub fn to_vec(&self) -> Vec<SocketId> {
        let mut all: Vec<SocketId> = self.iter().copied().collect();
        all.sort();
        all.dedup();
        all
    }

    fn is_excluded(&self, id: &SocketId) -> bool {
        self.absent.iter().any(|set| set.contains(id))
            || self.except.iter().any(|room| room.contains(id))
    }
}

impl FromIterator<SocketId> for Recipients {
    fn from_iter<I: IntoIterator<Item = SocketId>>(sockets: I) -> Self {
        let mut members = Members::default();
        sockets.into_iter().for_each(|id| members.insert(id));
        Self {
            targets: vec![members],
            ..Self::default()
        }
    }
}
