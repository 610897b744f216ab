//! Records how far each group is committed. Raft does not need this mark to be durable, so it
//! joins another write where it can. `roomcast recover` needs it to be recent: clients cannot
//! resume at the entries after the mark.

use std::io;
use std::time::Duration;

use roomcast_types::ids::GroupId;

use super::frame::{Header, Kind};
use super::index::{EntryId, Marks};
use super::log::{GroupLog, Shared, closed};
use super::tail::Tail;

/// How long a mark waits for another write before it gets its own.
pub(super) const COMMIT_MARK_DELAY: Duration = Duration::from_secs(1);

impl GroupLog {
    /// Saves how far the group is committed. The mark joins a waiting write or the group's next
    /// entries. Otherwise it is written after `COMMIT_MARK_DELAY`, or when the log is closed.
    ///
    /// # Errors
    /// The log is closed.
    pub fn save_committed(&self, committed: EntryId) -> io::Result<()> {
        let mut index = self.index().lock();
        let known = Some(committed) <= index.marks.last;
        if !known || Some(committed) <= index.marks.committed {
            return Ok(());
        }
        index.marks.committed = Some(committed);
        let mut tail = self.shared.tail.lock();
        if tail.closed {
            return Err(closed());
        }
        if !tail.is_empty() {
            tail.put_commit_mark(self.id, index.marks);
        }
        Ok(())
    }
}

impl Shared {
    /// Queues the marks that have found no write to join. A group whose index is locked is left
    /// for the next call, so that the writer never waits for it.
    pub(super) fn put_commit_marks(&self) {
        for (group, index) in (0..).zip(&self.groups) {
            let Some(index) = index.try_lock() else {
                continue;
            };
            let mut tail = self.tail.lock();
            if !tail.closed {
                tail.put_commit_mark(group, index.marks);
            }
        }
    }
}

impl Tail {
    /// Queues a group's commit mark, unless it is queued or written already.
    pub(super) fn put_commit_mark(&mut self, group: GroupId, marks: Marks) {
        let written = self.marks[group as usize].committed;
        if let Some(committed) = marks.committed.filter(|id| Some(*id) > written) {
            let head = Header {
                group,
                term: committed.term,
                ..Header::of(Kind::Committed, committed.index)
            };
            self.put_mark(group, head, marks);
        }
    }
}
