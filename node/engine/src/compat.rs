//! Released items that must be defined in this crate. No product code uses them.

use super::session::SessionHandle;

impl SessionHandle {
    /// The first release's name for [`Self::mark_in_namespace`].
    #[doc(hidden)]
    pub fn mark_joined(&self) {
        self.mark_in_namespace();
    }
}
