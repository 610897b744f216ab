//! `roomcast add-node`: adds a member to the cluster.

use super::api_client::ApiClient;
use super::error::OperatorError;
use crate::config::host_port;

/// Add a node to the cluster
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// Peer address of the new node. Without ID=, the cluster assigns the next ID
    #[arg(value_name = "[ID=]HOST:PORT")]
    node: String,
}

pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    let (id, address) = parse_node(&args.node).map_err(|wrong| OperatorError::Node { wrong })?;
    let response = args.client.add_node(id, &address).await?;
    let id = &response["id"];
    Ok(format!(
        "node {id} was added: start it with --node-id {id}, an empty data directory, and an \
         --initial-cluster that lists {id}={address} and the existing nodes"
    ))
}

/// Parses `HOST:PORT` or `ID=HOST:PORT`.
fn parse_node(text: &str) -> Result<(Option<u64>, String), String> {
    let (id, address) = match text.split_once('=') {
        None => (None, text),
        Some((id, address)) => (Some(parse_id(id)?), address),
    };
    let address = host_port(address.trim()).map_err(|(problem, _)| problem)?;
    Ok((id, address))
}

fn parse_id(text: &str) -> Result<u64, String> {
    let id = text.trim().parse().ok().filter(|id| *id > 0);
    id.ok_or_else(|| format!("`{text}` is not a valid node ID"))
}
