//! Handles incoming peer requests other than Raft's own, such as proposals, lease renewals and
//! relayed events.

use std::future::ready;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use prost::Message;
use roomcast_engine::Engine;
use roomcast_platform::late::Late;
use roomcast_proto::command::{Batch, Command, command::Body};
use roomcast_proto::peer::{
    AdmitRequest, AdmitResponse, AskRequest, AskResponse, BackendRequest, BackendsSeen,
    ChangeMembersRequest, ChangeMembersResponse, Emit, FollowEffectsRequest, ForwardRequest,
    ForwardResponse, GrantRequest, GrantResponse, Lease, MeasureStateResponse, ProposeRequest,
    ProposeResponse, QueryRequest, ReadEventsRequest, RelayRequest, RelayResponse, RenewRequest,
    RenewResponse, UpgradeRequest, relay_request::Kind,
};
use roomcast_raft::ProposeError;
use roomcast_raft::peers::{
    BackendStream, BackendsStream, EffectsStream, PeerHandler, PieceStream, ProposeStream,
    UpgradeStream,
};
use roomcast_state::{COMMAND_VERSION, Event, FEATURE_LEVEL, MemoryDemand, Source};
use roomcast_types::ids::{GroupId, NodeId, Position, SocketId};
use tonic::Status;

use super::Cluster;
use crate::fanout::requests::AckArguments;
use crate::group::Group;
use crate::peers::api_requests::ApiRequestHandler;
use crate::peers::backends::BackendPeers;
use crate::peers::feed;
use crate::peers::forward;
use crate::peers::upgrade;
use crate::replica::remote;
use crate::socket::unlogged::UnloggedClass;

/// Dispatches peer requests. A request for a component that has not started fails as unavailable.
#[derive(Debug, Default)]
pub(crate) struct PeerDispatcher {
    cluster: Late<Weak<Cluster>>,
    engine: Late<Weak<Engine>>,
    backends: Late<Arc<dyn BackendPeers>>,
    api_handler: Late<Arc<dyn ApiRequestHandler>>,
    held_responses: forward::HeldResponses,
}

impl PeerDispatcher {
    /// Starts to serve requests for the groups.
    pub(crate) fn serve(&self, cluster: &Arc<Cluster>) {
        self.cluster.set(Arc::downgrade(cluster));
    }

    /// Starts to serve requests for Engine.IO sessions.
    pub(crate) fn serve_sessions(&self, engine: &Arc<Engine>) {
        self.engine.set(Arc::downgrade(engine));
    }

    /// Starts to serve requests for this node's backends.
    pub(crate) fn serve_backends(&self, backends: Arc<dyn BackendPeers>) {
        self.backends.set(backends);
    }

    /// Starts to serve forwarded API requests.
    pub(crate) fn serve_api_requests(&self, api_handler: Arc<dyn ApiRequestHandler>) {
        self.api_handler.set(api_handler);
    }

    fn cluster(&self) -> Result<Arc<Cluster>, Status> {
        started(self.cluster.get().and_then(Weak::upgrade))
    }

    fn engine(&self) -> Result<Arc<Engine>, Status> {
        started(self.engine.get().and_then(Weak::upgrade))
    }

    fn backends(&self) -> Result<Arc<dyn BackendPeers>, Status> {
        started(self.backends.get().map(Arc::clone))
    }
}

fn started<T>(part: Option<T>) -> Result<T, Status> {
    part.ok_or_else(|| Status::unavailable("this node is starting"))
}

#[async_trait]
impl PeerHandler for PeerDispatcher {
    async fn on_propose(
        &self,
        _from: NodeId,
        _group: GroupId,
        requests: BoxStream<'static, Result<ProposeRequest, Status>>,
    ) -> Result<ProposeStream, Status> {
        let cluster = self.cluster()?;
        // One at a time, in the order of the stream.
        let answers = requests.then(move |request| {
            let cluster = Arc::clone(&cluster);
            async move { propose(&cluster, request?).await }
        });
        // The sender sees accepted commands in its own log, so a response would only wake it.
        let refusals = answers.try_filter(|response| ready(!response.accepted));
        Ok(refusals.boxed())
    }

    async fn on_grant(&self, request: GrantRequest) -> Result<GrantResponse, Status> {
        let cluster = self.cluster()?;
        let grant = group(&cluster, request.group)?
            .grant_as_leader(&request)
            .await;
        grant.ok_or_else(|| Status::unavailable("this node does not lead the group"))
    }

    async fn on_renew(&self, from: NodeId, request: RenewRequest) -> Result<RenewResponse, Status> {
        let cluster = self.cluster()?;
        cluster.leaders.record_renewal(from, &request);
        let level = request.feature_level;
        let renewed = |lease: Lease| {
            let group = cluster.group(lease.group)?;
            let renewed = group.renew_as_leader(lease.incarnation, level, request.state_capacity);
            let applied = cluster.consensus().status(lease.group).applied;
            renewed.then_some(Lease { applied, ..lease })
        };
        Ok(RenewResponse {
            renewed: request.leases.into_iter().filter_map(renewed).collect(),
            refuses_events: cluster.consensus().disk_trouble().unwrap_or_default(),
        })
    }

    async fn on_measure_state(&self) -> Result<MeasureStateResponse, Status> {
        let cluster = self.cluster()?;
        let views = cluster.groups().iter().map(|it| it.replica.whole_view());
        let views: Option<Vec<_>> = views.collect();
        let views = views.ok_or_else(|| Status::unavailable("this node is a gateway"))?;
        let demand = MemoryDemand::of(&views);
        // The groups learn a new limit one by one. Any limit above the lowest counts as raised.
        let limits = views.iter().filter_map(|view| view.memory_limit());
        let capacity = limits.map(|limit| limit.capacity).min();
        Ok(MeasureStateResponse {
            capacity: capacity.unwrap_or(cluster.memory().state_bytes() as u64),
            bytes: demand.all.total,
            session_bytes: demand.all.sessions,
            namespace_event_bytes: demand.namespace_events,
            namespace_session_bytes: demand.namespace_sessions,
            applied: views.iter().map(|view| view.position().index).sum(),
        })
    }

    async fn on_admit(&self, request: AdmitRequest) -> Result<AdmitResponse, Status> {
        self.cluster()?.membership.admit(request).await
    }

    async fn on_change_members(
        &self,
        _from: NodeId,
        request: ChangeMembersRequest,
    ) -> Result<ChangeMembersResponse, Status> {
        self.cluster()?.membership.on_change_members(request).await
    }

    async fn on_relay(
        &self,
        from: NodeId,
        mut requests: BoxStream<'static, Result<RelayRequest, Status>>,
    ) -> Result<RelayResponse, Status> {
        let cluster = self.cluster()?;
        while let Some(request) = requests.next().await {
            match request?.kind {
                Some(Kind::Emit(emit)) => {
                    roomcast_platform::metrics::relay_received("emit").increment(1);
                    if let Some(group) = cluster.group(emit.group) {
                        let class = if emit.volatile {
                            UnloggedClass::Volatile
                        } else {
                            UnloggedClass::Transient
                        };
                        let user = emit.user.map(roomcast_platform::limiter::User);
                        let passed_on = emit.to_gateways.then(|| emit.clone());
                        let event = Arc::new(event(emit));
                        if let Some(emit) = passed_on {
                            cluster.relay.pass_on(group, from, &event, emit);
                        }
                        group.emit(event, class, user);
                    }
                }
                Some(Kind::Answer(ack)) => {
                    roomcast_platform::metrics::relay_received("answer").increment(1);
                    if let Ok(id) = <[u8; 16]>::try_from(ack.socket_id.as_ref()) {
                        let data = AckArguments {
                            data: ack.data,
                            attachments: ack.attachments,
                        };
                        cluster
                            .requests()
                            .record_arguments(ack.request, SocketId(id), data);
                    }
                }
                Some(Kind::OmittedAnswer(ack)) => {
                    roomcast_platform::metrics::relay_received("answer").increment(1);
                    if let Ok(id) = <[u8; 16]>::try_from(ack.socket_id.as_ref()) {
                        cluster.requests().record_omitted(ack.request, SocketId(id));
                    }
                }
                Some(Kind::ServerEvent(event)) => {
                    roomcast_platform::metrics::relay_received("server_event").increment(1);
                    cluster.server_event(from, event);
                }
                Some(Kind::ServerAnswer(ack)) => {
                    roomcast_platform::metrics::relay_received("server_answer").increment(1);
                    let open = &cluster.server_events().requests;
                    open.record_ack(ack.request, from, ack.data);
                }
                None => {}
            }
        }
        Ok(RelayResponse {})
    }

    async fn on_forward(
        &self,
        _from: NodeId,
        request: ForwardRequest,
    ) -> Result<ForwardResponse, Status> {
        forward::serve(&*self.engine()?, &self.held_responses, request).await
    }

    async fn on_upgrade(
        &self,
        _from: NodeId,
        sid: String,
        steps: BoxStream<'static, Result<UpgradeRequest, Status>>,
    ) -> Result<UpgradeStream, Status> {
        upgrade::serve(&self.engine()?, &sid, steps)
    }

    async fn on_backends(
        &self,
        from: NodeId,
        seen: BoxStream<'static, Result<BackendsSeen, Status>>,
    ) -> Result<BackendsStream, Status> {
        self.backends()?.follow(from, seen).await
    }

    async fn on_serve_backend(
        &self,
        from: NodeId,
        backend_id: String,
        steps: BoxStream<'static, Result<BackendRequest, Status>>,
    ) -> Result<BackendStream, Status> {
        self.backends()?.serve(from, backend_id, steps).await
    }

    async fn on_follow_effects(
        &self,
        from: NodeId,
        first: FollowEffectsRequest,
        rest: BoxStream<'static, Result<FollowEffectsRequest, Status>>,
    ) -> Result<EffectsStream, Status> {
        let cluster = self.cluster()?;
        let group = group(&cluster, first.group)?;
        feed::begin(group, from, &first, rest).await
    }

    async fn on_query(&self, request: QueryRequest) -> Result<PieceStream, Status> {
        let cluster = self.cluster()?;
        let queries = &group(&cluster, request.group)?.queries;
        remote::respond(Box::pin(Arc::clone(queries).respond(request))).await
    }

    async fn on_read_events(
        &self,
        from: NodeId,
        request: ReadEventsRequest,
        rest: BoxStream<'static, Result<ReadEventsRequest, Status>>,
    ) -> Result<PieceStream, Status> {
        // A starting node already serves whole entries, which the reader then requests.
        let cluster = self
            .cluster()
            .map_err(|it| Status::not_found(it.message()))?;
        let history = Arc::clone(&group(&cluster, request.group)?.history);
        remote::respond(Box::pin(history.respond(from, request, rest))).await
    }

    async fn on_ask(&self, _from: NodeId, request: AskRequest) -> Result<AskResponse, Status> {
        let api_handler = started(self.api_handler.get())?;
        Ok(api_handler.respond(request.path, request.body).await)
    }
}

fn group(cluster: &Cluster, id: GroupId) -> Result<&Arc<Group>, Status> {
    let group = cluster.group(id);
    group.ok_or_else(|| Status::invalid_argument("no such group"))
}

async fn propose(cluster: &Cluster, request: ProposeRequest) -> Result<ProposeResponse, Status> {
    let group = group(cluster, request.group)?;
    let returns_grant = request.grant > 0 && request.command.is_empty();
    if !returns_grant && !is_supported(&request.command) {
        // Once in the Raft log, the command would stop every node.
        return Err(Status::invalid_argument("invalid or unsupported command"));
    }
    let leader = match group
        .propose_as_leader(&request.command, request.grant)
        .await
    {
        Ok(()) => None,
        Err(ProposeError::NotLeader(leader)) => Some(leader.unwrap_or(0)),
        Err(ProposeError::TooLarge | ProposeError::Stopped) => Some(0),
    };
    Ok(ProposeResponse {
        sequence: request.sequence,
        accepted: leader.is_none(),
        leader: leader.unwrap_or(0),
    })
}

fn is_supported(command: &Bytes) -> bool {
    let Ok(command) = Command::decode(command.clone()) else {
        return false;
    };
    let known = command.version == COMMAND_VERSION;
    match command.body {
        None | Some(Body::Kept(_) | Body::NewEpoch(_) | Body::Jump(_) | Body::MemoryLimit(_)) => {
            false
        }
        Some(Body::Batch(batch)) => {
            let batch = Batch::decode(batch);
            known && batch.is_ok_and(|batch| batch.ops.iter().all(|op| op.kind.is_some()))
        }
        Some(Body::Founding(founding)) => known && founding.feature_level <= FEATURE_LEVEL,
        Some(Body::RaiseLevel(raise)) => known && raise.feature_level <= FEATURE_LEVEL,
        Some(_) => known,
    }
}

fn event(emit: Emit) -> Event {
    let rooms = |names: Vec<String>| names.into_iter().map(Arc::from).collect();
    Event {
        position: Position::ZERO,
        namespace: emit.namespace.into(),
        rooms: rooms(emit.rooms),
        except: rooms(emit.except),
        event: emit.event,
        attachments: emit.attachments,
        source: Source {
            by_server: emit.by_server,
            sender: emit.sender,
        },
        wall_ms: 0,
        request: None,
    }
}

#[cfg(test)]
mod tests;
