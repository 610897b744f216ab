//! The sending side of a snapshot transfer, and a group's record of its transfers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_proto::peer::snapshot_request::Step;
use roomcast_proto::peer::snapshot_response::Step as ResponseStep;
use roomcast_types::ids::{GroupId, NodeId};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use xxhash_rust::xxh3::xxh3_64;

use crate::network::convert::{snapshot_meta_to_wire, vote_from_wire, vote_to_wire};
use crate::peers::Peers;
use crate::settings::{
    SNAPSHOT_CHUNK_BYTES, SNAPSHOT_HOLD, SNAPSHOT_STALL_TIMEOUT, SNAPSHOT_WINDOW_BYTES,
};
use crate::storage::snapshot::SnapshotFile;
use crate::storage::state_machine::blocking;
use crate::types::Vote;

/// One attempt to send a snapshot to a node.
pub(crate) struct Outgoing {
    /// A client on the bulk connection.
    pub(crate) client: PeerClient<Channel>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) target: NodeId,
    pub(crate) group: GroupId,
    /// The leader's vote.
    pub(crate) vote: Vote,
    pub(crate) file: SnapshotFile,
    /// Records the progress.
    pub(crate) transfers: Arc<OutgoingSnapshots>,
    /// How long the receiver may take to install the snapshot.
    pub(crate) install_timeout: Duration,
}

impl Outgoing {
    /// Sends the part that the receiver lacks, and returns the receiver's vote after the install.
    pub(crate) async fn send(self) -> Result<Vote, Status> {
        self.transfers.began(self.target, &self.file);
        let (requests, outgoing) = mpsc::channel(1);
        push(&requests, Step::Offer(self.offer())).await?;
        let outgoing = tokio_stream::wrappers::ReceiverStream::new(outgoing);
        let mut client = self.client.clone();
        let call = with_timeout(SNAPSHOT_STALL_TIMEOUT, client.snapshot(outgoing));
        let mut responses = call.await?.into_inner();
        let (mut sent, mut received) = match next(SNAPSHOT_STALL_TIMEOUT, &mut responses).await? {
            ResponseStep::Received(at) => (at, at),
            ResponseStep::Installed(vote) => return self.installed(vote),
        };
        if received > 0 {
            roomcast_platform::metrics::snapshots_resumed().increment(1);
            tracing::info!(
                node = self.target,
                group = self.group,
                received,
                length = self.file.state_len,
                "resuming a snapshot transfer"
            );
        }
        loop {
            while sent < self.file.state_len && sent - received < SNAPSHOT_WINDOW_BYTES {
                sent += self.send_chunk(&requests, sent).await?;
            }
            let limit = match received < self.file.state_len {
                true => SNAPSHOT_STALL_TIMEOUT,
                false => self.install_timeout,
            };
            match next(limit, &mut responses).await? {
                ResponseStep::Received(at) => received = at.clamp(received, sent),
                ResponseStep::Installed(vote) => return self.installed(vote),
            }
            self.transfers.moved(self.target, received);
        }
    }

    fn offer(&self) -> pb::SnapshotOffer {
        pb::SnapshotOffer {
            header: Some(self.peers.header(self.target)),
            group: self.group,
            vote: Some(vote_to_wire(&self.vote)),
            meta: Some(snapshot_meta_to_wire(&self.file.meta)),
            length: self.file.state_len,
            checksum: self.file.state_checksum,
        }
    }

    /// Sends the chunk at an offset, subject to the rate limit, and returns its length.
    async fn send_chunk(
        &self,
        requests: &mpsc::Sender<pb::SnapshotRequest>,
        offset: u64,
    ) -> Result<u64, Status> {
        let file = self.file.clone();
        let size = edge::tuned("snapshot_chunk_bytes", SNAPSHOT_CHUNK_BYTES as u64) as usize;
        let data = blocking(move || file.read(offset, size)).await;
        let data = data.map_err(|e| Status::internal(format!("cannot read the snapshot: {e}")))?;
        let len = data.len();
        self.peers.bulk.take(len).await;
        let chunk = pb::SnapshotChunk {
            offset,
            checksum: xxh3_64(&data),
            data,
        };
        push(requests, Step::Chunk(chunk)).await?;
        roomcast_platform::metrics::transfer_sent_bytes("snapshot").increment(len as u64);
        Ok(len as u64)
    }

    fn installed(&self, vote: pb::Vote) -> Result<Vote, Status> {
        self.transfers.installed(self.target);
        vote_from_wire(Some(vote))
    }
}

async fn push(requests: &mpsc::Sender<pb::SnapshotRequest>, step: Step) -> Result<(), Status> {
    let request = pb::SnapshotRequest { step: Some(step) };
    let taken = async {
        let taken = requests.send(request).await;
        taken.map_err(|_| Status::unavailable("the snapshot call has ended"))
    };
    with_timeout(SNAPSHOT_STALL_TIMEOUT, taken).await
}

async fn next(
    limit: Duration,
    responses: &mut Streaming<pb::SnapshotResponse>,
) -> Result<ResponseStep, Status> {
    let response = with_timeout(limit, responses.message()).await?;
    let ended = || Status::aborted("the receiver ended the transfer");
    response
        .and_then(|response| response.step)
        .ok_or_else(ended)
}

async fn with_timeout<T>(
    limit: Duration,
    step: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded("the snapshot transfer has stalled");
    tokio::time::timeout(limit, step).await.map_err(late)?
}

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
    fn began(&self, to: NodeId, file: &SnapshotFile) {
        let mut transfers = self.by_receiver.lock();
        let transfer = transfers.get(&to).filter(|transfer| !transfer.installed);
        if transfer.is_none_or(|transfer| transfer.file.meta != file.meta) {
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

    fn moved(&self, to: NodeId, received: u64) {
        if let Some(transfer) = self.by_receiver.lock().get_mut(&to)
            && received > transfer.received
        {
            (transfer.received, transfer.moved) = (received, Instant::now());
        }
    }

    fn installed(&self, to: NodeId) {
        if let Some(transfer) = self.by_receiver.lock().get_mut(&to) {
            (transfer.installed, transfer.moved) = (true, Instant::now());
        }
    }

    /// Forgets a transfer, because leadership has changed or the receiver was removed.
    pub(crate) fn ended(&self, to: NodeId) {
        self.by_receiver.lock().remove(&to);
    }

    /// Forgets all transfers, so that they retain no log. They restart with a newer snapshot.
    pub(crate) fn clear(&self) {
        self.by_receiver.lock().clear();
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
        self.moved.elapsed() < SNAPSHOT_HOLD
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
    }
}
