//! The tests' stand-in for the layers above Raft.

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};
use tonic::Status;

use crate::peers::{
    BackendStream, BackendsStream, EffectsStream, PeerHandler, PieceStream, ProposeStream,
    UpgradeStream,
};

/// A peer handler that responds only to lease renewals.
pub(crate) struct Echo;

fn unserved<T>() -> Result<T, Status> {
    Err(Status::unimplemented("the tests do not serve this request"))
}

#[async_trait]
impl PeerHandler for Echo {
    async fn on_propose(
        &self,
        _: NodeId,
        _: GroupId,
        _: BoxStream<'static, Result<pb::ProposeRequest, Status>>,
    ) -> Result<ProposeStream, Status> {
        unserved()
    }

    async fn on_renew(
        &self,
        from: NodeId,
        request: pb::RenewRequest,
    ) -> Result<pb::RenewResponse, Status> {
        let lease = pb::Lease {
            group: 0,
            incarnation: from,
            applied: 0,
        };
        let renewed = request.leases.into_iter().chain([lease]).collect();
        Ok(pb::RenewResponse {
            renewed,
            ..pb::RenewResponse::default()
        })
    }

    async fn on_admit(&self, _: pb::AdmitRequest) -> Result<pb::AdmitResponse, Status> {
        unserved()
    }

    async fn on_change_members(
        &self,
        _: NodeId,
        _: pb::ChangeMembersRequest,
    ) -> Result<pb::ChangeMembersResponse, Status> {
        unserved()
    }

    async fn on_relay(
        &self,
        _: NodeId,
        _: BoxStream<'static, Result<pb::RelayRequest, Status>>,
    ) -> Result<pb::RelayResponse, Status> {
        unserved()
    }

    async fn on_forward(
        &self,
        _: NodeId,
        _: pb::ForwardRequest,
    ) -> Result<pb::ForwardResponse, Status> {
        unserved()
    }

    async fn on_upgrade(
        &self,
        _: NodeId,
        _: String,
        _: BoxStream<'static, Result<pb::UpgradeRequest, Status>>,
    ) -> Result<UpgradeStream, Status> {
        unserved()
    }

    async fn on_backends(
        &self,
        _: NodeId,
        _: BoxStream<'static, Result<pb::BackendsSeen, Status>>,
    ) -> Result<BackendsStream, Status> {
        unserved()
    }

    async fn on_serve_backend(
        &self,
        _: NodeId,
        _: String,
        _: BoxStream<'static, Result<pb::BackendRequest, Status>>,
    ) -> Result<BackendStream, Status> {
        unserved()
    }

    async fn on_follow_effects(
        &self,
        _: NodeId,
        _: pb::FollowEffectsRequest,
        _: BoxStream<'static, Result<pb::FollowEffectsRequest, Status>>,
    ) -> Result<EffectsStream, Status> {
        unserved()
    }

    async fn on_query(&self, _: pb::QueryRequest) -> Result<PieceStream, Status> {
        unserved()
    }

    async fn on_read_events(
        &self,
        _: NodeId,
        _: pb::ReadEventsRequest,
        _: BoxStream<'static, Result<pb::ReadEventsRequest, Status>>,
    ) -> Result<PieceStream, Status> {
        unserved()
    }

    async fn on_grant(&self, _: pb::GrantRequest) -> Result<pb::GrantResponse, Status> {
        unserved()
    }

    async fn on_ask(&self, _: NodeId, _: pb::AskRequest) -> Result<pb::AskResponse, Status> {
        unserved()
    }

    async fn on_measure_state(&self) -> Result<pb::MeasureStateResponse, Status> {
        unserved()
    }
}
