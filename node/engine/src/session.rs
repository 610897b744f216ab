//! The shared handle to an Engine.IO session, used to push frames, query state and close it.
//!
//! The session task owns the session itself. The handle waits for the client only in its `async`
//! methods.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use std::task::Poll;

use parking_lot::Mutex;
use roomcast_platform::memory::Memory;
use roomcast_types::limits;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use super::account::Account;
use super::batch_writer;
use super::client::ClientKind;
use super::close::CloseReason;
use super::counters::Counters;
use super::frames::Frames;
use super::handover::Departure;
use super::outbox::{Closed, Outbox, OutboxLimits, Output, PushError, Urgency};
use super::polling::PollingLink;
use super::round_trip::{NoPong, Pings};
use super::sid::Sid;

/// A cloneable handle to a session. Dropping it does not close the session.
#[derive(Clone)]
pub struct SessionHandle(Arc<Shared>);

struct Shared {
    sid: Sid,
    /// The send queue, which also holds the session task's waker.
    outbox: Outbox,
    /// State shared with polling requests. `None` if the session started on WebSocket.
    link: Option<Box<PollingLink>>,
    lifecycle: Mutex<Lifecycle>,
    /// Notified when the session is fully closed, a requested PING is confirmed, or a turn ends.
    on_change: Notify,
    pings: Pings,
    /// Whether the client has connected to a namespace, which cancels the connect timeout.
    in_namespace: AtomicBool,
    /// Set when the node drains. The session closes as soon as the client loses nothing by it.
    draining: AtomicBool,
    /// Set by [`SessionHandle::close_for_full_memory`].
    is_memory_full: AtomicBool,
    /// The discriminant of the session's [`ClientKind`].
    client: AtomicU8,
    counters: Arc<Counters>,
}

/// The lifecycle state of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lifecycle {
    Open,
    /// The server or the client has started to close the session.
    Closing(CloseReason),
    /// The transport is closed and the handler has returned from `on_close`.
    Closed(CloseReason),
}

impl SessionHandle {
    pub fn new(
        sid: Sid,
        limits: OutboxLimits,
        counters: Arc<Counters>,
        link: Option<PollingLink>,
    ) -> Self {
        Self::with_outbox(
            sid,
            Outbox::new(limits, Memory::unlimited()),
            counters,
            link,
        )
    }

    pub(crate) fn with_outbox(
        sid: Sid,
        outbox: Outbox,
        counters: Arc<Counters>,
        link: Option<PollingLink>,
    ) -> Self {
        if link.is_some() {
            outbox.set_output(Output::None);
        }
        Self(Arc::new(Shared {
            sid,
            outbox,
            link: link.map(Box::new),
            lifecycle: Mutex::new(Lifecycle::Open),
            on_change: Notify::new(),
            pings: Pings::default(),
            in_namespace: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            is_memory_full: AtomicBool::new(false),
            client: AtomicU8::new(ClientKind::Unjudged as u8),
            counters,
        }))
    }

    /// The session's id.
    #[must_use]
    pub fn sid(&self) -> Sid {
        self.0.sid
    }

    /// Queues frames for the client. They are sent in call order.
    ///
    /// # Errors
    /// [`PushError::Full`] at the limit: the caller closes the session or drops the frames.
    /// [`PushError::Closed`] when the session is closing or closed.
    pub fn try_push(&self, frames: &Arc<Frames>) -> Result<(), PushError> {
        self.push(frames, Urgency::Immediate)
    }

    /// Like [`Self::try_push`] for a broadcast event, which may wait for the write interval.
    pub fn try_push_event(&self, frames: &Arc<Frames>) -> Result<(), PushError> {
        self.push(frames, Urgency::Paced)
    }

    fn push(&self, frames: &Arc<Frames>, urgency: Urgency) -> Result<(), PushError> {
        let pushed = self.0.outbox.try_push(frames, urgency);
        match pushed {
            Ok(true) => batch_writer::schedule(self),
            Err(PushError::Full) => self.0.counters.outbox_full(),
            Ok(false) | Err(PushError::Closed) => {}
        }
        pushed.map(drop)
    }

    /// Waits until at most half of the outbox is used and `bytes` bytes fit. A replay calls this
    /// before each push to follow the client's pace.
    ///
    /// # Errors
    /// [`Closed`] when the session is closing or closed.
    pub async fn space(&self, bytes: usize) -> Result<(), Closed> {
        if let Some(credit) = self.0.outbox.credit(bytes) {
            tokio::select! {
                biased;
                _ = self.closed() => {}
                () = credit => {}
            }
        }
        self.0.outbox.space(bytes).await
    }

    /// Sends a PING after all queued messages, and waits for its PONG. True proves that the client
    /// has read those messages, and that it has used this connection after the call began.
    ///
    /// Returns false if the session closes first, and for Engine.IO 3, whose clients send no PONG.
    /// The ping timeout bounds the wait.
    pub async fn round_trip(&self) -> bool {
        if self.sid().is_eio3() || self.0.outbox.flushed().await.is_err() {
            return false;
        }
        let number = self.0.pings.request();
        self.0.outbox.wake_task();
        let confirmed = self.unless_closed(|| self.0.pings.is_confirmed(number).then_some(()));
        confirmed.await.is_some()
    }

    /// Returns why a PONG can no longer come, or `None` if the session is open.
    #[must_use]
    pub fn no_pong(&self) -> Option<NoPong> {
        match *self.0.lifecycle.lock() {
            Lifecycle::Open => None,
            Lifecycle::Closing(reason) | Lifecycle::Closed(reason) => {
                Some(self.0.pings.explain(reason))
            }
        }
    }

    /// Repeats `attempt` after each change, until it succeeds or the session closes.
    pub(crate) async fn unless_closed<T>(&self, attempt: impl Fn() -> Option<T>) -> Option<T> {
        loop {
            let mut notified = pin!(self.0.on_change.notified());
            notified.as_mut().enable();
            let result = attempt();
            if result.is_some() || self.is_closed() {
                return result;
            }
            notified.await;
        }
    }

    pub(crate) fn notify_change(&self) {
        self.0.on_change.notify_waiters();
    }

    pub(crate) fn pings(&self) -> &Pings {
        &self.0.pings
    }

    /// Records a PONG, after which `unanswered` PINGs remain.
    pub(crate) fn on_pong(&self, unanswered: u32) {
        if self.0.pings.on_pong(unanswered) {
            self.0.on_change.notify_waiters();
        }
    }

    /// The session's use of the node's memory.
    #[must_use]
    pub fn account(&self) -> &Account {
        &self.0.outbox.account
    }

    /// Whether a frame pushed now would be written immediately: the WebSocket is not blocked, or a
    /// GET is pending. Volatile events are dropped otherwise.
    #[must_use]
    pub fn is_writable(&self) -> bool {
        self.0.outbox.is_writable()
    }

    /// The number of messages pushed so far. After a push, it is at least that message's number.
    /// Compare it with the argument of [`super::Handler::on_arrived`].
    #[must_use]
    pub fn pushed_count(&self) -> u64 {
        self.0.outbox.pushed()
    }

    /// Messages and bytes that are queued or being written.
    #[must_use]
    pub fn outbox_depth(&self) -> (usize, usize) {
        self.0.outbox.depth()
    }

    /// Records that the client has connected to a namespace, which cancels the connect timeout.
    pub fn mark_in_namespace(&self) {
        self.0.in_namespace.store(true, Relaxed);
    }

    /// The detected client library.
    #[must_use]
    pub fn client(&self) -> ClientKind {
        ClientKind::numbered(self.0.client.load(Relaxed).into())
    }

    /// Sets the client kind, as detected from the handshake or from a later packet.
    pub fn set_client(&self, kind: ClientKind) {
        self.0.client.store(kind as u8, Relaxed);
    }

    /// Starts closing the session and returns immediately. Further pushes are rejected, the outbox
    /// is flushed if the reason allows it, and the client is notified. The first reason given wins.
    pub fn close(&self, reason: CloseReason) {
        self.begin_close(reason);
    }

    /// Closes the session as overloaded. The close frame adds that the cluster's memory is full, so
    /// that the client knows that another node would not help.
    pub fn close_for_full_memory(&self) {
        self.0.is_memory_full.store(true, Relaxed);
        self.begin_close(CloseReason::Overloaded);
    }

    /// Returns the text of the close frame, if it says more than that of the reason.
    pub(crate) fn close_text(&self, reason: CloseReason) -> Option<&'static str> {
        let is_full = reason == CloseReason::Overloaded && self.0.is_memory_full.load(Relaxed);
        is_full.then_some("overloaded: memory_full")
    }

    /// Like [`Self::close`], but first queues a small message, even if the outbox is full.
    pub fn close_after(&self, last: &Arc<Frames>, reason: CloseReason) {
        self.0.outbox.push_last(last);
        self.begin_close(reason);
    }

    /// Asks the session to close as soon as its client has no acknowledgement outstanding, because
    /// the node is draining. Returns false if this was already requested.
    pub(crate) fn request_drain(&self) -> bool {
        let is_new = !self.0.draining.swap(true, Relaxed);
        self.0.outbox.wake_task();
        is_new
    }

    /// Makes the client reconnect, and keeps reading from it until it has left.
    pub async fn request_reconnect(&self) {
        if self.ask_to_close() {
            timeout(limits::RECONNECT_DEADLINE, self.closed())
                .await
                .ok();
        }
        self.request_drain();
    }

    /// Makes the JavaScript client close the connection. Returns false for any other client.
    ///
    /// A browser or a proxy drops what the client sends after a server's close. The client
    /// therefore gets a second OPEN packet, whose heartbeat deadline has already passed.
    pub(crate) fn ask_to_close(&self) -> bool {
        if !self.client().is_javascript() {
            return false;
        }
        let (sid, max_payload) = (self.sid().reveal(), limits::MAX_PAYLOAD_BYTES);
        let heartbeat = r#""pingInterval":0,"pingTimeout":0"#;
        let open =
            format!(r#"0{{"sid":"{sid}","upgrades":[],{heartbeat},"maxPayload":{max_payload}}}"#);
        self.try_push(&Frames::text(open.into())).is_ok()
    }

    /// Whether the session uses WebSocket rather than long-polling.
    #[must_use]
    pub fn is_websocket(&self) -> bool {
        self.0.outbox.is_websocket()
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.0.draining.load(Relaxed)
    }

    /// Whether the session is closing or closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        *self.0.lifecycle.lock() != Lifecycle::Open
    }

    /// Waits until the transport is closed and the handler has been notified.
    pub async fn closed(&self) -> CloseReason {
        loop {
            let mut notified = pin!(self.0.on_change.notified());
            notified.as_mut().enable();
            let lifecycle = *self.0.lifecycle.lock();
            match lifecycle {
                Lifecycle::Closed(reason) => return reason,
                Lifecycle::Open | Lifecycle::Closing(_) => notified.await,
            }
        }
    }

    pub(crate) fn link(&self) -> Option<&PollingLink> {
        self.0.link.as_deref()
    }

    pub fn outbox(&self) -> &Outbox {
        &self.0.outbox
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.0.counters
    }

    pub fn is_in_namespace(&self) -> bool {
        self.0.in_namespace.load(Relaxed)
    }

    /// Starts closing the session and returns the first reason that was given.
    pub(crate) fn begin_close(&self, reason: CloseReason) -> CloseReason {
        let winner = {
            let mut lifecycle = self.0.lifecycle.lock();
            match *lifecycle {
                Lifecycle::Open => {
                    *lifecycle = Lifecycle::Closing(reason);
                    reason
                }
                Lifecycle::Closing(first) | Lifecycle::Closed(first) => first,
            }
        };
        self.0.outbox.close();
        winner
    }

    /// Waits until the session starts closing. Only the session task may poll this.
    pub async fn closing(&self) -> CloseReason {
        poll_fn(|cx| {
            self.0.outbox.register_task(cx);
            match *self.0.lifecycle.lock() {
                Lifecycle::Open => Poll::Pending,
                Lifecycle::Closing(reason) | Lifecycle::Closed(reason) => Poll::Ready(reason),
            }
        })
        .await
    }

    /// Waits for a request to move the session to another node. Only the session task may poll
    /// this.
    pub(crate) async fn departing(&self) -> oneshot::Sender<Departure> {
        poll_fn(|cx| {
            self.0.outbox.register_task(cx);
            let requested = self.link().and_then(PollingLink::take_departing);
            requested.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Marks the session as closed and returns the first reason that was given.
    pub(crate) fn finish_close(&self, reason: CloseReason) -> CloseReason {
        let reason = self.begin_close(reason);
        *self.0.lifecycle.lock() = Lifecycle::Closed(reason);
        self.0.on_change.notify_waiters();
        reason
    }
}

impl fmt::Debug for SessionHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionHandle")
            .field("sid", &self.0.sid)
            .field("end", &*self.0.lifecycle.lock())
            .finish_non_exhaustive()
    }
}
