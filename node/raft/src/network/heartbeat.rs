//! Decides what openraft learns about the heartbeats of one group to one node.
//!
//! openraft sends one heartbeat at a time, and expects a response to each. Here a recent response
//! to an earlier heartbeat can stand in for it, in two cases:
//!
//! - The response arrives late. Otherwise the leader's lease would have to outlast two round trips.
//! - The node has just sent a request of its own, so it is alive. It then responds only to every
//!   third heartbeat, and to any that it rejects.
//!
//! That is safe because the leader's lease only decides when it stops accepting work. Nothing may
//! take the lease or a heartbeat as proof of leadership, as openraft's linearizable reads do.
//!
//! Followers still receive every heartbeat, so they start an election no later. A leader that is
//! cut off notices that up to two intervals later than it would otherwise.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::edge::is_planted;
use roomcast_platform::probe;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::append_response::Outcome;
use roomcast_types::ids::NodeId;
use roomcast_wal::Wal;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::peers::{HeartbeatReceipt, Peers};
use crate::storage::log_store::LogStore;

/// The heartbeats of one group whose responses can be pending.
pub(crate) const UNANSWERED_MAX: usize = 16;
/// The response to a heartbeat older than this does not show that the node still follows.
const AGE_MAX: Duration = Duration::from_secs(1);

type Response = Result<pb::AppendResponse, Status>;

/// The heartbeats of one leader to one node.
pub(crate) struct Heartbeats {
    sender: mpsc::Sender<HeartbeatReceipt>,
    receipts: mpsc::Receiver<HeartbeatReceipt>,
    /// The last response if it was a success, and when its heartbeat was sent.
    confirmed: Option<(Instant, pb::AppendResponse)>,
    /// When a success was last assumed. The receipts of earlier heartbeats must not count again.
    assumed_at: Option<Instant>,
}

impl Heartbeats {
    pub(crate) fn new() -> Self {
        let (sender, receipts) = mpsc::channel(UNANSWERED_MAX);
        Self {
            sender,
            receipts,
            confirmed: None,
            assumed_at: None,
        }
    }

    /// Sends a heartbeat. A late success counts after half of `interval`. Fails after `interval`,
    /// and leaves the heartbeat in flight.
    pub(crate) async fn send(
        &mut self,
        peers: &Peers,
        target: NodeId,
        heartbeat: pb::AppendRequest,
        interval: Duration,
    ) -> Response {
        let is_alive = peers.contacts.is_heard_within(target, interval * 5 / 4);
        let (prev_log_id, receipts) = (heartbeat.prev_log_id, self.sender.clone());
        let send = |wants| peers.send_heartbeat(target, heartbeat, wants, receipts);
        self.exchange(prev_log_id, is_alive, interval, send).await
    }

    /// The argument of `send` says whether a success needs a response.
    async fn exchange(
        &mut self,
        prev_log_id: Option<pb::LogId>,
        is_alive: bool,
        interval: Duration,
        send: impl FnOnce(bool) -> Result<(), Status>,
    ) -> Response {
        let (now, mut late) = (Instant::now(), None);
        while let Ok(receipt) = self.receipts.try_recv() {
            late = self.read(receipt, prev_log_id).and_then(Result::ok);
        }
        let is_recent = |(sent, _): &(Instant, _)| is_alive && now - *sent < interval * 5 / 2;
        let assumed = self.confirmed.filter(is_recent).map(|(_, it)| it);
        send(assumed.is_none())?;
        if let Some(assumed) = assumed {
            probe!("heartbeat without a response");
            self.assumed_at = Some(Instant::now());
            return Ok(assumed);
        }
        while late.as_ref().is_none_or(is_success) {
            let patience = if late.is_some() {
                interval / 2
            } else {
                interval
            };
            let Ok(Some(receipt)) = timeout_at(now + patience, self.receipts.recv()).await else {
                break;
            };
            let is_current = receipt.sent >= now;
            match self.read(receipt, prev_log_id) {
                Some(response) if is_current => return response,
                response => late = response.and_then(Result::ok),
            }
        }
        late.ok_or_else(|| Status::deadline_exceeded("the heartbeat timed out"))
    }

    /// Returns a receipt's response if it is news for the current heartbeat.
    fn read(
        &mut self,
        receipt: HeartbeatReceipt,
        prev_log_id: Option<pb::LogId>,
    ) -> Option<Response> {
        let HeartbeatReceipt { sent, response, .. } = receipt;
        let success = response.as_ref().ok().filter(|it| is_success(it));
        self.confirmed = success.map(|success| (sent, *success));
        let is_reported = self.assumed_at.is_some_and(|at| sent <= at);
        let is_news = match success {
            Some(_) => sent.elapsed() < AGE_MAX && !is_reported,
            // openraft takes a conflict to be about the entry that the current heartbeat names.
            None => receipt.prev_log_id == prev_log_id && sent.elapsed() < AGE_MAX,
        };
        is_news.then_some(response)
    }
}

/// On a follower, adds the state of its disk to a response. A slow disk thus costs the leader no
/// quorum, and the leader still does not transfer a group to it.
///
/// A response waits for the disk only if the log is stalled. The leader then treats this node as
/// silent.
pub(crate) fn report_disk(
    mut response: pb::AppendResponse,
    log: &LogStore,
    wal: &Wal,
) -> impl Future<Output = pb::AppendResponse> + use<> {
    let waits = wal.is_stalled() || is_planted("leader-ignores-slow-disk");
    let flushed = (waits && is_success(&response)).then(|| log.flushed());
    response.disk_lags = wal.lags();
    async move {
        if let Some(flushed) = flushed {
            flushed.await;
        }
        response
    }
}

/// On a leader, the followers whose last response reported a lagging disk.
#[derive(Debug, Default)]
pub(crate) struct LaggingDisks(Mutex<BTreeMap<NodeId, Instant>>);

impl LaggingDisks {
    pub(crate) fn record(&self, node: NodeId, lags: bool) {
        match lags {
            true => self.0.lock().insert(node, Instant::now()),
            false => self.0.lock().remove(&node),
        };
    }

    /// A report expires, because a follower that acknowledges entries promptly gets no heartbeats.
    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.0
            .lock()
            .get(&node)
            .is_some_and(|at| at.elapsed() < AGE_MAX)
    }
}

fn is_success(response: &pb::AppendResponse) -> bool {
    response.outcome() == Outcome::Success
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::convert::log_id_to_wire;
    use crate::types::log_id;

    const INTERVAL: Duration = Duration::from_millis(150);

    /// A node whose responses the test supplies.
    struct Rig {
        heartbeats: Heartbeats,
        is_alive: bool,
        /// The time and the entry of each heartbeat without a response.
        unanswered: Vec<(Instant, Option<pb::LogId>)>,
    }

    impl Rig {
        fn new() -> Self {
            Self {
                heartbeats: Heartbeats::new(),
                is_alive: false,
                unanswered: Vec::new(),
            }
        }

        /// Responds to the oldest heartbeat.
        fn respond(&mut self, outcome: Outcome) {
            let (sent, prev_log_id) = self.unanswered.remove(0);
            let response = Ok(pb::AppendResponse {
                outcome: outcome.into(),
                ..pb::AppendResponse::default()
            });
            let receipt = HeartbeatReceipt {
                sent,
                prev_log_id,
                response,
            };
            self.heartbeats.sender.try_send(receipt).unwrap();
        }

        /// Lasts one interval, and returns the outcome that openraft sees, if any.
        async fn send(&mut self, index: u64) -> Option<Outcome> {
            let (end, entry) = (sleep(INTERVAL), Some(log_id_to_wire(&log_id(1, index))));
            self.unanswered.push((Instant::now(), entry));
            let sent = self
                .heartbeats
                .exchange(entry, self.is_alive, INTERVAL, |_| Ok(()));
            let (response, ()) = tokio::join!(sent, end);
            Some(response.ok()?.outcome())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_response_counts_once_and_only_while_it_is_recent() {
        let mut rig = Rig::new();
        assert_eq!(rig.send(1).await, None);
        assert_eq!(rig.send(1).await, None);
        rig.respond(Outcome::Success);
        assert_eq!(rig.send(2).await, Some(Outcome::Success));
        assert_eq!(rig.send(2).await, None);
        rig.respond(Outcome::Success);
        sleep(AGE_MAX).await;
        assert_eq!(rig.send(2).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn the_response_to_the_current_heartbeat_takes_precedence() {
        let mut rig = Rig::new();
        assert_eq!(rig.send(1).await, None);
        rig.respond(Outcome::Success);
        let receipts = rig.heartbeats.sender.clone();
        let respond = |_| {
            let (sent, response) = (Instant::now(), Err(Status::unavailable("in doubt")));
            receipts
                .try_send(HeartbeatReceipt {
                    sent,
                    prev_log_id: None,
                    response,
                })
                .unwrap();
            Ok(())
        };
        let response = rig.heartbeats.exchange(None, false, INTERVAL, respond);
        assert_eq!(response.await.unwrap_err().message(), "in doubt");
    }

    #[tokio::test(start_paused = true)]
    async fn a_success_is_assumed_at_most_twice_and_only_for_a_node_that_sends_requests() {
        for is_alive in [true, false] {
            let mut rig = Rig {
                is_alive,
                ..Rig::new()
            };
            assert_eq!(rig.send(1).await, None);
            rig.respond(Outcome::Success);
            assert_eq!(rig.send(1).await, Some(Outcome::Success));
            assert_eq!(rig.send(1).await, is_alive.then_some(Outcome::Success));
            assert_eq!(rig.send(1).await, None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_conflict_is_reported_only_for_the_same_entry() {
        for (index, reported) in [(1, Some(Outcome::Conflict)), (2, None)] {
            let mut rig = Rig::new();
            assert_eq!(rig.send(1).await, None);
            rig.respond(Outcome::Conflict);
            assert_eq!(rig.send(index).await, reported);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_response_to_an_assumed_success_counts_only_if_it_is_a_rejection() {
        let (success, rejection) = (Outcome::Success, Outcome::HigherVote);
        for (outcome, reported) in [(success, None), (rejection, Some(rejection))] {
            let mut rig = Rig {
                is_alive: true,
                ..Rig::new()
            };
            assert_eq!(rig.send(1).await, None);
            rig.respond(success);
            assert_eq!(rig.send(1).await, Some(success));
            rig.respond(outcome);
            rig.is_alive = outcome == rejection;
            assert_eq!(rig.send(1).await, reported);
        }
    }
}
