//! Canonical base-36 numbers, in digits and lowercase letters. Each number has exactly one text
//! form, so texts can be compared for equality.

use std::fmt::{self, Write as _};

const RADIX: u32 = 36;

/// A number that is displayed in base 36.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Base36(pub u64);

impl Base36 {
    /// Digits of the largest number.
    pub const DIGITS_MAX: usize = 13;

    /// Parses exactly what `Display` writes. Unlike `from_str_radix`, it rejects signs, uppercase
    /// letters and leading zeros.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let canonical = text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'z'))
            && (text == "0" || !text.starts_with('0'));
        if !canonical {
            return None;
        }
        u64::from_str_radix(text, RADIX).ok().map(Self)
    }
}

impl fmt::Display for Base36 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut value = self.0;
        let mut digits = [0_u8; Self::DIGITS_MAX];
        let mut start = Self::DIGITS_MAX;
        for digit in digits.iter_mut().rev() {
            let low = u32::try_from(value % u64::from(RADIX)).expect("a remainder below 36");
            *digit = char::from_digit(low, RADIX).map_or(b'0', |c| c as u8);
            value /= u64::from(RADIX);
            start -= 1;
            if value == 0 {
                break;
            }
        }
        for digit in digits.iter().skip(start) {
            f.write_char(char::from(*digit))?;
        }
        Ok(())
    }
}
