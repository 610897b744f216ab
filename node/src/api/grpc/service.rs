//! Implements the gRPC service `Api`, with one function per method.

use std::sync::Arc;

use futures_util::stream;
use roomcast_platform::metrics;
use roomcast_proto::api::api_server::Api;
use roomcast_proto::api::{
    DeleteEventRequest, DeleteEventResponse, DisconnectSocketsRequest, EmitWithAckRequest,
    EmitWithAckResponse, FetchSocketsRequest, FetchSocketsResponse, FollowRequest, Followed,
    HistoryRequest, HistoryResponse, LiftRevocationRequest, LiftRevocationResponse, MembersRequest,
    MembersResponse, OperationResponse, PublishBatchRequest, PublishBatchResponse, PublishRequest,
    PublishResponse, RevocationsRequest, RevocationsResponse, RevokeRequest, RevokeResponse,
    RoomsRequest, RoomsResponse, ServerSideEmitRequest, ServerSideEmitResponse, SetDataRequest,
    SocketsJoinRequest, SocketsLeaveRequest, StatusRequest, StatusResponse,
};
use tonic::{Code, Request, Response, Status};

use super::follow::FollowBody;
use crate::api::http::{StatusOptions, StatusSource, status_json};
use crate::api::messages;
use crate::api::operations::Operations;
use crate::socketio::Refusal;

pub(super) struct Service {
    pub(super) operations: Arc<Operations>,
    pub(super) status: Arc<dyn StatusSource>,
}

/// Counts the outcome of a call, and converts it to a gRPC response.
pub(super) fn respond<T>(
    method: &'static str,
    outcome: Result<T, Refusal>,
) -> Result<Response<T>, Status> {
    let outcome = outcome.map(Response::new).map_err(|refusal| {
        refusal.count();
        messages::refusal_status(&refusal)
    });
    let code = outcome.as_ref().err().map_or(Code::Ok, Status::code);
    metrics::grpc_calls(method, format!("{code:?}")).increment(1);
    outcome
}

pub(super) type GrpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Api for Service {
    type FollowStream = stream::Empty<Result<Followed, Status>>;

    async fn publish(&self, request: Request<PublishRequest>) -> GrpcResult<PublishResponse> {
        let operations = self.operations.for_request(request.extensions());
        let published = operations.publish(request.into_inner());
        respond("Publish", published.await)
    }

    async fn publish_batch(
        &self,
        request: Request<PublishBatchRequest>,
    ) -> GrpcResult<PublishBatchResponse> {
        let operations = self.operations.for_request(request.extensions());
        let publishes = request.into_inner().publishes;
        let published = async {
            let namespace = publishes.first().map(|first| first.namespace.clone());
            let work = operations.admit_batch(namespace, publishes.len()).await?;
            operations
                .publish_batch(
                    publishes.into_iter().map(Ok).collect(),
                    work,
                    messages::error_of,
                )
                .await
        };
        respond("PublishBatch", published.await)
    }

    async fn emit_with_ack(
        &self,
        request: Request<EmitWithAckRequest>,
    ) -> GrpcResult<EmitWithAckResponse> {
        let operations = self.operations.for_request(request.extensions());
        let acks = operations.emit_with_ack(request.into_inner());
        respond("EmitWithAck", acks.await)
    }

    async fn sockets_join(
        &self,
        request: Request<SocketsJoinRequest>,
    ) -> GrpcResult<OperationResponse> {
        let operations = self.operations.for_request(request.extensions());
        let joined = operations.sockets_join(request.into_inner());
        respond("SocketsJoin", joined.await)
    }

    async fn sockets_leave(
        &self,
        request: Request<SocketsLeaveRequest>,
    ) -> GrpcResult<OperationResponse> {
        let operations = self.operations.for_request(request.extensions());
        let left = operations.sockets_leave(request.into_inner());
        respond("SocketsLeave", left.await)
    }

    async fn disconnect_sockets(
        &self,
        request: Request<DisconnectSocketsRequest>,
    ) -> GrpcResult<OperationResponse> {
        let operations = self.operations.for_request(request.extensions());
        let ended = operations.disconnect_sockets(request.into_inner());
        respond("DisconnectSockets", ended.await)
    }

    async fn set_data(&self, request: Request<SetDataRequest>) -> GrpcResult<OperationResponse> {
        let operations = self.operations.for_request(request.extensions());
        let set = operations.set_data(request.into_inner());
        respond("SetData", set.await)
    }

    async fn revoke(&self, request: Request<RevokeRequest>) -> GrpcResult<RevokeResponse> {
        let operations = self.operations.for_request(request.extensions());
        let revoked = operations.revoke(request.into_inner());
        respond("Revoke", revoked.await)
    }

    async fn revocations(
        &self,
        request: Request<RevocationsRequest>,
    ) -> GrpcResult<RevocationsResponse> {
        let operations = self.operations.for_request(request.extensions());
        let page = operations.revocations(request.get_ref());
        respond("Revocations", page.await)
    }

    async fn lift_revocation(
        &self,
        request: Request<LiftRevocationRequest>,
    ) -> GrpcResult<LiftRevocationResponse> {
        let operations = self.operations.for_request(request.extensions());
        let lifted = operations.lift_revocation(request.into_inner());
        respond("LiftRevocation", lifted.await)
    }

    async fn delete_event(
        &self,
        request: Request<DeleteEventRequest>,
    ) -> GrpcResult<DeleteEventResponse> {
        let operations = self.operations.for_request(request.extensions());
        let deleted = operations.delete_event(request.into_inner());
        respond("DeleteEvent", deleted.await)
    }

    async fn fetch_sockets(
        &self,
        request: Request<FetchSocketsRequest>,
    ) -> GrpcResult<FetchSocketsResponse> {
        let operations = self.operations.for_request(request.extensions());
        let page = operations.fetch_sockets(request.into_inner());
        respond("FetchSockets", page.await)
    }

    async fn members(&self, request: Request<MembersRequest>) -> GrpcResult<MembersResponse> {
        let operations = self.operations.for_request(request.extensions());
        let page = operations.members(request.into_inner());
        respond("Members", page.await)
    }

    async fn rooms(&self, request: Request<RoomsRequest>) -> GrpcResult<RoomsResponse> {
        let operations = self.operations.for_request(request.extensions());
        let page = operations.rooms(request.into_inner());
        respond("Rooms", page.await)
    }

    async fn history(&self, request: Request<HistoryRequest>) -> GrpcResult<HistoryResponse> {
        let operations = self.operations.for_request(request.extensions());
        let page = operations.history(request.into_inner());
        respond("History", page.await)
    }

    async fn server_side_emit(
        &self,
        request: Request<ServerSideEmitRequest>,
    ) -> GrpcResult<ServerSideEmitResponse> {
        let operations = self.operations.for_request(request.extensions());
        let emitted = operations.server_side_emit(request.into_inner());
        respond("ServerSideEmit", emitted.await)
    }

    async fn status(&self, request: Request<StatusRequest>) -> GrpcResult<StatusResponse> {
        let StatusRequest { namespace, hash } = request.into_inner();
        let status = async {
            messages::check_name("namespace", namespace.as_deref().unwrap_or_default())?;
            let json = status_json(&*self.status, StatusOptions { namespace, hash }).await;
            Ok(StatusResponse { json })
        };
        respond("Status", status.await)
    }

    async fn follow(&self, request: Request<FollowRequest>) -> GrpcResult<Self::FollowStream> {
        let operations = self.operations.for_request(request.extensions());
        let follow = operations.follow(request.into_inner());
        let follow = respond("Follow", follow)?.into_inner();
        let mut response = Response::new(stream::empty());
        response.extensions_mut().insert(FollowBody::new(follow));
        Ok(response)
    }
}
