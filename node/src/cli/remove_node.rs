//! `roomcast remove-node`: removes a member from the cluster.

use super::api_client::ApiClient;
use super::error::OperatorError;

/// Remove a node from the cluster. Its ID is never reused
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// ID of the node to remove
    #[arg(value_name = "ID")]
    node: u64,
}

pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    let id = args.node;
    args.client.remove_node(id).await?;
    Ok(format!(
        "node {id} was removed: it will stop, and its clients will recover on other nodes"
    ))
}
