//! Forwards an API request to another node, so that operators can query any node through any other.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use roomcast_proto::peer::{AskRequest, AskResponse};
use roomcast_raft::Consensus;
use roomcast_raft::peers::{Class, root_cause};
use roomcast_types::ids::NodeId;

/// Handles API requests that other nodes forward. Implemented by a higher layer.
#[async_trait]
pub trait ApiRequestHandler: Send + Sync + 'static {
    /// Handles one request. The forwarding node has already authorized it.
    async fn respond(&self, path: String, body: Option<Bytes>) -> AskResponse;
}

/// Why a request to another node failed.
#[derive(Debug, thiserror::Error)]
pub enum NodeRequestError {
    /// No node has this id.
    #[error("{}", self.describe(.0))]
    Unknown(NodeId),
    /// The node did not respond. A retry may succeed.
    #[error("{}", self.describe(.0))]
    NoResponse(NodeId, String),
}

impl NodeRequestError {
    /// The error's message, with `node` in place of the node's id.
    pub fn describe(&self, node: impl std::fmt::Display) -> String {
        match self {
            Self::Unknown(_) => format!("there is no node {node}"),
            Self::NoResponse(_, why) => format!("node {node} does not respond: {why}"),
        }
    }
}

/// Sends an API request to another node.
///
/// # Errors
/// If the node is unknown, or does not respond within `timeout`.
pub async fn request_node(
    consensus: &Consensus,
    node: NodeId,
    path: String,
    body: Option<Bytes>,
    timeout: Duration,
) -> Result<AskResponse, NodeRequestError> {
    let peers = consensus.peers();
    let client = peers.client(node, Class::Forward);
    let mut client = client.ok_or(NodeRequestError::Unknown(node))?;
    let header = Some(peers.header(node));
    let request = AskRequest { header, path, body };
    match tokio::time::timeout(timeout, client.ask(request)).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(NodeRequestError::NoResponse(node, root_cause(&status))),
        Err(_) => Err(NodeRequestError::NoResponse(
            node,
            "the request timed out".to_owned(),
        )),
    }
}
