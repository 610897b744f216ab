//! The target rooms of a retained event. Most events have one, which needs no allocation.

use std::ops::Deref;
use std::sync::Arc;

/// Equal lists have the same representation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Targets {
    One(Arc<str>),
    /// No room, or several. The thin pointer keeps the enum as small as one name.
    Other(Option<Arc<Vec<Arc<str>>>>),
}

impl From<&[Arc<str>]> for Targets {
    fn from(rooms: &[Arc<str>]) -> Self {
        match rooms {
            [] => Self::Other(None),
            [room] => Self::One(Arc::clone(room)),
            _ => Self::Other(Some(Arc::new(rooms.to_vec()))),
        }
    }
}

impl Deref for Targets {
    type Target = [Arc<str>];

    fn deref(&self) -> &[Arc<str>] {
        match self {
            Self::One(room) => std::slice::from_ref(room),
            Self::Other(Some(rooms)) => rooms,
            Self::Other(None) => &[],
        }
    }
}
