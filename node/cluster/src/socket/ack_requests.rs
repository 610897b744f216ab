//! Tracks the ack requests that a socket's client has not acknowledged, and assigns their ack ids.

use std::collections::VecDeque;

use roomcast_types::ids::Position;
use roomcast_types::limits;

use super::local::LocalSocket;

/// Clients in Java, C++, .NET and Rust read an ack id as a signed 32-bit integer.
const ACK_ID_MAX: u32 = i32::MAX as u32;

/// On a socket with a channel, this bit is set in the node's ack ids and clear in the backend's.
const NODE_ID_BIT: u32 = 1 << 30;

/// Each log entry reserves this many bits of ack ids.
const ENTRY_IDS_BITS: u32 = 8;

/// An ack request that a client has not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PendingAck {
    /// The ack id that was sent to the client.
    pub id: u64,
    /// The request number, which identifies the requesting node.
    pub request: u64,
}

/// The unacknowledged ack requests of one socket.
#[derive(Debug)]
pub(super) struct OpenAckRequests {
    /// Oldest first. At the limit, the oldest request is dropped and counts as unacknowledged.
    open: VecDeque<PendingAck>,
    next_ack_id: u32,
    /// The bits that are set in every id.
    id_bits: u32,
    /// The log position of the last ack request given to this socket.
    pub(super) last: Position,
}

impl OpenAckRequests {
    pub(super) fn new() -> Self {
        Self {
            open: VecDeque::new(),
            next_ack_id: 0,
            id_bits: 0,
            last: Position::ZERO,
        }
    }

    /// Records an ack request and returns its ack id.
    pub(super) fn register(&mut self, position: Position, request: u64) -> u32 {
        let id = self.next_ack_id | self.id_bits;
        self.next_ack_id = (id + 1) & ACK_ID_MAX;
        self.last = position;
        self.push(PendingAck {
            id: id.into(),
            request,
        });
        id
    }

    /// Leaves the lower half of the ids to the socket's backend.
    pub(super) fn share_ids(&mut self) {
        self.id_bits = NODE_ID_BIT;
    }

    fn push(&mut self, pending: PendingAck) {
        if self.open.len() == limits::SOCKET_REQUESTS_MAX {
            self.open.pop_front();
        }
        self.open.push_back(pending);
    }

    /// Takes all open requests, oldest first.
    pub(super) fn take(&mut self) -> Vec<PendingAck> {
        self.open.drain(..).collect()
    }
}

impl LocalSocket {
    /// Removes the open request with this ack id, and returns its request number.
    pub fn take_ack_request(&self, ack_id: u64) -> Option<u64> {
        let open = &mut self.delivery.lock().ack_requests.open;
        let found = open.iter().position(|pending| pending.id == ack_id)?;
        open.remove(found).map(|pending| pending.request)
    }

    /// Advances the ack ids past those of any request before `position`. The client may use this
    /// connection to acknowledge a request from an earlier connection.
    pub(crate) fn skip_ack_ids(&self, position: Position) {
        let next = (position.index << ENTRY_IDS_BITS) as u32 & ACK_ID_MAX;
        self.delivery.lock().ack_requests.next_ack_id = next;
    }

    /// Takes over the open requests of a socket that moved here from another node.
    pub(crate) fn adopt_ack_requests(&self, pending: &[PendingAck]) {
        let ack_requests = &mut self.delivery.lock().ack_requests;
        pending
            .iter()
            .for_each(|pending| ack_requests.push(*pending));
    }
}
