//! The snapshots and log entries that a group retains for its running snapshot transfers.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use roomcast_types::ids::NodeId;
use tokio::time::Instant;

use crate::settings::SNAPSHOT_HOLD;
use crate::storage::snapshot::SnapshotFile;

/// The snapshot transfers of one group, by receiver.
///
/// A running transfer is finished, not restarted with a newer snapshot. The log after its snapshot
/// is retained while the receiver makes progress, until the receiver has caught up.
#[derive(Debug, Default)]
pub(crate) struct OutgoingSnapshots {
    by_receiver: Mutex<BTreeMap<NodeId, Transfer>>,
}

#[derive(Debug)]
struct Transfer {
    file: SnapshotFile,
    /// The receiver has installed the snapshot and is replicating the log after it.
    installed: bool,
    /// The highest offset that the receiver has acknowledged. Starting again is not progress.
    received: u64,
    /// The index that the receiver has, or will have after the install. It needs all later entries.
    reached: u64,
    /// When the receiver last made progress.
    moved: Instant,
}

impl OutgoingSnapshots {
    pub(crate) fn began(&self, to: NodeId, file: &SnapshotFile) {
        let mut transfers = self.by_receiver.lock();
        let transfer = transfers.get(&to).filter(|transfer| !transfer.installed);
        if transfer
            .is_none_or(|transfer| transfer.file.meta != file.meta || transfer.file.is_damaged())
        {
            let transfer = Transfer {
                file: file.clone(),
                installed: false,
                received: 0,
                reached: file.meta.last_log_id.map_or(0, |id| id.index),
                moved: Instant::now(),
            };
            transfers.insert(to, transfer);
        }
    }

    pub(crate) fn moved(&self, to: NodeId, received: u64) {
        if let Some(transfer) = self.by_receiver.lock().get_mut(&to)
            && received > transfer.received
        {
            (transfer.received, transfer.moved) = (received, Instant::now());
        }
    }

    pub(crate) fn installed(&self, to: NodeId) {
        if let Some(transfer) = self.by_receiver.lock().get_mut(&to) {
            (transfer.installed, transfer.moved) = (true, Instant::now());
        }
    }

    /// Forgets an unfinished transfer, because leadership has changed or the receiver was removed.
    pub(crate) fn ended(&self, to: NodeId) {
        let mut transfers = self.by_receiver.lock();
        transfers.retain(|receiver, transfer| *receiver != to || transfer.installed);
    }

    /// Forgets the transfers to all other nodes, so that they retain no log.
    pub(crate) fn retain(&self, is_receiver: impl Fn(NodeId) -> bool) {
        self.by_receiver.lock().retain(|to, _| is_receiver(*to));
    }

    /// Forgets the receivers whose next entry is damaged. They need a newer snapshot, which Raft
    /// sends only after it has purged that entry.
    pub(crate) fn forget_blocked(&self, is_damaged: impl Fn(u64) -> bool) {
        let mut transfers = self.by_receiver.lock();
        transfers.retain(|_, it| !(it.installed && is_damaged(it.reached + 1)));
    }

    /// The oldest snapshot that is being sent.
    pub(crate) fn oldest(&self) -> Option<SnapshotFile> {
        let transfers = self.by_receiver.lock();
        let transfers = transfers.values().filter(|transfer| !transfer.installed);
        let moving = transfers.filter(|transfer| transfer.is_moving());
        let oldest = moving.min_by_key(|transfer| transfer.file.meta.last_log_id);
        oldest.map(|transfer| transfer.file.clone())
    }

    /// Returns how far the log may be purged, at most `upto`. `matched` has each node's match
    /// index. Transfers that have stalled are forgotten and retain nothing.
    pub(crate) fn hold(&self, upto: u64, matched: &BTreeMap<NodeId, u64>) -> u64 {
        let mut transfers = self.by_receiver.lock();
        for (to, transfer) in transfers.iter_mut().filter(|(_, s)| s.installed) {
            let matched = matched.get(to).copied().unwrap_or_default();
            if matched > transfer.reached {
                (transfer.reached, transfer.moved) = (matched, Instant::now());
            }
        }
        transfers.retain(|_, transfer| {
            let needs_no_more = transfer.installed && transfer.reached >= upto;
            transfer.is_moving() && !needs_no_more
        });
        let reached = transfers.values().map(|transfer| transfer.reached);
        reached.fold(upto, u64::min)
    }
}

impl Transfer {
    fn is_moving(&self) -> bool {
        self.moved.elapsed() < SNAPSHOT_HOLD && (self.installed || !self.file.is_damaged())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::snapshot::SnapshotStore;
    use crate::types::{SnapshotMeta, StoredMembership, log_id};

    #[tokio::test(start_paused = true)]
    async fn a_transfer_keeps_its_snapshot_and_log_while_it_makes_progress() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path().to_owned()).unwrap();
        let made = |index| {
            let meta = SnapshotMeta {
                last_log_id: Some(log_id(1, index)),
                last_membership: StoredMembership::default(),
            };
            store.begin(meta).unwrap().finish().unwrap()
        };
        let transfers = OutgoingSnapshots::default();
        let index = |file: Option<SnapshotFile>| file.map(|f| f.meta.last_log_id.unwrap().index);
        let none = BTreeMap::new();
        let state = || (index(transfers.oldest()), transfers.hold(90, &none));
        assert_eq!(state(), (None, 90));
        let (older, newer) = (made(5), made(7));
        transfers.began(2, &newer);
        transfers.began(3, &older);
        assert_eq!(state(), (Some(5), 5));
        assert_eq!(transfers.hold(4, &none), 4);

        // Attempts without progress do not retain the log forever, because the receiver may be
        // down.
        tokio::time::advance(SNAPSHOT_HOLD / 2).await;
        transfers.moved(2, 1);
        transfers.began(3, &older);
        tokio::time::advance(SNAPSHOT_HOLD / 2).await;
        assert_eq!(state(), (Some(7), 7));

        // After the install, the receiver needs the following log for as long as it makes progress.
        transfers.installed(2);
        transfers.ended(2);
        assert_eq!(state(), (None, 7));
        for matched in [20, 40, 60] {
            tokio::time::advance(SNAPSHOT_HOLD * 2 / 3).await;
            assert_eq!(transfers.hold(90, &BTreeMap::from([(2, matched)])), matched);
        }
        assert_eq!(transfers.hold(60, &none), 60);
        assert_eq!(state(), (None, 90));
        transfers.began(2, &newer);
        transfers.ended(2);
        assert_eq!(state(), (None, 90));

        // A damaged entry ends the hold only after the receiver has reached it.
        transfers.began(2, &newer);
        transfers.forget_blocked(|_| true);
        transfers.installed(2);
        transfers.forget_blocked(|index| index != 8);
        assert_eq!(state(), (None, 7));
        transfers.forget_blocked(|index| index == 8);
        assert_eq!(state(), (None, 90));
    }
}
