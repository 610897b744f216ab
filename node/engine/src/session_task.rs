//! The task that runs a session and closes it exactly once.
//!
//! Reading, writing and the heartbeat run concurrently in this task, so that neither a slow client
//! nor a busy handler blocks the other two.
//!
//! - `drain`: ends a session without losing its client's packets.

mod drain;

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::metrics;
use roomcast_proto::engineio::Packet;
use roomcast_types::limits;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::debug;

use super::account::UploadPart;
use super::close::CloseReason;
use super::error::TransportError;
use super::frames::Frames;
use super::handler::{Handler, Message};
use super::handover::{Departed, Departure, MovingSession};
use super::heartbeat::{Due, Heartbeat, HeartbeatAction};
use super::outbox::{Batch, Outbox};
use super::rate_limit::RateLimiter;
use super::registry::Registry;
use super::session::SessionHandle;
use super::transport::{FrameSink, PacketSource};

static PING: LazyLock<Arc<Frames>> = LazyLock::new(|| Frames::heartbeat(b"2"));
static PONG: LazyLock<Arc<Frames>> = LazyLock::new(|| Frames::heartbeat(b"3"));

/// The state that a session's task owns.
pub(crate) struct SessionTask<S, K> {
    pub(crate) handle: SessionHandle,
    /// The read half of the transport.
    pub(crate) source: S,
    /// The write half of the transport.
    pub(crate) sink: K,
    pub(crate) handler: Box<dyn Handler>,
    /// The rate limiter, if any limits are set.
    pub(crate) rate_limiter: Option<Box<RateLimiter>>,
    pub(crate) registry: Arc<Registry>,
}

impl<S: PacketSource, K: FrameSink> SessionTask<S, K> {
    /// Runs the session until it is closed and deregistered, or until it moves to another node.
    ///
    /// Every idle connection holds this future, so its size matters. An `async fn` would store its
    /// arguments twice. Steps that run once per session are boxed.
    pub(crate) fn run(mut self, heartbeat: Heartbeat) -> impl Future<Output = ()> {
        let heartbeat = Mutex::new(heartbeat);
        async move {
            let mut running = pin!(self.run_until_closed(&heartbeat));
            // A PONG is read after the heartbeat's turn. If the task woke itself for the new
            // deadline, tokio would wake another thread.
            poll_fn(|cx| {
                loop {
                    let polled = running.as_mut().poll(cx);
                    if polled.is_ready() || !heartbeat.lock().take_pong_arrived() {
                        return polled;
                    }
                }
            })
            .await
        }
    }

    async fn run_until_closed(&mut self, heartbeat: &Mutex<Heartbeat>) {
        let _deregister = DeregisterGuard {
            handle: self.handle.clone(),
            registry: Arc::clone(&self.registry),
        };
        let mut batch = Batch::new();
        loop {
            let mut reader = Reader {
                handle: &self.handle,
                source: &mut self.source,
                handler: &mut *self.handler,
                rate_limiter: self.rate_limiter.as_deref_mut(),
                heartbeat,
                has_received_packet: false,
            };
            // Biased: a requested close comes first, then the cheap branches. Reading comes last
            // and yields cooperatively, so a flooding client starves nothing. A PING is written in
            // the same poll in which it becomes due.
            let reason = tokio::select! {
                biased;
                reason = self.handle.closing() => reason,
                to = self.handle.departing() => {
                    let (handle, handler) = (&self.handle, &mut *self.handler);
                    if !Box::pin(depart(handle, handler, heartbeat, &mut batch, to)).await {
                        continue;
                    }
                    self.registry.note_moved(handle.sid());
                    handle.begin_close(CloseReason::Moved);
                    return;
                }
                reason = run_heartbeat(&self.handle, heartbeat) => reason,
                Err(error) = write(&self.handle, &mut self.sink, &mut batch) => {
                    debug!(sid = ?self.handle.sid(), %error, "write to client failed");
                    CloseReason::TransportError
                }
                reason = read(&mut reader) => reason,
            };
            return Box::pin(self.close(reason, batch, heartbeat)).await;
        }
    }

    async fn close(&mut self, cause: CloseReason, batch: Batch, heartbeat: &Mutex<Heartbeat>) {
        let handle = &self.handle;
        if heartbeat.lock().is_nearly_overdue(Instant::now()) {
            handle.pings().note_timeout();
        }
        let is_drained = handle.is_draining() && !handle.is_closed();
        // A client that closes first during a drain does so because of the drain.
        let has_left = is_drained && cause.is_client_gone();
        let reason = handle.begin_close(match has_left {
            true => CloseReason::Draining,
            false => cause,
        });
        debug!(sid = ?handle.sid(), reason = reason.label(), "closing session");
        let transport_reason = if has_left { cause } else { reason };
        let closing = close_sink(handle, &mut self.sink, batch, transport_reason);
        if is_drained && transport_reason == CloseReason::Draining {
            closing.await;
            let mut reader = Reader {
                handle,
                source: &mut self.source,
                handler: &mut *self.handler,
                rate_limiter: self.rate_limiter.as_deref_mut(),
                heartbeat,
                has_received_packet: true,
            };
            Box::pin(reader.read_last_packets()).await;
            return self.handler.on_close(reason).await;
        }
        let source = &mut self.source;
        let transport = async {
            if closing.await {
                // A timeout here is as good as the client's end of stream.
                timeout(limits::CLOSE_LINGER_DEADLINE, source.linger())
                    .await
                    .ok();
            }
        };
        tokio::join!(transport, self.handler.on_close(reason));
    }
}

/// Closes the node's side of the transport. Returns whether the client was notified.
async fn close_sink(
    handle: &SessionHandle,
    sink: &mut impl FrameSink,
    mut batch: Batch,
    reason: CloseReason,
) -> bool {
    let outbox = handle.outbox();
    if !sink.flushes(reason) {
        // A batch writer may have written part of a frame.
        outbox.try_take(&mut batch, sink.boundary());
        outbox.discard();
        batch.truncate(sink.boundary());
    }
    let deadline = sink.close_deadline();
    let flush_and_close = async {
        while !batch.is_empty() || outbox.try_take(&mut batch, 0) {
            let written = sink.write(&mut batch).await?;
            handle.counters().written(written.frames, written.bytes);
        }
        sink.close(reason, handle.close_text(reason), handle.client())
            .await
    };
    reason.can_notify_client() && matches!(timeout(deadline, flush_and_close).await, Ok(Ok(())))
}

/// A guard that deregisters the session when its task ends, even if the handler panics.
struct DeregisterGuard {
    handle: SessionHandle,
    registry: Arc<Registry>,
}

impl Drop for DeregisterGuard {
    fn drop(&mut self) {
        self.registry.remove(&self.handle.sid());
        if roomcast_platform::edge::is_planted("closed-connection-not-freed") {
            std::mem::forget(self.handle.clone());
        }
        let reason = self.handle.finish_close(CloseReason::TransportError);
        self.handle.outbox().discard();
        self.handle.account().release(UploadPart::Message);
        self.handle.account().release(UploadPart::Packet);
        self.handle.counters().session_closed(reason);
    }
}

/// Sends PINGs and ends the session when a deadline passes.
async fn run_heartbeat(handle: &SessionHandle, heartbeat: &Mutex<Heartbeat>) -> CloseReason {
    let mut timer = pin!(sleep_until(Instant::now()));
    loop {
        if handle.account().take_has_waited() {
            heartbeat.lock().note_pause();
        }
        let now = Instant::now();
        let due = match handle.pings().is_requested() && heartbeat.lock().ping_early(now) {
            true => HeartbeatAction::Ping,
            false => heartbeat.lock().next(now, handle.is_in_namespace()),
        };
        match due {
            HeartbeatAction::Close(reason) => return reason,
            HeartbeatAction::Ping => {
                if let Some(written) = handle.outbox().push_ping(Arc::clone(&PING)) {
                    heartbeat.lock().on_ping_sent(written);
                    handle.pings().on_ping();
                }
            }
            HeartbeatAction::Pong => send_pong(handle),
            HeartbeatAction::Sleep(until) => {
                timer.as_mut().reset(until);
                poll_fn(|cx| {
                    handle.outbox().register_task(cx);
                    let is_requested = handle.pings().is_requested() && heartbeat.lock().is_idle();
                    if heartbeat.lock().take_deadline_changed() || is_requested {
                        return Poll::Ready(());
                    }
                    timer.as_mut().poll(cx)
                })
                .await;
            }
        }
    }
}

/// Writes what the outbox holds, until the transport fails.
async fn write(
    handle: &SessionHandle,
    sink: &mut impl FrameSink,
    batch: &mut Batch,
) -> io::Result<Infallible> {
    let outbox = handle.outbox();
    loop {
        sink.ready().await;
        if batch.is_empty() && !outbox.try_take(batch, 0) {
            track_blocked(outbox, sink.flush()).await?;
            outbox.take(batch, sink.shared_writer()).await;
            if batch.is_empty() {
                continue;
            }
        } else {
            outbox.try_take(batch, sink.boundary());
        }
        let written = track_blocked(outbox, sink.write(batch)).await?;
        outbox.set_blocked(false);
        outbox.written(written);
        handle.counters().written(written.frames, written.bytes);
    }
}

/// Awaits a write and marks the outbox as blocked while the write is pending.
async fn track_blocked<T>(
    outbox: &Outbox,
    writing: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut writing = pin!(writing);
    match futures_util::poll!(writing.as_mut()) {
        Poll::Ready(written) => written,
        Poll::Pending => {
            outbox.set_blocked(true);
            let written = writing.await;
            outbox.set_blocked(false);
            written
        }
    }
}

/// The parts of a session that the read loop borrows.
struct Reader<'a, S> {
    handle: &'a SessionHandle,
    source: &'a mut S,
    handler: &'a mut dyn Handler,
    rate_limiter: Option<&'a mut RateLimiter>,
    heartbeat: &'a Mutex<Heartbeat>,
    /// Whether the client has sent any packet.
    has_received_packet: bool,
}

/// Reads packets and passes messages to the handler, one at a time.
async fn read<S: PacketSource>(reader: &mut Reader<'_, S>) -> CloseReason {
    let handle = reader.handle;
    // A failed attempt to move the session may have cancelled a read pause.
    reader.heartbeat.lock().resume_reading();
    loop {
        let packet = tokio::select! {
            biased;
            packet = reader.source.next(handle.outbox()) => packet,
            // Setting the flag wakes the task. Boxed to keep every session's future small.
            () = poll_fn(|_| ready_if(handle.is_draining())) => {
                return Box::pin(reader.drain()).await;
            }
        };
        // Also boxed, because most sessions are idle.
        if let Err(reason) = Box::pin(reader.handle_packet(packet)).await {
            return reason;
        }
        // Yield, so that many messages from one read do not starve other futures and tasks.
        tokio::task::coop::consume_budget().await;
    }
}

fn ready_if(condition: bool) -> Poll<()> {
    match condition {
        true => Poll::Ready(()),
        false => Poll::Pending,
    }
}

impl<S> Reader<'_, S> {
    /// Handles one packet. An error closes the session.
    async fn handle_packet(
        &mut self,
        packet: Result<Packet, TransportError>,
    ) -> Result<(), CloseReason> {
        let Self {
            handle,
            handler,
            rate_limiter,
            heartbeat,
            has_received_packet,
            ..
        } = self;
        let packet = packet.map_err(|error| {
            debug!(sid = ?handle.sid(), %error, "stopped reading from client");
            if let Some(kind) = error.error_label() {
                metrics::protocol_errors(kind).increment(1);
            }
            if matches!(error, TransportError::RejectedByPeer) {
                handle.pings().note_rejection();
            }
            error.close_reason()
        })?;
        if !*has_received_packet && matches!(packet, Packet::Pong(_)) {
            handle.set_client(handle.client().after_initial_pong());
        }
        *has_received_packet = true;
        let bytes = match &packet {
            Packet::Message(bytes) | Packet::Binary(bytes) => bytes.len(),
            Packet::Ping(bytes) | Packet::Pong(bytes) | Packet::Open(bytes) => bytes.len(),
            _ => 0,
        };
        match packet {
            Packet::Message(text) => {
                deliver(handle, &mut **handler, heartbeat, Message::Text(text)).await?;
            }
            Packet::Binary(bytes) => {
                deliver(handle, &mut **handler, heartbeat, Message::Binary(bytes)).await?;
            }
            Packet::Ping(_) if handle.sid().is_eio3() => {
                heartbeat.lock().on_pong_sent(Instant::now());
                send_pong(handle);
            }
            Packet::Pong(_) if !handle.sid().is_eio3() => {
                handle_pong(handle, &mut **handler, heartbeat).await?
            }
            // OPEN and UPGRADE have no meaning here. The Node.js server also ignores them.
            Packet::Noop | Packet::Open(_) | Packet::Upgrade => {}
            Packet::Close => return Err(CloseReason::ClientClosed),
            // In version 4 only the server pings, and in version 3 only the client.
            Packet::Ping(_) | Packet::Pong(_) => {
                metrics::protocol_errors("engineio").increment(1);
                return Err(CloseReason::ParseError);
            }
        }
        if let Some(rate_limiter) = rate_limiter
            && let Some(pause) = rate_limiter.charge(u64::from(!handler.take_exemption()), bytes)
        {
            heartbeat.lock().pause_reading();
            // Boxed, because few sessions pause but all would reserve space for the timer.
            Box::pin(sleep(pause)).await;
            heartbeat.lock().resume_reading();
        }
        Ok(())
    }
}

async fn deliver(
    handle: &SessionHandle,
    handler: &mut dyn Handler,
    heartbeat: &Mutex<Heartbeat>,
    message: Message,
) -> Result<(), CloseReason> {
    handle.counters().message_received(message.len());
    let mut handling = handler.on_message(message);
    if let Poll::Ready(handled) = futures_util::poll!(&mut handling) {
        return handled;
    }
    heartbeat.lock().pause_reading();
    let handled = handling.await;
    heartbeat.lock().resume_reading();
    handled
}

/// Sends the PONG of a reversed heartbeat. Like a PING, it overtakes queued messages.
fn send_pong(handle: &SessionHandle) {
    handle.outbox().push_ping(Arc::clone(&PONG));
    handle.outbox().wake_task();
}

async fn handle_pong(
    handle: &SessionHandle,
    handler: &mut dyn Handler,
    heartbeat: &Mutex<Heartbeat>,
) -> Result<(), CloseReason> {
    let arrived = heartbeat.lock().on_pong(Instant::now());
    handle.on_pong(heartbeat.lock().unanswered());
    match arrived {
        Some(arrived) => handler.on_arrived(arrived).await,
        None => Ok(()),
    }
}

/// Hands the session over through `to`, or returns false if it stays on this node.
///
/// Runs in the session task while nothing is read or written. The move cannot be undone after the
/// handler has departed.
async fn depart(
    session: &SessionHandle,
    handler: &mut dyn Handler,
    heartbeat: &Mutex<Heartbeat>,
    batch: &mut Batch,
    to: oneshot::Sender<Departure>,
) -> bool {
    if session.outbox_depth().1 > limits::MOVE_OUTBOX_BYTES_MAX || !heartbeat.lock().can_move() {
        return false;
    }
    let departed = tokio::select! {
        biased;
        _ = session.closing() => None,
        departed = timeout(limits::MOVE_SETTLE_DEADLINE, handler.depart()) => {
            departed.ok().flatten()
        }
    };
    let Some(Departed { state, left }) = departed else {
        debug!(sid = ?session.sid(), "session cannot move to another node now");
        return false;
    };
    let (mut unwritten, ping_unwritten) = session.outbox().take_unwritten(batch);
    let due = match heartbeat.lock().due(Instant::now()) {
        // An Engine.IO 3 client sends no further PING until it has this PONG.
        due if ping_unwritten && session.sid().is_eio3() => {
            unwritten.insert(0, Frames::text("3".into()));
            due
        }
        // The client never received the PING.
        Due::Pong(_) if ping_unwritten => Due::Ping(Duration::ZERO),
        due => due,
    };
    let moving = MovingSession {
        unwritten,
        due,
        joined: session.is_in_namespace(),
        state,
    };
    debug!(sid = ?session.sid(), frames = moving.unwritten.len(),
        "session is moving to another node");
    let departure = Departure {
        session: moving,
        left,
    };
    // If the receiver is gone, dropping the departure ends the session like a transport close.
    to.send(departure).ok();
    true
}
