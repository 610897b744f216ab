//! What may be done with a room, in words.

use std::fmt;

/// One thing that a client may do with a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// To join it.
    Join,
    /// To publish to it.
    Publish,
    /// To ask who is in it.
    Members,
    /// To read its events.
    History,
    /// To be told who comes and goes.
    Presence,
    /// It is put into the room when it connects, and cannot leave.
    Joined,
}

const WORDS: [(&str, Right); 6] = [
    ("join", Right::Join),
    ("publish", Right::Publish),
    ("members", Right::Members),
    ("history", Right::History),
    ("presence", Right::Presence),
    ("joined", Right::Joined),
];

impl Right {
    /// Its word in the file.
    #[must_use]
    pub fn word(self) -> &'static str {
        let word = WORDS.iter().find(|(_, right)| *right == self);
        word.expect("each has its word").0
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// Some of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Rights(u8);

impl Rights {
    /// Reads words with blanks or commas between them.
    ///
    /// # Errors
    /// Which word is none.
    pub fn parse(words: &str) -> Result<Self, String> {
        let mut rights = Self::default();
        let is_break = |c: char| c == ',' || c.is_whitespace();
        for word in words.split(is_break).filter(|word| !word.is_empty()) {
            let Some((_, right)) = WORDS.iter().find(|(known, _)| *known == word) else {
                let known = WORDS.map(|(word, _)| word).join(" ");
                return Err(format!("has `{word}`, which is none of: {known}"));
            };
            rights = rights.and(Self::only(*right));
        }
        Ok(rights)
    }

    /// One of them.
    #[must_use]
    pub const fn only(right: Right) -> Self {
        Self(right.bit())
    }

    /// These and those.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether it is among them.
    #[must_use]
    pub const fn has(self, right: Right) -> bool {
        self.0 & right.bit() != 0
    }

    /// Whether they let a client be in the room.
    #[must_use]
    pub const fn may_be_in(self) -> bool {
        self.has(Right::Join) || self.has(Right::Joined)
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = WORDS.iter().filter(|(_, right)| self.has(*right));
        let words: Vec<_> = words.map(|(word, _)| *word).collect();
        f.write_str(&words.join(" "))
    }
}
