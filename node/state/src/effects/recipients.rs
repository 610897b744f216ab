//! The connected recipients of an event, captured without visiting them.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdSet;
use roomcast_types::ids::SocketId;

use crate::collections::Members;

/// The sockets that are in any of some sets and in none of some others. The sets share their memory
/// with the state, so capturing them costs the same for rooms of any size.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Recipients(Arc<Sets>);

#[derive(Debug, Default, PartialEq, Eq)]
struct Sets {
    targets: Vec<Members>,
    except: Vec<Members>,
    /// Sessions that have no connection.
    absent: Vec<OrdSet<SocketId>>,
}

impl Recipients {
    pub(crate) fn new(
        targets: Vec<Members>,
        except: Vec<Members>,
        absent: Vec<OrdSet<SocketId>>,
    ) -> Self {
        Self(Arc::new(Sets {
            targets,
            except,
            absent,
        }))
    }

    /// Whether a socket is a recipient.
    #[must_use]
    pub fn contains(&self, id: &SocketId) -> bool {
        self.0.targets.iter().any(|room| room.contains(id)) && !self.is_excluded(id)
    }

    /// Iterates over the recipients. A socket occurs once for each of its target rooms.
    pub fn iter(&self) -> impl Iterator<Item = &SocketId> {
        let all = self.0.targets.iter().flat_map(Members::iter);
        all.filter(|id| !self.is_excluded(id))
    }

    /// Counts the sockets that [`Self::iter`] visits, including those that it skips.
    #[must_use]
    pub fn candidate_count(&self) -> usize {
        self.0.targets.iter().map(Members::len).sum()
    }

    /// Lists the recipients, sorted by id and without duplicates.
    #[must_use]
    pub fn to_vec(&self) -> Vec<SocketId> {
        let mut all: Vec<SocketId> = self.iter().copied().collect();
        all.sort();
        all.dedup();
        all
    }

    /// Lists the sessions that would be recipients if they were connected, sorted by id.
    #[must_use]
    pub fn away(&self) -> Vec<SocketId> {
        let all = self.0.targets.iter().flat_map(Members::iter);
        let away = all.filter(|id| self.is_absent(id) && !self.is_excepted(id));
        Vec::from_iter(BTreeSet::from_iter(away.copied()))
    }

    /// The inverse of [`Self::to_vec`] and [`Self::away`].
    pub(crate) fn of_lists(connected: Vec<SocketId>, away: Vec<SocketId>) -> Self {
        let mut members = Members::default();
        for id in connected.iter().chain(&away) {
            members.insert(*id);
        }
        Self::new(vec![members], Vec::new(), vec![away.into_iter().collect()])
    }

    fn is_excluded(&self, id: &SocketId) -> bool {
        self.is_absent(id) || self.is_excepted(id)
    }

    fn is_absent(&self, id: &SocketId) -> bool {
        self.0.absent.iter().any(|set| set.contains(id))
    }

    fn is_excepted(&self, id: &SocketId) -> bool {
        self.0.except.iter().any(|room| room.contains(id))
    }
}

impl FromIterator<SocketId> for Recipients {
    fn from_iter<I: IntoIterator<Item = SocketId>>(sockets: I) -> Self {
        Self::of_lists(sockets.into_iter().collect(), Vec::new())
    }
}
