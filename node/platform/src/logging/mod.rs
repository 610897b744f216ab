//! Sets up the server log.
//!
//! - `fields`: escapes and bounds the contents of log lines.
//! - `filter`: parses the log filter.
//! - `output`: writes lines without waiting for their reader.
//! - `throttle`: throttles repeated log lines.

mod fields;
mod filter;
mod output;
mod throttle;

use std::error::Error;
use std::io::IsTerminal;
use std::sync::OnceLock;

pub use filter::LogError;
pub use output::flush_log;
pub use throttle::LogThrottle;
use tracing_subscriber::EnvFilter;

/// The environment variable that holds the log filter, for example `info,roomcast::raft=debug`.
pub const LOG_VARIABLE: &str = "ROOMCAST_LOG";

/// Silences consensus errors in the subscriber that [`start_log`] installed.
static HUSH: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();

/// Silences consensus errors before a deliberate shutdown, during which they are expected.
pub fn hush_consensus() {
    if let Some(hush) = HUSH.get() {
        hush();
    }
}

/// Starts logging to stderr as human-readable text.
///
/// # Errors
/// `ROOMCAST_LOG` is not a valid filter.
///
/// # Panics
/// If the process already has a global `tracing` subscriber.
pub fn start_log() -> Result<(), LogError> {
    let given = std::env::var(LOG_VARIABLE).unwrap_or_default();
    install(filter::read(&given)?).expect("no global tracing subscriber is installed yet");
    Ok(())
}

/// Starts logging unless the application already has a subscriber. An invalid filter is reported
/// and replaced with the default. Returns whether the subscriber was installed.
pub fn start_log_if_none() -> bool {
    let given = std::env::var(LOG_VARIABLE).unwrap_or_default();
    let filter = filter::read(&given).unwrap_or_else(|error| {
        eprintln!("roomcast: {error}");
        filter::read("").expect("the default log filter is valid")
    });
    let installed = install(filter);
    if let Err(error) = &installed {
        tracing::debug!(%error, "a tracing subscriber is already installed");
    }
    installed.is_ok()
}

/// Formats an error with its chain of causes, which often hold the actual reason.
#[must_use]
pub fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = error.to_string();
        // Some errors already include their cause.
        if !text.ends_with(&more) {
            text.push_str(": ");
            text.push_str(&more);
        }
        cause = error.source();
    }
    text
}

fn install(filter: EnvFilter) -> Result<(), Box<dyn Error + Send + Sync>> {
    let log = tracing_subscriber::fmt()
        .fmt_fields(fields::EscapedFields)
        .with_env_filter(filter)
        .with_writer(|| output::LogWriter)
        .with_ansi(std::io::stderr().is_terminal())
        // The subscriber would report its errors with a blocking write.
        .log_internal_errors(false)
        .with_filter_reloading();
    let present = log.reload_handle();
    log.try_init()?;
    HUSH.get_or_init(|| {
        Box::new(move || {
            if let Err(error) = present.modify(filter::hush_consensus) {
                tracing::debug!(%error, "cannot update the log filter");
            }
        })
    });
    Ok(())
}
