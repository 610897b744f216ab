//! `roomcast remove-node`: removes a member from the cluster.

use serde_json::json;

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
    /// Remove a voter that does not respond, although it may have the only copy of acknowledged
    /// events
    #[arg(long)]
    accept_missing_events: bool,
}

pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    let id = args.node;
    let body = json!({ "id": id, "accept_missing_events": args.accept_missing_events });
    args.client.post("/v1/remove-node", &body).await?;
    Ok(format!(
        "node {id} was removed: it will stop, and its clients will recover on other nodes"
    ))
}
