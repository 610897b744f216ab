//! Starts the server log, and warns about `ROOMCAST_` variables that have no effect.

use roomcast_platform::logging::{self, LogError};

use crate::config::{UnknownVariable, unknown_variables};

/// Writes the server log to stderr as text.
///
/// # Errors
/// When `ROOMCAST_LOG` is not a valid log filter.
///
/// # Panics
/// When the process already has a `tracing` subscriber.
pub fn start_log() -> Result<(), LogError> {
    logging::start_log()?;
    warn_about_unknown_variables();
    Ok(())
}

/// Starts the server log unless the application has installed its own subscriber.
pub(super) fn start_log_if_none() {
    if logging::start_log_if_none() {
        warn_about_unknown_variables();
    }
}

fn warn_about_unknown_variables() {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for UnknownVariable { name, near } in unknown_variables(names) {
        let meant = near.as_deref().unwrap_or("no similar variable exists");
        tracing::warn!(
            variable = name,
            meant,
            "ignoring an unknown environment variable"
        );
    }
}
