//! Parses offsets from the wire, independently of the server's code.

use std::fmt;

/// A position in a namespace's log: `<epoch>.<index>.<op>` in base 36. Positions of one epoch
/// compare in log order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Offset {
    /// Identifies the log.
    pub epoch: u64,
    /// Entry in that log.
    pub index: u64,
    /// Operation within the entry.
    pub op: u32,
}

impl Offset {
    /// Reads an offset; `None` for any other text.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let mut number = || u64::from_str_radix(parts.next()?, 36).ok();
        let (epoch, index, op) = (number()?, number()?, number()?);
        let op = u32::try_from(op).ok()?;
        let parsed = Self { epoch, index, op };
        // Accept only the canonical form.
        (parsed.to_string() == text).then_some(parsed)
    }

    /// The first position after this one: turns an inclusive bound into an exclusive one.
    #[must_use]
    pub fn next(self) -> Self {
        match self.op.checked_add(1) {
            Some(op) => Self { op, ..self },
            None => Self {
                index: self.index + 1,
                op: 0,
                ..self
            },
        }
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [epoch, index, op] = [self.epoch, self.index, u64::from(self.op)].map(base36);
        write!(f, "{epoch}.{index}.{op}")
    }
}

fn base36(mut value: u64) -> String {
    let mut digits = Vec::new();
    loop {
        let digit = u32::try_from(value % 36).unwrap_or(0);
        digits.extend(char::from_digit(digit, 36));
        value /= 36;
        if value == 0 {
            return digits.iter().rev().collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_offsets_parse_and_they_are_ordered_by_position() {
        let offset = Offset::parse("1z.10.a").unwrap();
        assert_eq!(
            offset,
            Offset {
                epoch: 71,
                index: 36,
                op: 10
            }
        );
        assert_eq!(offset.to_string(), "1z.10.a");
        assert!(offset < Offset::parse("1z.11.0").unwrap());
        assert!(offset < offset.next());
        for bad in [
            "", "a", "a.b", "a.b.c.d", "01.1.1", "A.1.1", "a.-1.1", "a.1.1 ", "a..1",
        ] {
            assert_eq!(Offset::parse(bad), None, "{bad:?}");
        }
    }
}
