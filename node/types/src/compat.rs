//! Released items that must be defined in this crate.

use crate::rights::{RIGHT_NAMES, Rights};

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

impl Right {
    /// Returns the right's name in the policy file.
    #[must_use]
    pub fn word(self) -> &'static str {
        let name = RIGHT_NAMES
            .iter()
            .find(|(_, right)| *right == Rights::only(self));
        name.expect("every right has a name").0
    }
}

impl Rights {
    /// Returns the set that contains only `right`.
    #[must_use]
    pub const fn only(right: Right) -> Self {
        match right {
            Right::Join => Self::JOIN,
            Right::Publish => Self::PUBLISH,
            Right::Members => Self::MEMBERS,
            Right::History => Self::HISTORY,
            Right::Presence => Self::PRESENCE,
            Right::Joined => Self::JOINED,
        }
    }

    /// Whether the set contains `right`.
    #[must_use]
    pub const fn has(self, right: Right) -> bool {
        self.contains(Self::only(right))
    }
}
