//! Offsets that lie between two events (see `node/state/src/group/join_replay.rs`).
//!
//! `before` and `after` both exclude the event that an offset names, so the start of a replay must
//! not name an event that the client lacks. Two operations of one entry have no position between
//! them. The boundary after `E.I.O` is therefore written `E.I.O.I.O`. No replayed event has that
//! form, and a reader that does not know it takes it for `E.I.O`, which is correct for `after`.

use roomcast_proto::offset::{Offset, ResumeOffset};

/// Returns the boundary directly after a position.
pub(crate) fn after(offset: Offset) -> ResumeOffset {
    let can_name_event = offset.index > 0 && offset.op < u32::MAX;
    ResumeOffset {
        offset,
        replayed: can_name_event.then_some((offset.index, offset.op)),
    }
}

/// Returns the position that a boundary follows, or `None` if the offset can name an event.
pub(crate) fn preceding(at: ResumeOffset) -> Option<Offset> {
    (at == after(at.offset)).then_some(at.offset)
}

/// Returns the first position that a page with this `before` excludes.
pub(crate) fn page_end(before: ResumeOffset) -> Offset {
    preceding(before).map_or(before.event(), |at| Offset {
        op: at.op.saturating_add(1),
        ..at
    })
}
