//! Retains a group's recent ack requests, which are events that expect an acknowledgement.
//!
//! If a request is published while its socket moves to this node, neither node delivers it: the old
//! node has stopped the socket, and replays omit ack requests. The new node therefore delivers it
//! from this buffer.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{Position, SocketId};
use roomcast_types::limits;

use super::event::Event;
use super::recipients::Recipients;

/// The maximum number of sockets to look up for each connecting client.
const LOOKUPS_MAX: usize = 256;

/// A bounded buffer of ack requests, oldest first.
#[derive(Debug, Default)]
pub struct RecentRequests {
    recent: VecDeque<(Arc<Event>, Recipients)>,
    bytes: usize,
    /// Set if a replica has supplied the contents: the result of [`Self::may_be_acknowledged`].
    given: Option<bool>,
}

impl RecentRequests {
    /// Creates the buffer for the sockets that one entry attaches to a gateway, which does not
    /// see the requests to other nodes' sockets. It retains no further requests.
    pub(crate) fn given(may_be_acknowledged: bool, missed: Vec<(Arc<Event>, SocketId)>) -> Self {
        let request = |(event, socket)| (event, Recipients::from_iter([socket]));
        Self {
            recent: missed.into_iter().map(request).collect(),
            bytes: 0,
            given: Some(may_be_acknowledged),
        }
    }

    /// Retains an ack request. Evicts the oldest requests when over the limit.
    pub fn note(&mut self, event: &Arc<Event>, recipients: &Recipients) {
        if self.given.is_some() {
            return;
        }
        self.bytes += bytes(event);
        self.recent
            .push_back((Arc::clone(event), recipients.clone()));
        while self.recent.len() > limits::QUESTIONS_KEPT_MAX
            || self.bytes > limits::QUESTIONS_KEPT_BYTES_MAX && self.recent.len() > 1
        {
            let oldest = self.recent.pop_front();
            self.bytes -= oldest.map_or(0, |(event, _)| bytes(&event));
        }
    }

    /// Whether a client may still acknowledge one of the requests on a new connection. This is the
    /// case if a recipient is no longer connected, and is assumed if there are too many to check.
    pub fn may_be_acknowledged(&self, is_here: impl Fn(&SocketId) -> bool) -> bool {
        let mut lookups = 0;
        let is_outstanding = |(_, recipients): &(_, Recipients)| {
            lookups += recipients.candidate_count();
            lookups > LOOKUPS_MAX || !recipients.iter().all(&is_here)
        };
        self.given
            .unwrap_or_else(|| self.recent.iter().any(is_outstanding))
    }

    /// The requests to `socket` after `start`, oldest first.
    pub fn after(&self, start: Position, socket: SocketId) -> impl Iterator<Item = &Arc<Event>> {
        let later = self
            .recent
            .iter()
            .filter(move |(event, _)| event.position > start);
        let own = later.filter(move |(_, recipients)| recipients.contains(&socket));
        own.map(|(event, _)| event)
    }
}

fn bytes(event: &Event) -> usize {
    event.event.len() + event.attachments.iter().map(Bytes::len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> SocketId {
        SocketId([number; 16])
    }

    fn ask(recent_requests: &mut RecentRequests, index: u64, bytes: usize) {
        let mut event = Event::of(Default::default(), Position::new(index, 0), 0);
        event.attachments = vec![vec![0; bytes].into()];
        recent_requests.note(&Arc::new(event), &Recipients::from_iter([id(1)]));
    }

    fn kept(recent_requests: &RecentRequests, start: u64, socket: u8) -> Vec<u64> {
        let kept = recent_requests.after(Position::new(start, 0), id(socket));
        kept.map(|event| event.position.index).collect()
    }

    #[test]
    fn a_socket_finds_only_its_own_ack_requests_and_the_oldest_are_evicted() {
        let mut recent_requests = RecentRequests::default();
        (2..5).for_each(|index| ask(&mut recent_requests, index, 0));
        assert_eq!(kept(&recent_requests, 2, 1), [3, 4]);
        assert_eq!(kept(&recent_requests, 0, 2), [0; 0], "another socket");
        ask(
            &mut recent_requests,
            5,
            limits::QUESTIONS_KEPT_BYTES_MAX + 1,
        );
        assert_eq!(
            kept(&recent_requests, 0, 1),
            [5],
            "a large one is kept alone"
        );
        let many = limits::QUESTIONS_KEPT_MAX as u64;
        (6..=6 + many).for_each(|index| ask(&mut recent_requests, index, 0));
        assert_eq!(kept(&recent_requests, 0, 1).len() as u64, many);
    }

    #[test]
    fn requests_that_fill_the_byte_limit_exactly_are_kept() {
        let (mut requests, half) = (
            RecentRequests::default(),
            limits::QUESTIONS_KEPT_BYTES_MAX / 2,
        );
        (1..5).for_each(|index| ask(&mut requests, index, half));
        assert_eq!(kept(&requests, 0, 1), [3, 4]);
    }

    #[test]
    fn an_acknowledgement_is_expected_if_a_recipient_is_absent_or_there_are_too_many() {
        let mut requests = RecentRequests::default();
        (0..LOOKUPS_MAX as u64).for_each(|index| ask(&mut requests, index, 0));
        assert!(requests.may_be_acknowledged(|_| false));
        assert!(!requests.may_be_acknowledged(|_| true));
        ask(&mut requests, 999, 0);
        assert!(requests.may_be_acknowledged(|_| true));
    }
}
