//! The permissions that a client can have in a room.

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

const RIGHT_NAMES: [(&str, Rights); 7] = [
    ("join", Rights::only(Right::Join)),
    ("publish", Rights::only(Right::Publish)),
    ("members", Rights::only(Right::Members)),
    ("history", Rights::only(Right::History)),
    ("presence", Rights::only(Right::Presence)),
    ("joined", Rights::only(Right::Joined)),
    ("sender", Rights::SENDER),
];

impl Right {
    /// Returns the right's name in the policy file.
    #[must_use]
    pub fn word(self) -> &'static str {
        let name = RIGHT_NAMES
            .iter()
            .find(|(_, right)| *right == Rights::only(self));
        name.expect("every right has a name").0
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// A set of [`Right`]s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Rights(u8);

impl Rights {
    /// See who published an event. The released enum [`Right`] cannot gain a variant for it.
    #[doc(hidden)]
    pub const SENDER: Self = Self(1 << 6);

    /// Parses the rights in a token. An unknown right, perhaps of a later version, does not
    /// invalidate the others.
    #[doc(hidden)]
    pub fn parse_known(words: &str) -> Self {
        let known = words
            .split(is_separator)
            .filter_map(|right| Self::parse(right).ok());
        known.fold(Self::default(), Self::and)
    }

    /// Whether the set contains all of `other`.
    #[doc(hidden)]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Like `contains`, but [`Right::Joined`] implies [`Right::Join`].
    #[doc(hidden)]
    pub const fn allow(self, wanted: Self) -> bool {
        match self.may_be_in() {
            true => self.and(Self::only(Right::Join)).contains(wanted),
            false => self.contains(wanted),
        }
    }

    /// Parses rights that are separated by spaces or commas.
    ///
    /// # Errors
    /// A message that names the unknown right.
    pub fn parse(words: &str) -> Result<Self, String> {
        let mut rights = Self::default();
        for name in words.split(is_separator).filter(|name| !name.is_empty()) {
            let Some((_, right)) = RIGHT_NAMES.iter().find(|(known, _)| *known == name) else {
                let known = RIGHT_NAMES.map(|(name, _)| name).join(" ");
                return Err(format!("has the unknown right `{name}`; expected: {known}"));
            };
            rights = rights.and(*right);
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

fn is_separator(c: char) -> bool {
    c == ',' || c.is_whitespace()
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = RIGHT_NAMES
            .iter()
            .filter(|(_, right)| self.contains(*right));
        let names: Vec<_> = names.map(|(name, _)| *name).collect();
        f.write_str(&names.join(" "))
    }
}
