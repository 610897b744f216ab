//! The permissions that a client can have in a room.

use std::fmt;

pub(crate) const RIGHT_NAMES: [(&str, Rights); 8] = [
    ("join", Rights::JOIN),
    ("publish", Rights::PUBLISH),
    ("signal", Rights::SIGNAL),
    ("members", Rights::MEMBERS),
    ("history", Rights::HISTORY),
    ("presence", Rights::PRESENCE),
    ("joined", Rights::JOINED),
    ("sender", Rights::SENDER),
];

/// A set of things that a client may do with a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Rights(u8);

impl Rights {
    /// Join the room.
    pub const JOIN: Self = Self(1 << 0);
    /// Publish to the room.
    pub const PUBLISH: Self = Self(1 << 1);
    /// List the room's members.
    pub const MEMBERS: Self = Self(1 << 2);
    /// Read the room's history.
    pub const HISTORY: Self = Self(1 << 3);
    /// Subscribe to changes in the room's membership.
    pub const PRESENCE: Self = Self(1 << 4);
    /// The client joins the room automatically when it connects, and cannot leave it.
    pub const JOINED: Self = Self(1 << 5);
    /// See who published an event.
    pub const SENDER: Self = Self(1 << 6);
    /// Publish volatile events to the room.
    pub const SIGNAL: Self = Self(1 << 7);

    /// Parses the rights in a token. An unknown right, perhaps of a later version, does not
    /// invalidate the others.
    pub fn parse_known(words: &str) -> Self {
        let known = words
            .split(is_separator)
            .filter_map(|right| Self::parse(right).ok());
        known.fold(Self::default(), Self::and)
    }

    /// Whether the set contains all of `other`.
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Like `contains`, but [`Self::JOINED`] implies [`Self::JOIN`], and [`Self::PUBLISH`] implies
    /// [`Self::SIGNAL`].
    pub const fn allow(mut self, wanted: Self) -> bool {
        if self.may_be_in() {
            self = self.and(Self::JOIN);
        }
        if self.may_send() {
            self = self.and(Self::SIGNAL);
        }
        self.contains(wanted)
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

    /// Returns the union of two sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether these rights allow a client to publish some events.
    pub const fn may_send(self) -> bool {
        self.contains(Self::PUBLISH) || self.contains(Self::SIGNAL)
    }

    /// Whether these rights allow a client to be a member of the room.
    #[must_use]
    pub const fn may_be_in(self) -> bool {
        self.contains(Self::JOIN) || self.contains(Self::JOINED)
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
