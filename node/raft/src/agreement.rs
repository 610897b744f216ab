//! Whether this node's state of a group is the other nodes'. Two signs say that it is not: a leader
//! replaces entries that are applied here, because too many disks have forgotten them; or states
//! have different hashes at the same index. Every node hashes its state at the same rare indexes,
//! off the runtime, and the hashes are compared when nodes ask each other who they are.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use roomcast_proto::peer as pb;

use super::api::FrozenState;
use roomcast_core::ids::GroupId;

/// Entries between two hashes: minutes under the heaviest load, because a state may be large.
const EVERY: u64 = 1 << 18;
/// A new log's first hash is behind this entry. Up to [`EVERY`] each further one is twice as far:
/// all of them together cost no more than the last, and a wrong state is known early.
const FIRST: u64 = 16;
/// Hashes that are kept: nodes are not equally far.
const KEPT: usize = 4;
/// States of different versions may be written differently.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// One group's.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    /// Last applied index; 0 before the first.
    pub(crate) applied: Arc<AtomicU64>,
    /// This node's state is known to be another one.
    differs: AtomicBool,
    /// The newest last.
    hashes: Mutex<VecDeque<pb::StateHash>>,
}

impl Agreement {
    /// Whether states are compared behind this entry.
    pub(crate) fn is_due(index: u64) -> bool {
        index >= FIRST && (index.is_power_of_two() || index.is_multiple_of(EVERY))
    }

    /// Hashes the state behind an entry.
    pub(crate) fn take(self: &Arc<Self>, index: u64, state: Box<dyn FrozenState>) {
        let agreement = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            let hash = state.seeded_hash(xxhash_rust::xxh3::xxh3_64(VERSION.as_bytes()));
            let mut hashes = agreement.hashes.lock();
            hashes.push_back(pb::StateHash {
                index,
                hash,
                version: VERSION.to_owned(),
            });
            if hashes.len() > KEPT {
                hashes.pop_front();
            }
        });
    }

    /// What other nodes are told.
    pub(crate) fn hashes(&self) -> Vec<pb::StateHash> {
        self.hashes.lock().iter().cloned().collect()
    }

    /// Compares with what the others of so many voters have said. A node is taken for the wrong one
    /// when a majority has the other state.
    pub(crate) fn compare(&self, group: GroupId, voters: usize, others: &[&[pb::StateHash]]) {
        let majority = voters / 2 + 1;
        for own in self.hashes() {
            let said = others.iter().flat_map(|hashes| hashes.iter());
            let comparable = said.filter(|h| h.index == own.index && h.version == own.version);
            let other: Vec<u64> = comparable
                .map(|h| h.hash)
                .filter(|h| *h != own.hash)
                .collect();
            let most = other
                .iter()
                .map(|hash| other.iter().filter(|h| *h == hash).count());
            let most = most.max();
            let alike = 1 + agreeing(&own, others);
            match most {
                None => {}
                Some(count) if count >= majority => self.differ(group, own.index),
                // The other one is wrong, and says so itself.
                Some(_) if alike >= majority => report(group, own.index),
                Some(_) => {
                    report(group, own.index);
                    roomcast_base::metrics::replicas_differ().set(1.0);
                }
            }
        }
    }

    /// This node's state is not the others'.
    pub(crate) fn differ(&self, group: GroupId, index: u64) {
        report(group, index);
        roomcast_base::metrics::replicas_differ().set(1.0);
        self.differs.store(true, Ordering::Release);
    }

    /// Whether it is known not to be.
    pub(crate) fn differs(&self) -> bool {
        self.differs.load(Ordering::Acquire)
    }
}

fn report(group: GroupId, index: u64) {
    tracing::error!(
        group,
        index,
        "the nodes' states differ: this one has applied something else than others. Keep the \
         disks: acknowledged events may be on one of them only"
    );
}

/// How many others have the same state at an entry.
fn agreeing(own: &pb::StateHash, others: &[&[pb::StateHash]]) -> usize {
    let agree = |hashes: &&&[pb::StateHash]| hashes.contains(own);
    others.iter().filter(agree).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(index: u64, hash: u64) -> pb::StateHash {
        pb::StateHash {
            index,
            hash,
            version: VERSION.to_owned(),
        }
    }

    fn differs(own: u64, others: &[&[pb::StateHash]]) -> bool {
        let agreement = Agreement::default();
        agreement.hashes.lock().push_back(hash(16, own));
        agreement.compare(0, others.len() + 1, others);
        agreement.differs()
    }

    /// Each hash costs as much as the state is large.
    #[test]
    fn hashes_are_ever_rarer_and_then_regular() {
        let due: Vec<u64> = (0..=EVERY)
            .filter(|index| Agreement::is_due(*index))
            .collect();
        let doubled: Vec<u64> = (4..=18).map(|power| 1 << power).collect();
        assert_eq!(due, doubled);
        let later = (EVERY + 1..=5 * EVERY).filter(|index| Agreement::is_due(*index));
        assert_eq!(later.collect::<Vec<_>>(), [2, 3, 4, 5].map(|n| n * EVERY));
    }

    #[test]
    fn the_majority_is_right() {
        let (a, b, other) = ([hash(16, 1)], [hash(16, 2)], [hash(32, 2)]);
        assert!(!differs(1, &[&a, &a]) && !differs(1, &[]) && !differs(1, &[&other, &other]));
        assert!(differs(1, &[&b, &b]));
        assert!(!differs(1, &[&a, &b]), "the other one is wrong");
        assert!(!differs(1, &[&b]), "nobody knows who is");
        assert!(!differs(1, &[&b, &[]]));
        let mut newer = hash(16, 2);
        newer.version = "later".to_owned();
        let newer = [newer];
        assert!(!differs(1, &[&newer, &newer]), "written differently");
    }
}
