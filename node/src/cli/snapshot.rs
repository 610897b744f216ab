//! `roomcast snapshot`: makes a node take snapshots.

use super::api_client::ApiClient;
use super::error::OperatorError;

/// Take a snapshot of the Raft groups on a node
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// Snapshot only this Raft group [default: all]
    #[arg(long, value_name = "N")]
    group: Option<u64>,
}

pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    let response = args.client.snapshot(args.group).await?;
    Ok(format!("snapshots built: {}", response["snapshots"]))
}
