//! What operators ask one node about another: a request to the API port of one is answered by the
//! other. What it means is a floor's above, which answers through [`Asked`].

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use roomcast_proto::peer::{AskRequest, AskResponse};
use tonic::{Code, Status};

use crate::adapter::adapter::Adapter;
use roomcast_core::ids::NodeId;
use roomcast_raft::peers::Class;

/// Who answers what other nodes pass on; set by the floor above.
#[async_trait]
pub(crate) trait Asked: Send + Sync + 'static {
    /// Whoever asks may: the other node has seen to that.
    async fn answer(&self, path: String, body: Option<Bytes>) -> AskResponse;
}

/// Why another node does not answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unasked {
    /// There is none with this id.
    #[error("there is no node {0}")]
    Unknown(NodeId),
    /// It is of a version that cannot be asked.
    #[error("node {0} is of an earlier version, which cannot be asked by way of another node")]
    Older(NodeId),
    /// It may answer later.
    #[error("node {0} does not answer: {1}")]
    Silent(NodeId, String),
}

impl Adapter {
    /// Asks another node.
    ///
    /// # Errors
    /// When it gives no answer within `timeout`.
    pub(crate) async fn ask_node(
        &self,
        node: NodeId,
        path: String,
        body: Option<Bytes>,
        timeout: Duration,
    ) -> Result<AskResponse, Unasked> {
        let peers = self.consensus().peers();
        let client = peers.client(node, Class::Forward);
        let mut client = client.ok_or(Unasked::Unknown(node))?;
        let header = Some(peers.header(node));
        let request = AskRequest { header, path, body };
        match tokio::time::timeout(timeout, client.ask(request)).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(unasked(node, &status)),
            Err(_) => Err(Unasked::Silent(node, "no answer in time".to_owned())),
        }
    }
}

fn unasked(node: NodeId, status: &Status) -> Unasked {
    match status.code() {
        Code::Unimplemented => Unasked::Older(node),
        _ => Unasked::Silent(node, roomcast_raft::peers::innermost(status)),
    }
}
