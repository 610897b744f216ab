//! The operator removes the backend's rules by mistake, and puts them back.
//!
//! Meanwhile a read may report a gap. In the end, every event must be back.

use super::ballast;
use super::model::room_rules;

/// The backend's rules in the operators' latest edit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Rules {
    #[default]
    Initial,
    Removed,
    /// An operator may still repeat the removal.
    PutBack,
}

impl Rules {
    pub(crate) fn edited(self) -> Self {
        match self {
            Self::Initial | Self::PutBack => Self::Removed,
            Self::Removed => Self::PutBack,
        }
    }

    pub(crate) fn may_hide(self) -> bool {
        matches!(self, Self::Removed | Self::PutBack)
    }

    /// The backend's parts of `retention_by_room`.
    pub(crate) fn texts(self) -> impl Iterator<Item = String> {
        (room_rules().chain([ballast::room_rule()])).filter(move |_| self != Self::Removed)
    }
}
