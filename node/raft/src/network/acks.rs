//! Decides which appends on a stream are acknowledged, and when an acknowledgement is overdue.
//!
//! In a quiet group, every second append only announces a commit, and its response would repeat the
//! previous one. A follower omits such responses on a stream of entries, so a leader tracks the
//! acknowledged log id and does not count responses.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::{Mutex, MutexGuard};
use roomcast_platform::cadence::Cadence;
use roomcast_types::limits;
use tokio::time::{Instant, timeout_at};

use crate::settings::APPEND_TIMEOUT;
use crate::types::{LogId, TypeConfig};

/// How often a leader checks a follower that owes a response.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Where a log ends; `None` for an empty one.
type End = Option<LogId>;

/// The last log end that a follower has acknowledged on one stream.
#[derive(Debug, Default)]
pub(crate) struct LastAck(Option<End>);

impl LastAck {
    /// Whether a response differs from the previous one.
    pub(crate) fn is_new(&mut self, response: &AppendResult<TypeConfig>) -> bool {
        match response {
            Ok(end) => self.0.replace(*end) != Some(*end),
            Err(_) => true,
        }
    }
}

/// Tracks a leader's unacknowledged appends on one stream. The timeout runs from the last response,
/// and only while the follower owes one, so an idle stream stays open. It grows with the bytes that
/// the follower has to receive and write.
#[derive(Debug)]
pub(crate) struct PendingAcks(Mutex<Ends>, Cadence);

#[derive(Debug)]
struct Ends {
    sent: Option<End>,
    acknowledged: Option<End>,
    /// The end and the size of each unacknowledged append with entries.
    sizes: VecDeque<(End, usize)>,
    /// Whether the requests have ended. openraft then waits for the follower to end its responses.
    is_finished: bool,
    /// The time of the last response, or of the first request after all were acknowledged.
    since: Instant,
}

impl Ends {
    fn awaits_follower(&self) -> bool {
        self.sent > self.acknowledged || self.is_finished
    }
}

impl PendingAcks {
    pub(crate) fn new(cadence: Cadence) -> Self {
        Self(
            Mutex::new(Ends {
                sent: None,
                acknowledged: None,
                sizes: VecDeque::new(),
                is_finished: false,
                since: Instant::now(),
            }),
            cadence,
        )
    }

    /// Records each append when the transport takes it, and the end of the stream.
    pub(crate) fn track<S>(self: Arc<Self>, mut appends: S) -> impl Stream<Item = S::Item>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    {
        stream::poll_fn(move |cx| {
            let append = ready!(appends.poll_next_unpin(cx));
            match &append {
                Some(append) => self.sent(append),
                None => self.start_timeout().is_finished = true,
            }
            Poll::Ready(append)
        })
    }

    fn sent(&self, append: &AppendEntriesRequest<TypeConfig>) {
        let last = append.entries.last().map(|entry| entry.log_id);
        let mut ends = self.start_timeout();
        ends.sent = Some(last.or(append.prev_log_id));
        if last.is_some() {
            let sizes = append.entries.iter().map(|it| it.content.command_bytes());
            ends.sizes.push_back((last, sizes.sum()));
        }
    }

    /// Starts the timeout, unless it is already running.
    fn start_timeout(&self) -> MutexGuard<'_, Ends> {
        let mut ends = self.0.lock();
        if !ends.awaits_follower() {
            ends.since = Instant::now();
        }
        ends
    }

    pub(crate) fn acknowledged(&self, end: End) {
        let mut ends = self.0.lock();
        ends.acknowledged = Some(end);
        let done = ends.sizes.partition_point(|(last, _)| *last <= end);
        ends.sizes.drain(..done);
        ends.since = Instant::now();
    }

    fn is_late(&self) -> bool {
        let ends = self.0.lock();
        let bytes = ends.sizes.iter().map(|(_, bytes)| bytes).sum();
        ends.awaits_follower()
            && ends.since.elapsed() > APPEND_TIMEOUT + limits::slow_transfer_time(bytes)
    }

    /// Waits for the follower, and calls `meanwhile` while it is slow. Returns `None` on a timeout.
    pub(crate) async fn wait<T>(
        &self,
        response: impl Future<Output = T>,
        meanwhile: impl Fn(),
    ) -> Option<T> {
        let mut response = std::pin::pin!(response);
        loop {
            let is_owed = self.0.lock().awaits_follower();
            let step = if is_owed {
                CHECK_EVERY
            } else {
                APPEND_TIMEOUT / 4
            };
            match timeout_at(self.1.after(step), response.as_mut()).await {
                Ok(response) => return Some(response),
                Err(_) if self.is_late() => return None,
                Err(_) if is_owed => meanwhile(),
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::raft::AppendError;
    use tokio::time::sleep;

    use super::*;
    use crate::types::{Content, LogEntry, Vote, log_id};

    /// An append of the entries after `after`, up to `last`.
    fn append(after: u64, last: u64) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index| LogEntry {
            log_id: log_id(1, index),
            content: Content::Blank,
        };
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, after)),
            leader_commit: None,
            entries: (after + 1..=last).map(entry).collect(),
        }
    }

    async fn gives_up(pending: &PendingAcks) -> bool {
        pending
            .wait(sleep(APPEND_TIMEOUT * 2), || {})
            .await
            .is_none()
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_append_gets_more_time() {
        let (pending, mut large) = (PendingAcks::new(Cadence::new(CHECK_EVERY)), append(5, 6));
        large.entries[0].content = Content::Command(vec![0; 1 << 20].into());
        pending.sent(&large);
        pending.sent(&append(6, 7));
        assert!(!gives_up(&pending).await);
        pending.acknowledged(Some(log_id(1, 6)));
        assert!(gives_up(&pending).await);
    }

    #[test]
    fn only_a_success_that_repeats_the_last_one_is_left_out() {
        let (mut last_ack, id) = (LastAck::default(), log_id(1, 5));
        let conflict = Err(AppendError::Conflict {
            log_id: id,
            hint: None,
        });
        let responses = [Ok(None), Ok(None), Ok(Some(id)), Ok(Some(id)), conflict];
        let news = responses.map(|response| last_ack.is_new(&response));
        assert_eq!(news, [true, false, true, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_waits_for_its_first_append_and_for_entries_but_not_for_commits() {
        let pending = PendingAcks::new(Cadence::new(CHECK_EVERY));
        pending.sent(&append(5, 5));
        assert!(gives_up(&pending).await, "the first one");
        pending.acknowledged(Some(log_id(1, 5)));
        pending.sent(&append(5, 5));
        assert!(!gives_up(&pending).await, "a commit");
        pending.sent(&append(5, 7));
        assert!(!pending.is_late(), "the idle time does not count");
        pending.sent(&append(7, 7));
        // A response to an earlier append does not count for them.
        pending.acknowledged(Some(log_id(1, 5)));
        assert!(gives_up(&pending).await, "entries");
        pending.acknowledged(Some(log_id(1, 7)));
        assert!(!gives_up(&pending).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_does_not_end_a_finished_stream_times_out() {
        let pending = Arc::new(PendingAcks::new(Cadence::new(CHECK_EVERY)));
        let mut appends = pending.clone().track(stream::iter([append(5, 7)]));
        appends.next().await.unwrap();
        pending.acknowledged(Some(log_id(1, 7)));
        assert!(!gives_up(&pending).await, "the stream is idle");
        assert!(appends.next().await.is_none());
        assert!(!pending.is_late(), "the idle time does not count");
        assert!(gives_up(&pending).await);
    }
}
