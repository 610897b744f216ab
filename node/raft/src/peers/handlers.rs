//! Who answers the calls of other nodes: one trait for consensus, one for the floors above it. Each
//! registers when consensus starts; a call that is added touches the trait of whoever answers it,
//! and [`super::service`].

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use roomcast_proto::peer as pb;
use tonic::{Status, Streaming};

use roomcast_core::ids::{GroupId, NodeId};

/// Answers to a stream of appends, in its order.
pub(crate) type AppendStream = BoxStream<'static, Result<pb::AppendResponse, Status>>;

/// How much of a snapshot has arrived.
pub(crate) type SnapshotStream = BoxStream<'static, Result<pb::SnapshotResponse, Status>>;

/// What a gateway has instead of a log.
pub(crate) type FollowStream = BoxStream<'static, Result<pb::FollowResponse, Status>>;

/// The calls that belong to consensus. But for `on_identify` the caller is of this cluster and
/// meant this node.
#[async_trait]
pub(crate) trait RaftHandler: Send + Sync + 'static {
    /// What this node is; whoever asks may have no cluster yet, or another one.
    async fn on_identify(
        &self,
        question: pb::IdentifyRequest,
    ) -> Result<pb::IdentifyResponse, Status>;
    /// Entries or heartbeats for one group. Each message has a header; the first one's is checked.
    async fn on_append(
        &self,
        first: pb::AppendRequest,
        rest: Streaming<pb::AppendRequest>,
    ) -> Result<AppendStream, Status>;
    /// A node stands for election, or asks whether it might.
    async fn on_vote(
        &self,
        from: NodeId,
        request: pb::VoteRequest,
    ) -> Result<pb::VoteResponse, Status>;
    /// A snapshot is offered; its pieces follow.
    async fn on_snapshot(
        &self,
        from: NodeId,
        offer: pb::SnapshotOffer,
        pieces: Streaming<pb::SnapshotRequest>,
    ) -> Result<SnapshotStream, Status>;
    /// A leader wants this node to take over.
    async fn on_transfer_leader(
        &self,
        request: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, Status>;
    /// A replica lacks entries.
    async fn on_read_entries(
        &self,
        request: pb::ReadEntriesRequest,
    ) -> Result<pb::ReadEntriesResponse, Status>;
    /// A gateway follows a group.
    async fn on_follow(
        &self,
        from: NodeId,
        request: pb::FollowRequest,
    ) -> Result<FollowStream, Status>;
}

/// Answers to a stream of proposals, in its order.
pub type ProposeStream = BoxStream<'static, Result<pb::ProposeResponse, Status>>;

/// The owner's side of an upgrade.
pub type UpgradeStream = BoxStream<'static, Result<pb::UpgradeResponse, Status>>;

/// Lists of the backends at a node.
pub type BackendsStream = BoxStream<'static, Result<pb::BackendsList, Status>>;

/// What a backend says to another node.
pub type BackendStream = BoxStream<'static, Result<pb::BackendResponse, Status>>;

/// The calls that belong to the floors above consensus. `from` is checked: the caller is of this
/// cluster and meant this node.
#[async_trait]
pub trait PeerHandler: Send + Sync + 'static {
    /// A gateway's proposals for one group. The stream begins with the message that carried the
    /// header; `group` is that message's, whether or not there is such a group.
    async fn on_propose(
        &self,
        from: NodeId,
        group: GroupId,
        proposals: BoxStream<'static, Result<pb::ProposeRequest, Status>>,
    ) -> Result<ProposeStream, Status>;
    /// A node renews its leases.
    async fn on_renew(
        &self,
        from: NodeId,
        request: pb::RenewRequest,
    ) -> Result<pb::RenewResponse, Status>;
    /// A node without an id wants to be a member; nobody has checked it.
    async fn on_admit(&self, request: pb::AdmitRequest) -> Result<pb::AdmitResponse, Status> {
        let _: pb::AdmitRequest = request;
        Err(Status::unimplemented("no members are taken here"))
    }
    /// A member wants others to come or go.
    async fn on_change_members(
        &self,
        from: NodeId,
        request: pb::ChangeMembersRequest,
    ) -> Result<pb::ChangeMembersResponse, Status> {
        let _: (NodeId, pb::ChangeMembersRequest) = (from, request);
        Err(Status::unimplemented("no members are changed here"))
    }
    /// Unlogged traffic of one node; returns when the stream has ended.
    async fn on_relay(
        &self,
        from: NodeId,
        requests: BoxStream<'static, Result<pb::RelayRequest, Status>>,
    ) -> Result<pb::RelayResponse, Status>;
    /// A request of a client whose session this node owns. Dropped when the client leaves.
    async fn on_forward(
        &self,
        from: NodeId,
        request: pb::ForwardRequest,
    ) -> Result<pb::ForwardResponse, Status> {
        let _: (NodeId, pb::ForwardRequest) = (from, request);
        Err(Status::unimplemented("no sessions here"))
    }
    /// A WebSocket at another node wants to upgrade a session of this one. The stream begins behind
    /// the message that carried the header and `sid`.
    async fn on_upgrade(
        &self,
        from: NodeId,
        sid: String,
        steps: BoxStream<'static, Result<pb::UpgradeRequest, Status>>,
    ) -> Result<UpgradeStream, Status> {
        let _ = (from, sid, steps);
        Err(Status::unimplemented("no sessions here"))
    }
    /// A node follows the list of the backends here. The stream begins with the message that
    /// carried the header.
    async fn on_backends(
        &self,
        from: NodeId,
        seen: BoxStream<'static, Result<pb::BackendsSeen, Status>>,
    ) -> Result<BackendsStream, Status> {
        let _ = (from, seen);
        Err(Status::unimplemented("no backends here"))
    }
    /// A node has calls for a backend here. The stream begins behind the message that carried the
    /// header and `backend_id`.
    async fn on_serve_backend(
        &self,
        from: NodeId,
        backend_id: String,
        steps: BoxStream<'static, Result<pb::BackendRequest, Status>>,
    ) -> Result<BackendStream, Status> {
        let _ = (from, backend_id, steps);
        Err(Status::unimplemented("no backends here"))
    }
    /// Somebody asks the API port of another node about this one.
    async fn on_ask(
        &self,
        from: NodeId,
        request: pb::AskRequest,
    ) -> Result<pb::AskResponse, Status> {
        let _: (NodeId, pb::AskRequest) = (from, request);
        Err(Status::unimplemented("nothing is told here"))
    }
}
