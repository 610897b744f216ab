//! Offsets: log positions as clients see them, written `<epoch>.<index>.<op>` in base 36.
//!
//! Offsets are opaque to clients, which only store them and send them back. Each has exactly one
//! text form, so texts can be compared for equality (docs/internals/design.md, "Terms").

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
    /// Index of the entry in that log.
    pub index: u64,
    /// Operation within the entry, from 0.
    pub op: u32,
}

impl Offset {
    /// The maximum length of the text form, in bytes.
    pub const TEXT_BYTES_MAX: usize = Base36::DIGITS_MAX + 1 + Base36::DIGITS_MAX + 1 + 7;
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
