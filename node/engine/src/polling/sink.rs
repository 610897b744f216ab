//! The write half of a session that started on polling. It writes frames to GET responses, and to
//! the WebSocket after an upgrade.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use roomcast_platform::memory::Reservation;
use roomcast_proto::engineio::{base64, payload};
use roomcast_types::limits;
use tracing::debug;

use super::link::{CLOSE, NOOP, PollingLink, UpgradedSink, Writable};
use crate::client::ClientKind;
use crate::close::CloseReason;
use crate::error::RequestError;
use crate::frames::{Frames, PacketParts};
use crate::outbox::{Batch, SharedWriter, Written};
use crate::session::SessionHandle;
use crate::transport::FrameSink;

/// How often a payload that waits for memory gives way to a PING or an upgrade.
const RESERVE_STEP: Duration = Duration::from_millis(500);

pub(crate) struct PollingSink {
    /// Always has a link.
    session: SessionHandle,
    /// Maximum payload size. A larger packet is sent as a payload of its own.
    payload_bytes_max: usize,
    /// Set after the upgrade.
    websocket: Option<UpgradedSink>,
    /// The next payload's place in the queue for memory.
    reserving: Option<BoxFuture<'static, Reservation>>,
    /// The memory of the HTTP connections, until the upgrade.
    memory: Reservation,
}

impl PollingSink {
    /// The session must have a link.
    pub(crate) fn new(session: SessionHandle, payload_bytes_max: usize) -> Self {
        let pool = &session.account().memory().connections;
        let memory = pool.charge("long-polling", limits::POLLING_BYTES);
        Self {
            session,
            payload_bytes_max,
            websocket: None,
            reserving: None,
            memory,
        }
    }

    fn link(&self) -> &PollingLink {
        self.session.link().expect("a polling session has a link")
    }

    /// Closes the session for HTTP requests. A pending GET receives `last`.
    fn end_with(&self, last: Result<Bytes, RequestError>) {
        self.link().end(last, self.session.outbox());
    }

    /// Returns an upper bound for the size of the next payload.
    fn payload_bytes(&self, batch: &Batch) -> usize {
        let frames = batch
            .iter()
            .take(self.session.client().payload_packets_max());
        let bytes: usize = frames.map(|frames| payload_len(frames)).sum();
        let first = batch.front().map_or(0, |frames| payload_len(frames));
        bytes.min(self.payload_bytes_max).max(first)
    }

    /// Waits briefly for the memory of a large payload, which is a copy of its frames. It comes
    /// from `requests`, because those frames may fill `deliveries`.
    async fn reserve(&mut self, bytes: usize) -> Option<Reservation> {
        let pool = Arc::clone(&self.session.account().memory().requests);
        let reserving = self.reserving.get_or_insert_with(|| {
            Box::pin(async move { pool.reserve("polling responses", bytes).await })
        });
        let memory = tokio::time::timeout(RESERVE_STEP, reserving).await.ok()?;
        self.reserving = None;
        Some(memory)
    }

    /// Moves frames from the batch into one payload.
    fn payload(&self, batch: &mut Batch, capacity: usize) -> (Bytes, Written) {
        let mut bytes = BytesMut::with_capacity(capacity);
        let mut written = Written::default();
        let (mut packets, packets_max) = (0, self.session.client().payload_packets_max());
        while let Some(front) = batch.front() {
            packets += front.first_packets().count();
            let fits = bytes.len() + payload_len(front) <= self.payload_bytes_max
                && packets <= packets_max;
            if !bytes.is_empty() && !fits {
                break;
            }
            put(&mut bytes, front);
            if let Some(rest) = front.overflow() {
                self.session.account().charge(&rest);
                written.bytes += front.len() - rest.len();
                batch[0] = rest;
                break;
            }
            if !front.is_control() {
                written.frames += 1;
                written.bytes += front.len();
            }
            batch.pop_front();
        }
        (bytes.freeze(), written)
    }
}

/// The encoded size of `frames` in one payload, including a separator before each packet.
fn payload_len(frames: &Frames) -> usize {
    let encoded_len = |packet: PacketParts<'_>| match packet.is_text {
        true => 1 + packet.len(),
        false => 2 + packet.len().div_ceil(3) * 4,
    };
    frames.first_packets().map(encoded_len).sum()
}

/// Appends a packet, with a separator unless it is the first.
fn put_packet(payload: &mut BytesMut, parts: &[&[u8]]) {
    if !payload.is_empty() {
        payload.put_u8(payload::SEPARATOR);
    }
    parts.iter().for_each(|part| payload.put_slice(part));
}

fn put(payload: &mut BytesMut, frames: &Frames) {
    payload.reserve(payload_len(frames));
    for PacketParts { is_text, parts } in frames.first_packets() {
        match is_text {
            true => put_packet(payload, &parts),
            false => put_packet(payload, &[b"b", base64::encode(&parts.concat()).as_bytes()]),
        }
    }
}

impl FrameSink for PollingSink {
    async fn ready(&mut self) {
        if self.websocket.is_some() {
            return;
        }
        let (outbox, link) = (self.session.outbox(), self.link());
        let writable = poll_fn(|cx| {
            outbox.register_task(cx);
            link.writable().map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        if let Writable::WebSocket(sink) = writable {
            self.reserving = None;
            self.memory.resize(0);
            self.websocket = Some(sink);
        }
    }

    async fn write(&mut self, batch: &mut Batch) -> io::Result<Written> {
        loop {
            self.ready().await;
            if let Some(websocket) = &mut self.websocket {
                return websocket.write(batch).await;
            }
            let bytes = self.payload_bytes(batch);
            let is_large = bytes > limits::BURST_BYTES;
            let is_ping_alone = is_large && batch[0].is_control();
            let mut memory = None;
            if is_large && !is_ping_alone {
                memory = Box::pin(self.reserve(bytes)).await;
                if memory.is_none() {
                    return Ok(Written::default());
                }
            }
            let Some(get) = self.link().take_get(self.session.outbox()) else {
                // An upgrade released the GET.
                continue;
            };
            let (mut payload, written) = match is_ping_alone {
                true => self.payload(&mut batch.drain(..1).collect(), 0),
                false => self.payload(batch, bytes),
            };
            if let Some(memory) = memory {
                payload = memory.attach(payload);
            }
            // A client that disconnects before the response closes the session: see `Polling::get`.
            get.send(Ok(payload))
                .map_err(|_| io::ErrorKind::BrokenPipe)?;
            return Ok(written);
        }
    }

    async fn flush(&mut self) -> io::Result<()> {
        match &mut self.websocket {
            Some(websocket) => websocket.flush().await,
            None => Ok(()),
        }
    }

    fn shared_writer(&self) -> Option<&Arc<dyn SharedWriter>> {
        self.websocket.as_ref()?.shared_writer()
    }

    fn boundary(&self) -> usize {
        self.websocket.as_ref().map_or(0, FrameSink::boundary)
    }

    async fn close(
        &mut self,
        reason: CloseReason,
        text: Option<&'static str>,
        client: ClientKind,
    ) -> io::Result<()> {
        if let Some(Writable::WebSocket(sink)) = self.link().writable() {
            self.websocket = Some(sink);
        }
        if let Some(websocket) = &mut self.websocket {
            return websocket.close(reason, text, client).await;
        }
        // A drain handles the queued POST after this close.
        if reason != CloseReason::ClientClosed && !self.session.is_draining() {
            self.link().stop_posts();
        }
        match reason {
            // The client's GET may still be on its way on another connection, and must be released
            // too. The POST completes after that, so a GET sent after the POST's response finds no
            // session.
            CloseReason::ClientClosed => {
                let late = tokio::time::timeout(limits::POLLING_RACE_DEADLINE, self.ready());
                if late.await.is_err() {
                    debug!(sid = ?self.session.sid(),
                        "client closed the session without a pending GET");
                }
                self.end_with(Ok(NOOP));
                self.link().stop_posts();
            }
            // A later GET receives the same error.
            reason if reason.passes() => self.end_with(Err(RequestError::Unknown)),
            reason if is_protocol_violation(reason) => self.end_with(Ok(CLOSE)),
            // Send CLOSE in its own payload, after the last events. A client that receives both
            // together delivers those events and then recovers from an offset before them.
            _ => {
                let is_late = reason == CloseReason::Violation
                    && futures_util::poll!(std::pin::pin!(self.ready())).is_pending();
                self.ready().await;
                if let Some(websocket) = &mut self.websocket {
                    return websocket.close(reason, text, client).await;
                }
                // The Node.js server puts NOOP first if the GET arrives after the violation.
                self.end_with(Ok(if is_late {
                    Bytes::from_static(b"6\x1e1")
                } else {
                    CLOSE
                }));
            }
        }
        Ok(())
    }

    fn flushes(&self, reason: CloseReason) -> bool {
        reason.flushes() && (self.websocket.is_some() || !is_protocol_violation(reason))
    }

    fn close_deadline(&self) -> Duration {
        match self.websocket {
            Some(_) => limits::CLOSE_FLUSH_DEADLINE,
            None => limits::POLLING_CLOSE_DEADLINE,
        }
    }
}

/// Whether the client violated Engine.IO, in which case it gets no time to fetch more packets.
const fn is_protocol_violation(reason: CloseReason) -> bool {
    matches!(reason, CloseReason::ParseError | CloseReason::TooLarge)
}
