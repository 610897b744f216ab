//! The users' shares of the work that all groups of a node have in common.

use std::sync::Arc;

use roomcast_platform::shares::Shares;
use roomcast_types::limits::{CALLS_PER_USER_MAX, HISTORY_READS_PER_USER_MAX};

#[derive(Debug)]
pub struct UserShares {
    /// Calls to backends and webhooks.
    pub calls: Arc<Shares>,
    /// Reads of history pages.
    pub history: Arc<Shares>,
}

impl Default for UserShares {
    fn default() -> Self {
        Self {
            calls: Shares::new("calls_per_user", CALLS_PER_USER_MAX),
            history: Shares::new("history_reads_per_user", HISTORY_READS_PER_USER_MAX),
        }
    }
}
