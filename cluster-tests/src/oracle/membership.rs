//! The interval of one room membership, as far as the subscriber can know it.

use crate::offset::Offset;

/// Positions strictly between two bounds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub(super) after: Offset,
    /// `None` means the end of the log.
    pub(super) before: Option<Offset>,
}

impl Span {
    pub(super) fn holds(&self, offset: Offset) -> bool {
        self.after < offset && self.before.is_none_or(|before| offset < before)
    }
}

/// One room membership. Events are required in `must` and allowed in `may`. The two differ while
/// the acknowledgement of a join or leave is pending or was lost.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) room: String,
    pub(super) must: Span,
    pub(super) may: Span,
}

impl Membership {
    /// A join at `offset`. An earlier attempt may have been applied from `possible` on.
    pub(super) fn certain(room: &str, offset: Offset, possible: Offset) -> Self {
        let must = Span {
            after: offset,
            before: None,
        };
        let may = Span {
            after: possible.min(offset),
            before: None,
        };
        Self {
            room: room.to_owned(),
            must,
            may,
        }
    }

    /// A join that was never acknowledged.
    pub(super) fn possible(room: String, after: Offset, before: Option<Offset>) -> Self {
        let must = Span {
            after,
            before: Some(after),
        };
        Self {
            room,
            must,
            may: Span { after, before },
        }
    }

    /// Ends the membership with its session: positions from `before` on are excluded.
    pub(super) fn cut(&mut self, before: Offset) {
        for span in [&mut self.must, &mut self.may] {
            span.before = Some(span.before.map_or(before, |known| known.min(before)));
        }
    }
}
