//! [`Offset`]: the position of an event as a comparable value.

use std::cmp::Ordering;
use std::fmt;

use roomcast_proto::offset;

/// The position of an event in the log. An earlier event has a smaller offset. Offsets of different
/// logs, for example from before and after a restore, have no order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Offset(offset::Offset);

impl Offset {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(Self)
    }
}

impl PartialOrd for Offset {
    fn partial_cmp(&self, Self(other): &Self) -> Option<Ordering> {
        let Self(own) = self;
        (own.epoch == other.epoch).then(|| (own.index, own.op).cmp(&(other.index, other.op)))
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl From<Offset> for String {
    fn from(offset: Offset) -> Self {
        offset.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_ordered_by_number_and_only_within_a_log() {
        let at = |text| Offset::parse(text).unwrap();
        assert!(at("e.z.1") < at("e.10.0"));
        assert_eq!(at("e.1.0").partial_cmp(&at("f.2.0")), None);
    }
}
