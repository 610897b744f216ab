//! Publishes the list of this node's backends. Every other node subscribes to the list and
//! acknowledges each version.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_proto::peer::{AnnouncedBackend, BackendsList, BackendsSeen};
use roomcast_raft::peers::BackendsStream;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::registry::Backend;

/// The list of local backends, and its subscribers.
#[derive(Debug)]
pub(super) struct Announcement {
    list: watch::Sender<BackendsList>,
    /// The subscribed nodes and their acknowledged versions.
    subscribers: Mutex<HashMap<NodeId, Subscriber>>,
    /// Counts subscriptions, to give each one an ID.
    streams: AtomicU64,
    /// Notified when a subscriber acknowledges a version or disconnects.
    seen: watch::Sender<()>,
}

#[derive(Debug)]
struct Subscriber {
    /// The subscription's ID. A node's new subscription replaces its old one.
    stream: u64,
    version: u64,
}

impl Announcement {
    pub(super) fn new() -> Self {
        // Version 0 means that a subscriber has no list yet.
        let list = BackendsList {
            version: 1,
            backends: Vec::new(),
        };
        Self {
            list: watch::Sender::new(list),
            subscribers: Mutex::default(),
            streams: AtomicU64::new(0),
            seen: watch::Sender::new(()),
        }
    }

    /// Replaces the list and returns its new version. `read` runs under the list's lock, so
    /// concurrent updates cannot publish a stale list.
    pub(super) fn replace(&self, read: impl FnOnce() -> Vec<Arc<Backend>>) -> u64 {
        let announced = |backend: &Arc<Backend>| AnnouncedBackend {
            id: backend.id.clone(),
            hello: backend.description().encoded.clone(),
            token: backend.token.clone(),
        };
        let mut version = 0;
        self.list.send_modify(|list| {
            list.version += 1;
            list.backends = read().iter().map(announced).collect();
            version = list.version;
        });
        version
    }

    /// Waits, with a timeout, until every subscriber has acknowledged at least `version`.
    pub(super) async fn wait_until_acked(&self, version: u64) {
        let mut seen = self.seen.subscribe();
        let known = async {
            while self
                .subscribers
                .lock()
                .values()
                .any(|f| f.version < version)
            {
                if seen.changed().await.is_err() {
                    return;
                }
            }
        };
        if timeout(limits::BACKEND_ANNOUNCE_DEADLINE, known)
            .await
            .is_err()
        {
            tracing::warn!(
                version,
                "not every node acknowledged this node's backend list in time"
            );
        }
    }

    /// Whether all of these nodes have subscribed.
    pub(super) fn reaches(&self, nodes: impl IntoIterator<Item = NodeId>) -> bool {
        let subscribers = self.subscribers.lock();
        nodes
            .into_iter()
            .all(|node| subscribers.contains_key(&node))
    }

    /// Subscribes a node to the list.
    pub(super) fn follow(
        self: &Arc<Self>,
        from: NodeId,
        seen: BoxStream<'static, Result<BackendsSeen, Status>>,
    ) -> BackendsStream {
        let (out, lists) = mpsc::channel(1);
        edge::spawn(Arc::clone(self).serve_subscriber(from, seen, out));
        ReceiverStream::new(lists).map(Ok).boxed()
    }

    async fn serve_subscriber(
        self: Arc<Self>,
        from: NodeId,
        mut seen: BoxStream<'static, Result<BackendsSeen, Status>>,
        out: mpsc::Sender<BackendsList>,
    ) {
        let mut lists = self.list.subscribe();
        lists.mark_changed();
        let stream = self.streams.fetch_add(1, Ordering::Relaxed);
        let version = 0;
        self.subscribers
            .lock()
            .insert(from, Subscriber { stream, version });
        loop {
            tokio::select! {
                changed = lists.changed() => {
                    let list = lists.borrow_and_update().clone();
                    if changed.is_err() || out.send(list).await.is_err() {
                        break;
                    }
                }
                ack = seen.next() => {
                    let Some(Ok(ack)) = ack else { break };
                    if let Some(subscriber) = self.subscribers.lock().get_mut(&from)
                        && subscriber.stream == stream
                    {
                        subscriber.version = ack.version;
                    }
                    self.seen.send_replace(());
                }
            }
        }
        let mut subscribers = self.subscribers.lock();
        if subscribers
            .get(&from)
            .is_some_and(|subscriber| subscriber.stream == stream)
        {
            subscribers.remove(&from);
        }
        drop(subscribers);
        self.seen.send_replace(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ack(version: u64) -> Result<BackendsSeen, Status> {
        let header = None;
        Ok(BackendsSeen { header, version })
    }

    #[tokio::test(start_paused = true)]
    async fn an_announcement_waits_until_every_subscriber_acknowledges_or_it_times_out() {
        let announcement = Arc::new(Announcement::new());
        let version = announcement.replace(Vec::new);
        // There are no subscribers.
        announcement.wait_until_acked(version).await;
        let (says, seen) = mpsc::channel(4);
        let mut lists = announcement.follow(2, ReceiverStream::new(seen).boxed());
        says.send(ack(0)).await.unwrap();
        assert_eq!(lists.next().await.unwrap().unwrap().version, version);
        says.send(ack(version)).await.unwrap();
        let later = announcement.replace(Vec::new);
        assert_eq!(lists.next().await.unwrap().unwrap().version, later);
        let started = tokio::time::Instant::now();
        announcement.wait_until_acked(later).await;
        let waited = started.elapsed();
        assert_eq!(
            waited,
            limits::BACKEND_ANNOUNCE_DEADLINE,
            "it has not said so"
        );
        says.send(ack(later)).await.unwrap();
        let started = tokio::time::Instant::now();
        announcement.wait_until_acked(later).await;
        assert!(started.elapsed() < limits::BACKEND_ANNOUNCE_DEADLINE);
        // A disconnected subscriber is not awaited.
        let last = announcement.replace(Vec::new);
        drop((says, lists));
        announcement.wait_until_acked(last).await;
        assert!(started.elapsed() < limits::BACKEND_ANNOUNCE_DEADLINE);
    }
}
