//! Continues the replay of a group's log after damaged bytes, which may have held any frames.
//!
//! The frames after the damage show where the group's log ended. The entries in between become
//! holes. An entry is kept only if it is certainly the one that the intact log had.
//!
//! The damaged bytes may also have held a truncation. Earlier uncommitted entries therefore become
//! holes too, unless the next known entry has their term, or the damage is a single entry.

use super::frame::{Frame, Kind};
use super::index::{EntryId, Index};
use super::tail::decode_marks;

/// What the replay does not know about one group because of damage.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Gap {
    /// No frame since the damage has shown where the log ends.
    hides_end: bool,
    /// Uncommitted entries from before the damage may have been replaced.
    hides_truncation: bool,
    /// No checkpoint has followed the damage, so the vote and the last entries may be lost.
    pub(super) hides_marks: bool,
}

impl Gap {
    /// Records damaged bytes.
    pub(super) fn widen(&mut self, may_truncate: bool) {
        self.hides_end = true;
        self.hides_marks = true;
        self.hides_truncation |= may_truncate;
    }

    /// Prepares the index for the group's next frame. Returns false if the frame must be skipped.
    pub(super) fn bridge(&mut self, index: &mut Index, frame: &Frame) -> bool {
        let head = frame.head;
        self.hides_marks &= head.kind != Kind::State;
        if !self.hides_end {
            return true;
        }
        let id = |index| EntryId {
            term: head.term,
            index,
        };
        // An entry that the intact log had, and the index that this frame expects next.
        let (known, next) = match head.kind {
            Kind::Entry => (Some(id(head.index)), head.index),
            Kind::Truncate => (head.index.checked_sub(1).map(id), head.index),
            Kind::State => match decode_marks(&frame.payload) {
                Some(marks) => (marks.last, marks.next()),
                None => return true,
            },
            Kind::Purge => {
                self.drop_unconfirmed(index, Some(id(head.index)));
                return true;
            }
            // The mark would cover entries that are not confirmed yet. It is allowed to lag.
            Kind::Committed => return false,
            _ => return true,
        };
        self.drop_unconfirmed(index, known);
        index.continue_at(next);
        (self.hides_end, self.hides_truncation) = (false, false);
        true
    }

    /// Drops the uncommitted entries, unless they precede `known` in the log of its leader.
    fn drop_unconfirmed(self, index: &mut Index, known: Option<EntryId>) {
        let settled = index.marks.settled_next();
        let is_confirmed = known.is_some_and(|known| index.agrees_with(known));
        if self.hides_truncation && !is_confirmed && settled < index.marks.next() {
            index.truncate(settled);
        }
    }
}
