//! The node's sessions, indexed by sid. The maps are ordered, so that a drain visits sessions in an
//! order that a simulation can reproduce.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::sync::watch;
use tokio::time::Instant;

use super::close::CloseReason;
use super::session::SessionHandle;
use super::sid::Sid;

/// The locks are held briefly, but every handshake and every close takes one.
const SHARD_COUNT: usize = 64;
/// The time after which a draining session is closed regardless.
const OVERDUE: Duration =
    limits::DRAIN_BACKLOG_DEADLINE.saturating_add(limits::DRAIN_READ_DEADLINE);

/// The open sessions of a node.
#[derive(Debug)]
pub struct Registry {
    /// Sessions by id, spread by their random bits.
    shards: Box<[Mutex<BTreeMap<Sid, SessionHandle>>]>,
    /// Sessions in all shards.
    count: AtomicUsize,
    /// Sessions that moved to other nodes, oldest first. Distinguishes a late request for a moved
    /// session from a request for an unknown one.
    moved: Mutex<VecDeque<Sid>>,
    /// Whether the node drains. Each tunnel to another node's session has a receiver.
    tunnels: watch::Sender<bool>,
}

/// The rate at which a drain closes sessions, so that reconnects do not overload other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainPace {
    /// Sessions closed in a second; at least 1.
    pub sessions_per_second: u32,
}

impl Registry {
    /// Creates an empty registry.
    #[must_use]
    pub fn new() -> Self {
        let shards = (0..SHARD_COUNT).map(|_| Mutex::default()).collect();
        Self {
            shards,
            count: AtomicUsize::new(0),
            moved: Mutex::default(),
            tunnels: watch::Sender::new(false),
        }
    }

    /// Looks up a session.
    #[must_use]
    pub fn get(&self, sid: &Sid) -> Option<SessionHandle> {
        self.shard(sid).lock().get(sid).cloned()
    }

    /// The number of sessions that are open or closing.
    #[must_use]
    pub fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    /// All sessions, in the order of shards and ids.
    #[must_use]
    pub fn sessions(&self) -> Vec<SessionHandle> {
        let mut all = Vec::with_capacity(self.count());
        for shard in &self.shards {
            all.extend(shard.lock().values().cloned());
        }
        all
    }

    /// Closes all sessions at the given rate and returns when none is left.
    ///
    /// Sessions that open meanwhile are closed too, so the caller should stop admitting them. With
    /// [`Draining`], each session first waits briefly until its client has no acknowledgement
    /// outstanding, and then handles the client's last packets.
    ///
    /// [`Draining`]: CloseReason::Draining
    pub async fn drain(&self, pace: DrainPace, reason: CloseReason) {
        let start = Instant::now();
        let per_second = u128::from(pace.sessions_per_second.max(1));
        let mut started: u128 = 0;
        let mut draining = VecDeque::new();
        self.tunnels.send_replace(true);
        while self.count() > 0 || !self.tunnels.is_closed() {
            for session in self.sessions() {
                if session.is_closed() || session.is_draining() {
                    continue;
                }
                while started > start.elapsed().as_millis() * per_second / 1000 {
                    close_overdue(&mut draining, reason);
                    tokio::time::sleep(limits::DRAIN_STEP).await;
                }
                started += 1;
                if reason == CloseReason::Draining && session.request_drain() {
                    draining.push_back((Instant::now(), session));
                } else {
                    session.close(reason);
                }
            }
            close_overdue(&mut draining, reason);
            tokio::time::sleep(limits::DRAIN_STEP).await;
        }
    }

    /// Runs a tunnel to another node's session. A drain sends `request` and waits for the tunnel.
    pub(crate) async fn run_tunnel(&self, tunnel: BoxFuture<'_, ()>, request: BoxFuture<'_, ()>) {
        let mut is_draining = self.tunnels.subscribe();
        let overdue = async {
            is_draining.wait_for(|it| *it).await.ok();
            let deadline = Instant::now() + OVERDUE;
            tokio::time::timeout_at(deadline, request).await.ok();
            tokio::time::sleep_until(deadline).await;
        };
        tokio::select! {
            biased;
            () = tunnel => {}
            () = overdue => {}
        }
    }

    /// Records that a session moved to another node.
    pub(crate) fn note_moved(&self, sid: Sid) {
        let mut moved = self.moved.lock();
        if moved.len() == limits::MOVED_SIDS_MAX {
            moved.pop_front();
        }
        moved.push_back(sid);
    }

    /// Whether the session recently moved to another node. Only late requests need this scan.
    pub(crate) fn has_moved(&self, sid: &Sid) -> bool {
        self.moved.lock().contains(sid)
    }

    pub(crate) fn insert(&self, session: &SessionHandle) {
        let sid = session.sid();
        if self
            .shard(&sid)
            .lock()
            .insert(sid, session.clone())
            .is_none()
        {
            self.count.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn remove(&self, sid: &Sid) {
        if self.shard(sid).lock().remove(sid).is_some() {
            self.count.fetch_sub(1, Relaxed);
        }
    }

    fn shard(&self, sid: &Sid) -> &Mutex<BTreeMap<Sid, SessionHandle>> {
        &self.shards[sid.spread() % SHARD_COUNT]
    }
}

/// Closes draining sessions that are past their deadline, so that a stuck handler cannot keep its
/// session open. Their unread packets are lost.
fn close_overdue(draining: &mut VecDeque<(Instant, SessionHandle)>, reason: CloseReason) {
    while let Some((since, session)) = draining.front()
        && since.elapsed() > OVERDUE
    {
        if !session.is_closed() {
            report_unread_packets();
            session.close(reason);
        }
        draining.pop_front();
    }
}

/// Reports that a drain has stopped reading from a client. The first case is logged immediately,
/// because the process may exit before the next scrape of its metrics.
pub(crate) fn report_unread_packets() {
    static WARNING: Once = Once::new();
    roomcast_platform::metrics::limits_reached("drain_read").increment(1);
    WARNING.call_once(|| {
        tracing::warn!(
            "the drain is closing connections that still have a backlog: their unread events are \
             lost; check whether the handlers keep up with the clients"
        );
    });
}

impl Default for Registry {
    fn default() -> Self {
        Self::new()
    }
}
