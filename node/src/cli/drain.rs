//! `roomcast drain`: stops a node gracefully.

use super::api_client::ApiClient;
use super::error::OperatorError;

/// Stop a node gracefully. Its clients recover their sessions on other nodes. A supervisor may
/// restart it
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
}

pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    args.client.drain().await?;
    Ok("the node is draining: it closes its connections gradually and then stops".to_owned())
}
