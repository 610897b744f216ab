//! Routes calls for backends between nodes.
//!
//! This module only transports the messages. A higher layer interprets them through
//! [`BackendPeers`].

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream, StreamExt};
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_proto::peer::{BackendRequest, BackendResponse, BackendsList, BackendsSeen};
use roomcast_raft::peers::{BackendStream, BackendsStream, Class};
use roomcast_types::ids::NodeId;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::adapter::adapter::Adapter;

/// Serves other nodes' requests for this node's backends. Implemented by a higher layer.
#[async_trait]
pub(crate) trait BackendPeers: Send + Sync + 'static {
    /// Streams the list of this node's backends to another node, which confirms each version.
    async fn follow(
        self: Arc<Self>,
        from: NodeId,
        seen: BoxStream<'static, Result<BackendsSeen, Status>>,
    ) -> Result<BackendsStream, Status>;
    /// Serves another node's calls to a backend on this node.
    async fn serve(
        self: Arc<Self>,
        from: NodeId,
        backend_id: String,
        steps: BoxStream<'static, Result<BackendRequest, Status>>,
    ) -> Result<BackendStream, Status>;
}

impl Adapter {
    /// Subscribes to another node's list of backends. Send each processed version to `seen`.
    ///
    /// # Errors
    /// If the node does not respond.
    pub(crate) async fn follow_backends(
        &self,
        node: NodeId,
        seen: mpsc::Receiver<u64>,
    ) -> Result<Streaming<BackendsList>, Status> {
        let mut client = self.backend_client(node)?;
        let first = BackendsSeen {
            header: Some(self.consensus().peers().header(node)),
            version: 0,
        };
        let later = ReceiverStream::new(seen).map(|version| BackendsSeen {
            header: None,
            version,
        });
        let seen = stream::once(async { first }).chain(later);
        client.backends(seen).await.map(tonic::Response::into_inner)
    }

    /// Opens a stream to a backend on another node.
    ///
    /// # Errors
    /// If the node does not respond, or has no such backend.
    pub(crate) async fn reach_backend(
        &self,
        node: NodeId,
        backend_id: String,
        steps: impl futures_util::Stream<Item = BackendRequest> + Send + 'static,
    ) -> Result<Streaming<BackendResponse>, Status> {
        let mut client = self.backend_client(node)?;
        let first = BackendRequest {
            header: Some(self.consensus().peers().header(node)),
            backend_id,
            step: None,
        };
        let steps = stream::once(async { first }).chain(steps);
        let responses = client.serve_backend(steps).await?;
        Ok(responses.into_inner())
    }

    fn backend_client(&self, node: NodeId) -> Result<PeerClient<Channel>, Status> {
        let client = self.consensus().peers().client(node, Class::Backend);
        client.ok_or_else(|| Status::not_found("the address of the backend's node is unknown"))
    }
}
