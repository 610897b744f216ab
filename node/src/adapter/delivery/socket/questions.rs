//! What a socket's client was asked and has not answered: each question has an ack id of this
//! socket's own.

use std::collections::VecDeque;

use super::local::LocalSocket;
use roomcast_core::ids::Position;
use roomcast_core::limits;

/// Clients in Java, C++, .NET and Rust read an ack id as a signed number of 32 bits.
const ACK_ID_MAX: u32 = i32::MAX as u32;

/// Ack ids that each entry of the log has to itself.
const ENTRY_IDS_BITS: u32 = 8;

/// A question that a client has not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Asked {
    /// The ack id that its client knows.
    pub(crate) id: u64,
    /// The request that it stands for, which names the node that asked.
    pub(crate) request: u64,
}

/// See the module's text.
#[derive(Debug)]
pub(super) struct OpenQuestions {
    /// Oldest first; above the bound the oldest counts as unanswered.
    open: VecDeque<Asked>,
    next_ack_id: u32,
    /// Where the last question stands in the log that this socket was given.
    pub(super) last: Position,
}

impl OpenQuestions {
    pub(super) fn new() -> Self {
        Self {
            open: VecDeque::new(),
            next_ack_id: 0,
            last: Position::ZERO,
        }
    }

    /// Notes a question of the log, and gives it its ack id.
    pub(super) fn ask(&mut self, position: Position, request: u64) -> u32 {
        let id = self.next_ack_id;
        self.next_ack_id = (id + 1) & ACK_ID_MAX;
        self.last = position;
        self.push(Asked {
            id: id.into(),
            request,
        });
        id
    }

    fn push(&mut self, asked: Asked) {
        if self.open.len() == limits::SOCKET_REQUESTS_MAX {
            self.open.pop_front();
        }
        self.open.push_back(asked);
    }

    /// Takes all of them, oldest first.
    pub(super) fn take(&mut self) -> Vec<Asked> {
        self.open.drain(..).collect()
    }
}

impl LocalSocket {
    /// The request that an ack of the client answers, if it was asked under this id and has not
    /// answered yet.
    pub(crate) fn take_asked(&self, ack_id: u64) -> Option<u64> {
        let open = &mut self.delivery.lock().questions.open;
        let found = open.iter().position(|asked| asked.id == ack_id)?;
        open.remove(found).map(|asked| asked.request)
    }

    /// From here on its ack ids are later than those of any question before `position`: a client
    /// that was asked on an earlier connection may answer on this one.
    pub(crate) fn skip_ack_ids(&self, position: Position) {
        let next = (position.index << ENTRY_IDS_BITS) as u32 & ACK_ID_MAX;
        self.delivery.lock().questions.next_ack_id = next;
    }

    /// Takes over what the client was asked at another node, and has not answered there.
    pub(crate) fn adopt_questions(&self, asked: &[Asked]) {
        let questions = &mut self.delivery.lock().questions;
        asked.iter().for_each(|asked| questions.push(*asked));
    }
}
