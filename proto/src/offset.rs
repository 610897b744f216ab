//! Offsets: log positions as clients see them, written `<epoch>.<index>.<op>` in base 36.
//!
//! Offsets are opaque to clients, which only store them and send them back. Each has exactly one
//! text form, so texts can be compared for equality (docs/internals/design.md, "Terms").

use std::cmp::Ordering;
use std::fmt::{self, Write as _};
use std::str::FromStr;

use crate::base36::Base36;
use crate::error::DecodeError;

/// A log position on the wire. It does not implement `Ord`, because positions of different epochs
/// have no order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Offset {
    /// Identifies the log: a random number in its first entry.
    pub epoch: u64,
    /// The number of the entry in that log. Numbers increase, but can jump after a restart.
    pub index: u64,
    /// Operation within the entry, from 0.
    pub op: u32,
}

impl Offset {
    /// The maximum length of the text form, in bytes.
    pub const TEXT_BYTES_MAX: usize = Base36::DIGITS_MAX + 1 + Base36::DIGITS_MAX + 1 + 7;
}

#[cfg(feature = "protobuf")]
impl crate::command::Offset {
    /// Returns the form that commands have.
    #[must_use]
    pub fn of(Offset { epoch, index, op }: Offset) -> Self {
        Self { epoch, index, op }
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Base36(self.epoch).fmt(f)?;
        f.write_char('.')?;
        Base36(self.index).fmt(f)?;
        f.write_char('.')?;
        Base36(self.op.into()).fmt(f)
    }
}

impl FromStr for Offset {
    type Err = DecodeError;

    /// Parses exactly what `Display` writes.
    fn from_str(text: &str) -> Result<Self, DecodeError> {
        let mut parts = text.splitn(3, '.');
        let mut next = || {
            parts
                .next()
                .and_then(Base36::parse)
                .map(|number| number.0)
                .ok_or(DecodeError::Offset)
        };
        let (epoch, index, op) = (next()?, next()?, next()?);
        let op = u32::try_from(op).map_err(|_| DecodeError::Offset)?;
        Ok(Self { epoch, index, op })
    }
}

/// A point in the sequence of events that one session receives.
///
/// A join with a starting point replays older events at the position of the join. Such an event is
/// written `<offset of the join>.<index>.<op>`, and sorts before the join's own offset. Any other
/// point is written like its [`Offset`]. The order is meaningful only within one epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ResumeOffset {
    /// The position of the event, or of the join that replays it.
    pub offset: Offset,
    /// The entry index and the operation of a replayed event.
    pub replayed: Option<(u64, u32)>,
}

impl ResumeOffset {
    /// Returns the event's own position in the log.
    #[must_use]
    pub fn event(self) -> Offset {
        let Offset { epoch, index, op } = self.offset;
        let (index, op) = self.replayed.unwrap_or((index, op));
        Offset { epoch, index, op }
    }
}

impl From<Offset> for ResumeOffset {
    fn from(offset: Offset) -> Self {
        Self {
            offset,
            replayed: None,
        }
    }
}

impl Ord for ResumeOffset {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |Self { offset, replayed }: Self| {
            (
                offset.epoch,
                offset.index,
                offset.op,
                replayed.is_none(),
                replayed,
            )
        };
        key(*self).cmp(&key(*other))
    }
}

impl PartialOrd for ResumeOffset {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for ResumeOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.offset.fmt(f)?;
        match self.replayed {
            Some((index, op)) => write!(f, ".{}.{}", Base36(index), Base36(op.into())),
            None => Ok(()),
        }
    }
}

impl FromStr for ResumeOffset {
    type Err = DecodeError;

    fn from_str(text: &str) -> Result<Self, DecodeError> {
        let Some((end, _)) = text.match_indices('.').nth(2) else {
            return text.parse::<Offset>().map(Self::from);
        };
        let (join, event) = text.split_at(end);
        let event = event.strip_prefix('.').and_then(|it| it.split_once('.'));
        let replayed = event.and_then(|(index, op)| {
            Some((
                Base36::parse(index)?.0,
                Base36::parse(op)?.0.try_into().ok()?,
            ))
        });
        Ok(Self {
            offset: join.parse()?,
            replayed: Some(replayed.ok_or(DecodeError::Offset)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replayed_events_sort_directly_before_their_join() {
        let texts = [
            "z.9.4",
            "z.a.0.1.0",
            "z.a.0.1.z",
            "z.a.0.9.0",
            "z.a.0",
            "z.a.1",
        ];
        let offsets = texts.map(|text| text.parse::<ResumeOffset>().unwrap());
        assert!(offsets.is_sorted_by(|a, b| a < b));
        assert_eq!(offsets.map(|offset| offset.to_string()), texts);
        assert_eq!(offsets[2].event().to_string(), "z.1.z");
        for text in [
            "z.a.0.",
            "z.a.0.1",
            "z.a.0.1.0.0",
            "z.a.0.1.zzzzzzz",
            "z..0.1.0",
        ] {
            assert!(text.parse::<ResumeOffset>().is_err(), "{text}");
        }
    }
}
