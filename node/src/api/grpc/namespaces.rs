//! Implements the gRPC service `Namespaces`, with one function per method.

use roomcast_proto::api;
use roomcast_proto::api::namespaces_server::Namespaces;
use tonic::Request;

use super::service::{GrpcResult, Service, respond};

#[tonic::async_trait]
impl Namespaces for Service {
    async fn close_namespaces(
        &self,
        request: Request<api::CloseNamespacesRequest>,
    ) -> GrpcResult<api::CloseNamespacesResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.close_namespaces(request.into_inner());
        respond("CloseNamespaces", outcome.await)
    }

    async fn open_namespaces(
        &self,
        request: Request<api::OpenNamespacesRequest>,
    ) -> GrpcResult<api::OpenNamespacesResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.open_namespaces(request.into_inner());
        respond("OpenNamespaces", outcome.await)
    }

    async fn purge_namespaces(
        &self,
        request: Request<api::PurgeNamespacesRequest>,
    ) -> GrpcResult<api::PurgeNamespacesResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.purge_namespaces(request.into_inner());
        respond("PurgeNamespaces", outcome.await)
    }

    async fn begin_split(
        &self,
        request: Request<api::BeginSplitRequest>,
    ) -> GrpcResult<api::BeginSplitResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.begin_split(request.into_inner());
        respond("BeginSplit", outcome.await)
    }

    async fn abandon_split(
        &self,
        request: Request<api::AbandonSplitRequest>,
    ) -> GrpcResult<api::AbandonSplitResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.abandon_split(request.into_inner());
        respond("AbandonSplit", outcome.await)
    }

    async fn release_split(
        &self,
        request: Request<api::ReleaseSplitRequest>,
    ) -> GrpcResult<api::ReleaseSplitResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.release_split(request.into_inner());
        respond("ReleaseSplit", outcome.await)
    }

    async fn accept_split(
        &self,
        request: Request<api::AcceptSplitRequest>,
    ) -> GrpcResult<api::AcceptSplitResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.accept_split(request.into_inner());
        respond("AcceptSplit", outcome.await)
    }

    async fn fences(
        &self,
        request: Request<api::FencesRequest>,
    ) -> GrpcResult<api::FencesResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.fences(request.into_inner());
        respond("Fences", outcome.await)
    }

    async fn renew_tokens(
        &self,
        request: Request<api::RenewTokensRequest>,
    ) -> GrpcResult<api::RenewTokensResponse> {
        let operations = self.operations.for_request(request.extensions());
        let outcome = operations.renew_tokens(request.into_inner());
        respond("RenewTokens", outcome.await)
    }
}
