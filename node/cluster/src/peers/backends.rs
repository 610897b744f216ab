//! Routes calls for backends between nodes.
//!
//! This module only transports the messages. A higher layer interprets them through
//! [`BackendPeers`].

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream, StreamExt};
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_proto::peer::{BackendRequest, BackendResponse, BackendsList, BackendsSeen};
use roomcast_raft::Consensus;
use roomcast_raft::peers::{BackendStream, BackendsStream, Class};
use roomcast_types::ids::NodeId;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

/// Serves other nodes' requests for this node's backends. Implemented by a higher layer.
#[async_trait]
pub trait BackendPeers: Send + Sync + 'static {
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

/// Subscribes to another node's list of backends. Send each processed version to `seen`.
///
/// # Errors
/// If the node does not respond.
pub async fn follow_backends(
    consensus: &Consensus,
    node: NodeId,
    seen: mpsc::Receiver<u64>,
) -> Result<Streaming<BackendsList>, Status> {
    let mut client = backend_client(consensus, node)?;
    let first = BackendsSeen {
        header: Some(consensus.peers().header(node)),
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
pub async fn reach_backend(
    consensus: &Consensus,
    node: NodeId,
    backend_id: String,
    steps: impl futures_util::Stream<Item = BackendRequest> + Send + 'static,
) -> Result<Streaming<BackendResponse>, Status> {
    let mut client = backend_client(consensus, node)?;
    let first = BackendRequest {
        header: Some(consensus.peers().header(node)),
        backend_id,
        step: None,
    };
    let steps = stream::once(async { first }).chain(steps);
    let responses = client.serve_backend(steps).await?;
    Ok(responses.into_inner())
}

fn backend_client(consensus: &Consensus, node: NodeId) -> Result<PeerClient<Channel>, Status> {
    let client = consensus.peers().client(node, Class::Backend);
    client.ok_or_else(|| Status::not_found("the address of the backend's node is unknown"))
}
