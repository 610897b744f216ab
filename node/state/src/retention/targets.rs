//! The target rooms of a retained event. Most events have one, which needs no allocation.

use std::ops::Deref;
use std::sync::Arc;

use crate::rooms::RoomTable;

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

impl Targets {
    /// Returns an event's rooms, with the first of the busiest rooms moved to the front. Otherwise
    /// events for a busy room could be charged to the quiet rooms that they also name.
    pub(crate) fn busiest_first(names: &[Arc<str>], rooms: &RoomTable) -> Self {
        let mut ordered = Self::from(names);
        if let Self::Other(Some(several)) = &mut ordered {
            let count =
                |index: &usize| rooms.get(&names[*index]).map_or(0, |room| room.track.len());
            let busiest = (0..names.len()).rev().max_by_key(count);
            Arc::make_mut(several).swap(0, busiest.unwrap_or(0));
        }
        ordered
    }
}
