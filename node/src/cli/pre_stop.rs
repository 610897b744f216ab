//! `roomcast pre-stop`: the preStop hook of a pod. It waits until the Service has stopped sending
//! new clients. A node whose pod was scaled away leaves afterwards (`kubernetes::statefulset`).

use std::time::Duration;

use super::{Failure, retry};
use crate::kubernetes::pod::Pod;

/// Run the preStop hook of a Kubernetes pod; needs no shell
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// How long to wait for Kubernetes to stop sending new clients
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = retry::duration)]
    delay: Duration,
    /// Fail unless the pod can read its StatefulSet, which a node needs to leave in a scale-down
    #[arg(long)]
    read_statefulset: bool,
    /// With --read-statefulset: how long to retry while the Kubernetes API cannot be reached
    #[arg(long, value_name = "TIME", default_value = retry::WAIT, value_parser = retry::duration)]
    wait: Duration,
}

pub(super) async fn run(args: &Args) -> Result<&'static str, Failure> {
    tokio::time::sleep(args.delay).await;
    if !args.read_statefulset {
        return Ok("the delay has passed");
    }
    Pod::current()?.size_within(args.wait).await?;
    Ok("this pod can read its StatefulSet")
}
