//! A group's last questions: events that expect an acknowledgement. One that was asked while its
//! socket moved here reached neither node: the old one had stopped the socket, and no replay brings
//! questions. So the new one asks.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use roomcast_core::ids::{Position, SocketId};
use roomcast_core::limits;
use roomcast_state::Event;

/// Sockets that are looked up for each client that comes.
const LOOKED_AT_MAX: usize = 256;

/// See the module's text.
#[derive(Debug, Default)]
pub(in crate::adapter) struct Questions {
    recent: VecDeque<Arc<Event>>,
    bytes: usize,
}

impl Questions {
    /// Keeps an event if it wants answers; above the bound the oldest one is forgotten.
    pub(in crate::adapter) fn note(&mut self, event: &Arc<Event>) {
        if event.request.is_none() {
            return;
        }
        self.bytes += bytes(event);
        self.recent.push_back(Arc::clone(event));
        while self.recent.len() > limits::QUESTIONS_KEPT_MAX
            || self.bytes > limits::QUESTIONS_KEPT_BYTES_MAX && self.recent.len() > 1
        {
            let oldest = self.recent.pop_front();
            self.bytes -= oldest.map_or(0, |event| bytes(&event));
        }
    }

    /// Whether a client may still answer one of them on another connection: somebody was asked who
    /// is not here any more. Too many to look at count as that.
    pub(in crate::adapter) fn may_be_owed(&self, is_here: impl Fn(&SocketId) -> bool) -> bool {
        let requests = self
            .recent
            .iter()
            .filter_map(|event| event.request.as_ref());
        let mut asked = requests.flat_map(|request| request.expected.iter());
        asked.by_ref().take(LOOKED_AT_MAX).any(|id| !is_here(id)) || asked.next().is_some()
    }

    /// What a socket was asked after `start`, oldest first.
    pub(in crate::adapter) fn after(
        &self,
        start: Position,
        socket: SocketId,
    ) -> impl Iterator<Item = &Arc<Event>> {
        let later = self
            .recent
            .iter()
            .filter(move |event| event.position > start);
        later.filter(move |event| {
            let request = event.request.as_ref();
            request.is_some_and(|request| request.expected.contains(&socket))
        })
    }
}

fn bytes(event: &Event) -> usize {
    event.event.len() + event.attachments.iter().map(Bytes::len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapter::testing::{event, id};
    use roomcast_state::AckRequest;

    fn question(index: u64, bytes: usize) -> Arc<Event> {
        let mut event = event(Position::new(index, 0), &[], &[]);
        event.attachments = vec![vec![0; bytes].into()];
        event.request = Some(AckRequest {
            number: index,
            incarnation: 1,
            expected: [id(1)].into(),
        });
        Arc::new(event)
    }

    fn kept(questions: &Questions, start: u64, socket: u8) -> Vec<u64> {
        let kept = questions.after(Position::new(start, 0), id(socket));
        kept.map(|event| event.position.index).collect()
    }

    #[test]
    fn a_socket_finds_what_it_alone_was_asked_and_the_oldest_is_forgotten() {
        let mut questions = Questions::default();
        questions.note(&Arc::new(event(Position::new(1, 0), &[], &[])));
        (2..5).for_each(|index| questions.note(&question(index, 0)));
        assert_eq!(kept(&questions, 2, 1), [3, 4]);
        assert_eq!(kept(&questions, 0, 2), [0; 0], "another socket");
        questions.note(&question(5, limits::QUESTIONS_KEPT_BYTES_MAX));
        assert_eq!(kept(&questions, 0, 1), [5], "a large one is kept alone");
        let many = limits::QUESTIONS_KEPT_MAX as u64;
        (6..=6 + many).for_each(|index| questions.note(&question(index, 0)));
        assert_eq!(kept(&questions, 0, 1).len() as u64, many);
    }
}
