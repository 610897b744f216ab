//! Follows one group as long as the gateway lives: at one replica after the other, from where it
//! stands. What does not come, or may be old, is looked for elsewhere.

use std::sync::Arc;
use std::time::Duration;

use roomcast_proto::peer as pb;
use roomcast_proto::peer::follow_response::Step;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Status, Streaming};

use super::feed::TELL_EVERY;
use super::followed::{Arriving, Followed};
use super::sources::Sources;
use crate::peers::{Class, Peers, QUESTION_TIMEOUT};
use roomcast_core::ids::NodeId;

/// A replica that says nothing for so long is gone.
const SILENT_MAX: Duration = Duration::from_millis(2500);
/// The same while it sends a state: its pieces wait for their turn among all that it sends in bulk.
const PIECE_MAX: Duration = Duration::from_secs(30);
/// How long a replica has to begin: it may wait for what the gateway has already, or make a
/// snapshot.
const BEGIN_MAX: Duration = Duration::from_secs(10);
/// How long a replica is followed before doubts about it count, and before its group's leader is
/// left for another one.
const PATIENCE: Duration = Duration::from_millis(1500);
/// After so long those that have failed may be tried again.
const FORGIVE_AFTER: Duration = Duration::from_secs(30);
/// Pause when no replica will do.
const PAUSE: Duration = Duration::from_millis(200);
/// Whoever has heard of no replica for so long begins anew: an operator may have put the cluster
/// back to a copy of its disks, in which the same places of the log hold something else. Its
/// leases are lost by then, so nobody here loses a connection by it.
const FORGET_AFTER: Duration = Duration::from_secs(5);

const _: () = assert!(SILENT_MAX.as_millis() > 2 * TELL_EVERY.as_millis());

/// Runs until the task is dropped.
pub(super) async fn run(followed: Arc<Followed>, peers: Arc<Peers>) {
    let mut sources = Sources::new(peers.node_id(), followed.id);
    let mut pull = Pull {
        followed,
        peers,
        heard: Instant::now(),
    };
    loop {
        let leader = pull.followed.status().leader;
        let nodes = pull.replicas();
        let Some(node) = sources.next(nodes.into_iter(), leader) else {
            sleep(PAUSE).await;
            continue;
        };
        let began = Instant::now();
        let ended = pull.follow(node, &sources).await;
        if began.elapsed() > FORGIVE_AFTER {
            sources.forgive();
        }
        let group = pull.followed.id;
        match ended {
            Ok(()) => tracing::debug!(group, node, "a follower takes over from the leader"),
            Err(status) => {
                tracing::debug!(group, node, %status, "going to another replica");
                roomcast_base::metrics::follow_changes().increment(1);
                sources.failed(node);
            }
        }
    }
}

struct Pull {
    followed: Arc<Followed>,
    peers: Arc<Peers>,
    /// When a replica has said something last.
    heard: Instant,
}

impl Pull {
    fn replicas(&self) -> Vec<NodeId> {
        let members = self.followed.members();
        match members.is_empty() {
            true => self.peers.addresses().into_keys().collect(),
            false => members.into_keys().collect(),
        }
    }

    /// Follows a replica until it will not do any more, or until a better one is there.
    async fn follow(&mut self, node: NodeId, sources: &Sources) -> Result<(), Status> {
        let mut steps = self.begin(node).await?;
        let (began, followed) = (Instant::now(), Arc::clone(&self.followed));
        followed.begins(node);
        let mut arriving = Arriving::default();
        loop {
            let silent_max = match arriving.is_begun() {
                true => PIECE_MAX,
                false => SILENT_MAX,
            };
            let step = tokio::select! {
                biased;
                step = timeout(silent_max, steps.message()) => {
                    step.map_err(|_| Status::deadline_exceeded("it says nothing"))??
                }
                () = followed.doubt.notified() => {
                    if began.elapsed() > PATIENCE && followed.is_level() {
                        return Err(Status::aborted("it may be cut off"));
                    }
                    continue;
                }
            };
            let step = step.and_then(|response| response.step);
            match step.ok_or_else(|| Status::unavailable("it has ended the stream"))? {
                Step::Standing(standing) => {
                    for (member, address) in &standing.members {
                        self.peers.learn(*member, address);
                    }
                    let leads = standing.leader == node;
                    followed.stands(standing);
                    if leads && began.elapsed() > PATIENCE && self.has_better(node, sources) {
                        return Ok(());
                    }
                }
                Step::State(piece) => followed.restore(&mut arriving, piece).await?,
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
        let mut client = self.peers.reach(node, Class::Append)?;
        let begun = timeout(BEGIN_MAX, client.follow(request)).await;
        let begun = begun.map_err(|_| Status::deadline_exceeded("it does not begin"))?;
        begun.map(tonic::Response::into_inner)
    }

    /// Whether a replica that does not lead answers, and has not failed lately.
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
        .is_some_and(|silent| silent < 2 * QUESTION_TIMEOUT);
    is_recent && contact.failure.is_none()
}
