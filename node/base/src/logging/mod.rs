//! The log for people: what of it is shown, and how what happens to thousands is said once.

mod filter;
mod seldom;

pub use filter::LogError;
pub use seldom::Seldom;

use std::error::Error;
use std::io::IsTerminal;
use std::sync::OnceLock;

use tracing_subscriber::EnvFilter;

/// The variable with the log filter, for example `info,roomcast::raft=debug`.
pub const LOG_VARIABLE: &str = "ROOMCAST_LOG";

/// Changes the filter of the log that [`start_log`] has started.
static HUSH: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();

/// Consensus is about to stop, on purpose: what it calls errors from here on is just that.
pub fn hush_consensus() {
    if let Some(hush) = HUSH.get() {
        hush();
    }
}

/// Sends the log to stderr, as text for people.
///
/// # Errors
/// When `ROOMCAST_LOG` is no filter.
///
/// # Panics
/// When the process has a log already.
pub fn start_log() -> Result<(), LogError> {
    let given = std::env::var(LOG_VARIABLE).unwrap_or_default();
    install(filter::read(&given)?).expect("the log is started once");
    Ok(())
}

/// The same for an application, unless it has a log already; a filter that cannot be read is the
/// default.
pub fn start_log_if_none() -> bool {
    let given = std::env::var(LOG_VARIABLE).unwrap_or_default();
    let filter = filter::read(&given).unwrap_or_else(|error| {
        eprintln!("roomcast: {error}");
        filter::read("").expect("the default is a filter")
    });
    let installed = install(filter);
    if let Err(error) = &installed {
        tracing::debug!(%error, "another log was there first");
    }
    installed.is_ok()
}

/// An error and what caused it, as one text: many say themselves only where it was.
#[must_use]
pub fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = error.to_string();
        // Some tell their cause themselves.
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
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        // A line that cannot be written, because it goes to a full disk, must not end its thread.
        .log_internal_errors(false)
        .with_filter_reloading();
    let present = log.reload_handle();
    log.try_init()?;
    HUSH.get_or_init(|| {
        Box::new(move || {
            if let Err(error) = present.modify(filter::hush_consensus) {
                tracing::debug!(%error, "the log's filter is as it was");
            }
        })
    });
    Ok(())
}
