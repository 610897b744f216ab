//! Lets a stream sleep until an entry concerns it.
//!
//! On a gateway, one task queries the activity for all idle streams of the group.

use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::edge;
use roomcast_state::queries::{ActiveTopics, Stream, StreamActivity};
use roomcast_state::thin::LocalState;
use roomcast_state::{Fence, FollowCursor};
use roomcast_types::limits;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Group;
use crate::replica::Replica;

/// The pause before each query of the activity. It limits a gateway to 40 calls per second.
const POLL_PAUSE: Duration = Duration::from_millis(25);

/// A stream that has read everything. See [`Group::idle_stream`].
#[derive(Debug)]
pub struct IdleStream {
    replica: Arc<Replica>,
    id: u64,
    woken: oneshot::Receiver<FollowCursor>,
}

impl IdleStream {
    /// Waits until the stream may have items, or until the deadline. Returns the cursor from which
    /// the stream continues. Cancel safe, but it must not be called again after it has returned.
    pub async fn wait(&mut self, deadline: Instant) -> FollowCursor {
        let woken = match timeout_at(deadline, &mut self.woken).await {
            Ok(woken) => woken.ok(),
            Err(_) => {
                self.replica.idle_streams.lock().wake(self.id);
                self.woken.try_recv().ok()
            }
        };
        woken.expect("a stream is removed only by waking it")
    }
}

impl Drop for IdleStream {
    fn drop(&mut self) {
        self.replica.idle_streams.lock().wake(self.id);
    }
}

impl Group {
    /// Registers a stream that has read everything up to `cursor`. Returns `None` if the log has
    /// advanced since then, so that the stream must read again.
    pub fn idle_stream(
        self: &Arc<Self>,
        stream: &Stream,
        cursor: FollowCursor,
    ) -> Option<IdleStream> {
        let (wake, woken) = oneshot::channel();
        // The state's lock keeps the next entry from passing unreported.
        let (id, needs_task) = self.with_state(|state| {
            let is_gateway = state.whole().is_none();
            (is_gateway || state.position() == cursor.after).then_some(())?;
            let mut streams = self.replica.idle_streams.lock();
            let id = streams.add(stream, cursor, wake)?;
            let needs_task = is_gateway && !std::mem::replace(&mut streams.is_polled, true);
            Some((id, needs_task))
        })?;
        if needs_task {
            edge::spawn(Arc::clone(self).poll_activity());
        }
        let replica = Arc::clone(&self.replica);
        Some(IdleStream { replica, id, woken })
    }

    /// Reports the activity to a gateway's idle streams, for as long as there are any.
    async fn poll_activity(self: Arc<Self>) {
        let mut applied = self.applied();
        loop {
            sleep(POLL_PAUSE).await;
            applied.mark_unchanged();
            let (query, covered) = {
                let mut streams = self.replica.idle_streams.lock();
                let Some(query) = streams.query() else {
                    streams.is_polled = false;
                    return;
                };
                query
            };
            if self.with_state(LocalState::position) <= query.after {
                // The timeout ends this task after the last stream of a quiet group has ended.
                let _quiet = timeout(limits::FOLLOW_MARK_EVERY, applied.changed()).await;
                continue;
            }
            match self.activity(query).await {
                Some(activity) => self.replica.idle_streams.lock().advance(&activity, covered),
                None => self.replica.idle_streams.lock().wake_all(),
            }
        }
    }

    /// Returns `None` if no member responds.
    async fn activity(&self, query: ActiveTopics) -> Option<StreamActivity> {
        let namespaces = query.namespaces.clone();
        let (_, mut activity) = self.query(query).await.ok()?;
        self.with_state(|state| {
            for namespace in &namespaces {
                // The streams of a namespace that moves to another cell must end.
                let fence = state.fence(namespace);
                if fence.is_some_and(|fence| fence != Fence::Closed) {
                    activity.include(namespace);
                }
            }
        });
        Some(activity)
    }
}
