//! Passes one socket's incoming events to its handler, in order.
//!
//! An event runs inline while the handler keeps up. Otherwise it is queued, and a separate task
//! drains the queue. Events that arrive before the socket is attached wait in the same queue, so an
//! event sent right after CONNECT is never lost.

use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use roomcast_cluster::{DisconnectListener, Disconnection, Kick, LocalSocket, SERVER_DISCONNECT};
use roomcast_engine::CloseReason;
use roomcast_engine::account::Account;
use roomcast_platform::memory::Reservation;
use roomcast_platform::metrics;
use roomcast_types::limits;
use tokio::sync::Notify;
use xxhash_rust::xxh3::xxh3_64;

use super::open_work::WorkGuard;
use super::unfinished::Unfinished;
use crate::socketio::Answer;
use crate::socketio::handler::Event;
use crate::socketio::handler::callbacks::SharedCallbacks;
use crate::socketio::handler::catch_panic::catch_panic;
use crate::socketio::socket::Socket;
use crate::socketio::socket::ack::Ack;
use crate::socketio::socket::event_context::{self, EventContext};

/// The disconnect reason when the server disconnects a socket.
const KICKED: &str = "server namespace disconnect";

/// An event or a disconnect that waits for the socket's handler.
#[derive(Debug, Clone)]
pub(crate) enum HandlerInput {
    Event {
        event: Event,
        ack: Option<u64>,
        is_numeric: bool,
    },
    /// The acknowledgement of a packet from a backend's channel.
    ChannelAck {
        id: u64,
        ack: Answer,
    },
    Disconnected {
        reason: &'static str,
    },
}

impl HandlerInput {
    /// Returns the memory that it holds while it is queued.
    fn bytes(&self) -> usize {
        match self {
            Self::Event { event, .. } => {
                let parts = event.args.iter().chain(&event.attachments);
                event.name.len() + parts.map(|it| it.len() + size_of::<Bytes>()).sum::<usize>()
            }
            Self::ChannelAck { ack, .. } => {
                ack.data.len() + ack.attachments.iter().map(Bytes::len).sum::<usize>()
            }
            Self::Disconnected { .. } => 0,
        }
    }
}

/// The state and event queue of one socket on a connection. It exists from the CONNECT packet on.
pub(crate) struct Slot {
    handler: SharedCallbacks,
    inner: Mutex<Inner>,
    /// Notified when the queue has space again.
    space: Notify,
    /// All slots of the connection, including this one. Weak, because they own this slot.
    siblings: Weak<Slots>,
    /// The socket's fixed cost, its `auth` and its claims.
    memory: Mutex<Reservation>,
}

impl Socket {
    /// Counts what the socket keeps of its `auth` and its current token.
    pub(super) fn count_memory(&self) {
        if let Some(slot) = self.slot.upgrade() {
            let bytes = limits::SOCKET_BYTES + self.connection.bytes();
            slot.memory.lock().resize(bytes);
        }
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Slot").field(&self.inner).finish()
    }
}

/// A queued item, with the memory that it holds until its handler returns.
type Queued = (HandlerInput, Option<Reservation>);

/// Returns the memory of an event.
fn cost(bytes: usize) -> usize {
    bytes + limits::QUEUE_ITEM_BYTES
}

/// Counts an event that cannot wait. A large one has already waited for memory as an upload. A
/// smaller one counts only within its namespace's share, so that it cannot stop other namespaces.
fn charge(account: &Account, bytes: usize) -> Option<Reservation> {
    let pool = &account.memory().requests;
    match bytes {
        ..=limits::QUEUE_ALLOWANCE_BYTES => None,
        _ if bytes <= limits::UPLOAD_ALLOWANCE_BYTES + limits::READ_CHUNK_BYTES => {
            pool.try_reserve(&account.owner(), cost(bytes))
        }
        _ => Some(pool.charge(&account.owner(), cost(bytes))),
    }
}

/// How far the first connect handler of a session has come (see `node/state/src/group/connect.rs`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Setup {
    /// It ends when `on_connect` returns.
    Running,
    /// It ends with [`Socket::complete_setup`].
    Deferred,
    /// It has ended, it will never end, or the log does not wait for it.
    Complete,
}

#[derive(Debug)]
struct Inner {
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    /// Whether a handler is running, or the socket is not attached yet.
    busy: bool,
    /// Whether reading waits for space in the queue.
    is_full: bool,
    socket: Option<Socket>,
    /// Whether the connect was rejected. Further events are dropped.
    failed: bool,
    /// The hash of the CONNECT's payload. It is unknown after a move from another node.
    auth_hash: Option<u64>,
    setup: Setup,
    /// How the socket ended, if it has. It can end before it is attached.
    ended: Option<Disconnection>,
    /// A running handler keeps its slot alive, and thereby this count.
    unfinished: Unfinished,
}

impl Inner {
    /// Returns the memory for an event, if it may be queued. An empty queue accepts any event.
    fn admit(&self, bytes: usize, account: &Account) -> Option<Option<Reservation>> {
        let (count, total) = (self.queue.len(), self.queued_bytes + bytes);
        if count == 0 || total + count * limits::QUEUE_ITEM_BYTES <= limits::QUEUE_ALLOWANCE_BYTES {
            return Some(charge(account, bytes));
        }
        if count >= limits::SOCKET_EVENTS_QUEUED_MAX
            || total > limits::SOCKET_EVENT_BYTES_QUEUED_MAX
        {
            return None;
        }
        let pool = &account.memory().requests;
        pool.try_reserve(&account.owner(), cost(bytes)).map(Some)
    }

    fn pop(&mut self) -> Option<Queued> {
        let next = self.queue.pop_front()?;
        self.queued_bytes -= next.0.bytes();
        self.is_full = false;
        if let HandlerInput::Disconnected { .. } = next.0 {
            self.unfinished.finish_events();
        }
        Some(next)
    }
}

impl Slot {
    /// Creates a slot for a connecting socket. The caller must call [`Slot::attached`] or drop it.
    pub(crate) fn connecting(
        handler: SharedCallbacks,
        siblings: &Arc<Slots>,
        memory: Reservation,
        unfinished: Unfinished,
    ) -> Arc<Self> {
        let inner = Inner {
            queue: VecDeque::new(),
            queued_bytes: 0,
            busy: true,
            is_full: false,
            socket: None,
            failed: false,
            setup: Setup::Complete,
            auth_hash: None,
            ended: None,
            unfinished,
        };
        Arc::new(Self {
            handler,
            inner: Mutex::new(inner),
            space: Notify::new(),
            siblings: Arc::downgrade(siblings),
            memory: Mutex::new(memory),
        })
    }

    pub(super) fn set_auth(&self, auth: Option<&[u8]>) {
        self.inner.lock().auth_hash = Some(xxh3_64(auth.unwrap_or_default()));
    }

    /// Whether the socket's CONNECT may have had this payload.
    pub(super) fn has_auth(&self, auth: Option<&[u8]>) -> bool {
        let hash = xxh3_64(auth.unwrap_or_default());
        self.inner.lock().auth_hash.is_none_or(|own| own == hash)
    }

    /// Marks the connect as rejected. The client may try again on the same connection.
    pub(crate) fn fail(&self) {
        let mut inner = self.inner.lock();
        inner.failed = true;
        inner.queue.clear();
        inner.queued_bytes = 0;
        self.space.notify_one();
    }

    /// Whether the connect was rejected or the socket has ended, so that the client may connect to
    /// the namespace again.
    pub(crate) fn is_over(&self) -> bool {
        let inner = self.inner.lock();
        inner.failed || inner.ended.is_some()
    }

    /// Whether no handler is running and the queue is empty.
    pub(crate) fn is_idle(&self) -> bool {
        let inner = self.inner.lock();
        !inner.busy && inner.queue.is_empty()
    }

    /// Waits until the queue keeps the node from reading the connection.
    pub(crate) async fn until_full(&self) {
        while !self.inner.lock().is_full {
            // Few handlers wait for this, so a slot has no notification for it.
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    }

    /// Whether a handler is running for a socket that is still connected.
    pub(crate) fn is_handling(&self) -> bool {
        let inner = self.inner.lock();
        inner.busy && inner.socket.as_ref().is_some_and(|it| !it.is_gone())
    }

    /// Returns the socket, after it has been attached.
    pub(crate) fn socket(&self) -> Option<Socket> {
        self.inner.lock().socket.clone()
    }

    /// Stores the attached socket, and runs the connect handler and then the queued events. If the
    /// socket has already ended, its disconnect is submitted here, because `end` could not do so.
    pub(crate) async fn attached(self: Arc<Self>, socket: Socket, work: Option<WorkGuard>) {
        let account = socket.local.session.account();
        account.set_owner(&socket.local.namespace);
        account.set_user(socket.user());
        socket.count_memory();
        {
            let mut inner = self.inner.lock();
            inner.socket = Some(socket.clone());
            if let Some(how) = &inner.ended {
                stop(&socket, how);
            }
        }
        let listener: Arc<dyn DisconnectListener> = Arc::<Self>::clone(&self);
        socket
            .local
            .set_disconnect_listener(Arc::downgrade(&listener));
        let connecting = self.handler.on_connect(&socket);
        // A switch of the policy waits for the built-in handler, but never for an application.
        let work = work.filter(|_| !self.handler.has_connect_handler(socket.namespace()));
        if panicked("connect", connecting).await {
            socket.retry_connect();
        }
        drop(work);
        if self.inner.lock().setup == Setup::Running {
            socket.complete_setup();
        }
        socket.local.open_gate();
        self.drain(socket).await;
    }

    /// Makes a switch of the policy wait until another node has checked a socket that moves there.
    pub(super) fn begin_move(&self, socket: &Socket) -> Option<WorkGuard> {
        Some(self.handler.open_work()?.updates.begin(socket))
    }

    /// Notes that the socket's new session is not recoverable until its connect handler has ended.
    pub(crate) fn await_setup(&self) {
        self.inner.lock().setup = Setup::Running;
    }

    /// Notes that the socket has moved here while a backend still runs its first connect handler.
    pub(super) fn continue_setup(&self) {
        self.inner.lock().setup = Setup::Deferred;
    }

    /// Handles or queues an event. Waits while the queue or the user's share of operations is full,
    /// which stops reading from the client.
    pub(crate) async fn dispatch(self: &Arc<Self>, incoming: HandlerInput, account: &Account) {
        let bytes = incoming.bytes();
        let socket = loop {
            let space = self.space.notified();
            let backlogged = {
                let mut inner = self.inner.lock();
                if inner.failed || inner.ended.is_some() {
                    return;
                }
                if let (false, Some(socket)) = (inner.busy, inner.socket.clone()) {
                    if !socket.has_operations_backlog() {
                        inner.busy = true;
                        break socket;
                    }
                    // Not queued, because the client's disconnect would overtake a queued event.
                    Some(socket)
                } else if let Some(memory) = inner.admit(bytes, account) {
                    inner.queue.push_back((incoming, memory));
                    inner.queued_bytes += bytes;
                    return;
                } else {
                    inner.is_full = true;
                    None
                }
            };
            match backlogged {
                Some(socket) => Box::pin(socket.wait_for_operations()).await,
                None => space.await,
            }
        };
        let handler = Arc::clone(&self.handler);
        let (running, memory) = (socket.clone(), charge(account, bytes));
        let mut work: BoxFuture<'static, ()> = Box::pin(async move {
            handle(&handler, &running, incoming).await;
            drop(memory);
        });
        if futures_util::poll!(&mut work).is_ready() {
            if !self.finish() {
                return;
            }
            tokio::spawn(Arc::clone(self).drain(socket));
        } else {
            let slot = Arc::clone(self);
            tokio::spawn(async move {
                work.await;
                slot.drain(socket).await;
            });
        }
    }

    /// Ends the socket, at most once. The disconnect is submitted to the log immediately, and
    /// reaches the handler after the queued events. This never waits for queue space, because
    /// nothing follows it.
    pub(crate) fn end(self: &Arc<Self>, how: Disconnection, reason: &'static str) {
        let mut inner = self.inner.lock();
        if inner.failed || inner.ended.is_some() {
            return;
        }
        metrics::disconnects(reason).increment(1);
        match &inner.socket {
            Some(socket) => stop(socket, &how),
            None => inner.unfinished.finish_events(),
        }
        inner.ended = Some(how);
        inner
            .queue
            .push_back((HandlerInput::Disconnected { reason }, None));
        self.space.notify_one();
        if let (false, Some(socket)) = (inner.busy, inner.socket.clone()) {
            inner.busy = true;
            tokio::spawn(Arc::clone(self).drain(socket));
        }
    }

    /// Ends the session permanently and notifies the client. Does nothing if the socket is not
    /// attached.
    pub(crate) fn disconnect(self: &Arc<Self>) {
        if let Some(socket) = self.socket() {
            socket.local.open_gate();
            let last = socket
                .local
                .last_frames(SERVER_DISCONNECT, &socket.group.numbering());
            self.end(Disconnection::ByServer { reason: KICKED }, KICKED);
            socket.local.finish_with(last, Kick::Socket);
        }
    }

    /// Disconnects every socket of the connection, like `disconnect(true)` in Socket.IO.
    pub(crate) fn disconnect_all(&self) {
        let slots = self.siblings.upgrade();
        for slot in slots.iter().flat_map(|slots| slots.all()) {
            slot.disconnect();
        }
    }

    async fn drain(self: Arc<Self>, socket: Socket) {
        loop {
            let next = self.inner.lock().pop();
            self.space.notify_one();
            match next {
                Some((HandlerInput::Event { .. }, _)) if socket.was_revoked().await => {}
                Some((incoming, _memory)) => {
                    if socket.has_operations_backlog() {
                        Box::pin(socket.wait_for_operations()).await;
                    }
                    handle(&self.handler, &socket, incoming).await;
                }
                None if self.finish() => {}
                None => return,
            }
        }
    }

    /// Marks the slot as idle, unless more events have arrived. Returns whether it is still busy.
    fn finish(&self) -> bool {
        let mut inner = self.inner.lock();
        inner.busy = !inner.queue.is_empty();
        if !inner.busy {
            // Most sockets are idle, so free the capacity that a burst left behind.
            inner.queue = VecDeque::new();
        }
        inner.busy
    }
}

impl Socket {
    /// Lets the session's setup outlast `on_connect`, because another process runs the handler.
    pub(crate) fn defer_setup(&self) {
        let Some(slot) = self.slot.upgrade() else {
            return;
        };
        let mut inner = slot.inner.lock();
        if inner.setup == Setup::Running {
            inner.setup = Setup::Deferred;
        }
    }

    /// Whether the session's first connect handler may still end.
    pub(super) fn awaits_setup(&self) -> bool {
        let slot = self.slot.upgrade();
        slot.is_some_and(|slot| slot.inner.lock().setup != Setup::Complete)
    }

    /// Leaves a session unrecoverable if its first connect handler has not ended yet.
    pub(crate) fn abandon_setup(&self) {
        if let Some(slot) = self.slot.upgrade() {
            slot.inner.lock().setup = Setup::Complete;
        }
    }

    /// Makes a new session recoverable. The operation follows those of its connect handler.
    pub(crate) fn complete_setup(&self) {
        let Some(slot) = self.slot.upgrade() else {
            return;
        };
        let mut inner = slot.inner.lock();
        if inner.setup != Setup::Complete && inner.ended.is_none() {
            inner.setup = Setup::Complete;
            self.group.complete_setup(&self.local);
        }
    }

    /// Makes the client reconnect after its connect handler has failed. A new session ends, because
    /// its setup is incomplete.
    pub(crate) fn retry_connect(&self) {
        if let Some(slot) = self.slot.upgrade().filter(|_| !self.recovered()) {
            let reason = CloseReason::Overloaded.disconnect_reason();
            slot.end(Disconnection::ByClient { reason }, reason);
        }
        self.close_for_retry();
    }

    /// Whether the server has disconnected this socket on purpose.
    pub(crate) async fn is_expelled(&self) -> bool {
        self.was_kicked() || self.was_revoked().await
    }

    pub(crate) fn was_kicked(&self) -> bool {
        self.connection.was_kicked.load(Relaxed)
    }

    /// Returns copies of the next queued packets, up to the first one that the slot handles itself.
    /// Only the running handler may call this and [`Self::skip_queued`].
    pub(crate) fn peek_queued(&self) -> Vec<HandlerInput> {
        let Some(slot) = self.slot.upgrade() else {
            return Vec::new();
        };
        let (inner, mut bytes) = (slot.inner.lock(), 0);
        let next = inner.queue.iter().take(limits::CHANNEL_BATCH_PACKETS_MAX);
        let next = next.map(|(incoming, _)| incoming).take_while(|incoming| {
            bytes += incoming.bytes();
            let is_renewal =
                matches!(incoming, HandlerInput::Event { event, .. } if self.is_renewed_by(event));
            bytes <= limits::CHANNEL_BATCH_BYTES_MAX && !is_renewal
        });
        next.cloned().collect()
    }

    /// Removes queued packets that the running handler has handled too.
    pub(crate) fn skip_queued(&self, count: usize) {
        if let Some(slot) = self.slot.upgrade().filter(|_| count > 0) {
            let mut inner = slot.inner.lock();
            for _ in 0..count {
                inner.pop();
            }
            slot.space.notify_one();
        }
    }
}

impl DisconnectListener for Slot {
    fn kicked(self: Arc<Self>, kick: Kick) {
        let reason = match kick {
            Kick::Socket | Kick::Connection => KICKED,
            Kick::Takeover => CloseReason::Fenced.disconnect_reason(),
        };
        self.end(Disconnection::ByServer { reason }, reason);
        if let (Kick::Connection, Some(socket)) = (kick, self.socket()) {
            self.disconnect_all();
            socket.local.session.close(CloseReason::ServerClosed);
        }
    }

    fn request_token(&self) {
        if let Some(socket) = self.socket() {
            socket.request_token();
        }
    }

    fn connection_sockets(&self) -> Vec<Arc<LocalSocket>> {
        let slots = self.siblings.upgrade();
        let slots = slots.iter().flat_map(|slots| slots.all());
        slots
            .filter_map(|slot| Some(slot.socket()?.local))
            .collect()
    }
}

/// Stops delivery and submits the disconnect. Does nothing for a socket that was taken over or lost
/// its lease, because its session's fate has already been decided.
fn stop(socket: &Socket, how: &Disconnection) {
    if matches!(how, Disconnection::ByServer { reason: KICKED }) {
        socket.connection.was_kicked.store(true, Relaxed);
    }
    if !socket.local.is_stopped() {
        socket.local.stop();
        socket.group.disconnect(&socket.local, how);
    }
}

async fn handle(handler: &SharedCallbacks, socket: &Socket, incoming: HandlerInput) {
    match incoming {
        HandlerInput::Event {
            event,
            ack,
            is_numeric,
        } => {
            let ack = ack.map(|id| Ack::new(Arc::clone(&socket.local), id));
            let mut context = EventContext::new(&socket.local, &event.name);
            context.is_numeric = is_numeric;
            if socket.is_renewed_by(&event) {
                // Boxed, so that this rare and large future does not enlarge that of every event.
                let renewing = Box::pin(socket.renew(handler, &event, ack));
                panicked("renewal", event_context::scope(context, renewing)).await;
            } else {
                let handling = handler.on_event(socket, event, ack);
                panicked("event", event_context::scope(context, handling)).await;
            }
        }
        HandlerInput::ChannelAck { id, ack } => handler.on_channel_ack(socket, id, ack).await,
        HandlerInput::Disconnected { reason } => {
            panicked("disconnect", handler.on_disconnect(socket, reason)).await;
        }
    }
}

/// Runs a handler and returns whether it panicked. After a panic in an event handler, the dropped
/// `Ack` replies with an error and the socket stays connected.
async fn panicked(handler: &'static str, running: impl Future<Output = ()>) -> bool {
    catch_panic(handler, running).await.is_none()
}

/// The slots of one connection, by namespace. The packet reader shares them with handlers, which
/// may disconnect them all.
///
/// They are sorted, so that a connection is always torn down in the same order. A `Vec` is used
/// because most connections have one socket, and a `BTreeMap` allocates room for at least eleven.
#[derive(Debug, Default)]
pub(crate) struct Slots(Mutex<Vec<Named>>);

type Named = (Arc<str>, Arc<Slot>);

fn find(slots: &[Named], namespace: &str) -> Result<usize, usize> {
    slots.binary_search_by(|(name, _)| (**name).cmp(namespace))
}

impl Slots {
    pub(crate) fn get(&self, namespace: &str) -> Option<Arc<Slot>> {
        let slots = self.0.lock();
        let at = find(&slots, namespace).ok()?;
        Some(Arc::clone(&slots[at].1))
    }

    pub(crate) fn insert(&self, namespace: Arc<str>, slot: Arc<Slot>) {
        let mut slots = self.0.lock();
        match find(&slots, &namespace) {
            Ok(at) => slots[at].1 = slot,
            Err(at) => {
                slots.reserve_exact(1);
                slots.insert(at, (namespace, slot));
            }
        }
    }

    pub(crate) fn remove(&self, namespace: &str) -> Option<Arc<Slot>> {
        let mut slots = self.0.lock();
        let at = find(&slots, namespace).ok()?;
        Some(slots.remove(at).1)
    }

    pub(crate) fn all(&self) -> Vec<Arc<Slot>> {
        let slots = self.0.lock();
        slots.iter().map(|(_, slot)| Arc::clone(slot)).collect()
    }

    /// Whether the connection has reached its limit of namespaces. Rejected and ended slots are
    /// removed first.
    pub(crate) fn is_full(&self) -> bool {
        let mut slots = self.0.lock();
        if slots.len() >= limits::NAMESPACES_PER_SESSION_MAX {
            slots.retain(|(_, slot)| !slot.is_over());
        }
        slots.len() >= limits::NAMESPACES_PER_SESSION_MAX
    }
}
