//! The side of an upgrade that runs on the node that accepted the WebSocket.

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use roomcast_engine::moving::{Carried, OwnerLost, RemoteSession, Taken};
use roomcast_engine::wire::Deflate;
use roomcast_engine::{RequestError, Sid};
use roomcast_platform::metrics;
use roomcast_platform::write_timeout::WriteTimeout;
use roomcast_proto::peer::{
    UpgradeRequest, UpgradeResponse, WebSocketCompression, upgrade_request, upgrade_response,
};
use roomcast_raft::Consensus;
use roomcast_raft::peers::Class;
use roomcast_types::limits;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::Streaming;

use super::{from_wire, read_outcome, run_tunnel, send_bytes, write_bytes};

/// An upgrade in progress with the session's owner.
struct Upgrade {
    steps: mpsc::Sender<UpgradeRequest>,
    responses: Streaming<UpgradeResponse>,
    compression: Option<WebSocketCompression>,
    /// Counts towards the limit of forwarded requests in flight.
    _permit: OwnedSemaphorePermit,
}

/// Starts an upgrade with the owner of `sid`.
pub(crate) async fn begin(
    consensus: &Consensus,
    sid: Sid,
    permit: OwnedSemaphorePermit,
) -> Result<Box<dyn RemoteSession>, RequestError> {
    let owner = sid.node();
    let client = consensus.peers().client(owner, Class::Forward);
    let mut client = client.ok_or(RequestError::Unknown)?;
    let (steps, taken) = mpsc::channel(limits::UPGRADE_QUEUE_MAX);
    let first = UpgradeRequest {
        header: Some(consensus.peers().header(owner)),
        sid: sid.reveal(),
        ..UpgradeRequest::default()
    };
    steps
        .try_send(first)
        .expect("a new queue has space for one message");
    let beginning = async {
        let responses = client.upgrade(ReceiverStream::new(taken)).await?;
        let mut responses = responses.into_inner();
        let begun = responses.message().await?;
        Ok::<_, tonic::Status>((responses, begun))
    };
    let (responses, begun) = match timeout(limits::UPGRADE_BEGIN_DEADLINE, beginning).await {
        Ok(Ok(begun)) => begun,
        Ok(Err(status)) => {
            tracing::debug!(owner, %status, "the session's owner did not respond to an upgrade");
            return Err(RequestError::Unknown);
        }
        Err(_) => return Err(RequestError::Unknown),
    };
    match begun.and_then(|response| response.step) {
        Some(upgrade_response::Step::Begun(outcome)) => {
            read_outcome(outcome.try_into().unwrap_or_default())?;
        }
        _ => return Err(RequestError::Unknown),
    }
    Ok(Box::new(Upgrade {
        steps,
        responses,
        compression: None,
        _permit: permit,
    }))
}

impl Upgrade {
    async fn send(&self, step: upgrade_request::Step) -> Result<(), OwnerLost> {
        let sent = self.steps.send(request(step)).await;
        sent.map_err(|_| OwnerLost)
    }

    async fn next(&mut self) -> Result<upgrade_response::Step, OwnerLost> {
        let message = self.responses.message().await.map_err(|_| OwnerLost)?;
        message.and_then(|m| m.step).ok_or(OwnerLost)
    }
}

#[async_trait]
impl RemoteSession for Upgrade {
    fn use_compression(&mut self, deflate: Deflate) {
        self.compression = Some(WebSocketCompression {
            bytes_min: deflate.bytes_min,
            small_window: deflate.small_window,
        });
    }

    async fn probed(&mut self) -> Result<(), OwnerLost> {
        let probed = UpgradeRequest {
            compression: self.compression,
            ..request(upgrade_request::Step::Probed(true))
        };
        self.steps.send(probed).await.map_err(|_| OwnerLost)
    }

    async fn confirmed(&mut self) -> Result<Taken, OwnerLost> {
        self.send(upgrade_request::Step::Confirmed(true)).await?;
        let (taken, result) = match self.next().await {
            Ok(upgrade_response::Step::Moved(session)) => {
                (Ok(Taken::Session(from_wire(session))), "moved")
            }
            Ok(upgrade_response::Step::Carried(_)) => (Ok(Taken::Bytes), "carried"),
            _ => (Err(OwnerLost), "lost"),
        };
        metrics::forwarded_upgrades(result).increment(1);
        taken
    }

    async fn in_place(self: Box<Self>) {
        let Ok(()) = self.send(upgrade_request::Step::Taken(true)).await else {
            return tracing::debug!("the previous owner of a moved session is unreachable");
        };
        // Keep the stream open until the owner has read the step. Ending it earlier would cancel
        // it.
        let Self { mut responses, .. } = *self;
        if let Ok(Some(_)) = responses.message().await {
            tracing::debug!("unexpected message from the previous owner of a moved session");
        }
    }

    fn drain_request(&self) -> BoxFuture<'static, ()> {
        // A strong sender would keep the stream open after the client has left.
        let steps = self.steps.downgrade();
        Box::pin(async move {
            if let Some(steps) = steps.upgrade() {
                let empty = upgrade_request::Step::Data(Bytes::new());
                steps.send(request(empty)).await.ok();
            }
        })
    }

    async fn carry(self: Box<Self>, client: Carried) {
        let Self {
            steps, responses, ..
        } = *self;
        let pieces = responses.map_while(|response| match response.ok()?.step? {
            upgrade_response::Step::Data(bytes) => Some(bytes),
            _ => None,
        });
        tunnel(client, steps, pieces).await;
    }
}

/// Passes bytes between a client and the owner of its session.
async fn tunnel(
    client: Carried,
    steps: mpsc::Sender<UpgradeRequest>,
    pieces: impl Stream<Item = Bytes> + Unpin,
) {
    let data = |bytes| request(upgrade_request::Step::Data(bytes));
    let to_owner = async {
        if client.received.is_empty() || steps.send(data(client.received)).await.is_ok() {
            send_bytes(client.read, &steps, data).await;
        }
        drop(steps);
    };
    let write = WriteTimeout::new(client.write, limits::TUNNEL_WRITE_TIMEOUT);
    run_tunnel(to_owner, write_bytes(write, pieces)).await;
}

fn request(step: upgrade_request::Step) -> UpgradeRequest {
    UpgradeRequest {
        step: Some(step),
        ..UpgradeRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_tunnel_ends_if_its_client_does_not_read() {
        let (stream, _client) = tokio::io::duplex(1);
        let (read, write) = tokio::io::split(stream);
        let client = Carried {
            read: Box::new(read),
            write: Box::new(write),
            received: Bytes::new(),
        };
        let (steps, _owner) = mpsc::channel(1);
        let pieces = tokio_stream::once(Bytes::from_static(b"unread"));
        let ended = timeout(
            2 * limits::TUNNEL_WRITE_TIMEOUT,
            tunnel(client, steps, pieces),
        );
        assert!(ended.await.is_ok());
    }
}
