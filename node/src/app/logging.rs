//! Starts the server log of an application that embeds a node. It also warns about unknown
//! `ROOMCAST_` variables, because a configuration that the application builds cannot list them.

use roomcast_platform::logging;

use crate::config::{Warning, variable_warnings};

/// Starts the server log unless the application has installed its own subscriber.
pub(super) fn start_log_if_none() {
    if logging::start_log_if_none() {
        warn_about_unknown_variables();
    }
}

/// A command calls this if it fails, because it may not have reported its warnings yet.
pub(crate) fn warn_about_unknown_variables() {
    variable_warnings().iter().for_each(Warning::log);
}
