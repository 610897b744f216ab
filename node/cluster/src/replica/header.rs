//! A copy of the parts of the state that nearly every request reads, and that rarely change.
//!
//! Apply locks the state for a whole entry. With many cores, every thread that needed a setting
//! would sleep on that lock.

use roomcast_state::thin::LocalState;
use roomcast_state::{Fences, Settings, StoredDocument};

/// The settings, feature level and fences of a group. It is replaced while the state is locked, so
/// it is never older than a state that its reader has seen.
#[derive(Debug, PartialEq)]
pub(crate) struct HeaderCopy {
    pub(crate) settings: Settings,
    pub(crate) document: StoredDocument,
    pub(crate) feature_level: u32,
    pub(crate) fences: Fences,
}

impl HeaderCopy {
    pub(super) fn of(state: &LocalState) -> Self {
        Self {
            settings: state.settings().clone(),
            document: state.document().clone(),
            feature_level: state.feature_level(),
            fences: state.fences().clone(),
        }
    }
}
