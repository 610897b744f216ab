//! `roomcast pre-stop`: the preStop hook of a pod. It waits until the Service has stopped sending
//! new clients. With `--leave-if-scaled-down` it then removes a scaled-down node through the API
//! port; a node that has `ROOMCAST_LEAVE_TIMEOUT` leaves without this hook.

use std::time::Duration;

use roomcast_platform::request::RequestError;
use tokio::time::{Instant, sleep, timeout_at};

use super::api_client::ApiClient;
use super::error::OperatorError;
use crate::config::parse;
use crate::kubernetes::pod::Pod;

/// Time for everything after the delay. The rest of the grace period belongs to the drain.
const DEADLINE: Duration = Duration::from_secs(10);
/// Pause between two attempts: other nodes may be leaving at the same time.
const PAUSE: Duration = Duration::from_millis(500);

/// Run the preStop hook of a Kubernetes pod; needs no shell
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// How long to wait for Kubernetes to stop sending new clients
    #[arg(long, value_name = "TIME", default_value = "5s")]
    delay: String,
    /// After the delay, remove the node from the cluster if its pod was scaled away
    #[arg(id = "leave-if-scaled-down", long)]
    leave_if_scaled_down: bool,
}

pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    let delay = &args.delay;
    let delay = parse::duration(delay).ok_or_else(|| OperatorError::Delay {
        wrong: format!("`{delay}` is not a valid duration"),
    })?;
    sleep(delay).await;
    if !args.leave_if_scaled_down {
        return Ok("the delay has passed".to_owned());
    }
    let deadline = Instant::now() + DEADLINE;
    let pod = Pod::current()?;
    if !pod.size().await?.excludes(pod.ordinal()) {
        return Ok("this pod was not scaled away; its node stays in the cluster".to_owned());
    }
    let remove = async || remove_own_node(&args.client).await;
    retry_until(deadline, args.client.address(), remove).await?;
    Ok("this pod was scaled away; its node has left the cluster".to_owned())
}

/// Removes the node at `--api` from its cluster, and returns after the removal has completed.
async fn remove_own_node(client: &ApiClient) -> Result<(), OperatorError> {
    let status = client.get("/v1/status").await?;
    let id = client.decode(status["node_id"].clone())?;
    client.remove_node(id).await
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
        if last.is_unauthorized() || Instant::now() + PAUSE >= deadline {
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
