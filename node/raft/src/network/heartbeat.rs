//! Heartbeats of one group to one node, over one call that stays open: a call for each would cost
//! several times as much, and an idle cluster does nothing else.
//!
//! openraft sends one heartbeat at a time, so the leader's lease would have to outlast two round
//! trips and one interval. Here each heartbeat ends after one interval, and they are pipelined: if
//! the response to the current one is slow, a recent response to an earlier one is reported.
//! The leader's lease then runs from about the time at which a response arrived. That is safe
//! because the lease only decides when a leader stops accepting work. Nothing may take the
//! lease or a heartbeat as proof of leadership, as openraft's linearizable reads do.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryFutureExt};
use parking_lot::Mutex;
use roomcast_platform::edge::is_planted;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::append_response::Outcome;
use roomcast_types::ids::NodeId;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use crate::peers::{Class, Peers};
use crate::storage::log_store::LogStore;
use crate::wal::Wal;

/// Heartbeats that may be in flight. With more, the call is considered stuck and is replaced.
const UNANSWERED_MAX: usize = 8;
/// The response to a heartbeat older than this does not show that the node still follows.
const AGE_MAX: Duration = Duration::from_secs(1);

type Responses = BoxStream<'static, Result<pb::AppendResponse, Status>>;

/// The open call, if there is one.
#[derive(Default)]
pub(crate) struct HeartbeatStream(Option<Call>);

struct Call {
    requests: mpsc::Sender<pb::AppendRequest>,
    /// Never locked: the mutex only makes the stream `Sync`, which openraft requires.
    responses: Mutex<Responses>,
    /// Heartbeats whose responses have not been read, oldest first.
    unanswered: VecDeque<Sent>,
}

struct Sent {
    at: Instant,
    prev_log_id: Option<pb::LogId>,
}

impl HeartbeatStream {
    /// Sends a heartbeat and waits for its response, or, after half of `interval`, for the response
    /// to any recent heartbeat. Fails after `interval`, and leaves the heartbeat in flight.
    pub(crate) async fn send(
        &mut self,
        peers: &Peers,
        target: NodeId,
        heartbeat: pb::AppendRequest,
        interval: Duration,
    ) -> Result<pb::AppendResponse, Status> {
        let call = match self.0.take().filter(Call::is_open) {
            Some(call) => call,
            None => Call::open(peers, target)?,
        };
        let response = timeout(interval, self.0.insert(call).send(heartbeat, interval / 2)).await;
        let response =
            response.map_err(|_| Status::deadline_exceeded("the heartbeat timed out"))?;
        // After a rejection the other end sends nothing more.
        if !response.as_ref().is_ok_and(is_success) {
            self.0 = None;
        }
        response
    }
}

impl Call {
    /// Opening takes a round trip, so it is part of the stream and outlives the first heartbeat.
    fn open(peers: &Peers, target: NodeId) -> Result<Self, Status> {
        let mut client = peers.try_client(target, Class::Control)?;
        let (requests, queued) = mpsc::channel(UNANSWERED_MAX);
        let opened = async move { client.append(ReceiverStream::new(queued)).await };
        let responses = opened.map_ok(Response::into_inner).try_flatten_stream();
        Ok(Self::new(requests, responses.boxed()))
    }

    fn new(requests: mpsc::Sender<pb::AppendRequest>, responses: Responses) -> Self {
        Self {
            requests,
            responses: Mutex::new(responses),
            unanswered: VecDeque::new(),
        }
    }

    fn is_open(&self) -> bool {
        self.unanswered.len() < UNANSWERED_MAX && !self.requests.is_closed()
    }

    async fn send(
        &mut self,
        heartbeat: pb::AppendRequest,
        patience: Duration,
    ) -> Result<pb::AppendResponse, Status> {
        let (at, prev_log_id) = (Instant::now(), heartbeat.prev_log_id);
        // The queue has room for all heartbeats that may be in flight.
        self.requests.try_send(heartbeat).map_err(|_| ended())?;
        self.unanswered.push_back(Sent { at, prev_log_id });
        let mut earlier = None;
        loop {
            let next = self.responses.get_mut().next();
            let next = match earlier {
                None => next.await,
                Some(earlier) => match timeout_at(at + patience, next).await {
                    Ok(next) => next,
                    Err(_) => return Ok(earlier),
                },
            };
            let response = next.ok_or_else(ended)??;
            let sent = self.unanswered.pop_front().ok_or_else(ended)?;
            if self.unanswered.is_empty() {
                return Ok(response);
            }
            if !is_success(&response) {
                // Openraft takes a conflict to be about the entry that the current heartbeat names.
                let applies = sent.prev_log_id == prev_log_id;
                return applies.then_some(response).ok_or_else(ended);
            }
            earlier = (sent.at.elapsed() < AGE_MAX).then_some(response);
        }
    }
}

/// On a follower, adds the state of its disk to each response. A slow disk thus costs the leader no
/// quorum, and the leader still does not transfer a group to it.
///
/// A response waits for the disk only if the log is stalled, or if the leader runs a version that
/// does not read the report. The leader then treats this node as silent.
pub(crate) fn report_disk(
    responses: Responses,
    log: LogStore,
    wal: Wal,
    is_read: bool,
) -> Responses {
    let reported = responses.map(move |response| {
        let waits = !is_read || wal.is_stalled() || is_planted("leader-ignores-slow-disk");
        let flushed = waits.then(|| log.flushed());
        let disk_lags = wal.lags();
        async move {
            let response = response?;
            if let Some(flushed) = flushed.filter(|_| is_success(&response)) {
                flushed.await;
            }
            Ok(pb::AppendResponse {
                disk_lags,
                ..response
            })
        }
    });
    reported.buffered(UNANSWERED_MAX).boxed()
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

fn ended() -> Status {
    Status::unavailable("the heartbeat stream has ended")
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::convert::log_id_to_wire;
    use crate::types::log_id;

    const INTERVAL: Duration = Duration::from_millis(150);

    /// A call whose responses the test supplies.
    struct Rig {
        call: Call,
        responses: mpsc::Sender<Result<pb::AppendResponse, Status>>,
        _requests: mpsc::Receiver<pb::AppendRequest>,
    }

    impl Rig {
        fn new() -> Self {
            let (requests, _requests) = mpsc::channel(UNANSWERED_MAX);
            let (responses, received) = mpsc::channel(UNANSWERED_MAX);
            Self {
                call: Call::new(requests, ReceiverStream::new(received).boxed()),
                responses,
                _requests,
            }
        }

        fn respond(&self, outcome: Outcome) {
            let response = pb::AppendResponse {
                outcome: outcome.into(),
                ..pb::AppendResponse::default()
            };
            self.responses.try_send(Ok(response)).unwrap();
        }

        /// The outcome that openraft sees within one interval, if any.
        async fn send(&mut self, index: u64) -> Option<Outcome> {
            let heartbeat = pb::AppendRequest {
                prev_log_id: Some(log_id_to_wire(&log_id(1, index))),
                ..pb::AppendRequest::default()
            };
            let response = timeout(INTERVAL, self.call.send(heartbeat, INTERVAL / 2)).await;
            Some(response.ok()?.ok()?.outcome())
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
        rig.respond(Outcome::HigherVote);
        assert_eq!(rig.send(1).await, Some(Outcome::HigherVote));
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
    async fn heartbeats_to_a_silent_node_time_out_until_the_call_counts_as_stuck() {
        let (rig, peers) = (
            Rig::new(),
            Peers::new(1, &[], 0, roomcast_platform::memory::Memory::of_machine()),
        );
        let mut stream = HeartbeatStream(Some(rig.call));
        for _ in 0..UNANSWERED_MAX {
            let sent = stream.send(&peers, 2, pb::AppendRequest::default(), INTERVAL);
            let error = timeout(INTERVAL * 2, sent).await.unwrap().unwrap_err();
            assert_eq!(error.code(), tonic::Code::DeadlineExceeded);
        }
        assert!(!stream.0.unwrap().is_open());
    }
}
