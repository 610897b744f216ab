//! A gateway's open stream from one replica.

use std::time::Duration;

use futures_util::stream;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::follow_effects_response::Step;
use roomcast_types::ids::{GroupId, NodeId};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Status, Streaming};

use crate::peers::{Class, Peers};

/// The timeout for opening a stream. The replica may first have to catch up with the gateway, or
/// encode its first page.
const BEGIN_MAX: Duration = Duration::from_secs(10);

/// An open stream. Dropping it ends the stream.
pub(super) struct Subscription {
    responses: Streaming<pb::FollowEffectsResponse>,
    requests: mpsc::Sender<pb::FollowEffectsRequest>,
}

impl Subscription {
    /// Requests this gateway's effects after `applied`, or a new start if that is 0.
    pub(super) async fn open(
        peers: &Peers,
        (node, group): (NodeId, GroupId),
        applied: u64,
        has_fallback: bool,
    ) -> Result<Self, Status> {
        let (requests, mut queued) = mpsc::channel(1);
        let first = pb::FollowEffectsRequest {
            header: Some(peers.header(node)),
            group,
            applied,
            has_fallback,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        requests.try_send(first).expect("the channel is new");
        let queued = stream::poll_fn(move |context| queued.poll_recv(context));
        let mut client = peers.try_client(node, Class::Append)?;
        let late = |_| Status::deadline_exceeded("the replica did not open the stream in time");
        let opened = timeout(BEGIN_MAX, client.follow_effects(queued)).await;
        Ok(Self {
            responses: opened.map_err(late)??.into_inner(),
            requests,
        })
    }

    /// Waits for the next message. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Result<Step, Status> {
        let step = self.responses.message().await?.and_then(|it| it.step);
        step.ok_or_else(|| Status::unavailable("the replica ended the stream"))
    }

    /// Asks the replica to report every entry for a while.
    pub(super) fn hasten(&self) {
        // A full channel already holds such a request.
        let request = pb::FollowEffectsRequest::default();
        self.requests.try_send(request).ok();
    }
}
