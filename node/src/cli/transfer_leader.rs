//! `roomcast transfer-leader`: moves the leadership of a Raft group.

use super::api_client::ApiClient;
use super::error::OperatorError;

/// Transfer leadership of a Raft group to another node
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// Number of the Raft group
    #[arg(long, value_name = "N")]
    group: u64,
    /// ID of the new leader
    #[arg(long, value_name = "N")]
    to: u64,
}

pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    args.client.transfer_leader(args.group, args.to).await?;
    Ok("leadership transfer requested; run `roomcast status` to see the current leader".to_owned())
}
