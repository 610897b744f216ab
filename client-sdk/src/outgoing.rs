//! A socket's bounded send queue and its pending acknowledgements. Does no I/O.
//!
//! A packet leaves the queue when it is handed to the transport. After a connection loss, every
//! emit is therefore either known to be unsent or has an unknown outcome.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::{AckError, EmitError};
use crate::event::Args;
use crate::resume::SessionNumber;

/// The acknowledgement of an emit, or the reason why there is none.
pub(crate) type AckResult = Result<Args, AckError>;

/// One Socket.IO packet ready for the wire.
#[derive(Debug, Clone)]
pub(crate) struct Outgoing {
    /// The Engine.IO text packet.
    pub(crate) text: Bytes,
    /// The binary messages that follow it.
    pub(crate) attachments: Vec<Bytes>,
    pub(crate) kind: OutgoingKind,
}

/// The type of a queued packet, which decides its fate when the connection is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutgoingKind {
    /// An emit, which waits for the next connection.
    Emit,
    /// An emit that expects an acknowledgement with this id. It waits until its deadline, which the
    /// queue enforces, because the caller may be gone.
    Request { id: u64, deadline: Instant },
    /// An acknowledgement of a server event. It is dropped, being useless on another connection.
    Ack,
}

impl OutgoingKind {
    fn is_expired(self) -> bool {
        matches!(self, Self::Request { deadline, .. } if deadline <= Instant::now())
    }
}

impl Outgoing {
    fn byte_count(&self) -> usize {
        self.text.len() + self.attachments.iter().map(Bytes::len).sum::<usize>()
    }
}

/// The packets waiting to be sent.
#[derive(Debug)]
pub(crate) struct SendQueue {
    /// Oldest first.
    packets: VecDeque<Outgoing>,
    /// Sum of the packets' bytes.
    bytes: usize,
    count_max: usize,
    /// The limit for `bytes`. An empty queue accepts one packet of any size.
    bytes_max: usize,
}

impl SendQueue {
    pub(crate) fn new(count_max: usize, bytes_max: usize) -> Self {
        Self {
            packets: VecDeque::new(),
            bytes: 0,
            count_max,
            bytes_max,
        }
    }

    /// Appends a packet unless the queue is full.
    pub(crate) fn push(&mut self, packet: Outgoing) -> Result<(), EmitError> {
        let bytes = packet.byte_count();
        if !self.has_room(bytes) {
            self.retain(|kind| !kind.is_expired());
        }
        if !self.has_room(bytes) {
            return Err(EmitError::BufferFull {
                count: self.packets.len(),
                bytes: self.bytes,
            });
        }
        self.bytes += bytes;
        self.packets.push_back(packet);
        Ok(())
    }

    fn has_room(&self, bytes: usize) -> bool {
        let fits = self.packets.is_empty() || self.bytes + bytes <= self.bytes_max;
        fits && self.packets.len() < self.count_max
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.packets.is_empty()
    }

    /// Takes the oldest packet that has not expired, to hand it to the transport.
    pub(crate) fn pop(&mut self) -> Option<Outgoing> {
        loop {
            let packet = self.packets.pop_front()?;
            self.bytes -= packet.byte_count();
            if !packet.kind.is_expired() {
                return Some(packet);
            }
        }
    }

    /// Undoes [`Self::pop`], even if the queue is full.
    pub(crate) fn put_back(&mut self, packet: Outgoing) {
        self.bytes += packet.byte_count();
        self.packets.push_front(packet);
    }

    /// Removes the emit with this ack id, if it is still queued.
    pub(crate) fn cancel(&mut self, cancelled: u64) {
        self.retain(|kind| !matches!(kind, OutgoingKind::Request { id, .. } if id == cancelled));
    }

    /// Drops queued acknowledgements, which belong to the lost connection.
    pub(crate) fn drop_acks(&mut self) {
        self.retain(|kind| kind != OutgoingKind::Ack);
    }

    /// Drops all packets after a final disconnect.
    pub(crate) fn clear(&mut self) {
        self.packets.clear();
        self.bytes = 0;
    }

    fn retain(&mut self, keep: impl Fn(OutgoingKind) -> bool) {
        let bytes = &mut self.bytes;
        self.packets.retain(|packet| {
            let is_kept = keep(packet.kind);
            if !is_kept {
                *bytes -= packet.byte_count();
            }
            is_kept
        });
    }
}

/// The acknowledgements that a socket waits for. The application bounds their number, because it
/// holds an `AckPending` for each.
#[derive(Debug, Default)]
pub(crate) struct PendingAcks {
    /// By ack id.
    pending: HashMap<u64, Pending>,
    /// The id of the next emit. Ids are never reused, so a late acknowledgement matches nothing.
    next_id: u64,
}

/// One awaited acknowledgement.
#[derive(Debug)]
struct Pending {
    /// Whether the emit was handed to a transport.
    is_sent: bool,
    /// The only session in which the emit may be sent.
    session: Option<SessionNumber>,
    reply: oneshot::Sender<AckResult>,
}

impl PendingAcks {
    /// Allocates an ack id and returns it with the receiver for the acknowledgement.
    pub(crate) fn register(
        &mut self,
        session: Option<SessionNumber>,
    ) -> (u64, oneshot::Receiver<AckResult>) {
        let id = self.next_id;
        self.next_id += 1;
        let (reply, answer) = oneshot::channel();
        let pending = Pending {
            is_sent: false,
            session,
            reply,
        };
        self.pending.insert(id, pending);
        (id, answer)
    }

    /// Records that the emit was handed to the transport.
    pub(crate) fn sent(&mut self, id: u64) {
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.is_sent = true;
        }
    }

    /// Whether the emit is awaited, and was never handed to a transport.
    pub(crate) fn is_unsent(&self, id: u64) -> bool {
        self.pending
            .get(&id)
            .is_some_and(|pending| !pending.is_sent)
    }

    /// Whether the emit may be sent only in one session.
    pub(crate) fn is_bound(&self, id: u64) -> bool {
        self.pending
            .get(&id)
            .is_some_and(|pending| pending.session.is_some())
    }

    /// Fails the emits for a session other than `current`, and removes them from `queue`.
    pub(crate) fn fail_other_sessions(
        &mut self,
        current: Option<SessionNumber>,
        queue: &mut SendQueue,
    ) {
        let is_stale = |_: &u64, pending: &mut Pending| {
            pending.session.is_some() && pending.session != current
        };
        for (id, pending) in self.pending.extract_if(is_stale) {
            queue.cancel(id);
            let error = match pending.is_sent {
                true => AckError::UnknownOutcome,
                false => AckError::Closed,
            };
            drop(pending.reply.send(Err(error)));
        }
    }

    /// Stops waiting for this acknowledgement.
    pub(crate) fn forget(&mut self, id: u64) {
        self.pending.remove(&id);
    }

    /// Delivers an acknowledgement, or drops it if no caller is waiting.
    pub(crate) fn resolve(&mut self, id: u64, result: AckResult) {
        if let Some(pending) = self.pending.remove(&id) {
            // The receiver may have just been dropped.
            drop(pending.reply.send(result));
        }
    }

    /// Fails all sent emits with an unknown outcome after a connection loss. Unsent ones keep
    /// waiting.
    pub(crate) fn fail_sent(&mut self) {
        let sent: Vec<u64> = self
            .pending
            .iter()
            .filter_map(|(id, pending)| pending.is_sent.then_some(*id))
            .collect();
        for id in sent {
            self.resolve(id, Err(AckError::UnknownOutcome));
        }
    }

    /// Fails all pending acknowledgements after a final disconnect.
    pub(crate) fn close(&mut self) {
        self.fail_sent();
        for (_, pending) in self.pending.drain() {
            drop(pending.reply.send(Err(AckError::Closed)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(kind: OutgoingKind, bytes: usize) -> Outgoing {
        Outgoing {
            text: Bytes::from(vec![b'4'; bytes]),
            attachments: Vec::new(),
            kind,
        }
    }

    #[test]
    fn the_queue_rejects_packets_over_its_count_and_byte_limits() {
        let mut queue = SendQueue::new(2, 100);
        queue.push(packet(OutgoingKind::Emit, 500)).unwrap();
        assert!(queue.push(packet(OutgoingKind::Emit, 1)).is_err());
        queue.pop().unwrap();
        queue.push(packet(OutgoingKind::Emit, 50)).unwrap();
        queue.push(packet(OutgoingKind::Emit, 50)).unwrap();
        let refused = queue.push(packet(OutgoingKind::Emit, 0));
        assert_eq!(
            refused,
            Err(EmitError::BufferFull {
                count: 2,
                bytes: 100
            })
        );
    }

    #[test]
    fn only_an_unsent_emit_can_be_cancelled() {
        let mut queue = SendQueue::new(9, 100);
        let deadline = Instant::now() + std::time::Duration::from_secs(3600);
        for id in [1, 2] {
            let kind = OutgoingKind::Request { id, deadline };
            queue.push(packet(kind, 10)).unwrap();
        }
        queue.pop().unwrap();
        queue.cancel(1);
        assert_eq!((queue.packets.len(), queue.bytes), (1, 10));
        queue.cancel(2);
        assert_eq!((queue.packets.len(), queue.bytes), (0, 0));
    }

    #[test]
    fn a_disconnect_drops_queued_acks_but_keeps_queued_emits() {
        let mut queue = SendQueue::new(9, 100);
        queue.push(packet(OutgoingKind::Ack, 10)).unwrap();
        queue.push(packet(OutgoingKind::Emit, 10)).unwrap();
        queue.drop_acks();
        assert_eq!(queue.pop().unwrap().kind, OutgoingKind::Emit);
        assert_eq!(queue.bytes, 0);
    }

    #[test]
    fn a_disconnect_fails_only_the_requests_that_were_sent() {
        let mut acks = PendingAcks::default();
        let (sent, mut sent_answer) = acks.register(None);
        let (unsent, mut unsent_answer) = acks.register(None);
        acks.sent(sent);
        acks.fail_sent();
        let answer = sent_answer.try_recv().unwrap();
        assert_eq!(answer, Err(AckError::UnknownOutcome));
        assert!(unsent_answer.try_recv().is_err());
        acks.resolve(unsent, Ok(Args::new()));
        assert_eq!(unsent_answer.try_recv().unwrap(), Ok(Args::new()));
    }
}
