//! The task that keeps one group current on a gateway. It follows one replica at a time, and
//! switches to another one if that replica is silent or may be stale.

use std::sync::Arc;
use std::time::Duration;

use roomcast_core::ids::NodeId;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::follow_response::Step;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Status, Streaming};

use super::feed::REPORT_EVERY;
use super::followed::{FollowedGroup, SnapshotBuffer};
use super::sources::Sources;
use crate::peers::{Class, Peers, QUERY_TIMEOUT};

/// A replica that is silent for this long is considered down.
const SILENT_MAX: Duration = Duration::from_millis(2500);
/// The timeout for a snapshot chunk, which shares the replica's rate limit for bulk data.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for opening a stream. The replica may first have to catch up with the gateway, or
/// create a snapshot.
const BEGIN_MAX: Duration = Duration::from_secs(10);
/// How long a replica is followed before the gateway leaves it for being stale or the leader.
const PATIENCE: Duration = Duration::from_millis(1500);
/// After a stream has lasted this long, replicas that failed earlier may be tried again.
const RESET_AFTER: Duration = Duration::from_secs(30);
/// The pause after all replicas have failed.
const PAUSE: Duration = Duration::from_millis(200);
/// A gateway that has heard from no replica for this long requests a new snapshot. An operator may
/// have restored the cluster's disks, so the same indexes may now hold other entries. The gateway's
/// leases have expired by then, so this disconnects no client.
const FORGET_AFTER: Duration = Duration::from_secs(5);

const _: () = assert!(SILENT_MAX.as_millis() > 2 * REPORT_EVERY.as_millis());

/// Runs until the task is dropped.
pub(super) async fn run(followed: Arc<FollowedGroup>, peers: Arc<Peers>) {
    let mut sources = Sources::new(peers.node_id(), followed.id);
    let mut pull = Pull {
        followed,
        peers,
        heard: Instant::now(),
    };
    loop {
        let leader = pull.followed.status().leader;
        let nodes = pull.followed.replicas(&pull.peers);
        let Some(node) = sources.next(nodes.into_keys(), leader) else {
            sleep(PAUSE).await;
            continue;
        };
        let began = Instant::now();
        let ended = pull.follow(node, &sources).await;
        if began.elapsed() > RESET_AFTER {
            sources.reset();
        }
        let group = pull.followed.id;
        match ended {
            Ok(()) => tracing::debug!(group, node, "switching from the leader to a follower"),
            Err(status) => {
                tracing::debug!(group, node, %status, "switching to another replica");
                roomcast_base::metrics::follow_changes().increment(1);
                sources.failed(node);
            }
        }
    }
}

struct Pull {
    followed: Arc<FollowedGroup>,
    peers: Arc<Peers>,
    /// When any replica last sent a message.
    heard: Instant,
}

impl Pull {
    /// Follows a replica until it fails (`Err`) or a better one is available (`Ok`).
    async fn follow(&mut self, node: NodeId, sources: &Sources) -> Result<(), Status> {
        let mut steps = self.begin(node).await?;
        let (began, followed) = (Instant::now(), Arc::clone(&self.followed));
        followed.set_source(node);
        let mut buffer = SnapshotBuffer::default();
        loop {
            let silent_max = match buffer.is_begun() {
                true => CHUNK_TIMEOUT,
                false => SILENT_MAX,
            };
            let step = tokio::select! {
                biased;
                step = timeout(silent_max, steps.message()) => {
                    step.map_err(|_| Status::deadline_exceeded("the replica is silent"))??
                }
                () = followed.suspect_source.notified() => {
                    if began.elapsed() > PATIENCE && followed.has_caught_up() {
                        return Err(Status::aborted("the replica may be partitioned"));
                    }
                    continue;
                }
            };
            let step = step.and_then(|response| response.step);
            match step.ok_or_else(|| Status::unavailable("the replica ended the stream"))? {
                Step::Standing(standing) => {
                    for (member, address) in &standing.members {
                        self.peers.learn(*member, address);
                    }
                    let leads = standing.leader == node;
                    followed.set_status(standing);
                    if leads && began.elapsed() > PATIENCE && self.has_better(node, sources) {
                        return Ok(());
                    }
                }
                Step::State(piece) => followed.restore(&mut buffer, piece).await?,
                Step::Entries(next) => followed.apply(next).await?,
            }
            self.heard = Instant::now();
        }
    }

    async fn begin(&self, node: NodeId) -> Result<Streaming<pb::FollowResponse>, Status> {
        let applied = match self.heard.elapsed() > FORGET_AFTER {
            true => 0,
            false => self.followed.status().applied,
        };
        let request = pb::FollowRequest {
            header: Some(self.peers.header(node)),
            group: self.followed.id,
            applied,
        };
        let mut client = self.peers.try_client(node, Class::Append)?;
        let begun = timeout(BEGIN_MAX, client.follow(request)).await;
        let begun = begun.map_err(|_| {
            Status::deadline_exceeded("the replica did not open the stream in time")
        })?;
        begun.map(tonic::Response::into_inner)
    }

    /// Whether a replica other than the leader responds and has not failed recently.
    fn has_better(&self, leader: NodeId, sources: &Sources) -> bool {
        let mut others = self.followed.members().into_keys();
        others.any(|node| node != leader && !sources.has_failed(node) && is_up(&self.peers, node))
    }
}

/// Whether a member of the gateway's cluster has responded recently.
pub(super) fn is_up(peers: &Peers, node: NodeId) -> bool {
    let contact = peers.contact(node);
    let is_recent = contact
        .silent
        .is_some_and(|silent| silent < 2 * QUERY_TIMEOUT);
    is_recent && contact.failure.is_none()
}
