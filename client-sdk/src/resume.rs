//! The state that a socket needs to resume its session: the pid, the offset, and the replayed
//! events that are already in the inbox. Does no I/O.
//!
//! A reconnect sends the offset of the last event *handed to the application*, not of the last one
//! received. The server therefore replays events that are still in the inbox. They are recognised
//! by their offsets and are not queued twice.

use std::collections::VecDeque;
use std::sync::Arc;

use roomcast_proto::offset::ResumeOffset;

use crate::event::ResumeToken;
use crate::options::Acknowledgement;

/// Numbers a socket's sessions, so that a late hand-over of an earlier session's event does not
/// advance the current offset.
pub(crate) type SessionNumber = u64;

/// Whether both offsets are from the same Roomcast log, and `first` is the earlier one.
pub(crate) fn is_before(first: &str, second: &str) -> bool {
    match (
        first.parse::<ResumeOffset>(),
        second.parse::<ResumeOffset>(),
    ) {
        (Ok(first), Ok(second)) => first.offset.epoch == second.offset.epoch && first < second,
        _ => false,
    }
}

/// The position in the log of the event with this trailing offset.
pub(crate) fn log_position(offset: &str) -> Option<String> {
    Some(offset.parse::<ResumeOffset>().ok()?.event().to_string())
}

/// The resume state of one socket. It has no `Debug`, because the pid must not be logged.
pub(crate) struct ResumeState {
    /// The session's private id; `None` before the first CONNECT and without recovery.
    pid: Option<String>,
    /// Incremented whenever a session ends or is not recovered.
    session: SessionNumber,
    /// The offset to send with the next CONNECT.
    offset: Option<Arc<str>>,
    /// Offsets of inbox events that the replay will repeat, oldest first. Bounded by the inbox.
    replayed: VecDeque<Arc<str>>,
    /// What advances `offset`.
    acknowledgement: Acknowledgement,
    /// A durable subscriber keeps its offset when it disconnects.
    is_subscriber: bool,
}

impl ResumeState {
    /// Starts from the token of an earlier process, if there is one.
    pub(crate) fn new(
        token: Option<ResumeToken>,
        acknowledgement: Acknowledgement,
        is_subscriber: bool,
    ) -> Self {
        let (pid, offset) = match token {
            Some(token) => (token.pid, token.offset.map(Arc::from)),
            None => (None, None),
        };
        Self {
            pid,
            session: 0,
            offset,
            replayed: VecDeque::new(),
            acknowledgement,
            is_subscriber,
        }
    }

    /// The pid and offset for a CONNECT. `in_inbox` are the offsets of the events that were
    /// received in the present session and not yet handed over, oldest first.
    pub(crate) fn request(
        &mut self,
        in_inbox: impl Iterator<Item = Arc<str>>,
    ) -> (Option<&str>, Option<&str>) {
        self.replayed.clear();
        if self.acknowledgement == Acknowledgement::OnHandOver {
            // An event with the requested offset is not logged, so it is not replayed.
            self.replayed
                .extend(in_inbox.filter(|offset| Some(offset) != self.offset.as_ref()));
        }
        (self.pid.as_deref(), self.offset.as_deref())
    }

    /// Handles the server's CONNECT and returns whether the session was recovered. Without a
    /// `verdict` from the server, applies the official client's rule: the pid is unchanged.
    ///
    /// A durable subscriber's name can recover a session that has replaced the known one. That
    /// does not count as recovered.
    pub(crate) fn connected(&mut self, pid: Option<&str>, verdict: Option<bool>) -> bool {
        let is_same = pid.is_some() && pid == self.pid.as_deref();
        let recovered = verdict.unwrap_or(is_same) && (is_same || self.pid.is_none());
        self.pid = pid.map(str::to_owned);
        if !recovered {
            self.session += 1;
            self.replayed.clear();
            // An offset that the server has rejected would also fail the next resume.
            self.offset = None;
        }
        recovered
    }

    /// Whether the events of this session carry an offset.
    pub(crate) fn has_offsets(&self) -> bool {
        self.pid.is_some()
    }

    pub(crate) fn pid(&self) -> Option<&str> {
        self.pid.as_deref()
    }

    /// Whether the replay has not yet passed the events in the inbox. A new event is then not a
    /// logged one, and its offset would move the socket's offset back.
    pub(crate) fn is_repeating(&self) -> bool {
        !self.replayed.is_empty()
    }

    pub(crate) fn session(&self) -> SessionNumber {
        self.session
    }

    /// Whether an incoming event is new, rather than a replay of one in the inbox.
    ///
    /// Events arrive in the order of their offsets, so the first later offset ends the comparison.
    pub(crate) fn is_new(&mut self, offset: &str) -> bool {
        if let Some(at) = self.replayed.iter().position(|known| **known == *offset) {
            self.replayed.drain(..=at);
            return false;
        }
        if self
            .replayed
            .back()
            .is_some_and(|last| !is_before(offset, last))
        {
            self.replayed.clear();
        }
        true
    }

    /// Records that an event was handed to the application.
    pub(crate) fn handed_over(&mut self, session: SessionNumber, offset: &Arc<str>) {
        if self.acknowledgement == Acknowledgement::OnHandOver && session == self.session {
            self.offset = Some(offset.clone());
        }
    }

    /// Records that the application has handled everything up to `offset`.
    pub(crate) fn acknowledge(&mut self, offset: &str) {
        self.offset = Some(offset.into());
    }

    /// Forgets the session after the server or the application has ended it.
    pub(crate) fn end(&mut self) {
        self.pid = None;
        self.session += 1;
        self.replayed.clear();
        if !self.is_subscriber {
            self.offset = None;
        }
    }

    /// Returns the token with which another process can resume the session.
    pub(crate) fn token(&self) -> Option<ResumeToken> {
        let pid = Some(self.pid.clone()?);
        Some(ResumeToken {
            pid,
            offset: self.offset.as_deref().map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arcs(offsets: &[&str]) -> impl Iterator<Item = Arc<str>> {
        offsets
            .iter()
            .map(|offset| Arc::from(*offset))
            .collect::<Vec<_>>()
            .into_iter()
    }

    fn connected(acknowledgement: Acknowledgement) -> ResumeState {
        let mut resume = ResumeState::new(None, acknowledgement, false);
        assert!(!resume.connected(Some("p"), None));
        resume
    }

    #[test]
    fn an_event_in_the_inbox_does_not_move_the_offset_and_is_not_taken_twice() {
        let mut resume = connected(Acknowledgement::OnHandOver);
        resume.handed_over(1, &"e.1.0".into());
        let request = resume.request(arcs(&["e.2.0", "e.3.0"]));
        assert_eq!(request, (Some("p"), Some("e.1.0")));
        assert!(resume.connected(Some("p"), None));
        assert!(!resume.is_new("e.2.0"));
        assert!(!resume.is_new("e.3.0"));
        assert!(resume.is_new("e.4.0"));
    }

    #[test]
    fn the_first_new_event_ends_the_comparison() {
        let mut resume = connected(Acknowledgement::OnHandOver);
        resume.request(arcs(&["e.2.0"]));
        resume.connected(Some("p"), None);
        assert!(resume.is_new("e.5.0"));
        assert!(resume.is_new("e.2.0"));
    }

    #[test]
    fn a_new_session_clears_the_offset_and_ignores_offsets_of_the_old_session() {
        let mut resume = connected(Acknowledgement::OnHandOver);
        resume.handed_over(1, &"e.1.0".into());
        resume.request(arcs(&["e.2.0"]));
        assert!(!resume.connected(Some("q"), None));
        resume.handed_over(1, &"e.2.0".into());
        assert!(resume.is_new("e.2.0"));
        assert_eq!(resume.request(arcs(&[])), (Some("q"), None));
    }

    #[test]
    fn manual_acknowledgement_resumes_after_the_last_acknowledged_event() {
        let mut resume = connected(Acknowledgement::Manual);
        resume.handed_over(1, &"e.1.0".into());
        assert_eq!(resume.request(arcs(&["e.2.0"])), (Some("p"), None));
        resume.connected(Some("p"), None);
        assert!(resume.is_new("e.2.0"));
        resume.acknowledge("e.1.0");
        assert_eq!(resume.token().unwrap().offset.as_deref(), Some("e.1.0"));
    }

    #[test]
    fn a_subscriber_keeps_its_offset_in_a_new_session() {
        let mut resume = ResumeState::new(None, Acknowledgement::Manual, true);
        resume.connected(Some("p"), None);
        resume.acknowledge("e.7.0");
        resume.end();
        assert_eq!(resume.request(arcs(&[])), (None, Some("e.7.0")));
        assert!(resume.connected(Some("q"), Some(true)));
    }

    #[test]
    fn an_unlogged_event_in_the_replay_of_a_join_does_not_end_the_comparison() {
        let mut resume = connected(Acknowledgement::OnHandOver);
        resume.request(arcs(&["e.z.0.2.0", "e.z.0.3.0", "e.10.0"]));
        resume.connected(Some("p"), None);
        assert!(resume.is_new("e.y.0") && resume.is_repeating());
        assert!(!resume.is_new("e.z.0.2.0"));
        assert!(resume.is_new("e.z.0.2.0") && resume.is_repeating());
        assert!(!resume.is_new("e.z.0.3.0") && !resume.is_new("e.10.0"));
        assert!(resume.is_new("e.11.0") && !resume.is_repeating());
        assert_eq!(log_position("e.z.0.2.1").unwrap(), "e.2.1");
    }

    #[test]
    fn a_subscriber_forgets_an_offset_that_the_server_has_rejected() {
        let mut resume = ResumeState::new(None, Acknowledgement::Manual, true);
        resume.acknowledge("e.7.0");
        resume.connected(Some("q"), Some(false));
        assert_eq!(resume.request(arcs(&[])), (Some("q"), None));
    }

    #[test]
    fn the_token_does_not_print_its_secret() {
        let text = format!("{:?}", connected(Acknowledgement::Manual).token().unwrap());
        assert!(!text.contains("\"p\""), "{text}");
    }
}
