//! What may be done with a room, in words.

use std::fmt;

/// One thing that a client may do with a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// Join the room.
    Join,
    /// Publish to the room.
    Publish,
    /// List the room's members.
    Members,
    /// Read the room's history.
    History,
    /// Subscribe to changes in the room's membership.
    Presence,
    /// The client joins the room automatically when it connects, and cannot leave it.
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
    /// Returns the right's name in the policy file.
    #[must_use]
    pub fn word(self) -> &'static str {
        let word = WORDS.iter().find(|(_, right)| *right == self);
        word.expect("every right has a name").0
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// A set of [`Right`]s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Rights(u8);

impl Rights {
    /// Parses rights that are separated by spaces or commas.
    ///
    /// # Errors
    /// A message that names the unknown right.
    pub fn parse(words: &str) -> Result<Self, String> {
        let mut rights = Self::default();
        let is_break = |c: char| c == ',' || c.is_whitespace();
        for word in words.split(is_break).filter(|word| !word.is_empty()) {
            let Some((_, right)) = WORDS.iter().find(|(known, _)| *known == word) else {
                let known = WORDS.map(|(word, _)| word).join(" ");
                return Err(format!("has the unknown right `{word}`; expected: {known}"));
            };
            rights = rights.and(Self::only(*right));
        }
        Ok(rights)
    }

    /// Returns the set that contains only `right`.
    #[must_use]
    pub const fn only(right: Right) -> Self {
        Self(right.bit())
    }

    /// Returns the union of two sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether the set contains `right`.
    #[must_use]
    pub const fn has(self, right: Right) -> bool {
        self.0 & right.bit() != 0
    }

    /// Whether these rights allow a client to be a member of the room.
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
