//! Repeats a command's request while the network does not carry it.
//!
//! Kubernetes applies a network policy to a new pod only after a delay, and each retry of a Job is
//! a new pod. A command that runs in a Job must therefore outlast that delay itself.

use std::error::Error;
use std::time::Duration;

use roomcast_platform::logging::with_causes;
use roomcast_platform::printable;
use roomcast_types::units::show_duration;
use tokio::time::{Instant, sleep};

use crate::config::parse;

/// The default of `--wait`. A policy usually takes a few seconds, and longer in a busy cluster.
pub(super) const WAIT: &str = "30s";
const PAUSE: Duration = Duration::from_millis(500);

/// Parses the value of a flag that is a time.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    parse::duration(text).ok_or_else(|| format!("expected {}", parse::DURATION_FORM))
}

/// Repeats `attempt` after each temporary error, until `wait` has passed. The first such error is
/// printed at once, because it may be a wrong address.
pub(super) async fn within<T, E: Error>(
    wait: Duration,
    attempt: impl AsyncFn() -> Result<T, E>,
    is_temporary: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let (began, mut is_first) = (Instant::now(), true);
    loop {
        match attempt().await {
            Err(error) if is_temporary(&error) && began.elapsed() < wait => {
                if std::mem::take(&mut is_first) {
                    let (wait, error) = (show_duration(wait), with_causes(&error));
                    eprintln!("retrying for {wait}: {}", printable::lines(&error));
                }
            }
            outcome => return outcome,
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Error, ErrorKind};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_temporary_error_is_repeated_and_only_until_the_time_has_passed() {
        use ErrorKind::{ConnectionRefused, InvalidData};
        for (kind, ends_at, expected) in [
            (ConnectionRefused, 29, (true, 29)),
            (ConnectionRefused, 31, (false, 30)),
            (InvalidData, 1, (false, 0)),
        ] {
            let began = Instant::now();
            let attempt = async || match began.elapsed().as_secs() < ends_at {
                true => Err(Error::from(kind)),
                false => Ok(()),
            };
            let is_temporary = |error: &Error| error.kind() == ConnectionRefused;
            let outcome = within(duration(WAIT).unwrap(), attempt, is_temporary).await;
            assert_eq!((outcome.is_ok(), began.elapsed().as_secs()), expected);
        }
    }
}
