//! The sending side of a snapshot transfer.

use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::edge;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_proto::peer::snapshot_request::Step;
use roomcast_proto::peer::snapshot_response::Step as ResponseStep;
use roomcast_types::ids::{GroupId, NodeId};
use tokio::sync::mpsc;
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use xxhash_rust::xxh3::xxh3_64;

use crate::convert::{snapshot_meta_to_wire, vote_from_wire, vote_to_wire};
use crate::peers::Peers;
use crate::settings::{SNAPSHOT_CHUNK_BYTES, SNAPSHOT_STALL_TIMEOUT, SNAPSHOT_WINDOW_BYTES};
use crate::storage::blocking::blocking;
use crate::storage::outgoing::OutgoingSnapshots;
use crate::storage::snapshot::SnapshotFile;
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
        self.file.verify_for_peer().await?;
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
