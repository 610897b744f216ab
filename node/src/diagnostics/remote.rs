//! Sends an API request to other nodes and decodes their JSON responses.

use futures_util::future::join_all;
use roomcast_cluster::{Cluster, NodeRequestError};
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use serde::de::DeserializeOwned;

use super::hosts::{NodeHost, NodeName};

/// Why a query has no usable response from a node.
#[derive(Debug)]
pub(super) struct QueryError {
    pub(super) node: NodeId,
    cause: Cause,
}

#[derive(Debug)]
enum Cause {
    Request(NodeRequestError),
    Status(u32),
    InvalidResponse(serde_json::Error),
}

impl QueryError {
    /// Whether the node did respond, but runs a version without the requested path.
    pub(super) fn lacks_path(&self) -> bool {
        matches!(self.cause, Cause::Status(404))
    }

    /// A sentence that names the node, with its host if `hosts` lists it as a gateway.
    pub(super) fn describe(&self, hosts: &[NodeHost]) -> String {
        let node = NodeName::of(self.node, hosts);
        match &self.cause {
            Cause::Request(error) => error.describe(node),
            Cause::Status(status) => format!("node {node} responded with status {status}"),
            Cause::InvalidResponse(error) => {
                format!("node {node} sent an invalid response: {error}")
            }
        }
    }
}

/// Queries every other node. Returns the responses, and the nodes that did not respond.
pub(super) async fn query_all<T: DeserializeOwned>(
    cluster: &Cluster,
    path: &str,
) -> (Vec<T>, Vec<QueryError>) {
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

/// Queries one other node.
pub(super) async fn query_one<T: DeserializeOwned>(
    cluster: &Cluster,
    node: NodeId,
    path: &str,
) -> Result<T, QueryError> {
    let failed = |cause| QueryError { node, cause };
    let request = roomcast_cluster::request_node(
        cluster.consensus(),
        node,
        path.to_owned(),
        None,
        limits::ASK_ALL_TIMEOUT,
    );
    let response = request
        .await
        .map_err(|error| failed(Cause::Request(error)))?;
    if response.status != 200 {
        return Err(failed(Cause::Status(response.status)));
    }
    serde_json::from_slice(&response.body).map_err(|error| failed(Cause::InvalidResponse(error)))
}
