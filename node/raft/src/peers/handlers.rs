//! The traits that handle requests from other nodes: one for Raft and one for the higher layers.
//!
//! Both handlers are registered when consensus starts. To add an RPC, extend one of these traits
//! and [`super::service`].

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use roomcast_proto::peer as pb;
use roomcast_types::ids::{GroupId, NodeId};
use tonic::{Status, Streaming};

/// Responses to a stream of append requests, in request order.
pub(crate) type AppendStream = BoxStream<'static, Result<pb::AppendResponse, Status>>;

/// Progress reports for a snapshot transfer.
pub(crate) type SnapshotStream = BoxStream<'static, Result<pb::SnapshotResponse, Status>>;

/// The chunks of a snapshot for a damaged replica.
pub(crate) type CopyStream = BoxStream<'static, Result<pb::CopySnapshotResponse, Status>>;

/// The bytes that the target of a tunnel sends.
pub(super) type TunnelStream = BoxStream<'static, Result<pb::TunnelResponse, Status>>;

/// Handles the Raft RPCs. Except for `on_identify`, the request is verified to come from this
/// cluster and to be addressed to this node.
#[async_trait]
pub(crate) trait RaftHandler: Send + Sync + 'static {
    /// Describes this node. The caller may belong to another cluster or to none.
    async fn on_identify(
        &self,
        request: pb::IdentifyRequest,
    ) -> Result<pb::IdentifyResponse, Status>;
    /// Receives entries or heartbeats for one group. Only the first message's header is checked.
    async fn on_append(
        &self,
        first: pb::AppendRequest,
        rest: Streaming<pb::AppendRequest>,
    ) -> Result<AppendStream, Status>;
    /// Handles one group's heartbeat, whose header has not been checked.
    async fn on_heartbeat(&self, request: pb::AppendRequest) -> Result<pb::AppendResponse, Status>;
    /// Handles a vote or pre-vote request.
    async fn on_vote(
        &self,
        from: NodeId,
        request: pb::VoteRequest,
    ) -> Result<pb::VoteResponse, Status>;
    /// Receives a snapshot: first the offer, then the chunks.
    async fn on_snapshot(
        &self,
        from: NodeId,
        offer: pb::SnapshotOffer,
        pieces: Streaming<pb::SnapshotRequest>,
    ) -> Result<SnapshotStream, Status>;
    /// Handles a request to transfer leadership to this node.
    async fn on_transfer_leader(
        &self,
        request: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, Status>;
    /// Returns entries that another replica is missing.
    async fn on_read_entries(
        &self,
        request: pb::ReadEntriesRequest,
    ) -> Result<pb::ReadEntriesResponse, Status>;
    /// Returns entries that are damaged on another replica.
    async fn on_copy_entries(
        &self,
        request: pb::CopyEntriesRequest,
    ) -> Result<pb::CopyEntriesResponse, Status>;
    /// Returns a snapshot for a damaged replica.
    async fn on_copy_snapshot(
        &self,
        request: pb::CopySnapshotRequest,
    ) -> Result<CopyStream, Status>;
}

/// Responses to a stream of proposals, in request order.
pub type ProposeStream = BoxStream<'static, Result<pb::ProposeResponse, Status>>;

/// The messages that a session's owner sends during a transport upgrade.
pub type UpgradeStream = BoxStream<'static, Result<pb::UpgradeResponse, Status>>;

/// Updates to the list of backends that are connected to a node.
pub type BackendsStream = BoxStream<'static, Result<pb::BackendsList, Status>>;

/// The messages that a backend sends to another node.
pub type BackendStream = BoxStream<'static, Result<pb::BackendResponse, Status>>;

/// The status reports and pages for a gateway.
pub type EffectsStream = BoxStream<'static, Result<pb::FollowEffectsResponse, Status>>;

/// The parts of a read's result.
pub type PieceStream = BoxStream<'static, Result<pb::Piece, Status>>;

/// Handles the RPCs of the layers above Raft.
///
/// A request with a `from` argument is verified to come from this cluster and to be addressed to
/// this node.
#[async_trait]
pub trait PeerHandler: Send + Sync + 'static {
    /// Receives another node's proposals for one group. The stream includes the first message,
    /// which carried the header. `group` comes from that message and has not been validated.
    async fn on_propose(
        &self,
        from: NodeId,
        group: GroupId,
        proposals: BoxStream<'static, Result<pb::ProposeRequest, Status>>,
    ) -> Result<ProposeStream, Status>;
    /// Renews a node's leases.
    async fn on_renew(
        &self,
        from: NodeId,
        request: pb::RenewRequest,
    ) -> Result<pb::RenewResponse, Status>;
    /// Handles a request to join from a node that has no ID yet. The caller is not verified.
    async fn on_admit(&self, request: pb::AdmitRequest) -> Result<pb::AdmitResponse, Status>;
    /// Handles a member's request to change the cluster membership.
    async fn on_change_members(
        &self,
        from: NodeId,
        request: pb::ChangeMembersRequest,
    ) -> Result<pb::ChangeMembersResponse, Status>;
    /// Receives a node's messages that bypass the Raft log. Returns when the stream ends.
    async fn on_relay(
        &self,
        from: NodeId,
        requests: BoxStream<'static, Result<pb::RelayRequest, Status>>,
    ) -> Result<pb::RelayResponse, Status>;
    /// Handles a forwarded request for a session that this node owns. The future is dropped if the
    /// client disconnects.
    async fn on_forward(
        &self,
        from: NodeId,
        request: pb::ForwardRequest,
    ) -> Result<pb::ForwardResponse, Status>;
    /// Upgrades a session on this node to a WebSocket that arrived at another node. The stream
    /// excludes the first message, which carried the header and `sid`.
    async fn on_upgrade(
        &self,
        from: NodeId,
        sid: String,
        steps: BoxStream<'static, Result<pb::UpgradeRequest, Status>>,
    ) -> Result<UpgradeStream, Status>;
    /// Streams the list of this node's backends to another node. The request stream includes the
    /// first message, which carried the header.
    async fn on_backends(
        &self,
        from: NodeId,
        seen: BoxStream<'static, Result<pb::BackendsSeen, Status>>,
    ) -> Result<BackendsStream, Status>;
    /// Passes another node's calls to a backend on this node. The stream excludes the first
    /// message, which carried the header and `backend_id`.
    async fn on_serve_backend(
        &self,
        from: NodeId,
        backend_id: String,
        steps: BoxStream<'static, Result<pb::BackendRequest, Status>>,
    ) -> Result<BackendStream, Status>;
    /// Streams a group's effects to a gateway. `rest` has the messages after the first.
    async fn on_follow_effects(
        &self,
        from: NodeId,
        first: pb::FollowEffectsRequest,
        rest: BoxStream<'static, Result<pb::FollowEffectsRequest, Status>>,
    ) -> Result<EffectsStream, Status>;
    /// Reads a group's state for a gateway.
    async fn on_query(&self, request: pb::QueryRequest) -> Result<PieceStream, Status>;
    /// Reads a page of events for another node. `rest` ends when that node has the page.
    async fn on_read_events(
        &self,
        from: NodeId,
        request: pb::ReadEventsRequest,
        rest: BoxStream<'static, Result<pb::ReadEventsRequest, Status>>,
    ) -> Result<PieceStream, Status>;
    /// Waits until a group that this node leads can take a large batch.
    async fn on_grant(&self, request: pb::GrantRequest) -> Result<pb::GrantResponse, Status>;
    /// Handles a query about this node that arrived at another node's API port.
    async fn on_ask(
        &self,
        from: NodeId,
        request: pb::AskRequest,
    ) -> Result<pb::AskResponse, Status>;
    /// Reports the memory that the replicated state needs. The caller is not a node.
    async fn on_measure_state(&self) -> Result<pb::MeasureStateResponse, Status>;
}
