//! Dispatches each peer RPC to its handler after checking the header of its first message.

use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_server::Peer;
use tonic::{Request, Response, Status, Streaming};

use super::handlers::{
    AppendStream, BackendStream, BackendsStream, CopyStream, EffectsStream, PieceStream,
    ProposeStream, SnapshotStream, TunnelStream, UpgradeStream,
};
use super::port::PeerPort;
use super::{heartbeats, tunnel};

/// Splits a stream into its first message, which carries the header, and the rest.
async fn split_first<M>(request: Request<Streaming<M>>) -> Result<(M, Streaming<M>), Status> {
    let mut rest = request.into_inner();
    let first = rest.message().await?;
    let first = first.ok_or_else(|| Status::invalid_argument("the stream is empty"))?;
    Ok((first, rest))
}

/// Puts the first message back at the front of its stream.
fn prepend<M: Send + 'static>(
    first: M,
    rest: Streaming<M>,
) -> BoxStream<'static, Result<M, Status>> {
    stream::once(async { Ok(first) }).chain(rest).boxed()
}

#[async_trait]
impl Peer for PeerPort {
    type TunnelStream = TunnelStream;
    type AppendStream = AppendStream;
    type HeartbeatsStream = BoxStream<'static, Result<pb::HeartbeatsResponse, Status>>;
    type SnapshotStream = SnapshotStream;
    type CopySnapshotStream = CopyStream;
    type FollowEffectsStream = EffectsStream;
    type ReadEventsStream = PieceStream;
    type QueryStream = PieceStream;
    type ProposeStream = ProposeStream;
    type UpgradeStream = UpgradeStream;
    type BackendsStream = BackendsStream;
    type ServeBackendStream = BackendStream;

    async fn identify(
        &self,
        request: Request<pb::IdentifyRequest>,
    ) -> Result<Response<pb::IdentifyResponse>, Status> {
        let response = self.raft.on_identify(request.into_inner()).await;
        response.map(Response::new)
    }

    async fn admit(
        &self,
        request: Request<pb::AdmitRequest>,
    ) -> Result<Response<pb::AdmitResponse>, Status> {
        let response = self.handler.on_admit(request.into_inner()).await;
        response.map(Response::new)
    }

    async fn change_members(
        &self,
        request: Request<pb::ChangeMembersRequest>,
    ) -> Result<Response<pb::ChangeMembersResponse>, Status> {
        let request = request.into_inner();
        let from = self.peers.check(request.header.as_ref())?;
        let response = self.handler.on_change_members(from, request).await;
        response.map(Response::new)
    }

    async fn contact(
        &self,
        request: Request<pb::ContactRequest>,
    ) -> Result<Response<pb::ContactResponse>, Status> {
        let request = request.into_inner();
        if let Some(header) = &request.header {
            let addresses = request.addresses.clone();
            self.peers.called_without_cluster(header.from, addresses);
        }
        let from = self.peers.check(request.header.as_ref())?;
        self.peers
            .contacts
            .record_advertised(from, request.addresses);
        Ok(Response::new(pb::ContactResponse {
            addresses: self.peers.addresses().into_iter().collect(),
            padding: request.padding,
        }))
    }

    async fn tunnel(
        &self,
        request: Request<Streaming<pb::TunnelRequest>>,
    ) -> Result<Response<TunnelStream>, Status> {
        let (first, rest) = split_first(request).await?;
        self.peers.check(first.header.as_ref())?;
        let responses = tunnel::serve(&self.peers, first.target, rest).await;
        responses.map(Response::new)
    }

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<AppendStream>, Status> {
        let (first, rest) = split_first(request).await?;
        self.peers.check(first.header.as_ref())?;
        self.raft.on_append(first, rest).await.map(Response::new)
    }

    async fn heartbeats(
        &self,
        request: Request<Streaming<pb::HeartbeatsRequest>>,
    ) -> Result<Response<Self::HeartbeatsStream>, Status> {
        let (first, rest) = split_first(request).await?;
        self.peers.check(first.header.as_ref())?;
        let (raft, port) = (self.raft.clone(), self.clone());
        Ok(Response::new(heartbeats::serve(
            rest.boxed(),
            Box::new(move |heartbeat| {
                let raft = raft.clone();
                Box::pin(async move { raft.on_heartbeat(heartbeat).await })
            }),
            Box::new(move |renewal| {
                let port = port.clone();
                Box::pin(async move { Ok(port.renew(Request::new(renewal)).await?.into_inner()) })
            }),
        )))
    }

    async fn vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        let request = request.into_inner();
        let from = self.peers.check(request.header.as_ref())?;
        self.raft.on_vote(from, request).await.map(Response::new)
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotRequest>>,
    ) -> Result<Response<SnapshotStream>, Status> {
        let (first, pieces) = split_first(request).await?;
        let Some(pb::snapshot_request::Step::Offer(offer)) = first.step else {
            return Err(Status::invalid_argument(
                "a snapshot stream must start with an offer",
            ));
        };
        let from = self.peers.check(offer.header.as_ref())?;
        let responses = self.raft.on_snapshot(from, offer, pieces).await;
        responses.map(Response::new)
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        let request = request.into_inner();
        self.peers.check(request.header.as_ref())?;
        let response = self.raft.on_transfer_leader(request).await;
        response.map(Response::new)
    }

    async fn read_entries(
        &self,
        request: Request<pb::ReadEntriesRequest>,
    ) -> Result<Response<pb::ReadEntriesResponse>, Status> {
        let request = request.into_inner();
        self.peers.check(request.header.as_ref())?;
        let response = self.raft.on_read_entries(request).await;
        response.map(Response::new)
    }

    async fn copy_entries(
        &self,
        request: Request<pb::CopyEntriesRequest>,
    ) -> Result<Response<pb::CopyEntriesResponse>, Status> {
        let request = request.into_inner();
        self.peers.check(request.header.as_ref())?;
        self.raft.on_copy_entries(request).await.map(Response::new)
    }

    async fn copy_snapshot(
        &self,
        request: Request<pb::CopySnapshotRequest>,
    ) -> Result<Response<CopyStream>, Status> {
        let request = request.into_inner();
        self.peers.check(request.header.as_ref())?;
        self.raft.on_copy_snapshot(request).await.map(Response::new)
    }

    async fn read_events(
        &self,
        request: Request<Streaming<pb::ReadEventsRequest>>,
    ) -> Result<Response<PieceStream>, Status> {
        let (first, rest) = split_first(request).await?;
        let from = self.peers.check(first.header.as_ref())?;
        let pieces = self.handler.on_read_events(from, first, rest.boxed());
        pieces.await.map(Response::new)
    }

    async fn follow_effects(
        &self,
        request: Request<Streaming<pb::FollowEffectsRequest>>,
    ) -> Result<Response<EffectsStream>, Status> {
        let (first, rest) = split_first(request).await?;
        let from = self.peers.check(first.header.as_ref())?;
        let responses = self.handler.on_follow_effects(from, first, rest.boxed());
        responses.await.map(Response::new)
    }

    async fn query(
        &self,
        request: Request<pb::QueryRequest>,
    ) -> Result<Response<PieceStream>, Status> {
        let request = request.into_inner();
        self.peers.check(request.header.as_ref())?;
        self.handler.on_query(request).await.map(Response::new)
    }

    async fn propose(
        &self,
        request: Request<Streaming<pb::ProposeRequest>>,
    ) -> Result<Response<ProposeStream>, Status> {
        let (first, rest) = split_first(request).await?;
        let from = self.peers.check(first.header.as_ref())?;
        let (group, proposals) = (first.group, prepend(first, rest));
        let responses = self.handler.on_propose(from, group, proposals).await;
        responses.map(Response::new)
    }

    async fn grant(
        &self,
        request: Request<pb::GrantRequest>,
    ) -> Result<Response<pb::GrantResponse>, Status> {
        let request = request.into_inner();
        self.peers.check(request.header.as_ref())?;
        self.handler.on_grant(request).await.map(Response::new)
    }

    async fn renew(
        &self,
        request: Request<pb::RenewRequest>,
    ) -> Result<Response<pb::RenewResponse>, Status> {
        let request = request.into_inner();
        let from = self.peers.check(request.header.as_ref())?;
        self.handler
            .on_renew(from, request)
            .await
            .map(Response::new)
    }

    async fn relay(
        &self,
        request: Request<Streaming<pb::RelayRequest>>,
    ) -> Result<Response<pb::RelayResponse>, Status> {
        let (first, rest) = split_first(request).await?;
        let from = self.peers.check(first.header.as_ref())?;
        let response = self.handler.on_relay(from, prepend(first, rest)).await;
        response.map(Response::new)
    }

    async fn forward(
        &self,
        request: Request<pb::ForwardRequest>,
    ) -> Result<Response<pb::ForwardResponse>, Status> {
        let request = request.into_inner();
        let from = self.peers.check(request.header.as_ref())?;
        let response = self.handler.on_forward(from, request).await;
        response.map(Response::new)
    }

    async fn upgrade(
        &self,
        request: Request<Streaming<pb::UpgradeRequest>>,
    ) -> Result<Response<UpgradeStream>, Status> {
        let (first, rest) = split_first(request).await?;
        let from = self.peers.check(first.header.as_ref())?;
        let responses = self.handler.on_upgrade(from, first.sid, rest.boxed()).await;
        responses.map(Response::new)
    }

    async fn backends(
        &self,
        request: Request<Streaming<pb::BackendsSeen>>,
    ) -> Result<Response<BackendsStream>, Status> {
        let (first, rest) = split_first(request).await?;
        let from = self.peers.check(first.header.as_ref())?;
        let lists = self.handler.on_backends(from, prepend(first, rest)).await;
        lists.map(Response::new)
    }

    async fn serve_backend(
        &self,
        request: Request<Streaming<pb::BackendRequest>>,
    ) -> Result<Response<BackendStream>, Status> {
        let (first, rest) = split_first(request).await?;
        let from = self.peers.check(first.header.as_ref())?;
        let (backend, steps) = (first.backend_id, rest.boxed());
        let responses = self.handler.on_serve_backend(from, backend, steps).await;
        responses.map(Response::new)
    }

    async fn ask(
        &self,
        request: Request<pb::AskRequest>,
    ) -> Result<Response<pb::AskResponse>, Status> {
        let request = request.into_inner();
        let from = self.peers.check(request.header.as_ref())?;
        self.handler.on_ask(from, request).await.map(Response::new)
    }

    async fn operate(
        &self,
        request: Request<pb::AskRequest>,
    ) -> Result<Response<pb::AskResponse>, Status> {
        let response = self.handler.on_ask(0, request.into_inner()).await;
        // Only a node that is starting fails here, and its operator may have to act.
        response
            .map(Response::new)
            .map_err(|starting| match self.peers.waits.what().as_str() {
                "" => starting,
                what => Status::unavailable(format!("this node waits for {what}")),
            })
    }

    async fn create(
        &self,
        _request: Request<pb::CreateRequest>,
    ) -> Result<Response<pb::CreateResponse>, Status> {
        self.peers.creation.allow();
        Ok(Response::new(pb::CreateResponse {}))
    }

    async fn measure_state(
        &self,
        _request: Request<pb::MeasureStateRequest>,
    ) -> Result<Response<pb::MeasureStateResponse>, Status> {
        self.handler.on_measure_state().await.map(Response::new)
    }
}
