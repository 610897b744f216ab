//! The queue of notices that the application has not taken yet.
//!
//! At `events_max` events the connection stops reading. State changes are always accepted, so that
//! the application always learns of a disconnection. Of a long run of consecutive state changes
//! only the newest are kept, so an unread inbox stays small. The notice of the newest session is
//! always among them, because it reports a failed resume.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::event::{Event, Notice};
use crate::resume::SessionNumber;

/// Maximum consecutive state changes kept. Older ones in the run are dropped.
const STATE_RUN_MAX: usize = 16;

/// A notice with its context. It has no `Debug`, because the pid must not be logged.
pub(crate) struct Entry {
    pub(crate) notice: Notice,
    /// The event's offset and the session in which it arrived.
    pub(crate) mark: Option<(SessionNumber, Arc<str>)>,
    /// Whether the event's last argument is the node's metadata.
    pub(crate) has_meta: bool,
    /// The event's JSON array, as it arrived.
    pub(crate) json: String,
    /// The number and the pid of the session that has connected.
    pub(crate) session: Option<(SessionNumber, Option<String>)>,
}

impl Entry {
    pub(crate) fn is_event(&self) -> bool {
        matches!(self.notice, Notice::Event(_))
    }

    fn starts_session(&self) -> bool {
        matches!(&self.notice, Notice::Connected(now) if !now.recovered)
    }
}

impl From<Notice> for Entry {
    fn from(notice: Notice) -> Self {
        Self {
            notice,
            mark: None,
            has_meta: false,
            json: String::new(),
            session: None,
        }
    }
}

/// A socket's bounded queue of notices.
pub(crate) struct InboxQueue {
    /// Oldest first.
    entries: VecDeque<Entry>,
    /// Events among the entries.
    event_count: usize,
    /// Consecutive state changes at the end of `entries`.
    state_run: usize,
    /// The bound on `event_count`.
    events_max: usize,
    /// False after the application has dropped its inbox. Events then count as delivered.
    is_open: bool,
    /// `true` once nothing more will be pushed.
    is_ended: bool,
}

impl InboxQueue {
    pub(crate) fn new(events_max: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            event_count: 0,
            state_run: 0,
            events_max: events_max.max(1),
            is_open: true,
            is_ended: false,
        }
    }

    /// Whether the connection has to stop reading.
    pub(crate) fn is_full(&self) -> bool {
        self.event_count >= self.events_max
    }

    /// Whether the application still holds the other end.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Appends an event. The caller has checked that there is room.
    pub(crate) fn push_event(
        &mut self,
        event: Event,
        json: &[u8],
        mark: Option<(SessionNumber, Arc<str>)>,
        has_meta: bool,
    ) {
        if !self.is_open {
            return;
        }
        self.event_count += 1;
        self.state_run = 0;
        self.entries.push_back(Entry {
            notice: Notice::Event(event),
            mark,
            has_meta,
            json: String::from_utf8_lossy(json).into_owned(),
            session: None,
        });
    }

    /// Appends a change of state, dropping the oldest of a long run.
    pub(crate) fn push_state(&mut self, entry: impl Into<Entry>) {
        if !self.is_open {
            return;
        }
        if self.state_run == STATE_RUN_MAX {
            let oldest = self.entries.len() - self.state_run;
            let newest_session = self.entries.iter().rposition(Entry::starts_session);
            self.entries
                .remove(oldest + usize::from(newest_session == Some(oldest)));
            self.state_run -= 1;
        }
        self.state_run += 1;
        self.entries.push_back(entry.into());
    }

    /// Takes the oldest entry.
    pub(crate) fn pop(&mut self) -> Option<Entry> {
        let entry = self.entries.pop_front()?;
        if entry.is_event() {
            self.event_count -= 1;
        }
        self.state_run = self.state_run.min(self.entries.len());
        Some(entry)
    }

    /// Returns the offsets of the queued events of `session`, oldest first. Consecutive duplicates
    /// are skipped: a transient event carries the offset of the preceding logged event.
    pub(crate) fn offsets(&self, session: SessionNumber) -> impl Iterator<Item = Arc<str>> + '_ {
        let mut last: Option<Arc<str>> = None;
        self.entries.iter().filter_map(move |entry| {
            let (of, offset) = entry.mark.as_ref()?;
            if *of != session || last.as_ref() == Some(offset) {
                return None;
            }
            last = Some(offset.clone());
            last.clone()
        })
    }

    pub(crate) fn event_count(&self) -> usize {
        self.event_count
    }

    /// Closes the queue after the application has dropped its inbox, and returns the entries.
    pub(crate) fn close(&mut self) -> VecDeque<Entry> {
        self.is_open = false;
        self.event_count = 0;
        self.state_run = 0;
        std::mem::take(&mut self.entries)
    }

    /// Records that the client is closed, so no more notices will arrive.
    pub(crate) fn end(&mut self) {
        self.is_ended = true;
    }

    /// Whether nothing more will come once the entries are taken.
    pub(crate) fn is_ended(&self) -> bool {
        self.is_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Connected, DisconnectReason};

    fn event(name: &str) -> Event {
        Event {
            name: name.to_owned(),
            args: Vec::new(),
            attachments: Vec::new(),
            offset: None,
            ack: None,
        }
    }

    fn disconnected() -> Notice {
        Notice::Disconnected {
            reason: DisconnectReason::Cut,
        }
    }

    #[test]
    fn a_flapping_connection_does_not_grow_an_unread_inbox() {
        let mut queue = InboxQueue::new(2);
        queue.push_event(event("first"), b"", None, false);
        for _ in 0..1000 {
            queue.push_state(disconnected());
        }
        queue.push_event(event("second"), b"", None, false);
        assert_eq!(queue.entries.len(), 2 + STATE_RUN_MAX);
        assert!(queue.is_full());
        assert!(matches!(queue.pop().unwrap().notice, Notice::Event(e) if e.name == "first"));
        assert!(!queue.is_full());
    }

    #[test]
    fn a_flapping_connection_does_not_hide_a_failed_resume() {
        let mut queue = InboxQueue::new(2);
        for round in 0..100 {
            queue.push_state(disconnected());
            queue.push_state(Notice::Connected(Connected {
                id: round.to_string(),
                recovered: round > 3,
                resume: None,
                endpoint: String::new(),
            }));
        }
        assert_eq!(queue.entries.len(), STATE_RUN_MAX);
        assert!(matches!(queue.pop().unwrap().notice, Notice::Connected(now) if now.id == "3"));
    }

    #[test]
    fn popping_a_state_change_decrements_the_count_of_consecutive_state_changes() {
        let mut queue = InboxQueue::new(2);
        for _ in 0..5 {
            queue.push_state(disconnected());
        }
        queue.pop();
        queue.pop();
        assert_eq!(queue.state_run, 3);
    }

    #[test]
    fn queued_offsets_are_filtered_by_session_and_deduplicated() {
        let mut queue = InboxQueue::new(9);
        for (session, offset) in [(1, "a"), (2, "b"), (2, "b"), (2, "c")] {
            queue.push_event(event("e"), b"", Some((session, offset.into())), false);
        }
        let offsets: Vec<_> = queue.offsets(2).collect();
        assert_eq!(offsets, [Arc::from("b"), Arc::from("c")]);
    }

    #[test]
    fn a_closed_inbox_swallows_everything() {
        let mut queue = InboxQueue::new(1);
        queue.push_event(event("e"), b"", None, false);
        assert_eq!(queue.close().len(), 1);
        queue.push_event(event("e"), b"", None, false);
        queue.push_state(disconnected());
        assert!(!queue.is_full() && queue.pop().is_none());
    }
}
