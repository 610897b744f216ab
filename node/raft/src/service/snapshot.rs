//! The receiving side of one snapshot call. The received data is retained if the call ends early.

use std::sync::Arc;

use futures_util::{Stream, stream};
use roomcast_proto::peer as pb;
use roomcast_proto::peer::snapshot_request::Step;
use roomcast_proto::peer::snapshot_response::Step as ResponseStep;
use roomcast_types::ids::NodeId;
use tonic::{Status, Streaming};
use xxhash_rust::xxh3::xxh3_64;

use crate::convert::{check_leader, snapshot_meta_from_wire, vote_from_wire, vote_to_wire};
use crate::group::RaftGroup;
use crate::network::promises;
use crate::storage::space::has_room_for_snapshot;
use crate::transfer::{Offered, TransferId};
use crate::types::{LogId, Vote};

/// One call that receives a snapshot.
pub(super) struct Incoming {
    group: Arc<RaftGroup>,
    /// The sender's vote.
    vote: Vote,
    requests: Streaming<pb::SnapshotRequest>,
    stage: Stage,
}

/// Determines the next response.
enum Stage {
    /// This node has already applied the snapshot's last entry.
    Known(Option<LogId>),
    /// The response to the offer is due. Holds the bytes received and the total length.
    Offered(TransferId, u64, u64),
    /// Chunks are arriving. Holds the bytes acknowledged and the total length.
    Receiving(TransferId, u64, u64),
}

impl Incoming {
    /// Accepts an offer.
    pub(super) async fn begin(
        from: NodeId,
        group: &Arc<RaftGroup>,
        offer: pb::SnapshotOffer,
        requests: Streaming<pb::SnapshotRequest>,
    ) -> Result<Self, Status> {
        let vote = vote_from_wire(offer.vote)?;
        let missing = || Status::invalid_argument("the snapshot offer has no metadata");
        let meta = snapshot_meta_from_wire(offer.meta.ok_or_else(missing)?)?;
        check_leader(&vote, meta.last_log_id)?;
        if *meta.last_membership.log_id() > meta.last_log_id {
            return Err(Status::invalid_argument(
                "the snapshot's membership is later than its last entry",
            ));
        }
        let last = meta.last_log_id.map_or(0, |id| id.index);
        let stage = if last <= group.applied() {
            // An earlier call ended while this snapshot was being installed.
            Stage::Known(meta.last_log_id)
        } else if !has_room_for_snapshot(&group.wal, offer.length) {
            return Err(Status::resource_exhausted(
                "this node's disk is nearly full",
            ));
        } else {
            let offered = Offered {
                meta,
                len: offer.length,
                checksum: offer.checksum,
            };
            let partial_snapshot = group.partial_snapshot.clone();
            let begun = group.writes.run(move || partial_snapshot.begin(offered));
            let (transfer_id, received) = begun.await.map_err(disk)?;
            let (length, group) = (offer.length, group.id);
            tracing::info!(from, group, last, received, length, "receiving a snapshot");
            Stage::Offered(transfer_id, received, length)
        };
        Ok(Self {
            group: Arc::clone(group),
            vote,
            requests,
            stage,
        })
    }

    /// Returns the responses: one to the offer, one per chunk, and a last one after the install.
    pub(super) fn responses(self) -> impl Stream<Item = Result<pb::SnapshotResponse, Status>> {
        stream::unfold(Some(self), |incoming| async {
            let mut incoming = incoming?;
            let response = incoming.response().await;
            let goes_on = matches!(response, Ok(ResponseStep::Received(_)));
            let response = response.map(|step| pb::SnapshotResponse { step: Some(step) });
            Some((response, goes_on.then_some(incoming)))
        })
    }

    async fn response(&mut self) -> Result<ResponseStep, Status> {
        let (transfer_id, received, length) = match self.stage {
            Stage::Known(last) => {
                let vote = self.group.commit(self.vote, last).await;
                let vote = vote.map_err(Status::unavailable)?;
                let vote = vote.ok_or_else(|| {
                    Status::aborted("the snapshot does not match this node's log")
                })?;
                return Ok(self.installed(vote, last));
            }
            Stage::Offered(transfer_id, received, length) => {
                self.stage = Stage::Receiving(transfer_id, received, length);
                return Ok(ResponseStep::Received(received));
            }
            Stage::Receiving(transfer_id, received, length) => (transfer_id, received, length),
        };
        if received == length {
            return self.install(transfer_id).await;
        }
        let request = self.requests.message().await?;
        let Some(Step::Chunk(chunk)) = request.and_then(|request| request.step) else {
            return Err(Status::aborted("the snapshot ended early"));
        };
        if chunk.checksum != xxh3_64(&chunk.data) {
            return Err(Status::data_loss("a snapshot chunk has a wrong checksum"));
        }
        let partial_snapshot = self.group.partial_snapshot.clone();
        let add = move || partial_snapshot.add(transfer_id, chunk.offset, &chunk.data);
        let received = self.group.writes.run(add).await.map_err(disk)?;
        self.stage = Stage::Receiving(transfer_id, received, length);
        Ok(ResponseStep::Received(received))
    }

    async fn install(&self, transfer_id: TransferId) -> Result<ResponseStep, Status> {
        let partial_snapshot = self.group.partial_snapshot.clone();
        let complete = move || partial_snapshot.complete(transfer_id);
        let file = self.group.writes.run(complete).await.map_err(disk)?;
        let last = file.meta.last_log_id;
        let response = self.group.install(self.vote, file).await;
        let response = response.map_err(Status::unavailable)?;
        Ok(self.installed(response, last))
    }

    /// The last response. Any vote but the sender's rejects the snapshot.
    fn installed(&self, vote: Vote, last: Option<LogId>) -> ResponseStep {
        if vote == self.vote {
            promises::entries(self.group.id, vote.leader_id.term, last);
        }
        ResponseStep::Installed(vote_to_wire(&vote))
    }
}

fn disk(error: std::io::Error) -> Status {
    Status::internal(format!("cannot store the received snapshot: {error}"))
}
