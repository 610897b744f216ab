//! The receiving side of one snapshot call. The received data is retained if the call ends early.

use std::sync::Arc;

use futures_util::{Stream, stream};
use roomcast_proto::peer as pb;
use roomcast_proto::peer::snapshot_request::Step;
use roomcast_proto::peer::snapshot_response::Step as Answer;
use tonic::{Status, Streaming};
use xxhash_rust::xxh3::xxh3_64;

use super::arriving::{Offered, Ticket};
use crate::convert::{snapshot_meta_from_wire, vote_from_wire, vote_to_wire};
use crate::group::Group;
use crate::space::has_room_for_snapshot;
use crate::state_machine::blocking;
use crate::types::{LogId, Vote};
use roomcast_core::ids::NodeId;

/// One call that receives a snapshot.
pub(crate) struct Incoming {
    group: Arc<Group>,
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
    Offered(Ticket, u64, u64),
    /// Chunks are arriving. Holds the bytes acknowledged and the total length.
    Receiving(Ticket, u64, u64),
}

impl Incoming {
    /// Accepts an offer.
    pub(crate) async fn begin(
        from: NodeId,
        group: &Arc<Group>,
        offer: pb::SnapshotOffer,
        requests: Streaming<pb::SnapshotRequest>,
    ) -> Result<Self, Status> {
        let vote = vote_from_wire(offer.vote)?;
        let missing = || Status::invalid_argument("the snapshot offer has no metadata");
        let meta = snapshot_meta_from_wire(offer.meta.ok_or_else(missing)?)?;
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
            let arriving = group.arriving.clone();
            let (ticket, received) = blocking(move || arriving.begin(offered))
                .await
                .map_err(disk)?;
            let (length, group) = (offer.length, group.id);
            tracing::info!(from, group, last, received, length, "receiving a snapshot");
            Stage::Offered(ticket, received, length)
        };
        Ok(Self {
            group: Arc::clone(group),
            vote,
            requests,
            stage,
        })
    }

    /// Returns the responses: one to the offer, one per chunk, and a last one after the install.
    pub(crate) fn answers(self) -> impl Stream<Item = Result<pb::SnapshotResponse, Status>> {
        stream::unfold(Some(self), |incoming| async {
            let mut incoming = incoming?;
            let answer = incoming.answer().await;
            let goes_on = matches!(answer, Ok(Answer::Received(_)));
            let answer = answer.map(|step| pb::SnapshotResponse { step: Some(step) });
            Some((answer, goes_on.then_some(incoming)))
        })
    }

    async fn answer(&mut self) -> Result<Answer, Status> {
        let (ticket, received, length) = match self.stage {
            Stage::Known(last) => {
                let vote = self.group.commit(self.vote, last).await;
                let vote = vote.map_err(Status::unavailable)?;
                let vote = vote.ok_or_else(|| {
                    Status::aborted("the snapshot does not match this node's log")
                })?;
                return Ok(Answer::Installed(vote_to_wire(&vote)));
            }
            Stage::Offered(ticket, received, length) => {
                self.stage = Stage::Receiving(ticket, received, length);
                return Ok(Answer::Received(received));
            }
            Stage::Receiving(ticket, received, length) => (ticket, received, length),
        };
        if received == length {
            return self.install(ticket).await;
        }
        let request = self.requests.message().await?;
        let Some(Step::Chunk(chunk)) = request.and_then(|request| request.step) else {
            return Err(Status::aborted("the snapshot ended early"));
        };
        if chunk.checksum != xxh3_64(&chunk.data) {
            return Err(Status::data_loss("a snapshot chunk has a wrong checksum"));
        }
        let arriving = self.group.arriving.clone();
        let added = blocking(move || arriving.add(ticket, chunk.offset, &chunk.data));
        let received = added.await.map_err(disk)?;
        self.stage = Stage::Receiving(ticket, received, length);
        Ok(Answer::Received(received))
    }

    async fn install(&self, ticket: Ticket) -> Result<Answer, Status> {
        let arriving = self.group.arriving.clone();
        let file = blocking(move || arriving.complete(ticket)).await;
        let file = file.map_err(disk)?;
        let answer = self.group.install(self.vote, file).await;
        let answer = answer.map_err(Status::unavailable)?;
        Ok(Answer::Installed(vote_to_wire(&answer)))
    }
}

fn disk(error: std::io::Error) -> Status {
    Status::internal(format!("cannot store the received snapshot: {error}"))
}
