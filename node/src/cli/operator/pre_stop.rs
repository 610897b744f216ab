//! `roomcast pre-stop`: the preStop hook of a pod. It waits until the Service has stopped sending
//! new clients. With `--leave-if-scaled-down` it then removes a scaled-down node through the API
//! port; a node that has `ROOMCAST_LEAVE_TIMEOUT` leaves without this hook.

use std::time::Duration;

use clap::ArgMatches;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use super::asking::address;
use super::{OperatorError, ask};
use crate::cli::client::RequestError;
use crate::cli::client::own_set::Pod;
use crate::cli::{DELAY_FLAG, LEAVE_FLAG};
use crate::config::parse;

/// Time for everything after the delay. The rest of the grace period belongs to the drain.
const DEADLINE: Duration = Duration::from_secs(10);
/// Pause between two attempts: other nodes may be leaving at the same time.
const PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn run(matches: &ArgMatches) -> Result<String, OperatorError> {
    let delay = matches.get_one::<String>(DELAY_FLAG);
    let delay = delay.map_or("", String::as_str);
    let delay = parse::duration(delay).ok_or_else(|| OperatorError::Delay {
        wrong: format!("`{delay}` is not a valid duration"),
    })?;
    sleep(delay).await;
    if !matches.get_flag(LEAVE_FLAG) {
        return Ok("the delay has passed".to_owned());
    }
    let deadline = Instant::now() + DEADLINE;
    let pod = Pod::current()?;
    if !pod.size().await?.excludes(pod.ordinal()) {
        return Ok("this pod was not scaled away; its node stays in the cluster".to_owned());
    }
    let remove = async || remove_own_node(matches).await;
    retry_until(deadline, address(matches), remove).await?;
    Ok("this pod was scaled away; its node has left the cluster".to_owned())
}

/// Removes the node at `--api` from its cluster, and returns after the removal has completed.
async fn remove_own_node(matches: &ArgMatches) -> Result<(), OperatorError> {
    let status: Value = ask(matches, "/v1/status", None).await?;
    let body = json!({ "id": status["node_id"] });
    ask(matches, "/v1/remove-node", Some(body)).await.map(drop)
}

/// Repeats a request to `address`, unless its token is rejected. Fails with the last error.
async fn retry_until(
    deadline: Instant,
    address: String,
    attempt: impl AsyncFn() -> Result<(), OperatorError>,
) -> Result<(), OperatorError> {
    let after = DEADLINE;
    let mut last = OperatorError::from(RequestError::Timeout { address, after });
    while let Ok(outcome) = timeout_at(deadline, attempt()).await {
        let Err(error) = outcome else {
            return Ok(());
        };
        last = error;
        let is_denied = matches!(
            last,
            OperatorError::Refused {
                status: 401 | 403,
                ..
            }
        );
        if is_denied || Instant::now() + PAUSE >= deadline {
            break;
        }
        sleep(PAUSE).await;
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_rejected_token_is_not_retried_and_all_attempts_share_one_deadline() {
        for (status, seconds, expected) in [(401, 0, 1), (403, 0, 1), (503, 4, 3), (503, 60, 1)] {
            let attempts = Cell::new(0);
            let attempt = async || {
                attempts.set(attempts.get() + 1);
                sleep(Duration::from_secs(seconds)).await;
                let message = String::new();
                Err(OperatorError::Refused { status, message })
            };
            let deadline = Instant::now() + DEADLINE;
            assert!(retry_until(deadline, String::new(), attempt).await.is_err());
            assert_eq!(attempts.get(), expected, "{status} after {seconds} s");
            assert!(Instant::now() < deadline + PAUSE);
        }
    }
}
