//! Sends an API request to other nodes and decodes their JSON responses.

use futures_util::future::join_all;
use roomcast_cluster::Cluster;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use serde::de::DeserializeOwned;

use super::problems::Unreached;

/// Queries every other node. Returns the responses, and the nodes that did not respond.
pub(super) async fn query_all<T: DeserializeOwned>(
    cluster: &Cluster,
    path: &str,
) -> (Vec<T>, Vec<Unreached>) {
    let nodes = cluster.other_nodes();
    let responses = nodes.into_iter().map(|node| query_one(cluster, node, path));
    let (mut decoded, mut unreached) = (Vec::new(), Vec::new());
    for response in join_all(responses).await {
        match response {
            Ok(response) => decoded.push(response),
            Err(missing) => unreached.push(missing),
        }
    }
    (decoded, unreached)
}

/// Whether the node did respond, but runs a version without the requested path.
pub(super) fn lacks_path(missing: &Unreached) -> bool {
    missing.message == status_message(missing.node, 404)
}

fn status_message(node: NodeId, status: u32) -> String {
    format!("node {node} responded with status {status}")
}

/// Queries one other node.
pub(super) async fn query_one<T: DeserializeOwned>(
    cluster: &Cluster,
    node: NodeId,
    path: &str,
) -> Result<T, Unreached> {
    let unreached = |message: String| Unreached { node, message };
    let request = roomcast_cluster::request_node(
        cluster.consensus(),
        node,
        path.to_owned(),
        None,
        limits::ASK_ALL_TIMEOUT,
    );
    let response = request
        .await
        .map_err(|error| unreached(error.to_string()))?;
    if response.status != 200 {
        return Err(unreached(status_message(node, response.status)));
    }
    serde_json::from_slice(&response.body)
        .map_err(|error| unreached(format!("node {node} sent an invalid response: {error}")))
}
