//! Marks that preserve JavaScript types which JSON lacks, such as `undefined`, dates and `NaN`.
//!
//! A mark is a whitespace sequence after the value. JSON readers skip it and see what
//! `JSON.stringify` would write. The msgpack encoder uses it to restore the original value.

/// The original JavaScript type of a JSON value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    /// `null` was `undefined`.
    Undefined,
    /// `null` was `NaN`.
    NotANumber,
    /// `null` was `Infinity`.
    Infinity,
    /// `null` was `-Infinity`.
    NegativeInfinity,
    /// A string was a `Date`.
    Date,
    /// An attachment was an `ArrayBuffer`, not a `Buffer`.
    ArrayBuffer,
}

/// The prefix of every mark. No JSON printer follows a value with a tab and a bare carriage return.
const START: &str = "\t\r";

impl Mark {
    const ALL: [Self; 6] = [
        Self::Undefined,
        Self::NotANumber,
        Self::Infinity,
        Self::NegativeInfinity,
        Self::Date,
        Self::ArrayBuffer,
    ];

    /// Returns the whitespace that follows the value.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Undefined => "\t\r   ",
            Self::NotANumber => "\t\r  \t",
            Self::Infinity => "\t\r \t ",
            Self::NegativeInfinity => "\t\r \t\t",
            Self::Date => "\t\r\t  ",
            Self::ArrayBuffer => "\t\r\t \t",
        }
    }

    /// Reads the mark at the start of `rest`, the text after a value.
    pub(crate) fn after(rest: &str) -> Option<Self> {
        if !rest.starts_with(START) {
            return None;
        }
        let mut all = Self::ALL.into_iter();
        all.find(|mark| rest.starts_with(mark.text()))
    }

    /// Returns the mark of a non-finite number.
    pub(crate) fn of_number(number: f64) -> Option<Self> {
        if number.is_nan() {
            Some(Self::NotANumber)
        } else if number.is_infinite() {
            Some(match number.is_sign_positive() {
                true => Self::Infinity,
                false => Self::NegativeInfinity,
            })
        } else {
            None
        }
    }
}
