//! The write half of an open transport. It sends control packets first, then the sockets' packets
//! in round-robin order.
//!
//! A packet leaves its socket's queue only when the transport is ready for it. After a connection
//! loss, any packet that is still queued is therefore known to be unsent.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::SinkExt;

use crate::outgoing::OutgoingKind;
use crate::socket_core::SocketCore;
use crate::transport::{Message, TransportError, Unsent, Writer};

/// Reading pauses when this many messages are pending, because each ping that is read adds a pong.
const MESSAGES_MAX: usize = 64;

/// A client's sockets in creation order.
pub(crate) type Sockets = [Arc<SocketCore>];

/// A transport's writer with its pending messages.
pub(crate) struct WriteHalf {
    writer: Writer,
    unsent: Unsent,
    /// Control packets and the previous packet's attachments, which precede the next socket packet.
    messages: VecDeque<Message>,
    /// The index of the next socket in the round robin.
    turn: usize,
}

impl WriteHalf {
    pub(crate) fn new(writer: Writer, unsent: Unsent) -> Self {
        Self {
            writer,
            unsent,
            messages: VecDeque::new(),
            turn: 0,
        }
    }

    /// Queues a control packet.
    pub(crate) fn push(&mut self, text: Bytes) {
        self.messages.push_back(Message::Text(text));
        self.unsent.push(None);
    }

    /// Returns the emits that a lost transport has not sent to the queues of their sockets.
    pub(crate) fn requeue_unsent(&self, sockets: &Sockets) {
        for (index, packet) in self.unsent.reclaim().into_iter().rev() {
            sockets[index].requeue(packet);
        }
    }

    /// Whether the backlog is large enough to pause reading.
    pub(crate) fn has_backlog(&self) -> bool {
        self.messages.len() >= MESSAGES_MAX
    }

    /// Writes and flushes everything that is queued. Cancel safe.
    pub(crate) async fn flush(&mut self, sockets: &Sockets) -> Result<(), TransportError> {
        poll_fn(|cx| self.poll(sockets, cx)).await
    }

    fn poll(
        &mut self,
        sockets: &Sockets,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), TransportError>> {
        loop {
            ready!(self.writer.as_mut().poll_ready(cx))?;
            match self.next_message(sockets) {
                Some(message) => self.writer.as_mut().start_send(message)?,
                None => return self.writer.as_mut().poll_flush(cx),
            }
        }
    }

    /// Control packets and attachments first, then one packet of each socket in turn.
    fn next_message(&mut self, sockets: &Sockets) -> Option<Message> {
        if let Some(message) = self.messages.pop_front() {
            return Some(message);
        }
        for _ in sockets {
            let index = self.turn % sockets.len();
            self.turn = (self.turn + 1) % sockets.len();
            if let Some(packet) = sockets[index].next_packet() {
                packet
                    .attachments
                    .iter()
                    .for_each(|_| self.unsent.push(None));
                let is_emit = packet.kind == OutgoingKind::Emit;
                self.unsent.push(is_emit.then(|| (index, packet.clone())));
                let attachments = packet.attachments.into_iter().map(Message::Binary);
                self.messages.extend(attachments);
                return Some(Message::Text(packet.text));
            }
        }
        None
    }

    /// Sends a close frame. Long-polling sends its close packet only after the writer is dropped.
    pub(crate) async fn close(mut self) -> Result<(), TransportError> {
        self.writer.close().await
    }
}
