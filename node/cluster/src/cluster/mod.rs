//! Owns this node's Raft groups, and maps each namespace to its group.
//!
//! - `dispatcher`: handles incoming peer requests other than Raft's own.
//! - `single`: a cluster of one member, for tests.
//! - `startup`: starts consensus, the groups and the background tasks.

mod dispatcher;
mod single;
pub(crate) mod startup;
#[cfg(test)]
mod tests;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use roomcast_engine::Engine;
use roomcast_platform::edge;
use roomcast_platform::limiter::{ApiToken, Limiter, NamespaceKey, Permit, User};
use roomcast_platform::memory::Memory;
use roomcast_platform::opaque::Opaque;
use roomcast_proto::command::Settings;
use roomcast_proto::peer;
use roomcast_proto::socketio::Parser;
use roomcast_raft::peers::{PeerAddress, PeerHandler};
use roomcast_raft::{Consensus, ProposeError};
use roomcast_state::{Event, Removals, bucket_of};
use roomcast_types::ids::{Entropy, GroupId, NodeId, SocketId};
use roomcast_types::limits;

use crate::command_error::CommandError;
use crate::fanout::requests::{AckArguments, Requests};
use crate::group::Group;
use crate::local::LocalGroups;
use crate::peers::api_requests::ApiRequestHandler;
use crate::peers::backends::BackendPeers;
use crate::peers::gateways::GatewayDirectory;
use crate::peers::members::MembershipChanger;
use crate::peers::relay::Relay;
use crate::peers::server_events::{ServerAnswers, ServerEvent, ServerEvents};
use crate::replica::remote::{ReadFailure, Wait};
use crate::settings::{SETTINGS, Setting, SettingInForce};
use crate::socket::unlogged::UnloggedClass;
use crate::tasks::acknowledge;
use crate::tasks::digest::{Digest, Digests};
use crate::tasks::document::DocumentLog;
use crate::tasks::grace::{self, GraceSummary};
use crate::tasks::leaders::LeaderBalancer;
use crate::tasks::pinned::{self, PinnedEvents, PinnedStates};
use dispatcher::PeerDispatcher;

/// Connects this node's sockets to its Raft groups.
#[derive(Debug)]
pub struct Cluster {
    parts: Opaque<ClusterParts>,
}

/// The fields of a [`Cluster`]. They are behind an [`Opaque`] to keep compile times short.
#[derive(Debug)]
pub struct ClusterParts {
    pub(crate) local: Arc<LocalGroups>,
    parser: Parser,
    entropy: Entropy,
    requests: Arc<Requests>,
    server_events: Arc<ServerEvents>,
    relay: Relay,
    digests: Digests,
    /// Held while a preview scans the events.
    scanning: Arc<tokio::sync::Mutex<()>>,
    listings: Arc<Limiter<ApiToken>>,
    /// Lets this node change the fences for one request at a time.
    pub fence_changes: Arc<Limiter<str>>,
    peers: Arc<PeerDispatcher>,
    /// One slot per consumer of a namespace's event stream.
    stream_slots: Arc<Limiter<NamespaceKey>>,
    /// Each user's calls to backends and webhooks, in all groups.
    pub calls: Arc<Limiter<User>>,
    /// Each user's reads of history pages, in all groups.
    pub history_reads: Arc<Limiter<User>>,
    leaders: Arc<LeaderBalancer>,
    pinned: PinnedStates,
    pub membership: MembershipChanger,
}

impl Deref for Cluster {
    type Target = ClusterParts;

    fn deref(&self) -> &Self::Target {
        &self.parts
    }
}

impl Cluster {
    /// The replicated document.
    #[must_use]
    pub fn document(&self) -> DocumentLog<'_> {
        DocumentLog(&self.local)
    }

    /// The cluster settings in effect, in the order of their keys.
    #[must_use]
    pub fn settings_in_force(&self) -> Vec<SettingInForce> {
        let (_, settings) = self.document().current();
        let in_force = |key: &Setting| SettingInForce {
            key: key.flag.to_owned(),
            value: key.text(&settings),
        };
        SETTINGS.iter().map(in_force).collect()
    }

    /// The grace periods that run now. A gateway knows none.
    #[must_use]
    pub fn grace(&self) -> GraceSummary {
        grace::summary(&self.local)
    }

    /// Counts the events that a change of the settings would remove from each group.
    ///
    /// # Errors
    /// A human-readable reason, if this node is a gateway or lacks a lease.
    pub async fn preview_settings(&self, proposed: Settings) -> Result<Vec<Removals>, String> {
        grace::preview(&self.local, &self.scanning, proposed).await
    }

    /// Ends the running grace periods in every group, which deletes their hidden events. Returns
    /// those periods once this node has applied their end.
    ///
    /// # Errors
    /// If this node is a gateway, lacks a lease or times out.
    pub async fn confirm_settings(&self) -> Result<GraceSummary, CommandError> {
        grace::confirm(&self.local).await
    }

    /// Waits until a request may copy all namespaces or fences, which can take many megabytes.
    /// `token` is the name of a limited token.
    ///
    /// # Errors
    /// If other listings take too long.
    pub async fn listing_turn(&self, token: Option<&str>) -> Result<Permit<ApiToken>, ReadFailure> {
        let owner = ApiToken::new(token.unwrap_or_default());
        let turn = self.listings.reserve(&owner, 1);
        Wait::Limited.for_turn(limits::LISTING_WAIT_MAX, turn).await
    }

    /// The largest event size that any group accepts.
    #[must_use]
    pub fn event_bytes_max(&self) -> usize {
        let groups = self
            .local
            .groups
            .iter()
            .map(|group| group.event_bytes_max());
        groups.max().unwrap_or_default()
    }

    /// The group that holds a namespace.
    #[must_use]
    pub fn group_of(&self, namespace: &str) -> &Arc<Group> {
        let bucket = bucket_of(namespace);
        // Every group's state holds the same table. Before bootstrap, use the default mapping.
        let group = self.local.groups[0].with_state(|state| state.group_of_bucket(bucket));
        let index = group.unwrap_or(bucket % self.local.groups.len() as u32) as usize;
        &self.local.groups[index.min(self.local.groups.len() - 1)]
    }

    /// All groups.
    #[must_use]
    pub fn groups(&self) -> &[Arc<Group>] {
        &self.local.groups
    }

    /// The most recently computed hash of a group's state. A gateway has none.
    #[must_use]
    pub fn last_digest(&self, group: GroupId) -> Option<Digest> {
        self.digests.last(group)
    }

    /// Hashes a group's state, which takes as long as a snapshot. Returns `None` if the group does
    /// not exist, or if the node is a gateway or is shutting down.
    pub async fn digest(&self, group: GroupId) -> Option<Digest> {
        self.digests.now(self.group(group)?).await
    }

    /// This node's memory.
    #[must_use]
    pub fn memory(&self) -> &Arc<Memory> {
        &self.consensus().peers().memory
    }

    /// The memory that the states of all groups count for; 0 on a gateway.
    #[must_use]
    pub fn state_bytes(&self) -> u64 {
        self.groups()
            .iter()
            .map(|group| group.replica.state_bytes().total)
            .sum()
    }

    /// The memory that the pools, the state and the caches of entries count for.
    #[must_use]
    pub fn accounted_bytes(&self) -> usize {
        let groups = self.groups().iter();
        let updates: usize = groups.map(|group| group.gateway_update_bytes()).sum();
        let (_, log) = self.consensus().log_size();
        self.memory().pooled_bytes() + self.state_bytes() as usize + log + updates
    }

    /// Divides a new memory limit. The leaders learn the state's part with the next lease renewal.
    pub fn set_memory_limit(&self, limit: u64) {
        let memory = self.memory();
        memory.set_limit(limit);
        self.stream_slots.resize_from(memory.connections.capacity());
        self.consensus()
            .set_log_cache_bytes(memory.log_cache_bytes());
        for group in self.groups() {
            group.replica.fit_to(memory);
        }
    }

    /// The handle to the Raft layer.
    #[must_use]
    pub fn consensus(&self) -> &Consensus {
        &self.local.consensus
    }

    /// The other nodes of the cluster.
    pub fn other_nodes(&self) -> Vec<NodeId> {
        self.consensus().others()
    }

    /// The gateways of the cluster, and how many clients each has.
    pub fn gateways(&self) -> Vec<(PeerAddress, usize)> {
        let replicas = self.groups().iter().map(|group| Arc::clone(&group.replica));
        let gateways = GatewayDirectory(replicas.collect()).by_id().into_iter();
        let gateway = |(id, (address, connected)): (NodeId, (Arc<str>, usize))| {
            let address = address.to_string();
            (PeerAddress { id, address }, connected)
        };
        gateways.map(gateway).collect()
    }

    /// Starts to serve the requests that other nodes forward for the connections of `engine`.
    pub fn serve_sessions(&self, engine: &Arc<Engine>) {
        self.peers.serve_sessions(engine);
    }

    /// Makes this node's backends visible and reachable to other nodes.
    pub fn serve_backends(&self, backends: Arc<dyn BackendPeers>) {
        self.peers.serve_backends(backends);
    }

    /// Starts to serve the API requests that other nodes forward to this node.
    pub fn serve_api_requests(&self, handler: Arc<dyn ApiRequestHandler>) {
        self.peers.serve_api_requests(handler);
    }

    /// Starts the task that records in the Raft log which events this node's clients have received.
    /// `every` is the ping interval.
    pub fn acknowledge(self: &Arc<Self>, every: Duration) {
        edge::spawn(acknowledge::run(Arc::clone(&self.local), every));
    }

    /// Reserves a slot for a stream consumer; `None` at the limit.
    pub fn reserve_stream_slot(&self, namespace: &str) -> Option<Permit<NamespaceKey>> {
        let (pool, slots) = (&self.memory().connections, &self.stream_slots);
        let free = limits::further_followers(pool.free(), pool.capacity()).min(slots.free());
        slots.try_reserve_measured(free, &NamespaceKey::new(namespace), 1)
    }

    /// The packet encoding that this node's clients use.
    #[must_use]
    pub fn parser(&self) -> Parser {
        self.parser
    }

    /// The node's only source of random numbers.
    #[must_use]
    pub fn entropy(&self) -> &Entropy {
        &self.entropy
    }

    pub fn requests(&self) -> &Requests {
        &self.requests
    }

    /// Whether this node holds its lease in at least one group. If not, clients should connect to
    /// another node.
    #[must_use]
    pub fn has_lease(&self) -> bool {
        self.local.groups.iter().any(|group| group.holds_lease())
    }

    /// Checks readiness. In every group, this node must hold its lease and know a current or very
    /// recent leader. Its disk must not be stalled, and may be low only if all leaders' disks are.
    ///
    /// # Errors
    /// A human-readable reason why the node is not ready.
    pub fn ready(&self) -> Result<(), String> {
        self.local.ready()
    }

    /// Checks that this node accepts work. Unlike [`Self::ready`], it ignores disk space.
    pub fn serves(&self) -> Result<(), String> {
        self.local.serves()
    }

    /// The group with this id, if it exists.
    pub fn group(&self, id: GroupId) -> Option<&Arc<Group>> {
        self.local.group(id)
    }

    /// Returns the handler of other nodes' requests.
    pub fn peer_handler(&self) -> &dyn PeerHandler {
        &*self.peers
    }

    /// Transfers leadership of every group that this node leads, so that no group waits for an
    /// election. The node declines leadership from then on. Returns when other members lead.
    pub async fn hand_over(&self) {
        self.leaders.leave(&self.local).await;
    }

    /// Transfers leadership of a group to `to` at an operator's request, and pauses balancing.
    pub async fn transfer_leader(&self, group: GroupId, to: NodeId) -> Result<(), ProposeError> {
        self.leaders.transfer_manually(&self.local, group, to).await
    }

    /// Pins a state that includes everything acknowledged before the call, and its events.
    ///
    /// # Errors
    /// A human-readable reason why this is not possible now.
    pub async fn pin_events(&self) -> Result<PinnedEvents, String> {
        pinned::pin(&self.local, &self.pinned).await
    }

    /// Waits briefly until the outcomes of this node's pending operations are known.
    pub async fn settle(&self) {
        let deadline = tokio::time::Instant::now() + limits::SETTLE_DEADLINE;
        while self.local.groups.iter().any(|group| group.is_busy())
            && tokio::time::Instant::now() < deadline
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Emits an unlogged event on every node, or only on this node if its class is local.
    pub fn emit(&self, group: &Group, event: Event, class: UnloggedClass, user: Option<User>) {
        let event = Arc::new(event);
        let user = user.filter(|_| class == UnloggedClass::Volatile);
        if class != UnloggedClass::Local {
            self.relay.emit(group, &event, class, user);
        }
        group.emit(event, class, user);
    }

    /// The number of open relay links.
    pub fn relay_links(&self) -> usize {
        self.relay.links()
    }

    pub fn server_events(&self) -> &ServerEvents {
        &self.server_events
    }

    /// Runs the application's handler for a server event from another node, and sends the
    /// acknowledgement if one was requested.
    pub(crate) fn server_event(self: &Arc<Self>, from: NodeId, event: peer::ServerEvent) {
        let peer::ServerEvent {
            namespace,
            event,
            request,
        } = event;
        let cluster = Arc::downgrade(self);
        self.server_events
            .handle(ServerEvent { namespace, event }, move |data| {
                if let (Some(request), Some(cluster)) = (request, cluster.upgrade()) {
                    cluster.relay.send_server_ack(from, request, data);
                }
            });
    }

    /// Sends an event to the application on every other node, with best-effort delivery.
    pub fn emit_to_servers(&self, event: &ServerEvent) {
        let nodes = self.other_nodes();
        self.relay.server_event(&nodes, event, None);
    }

    /// Sends an event to the application on every other node, and waits up to `timeout` for their
    /// acknowledgements.
    pub async fn emit_to_servers_with_ack(
        &self,
        event: &ServerEvent,
        timeout: Duration,
    ) -> ServerAnswers {
        let nodes = self.other_nodes();
        let requests = &self.server_events.requests;
        let mut request = requests.open();
        requests.expect(request.number, &nodes);
        self.relay.server_event(&nodes, event, Some(request.number));
        let all = tokio::time::timeout(timeout, request.answered());
        if all.await.is_err() {
            tracing::debug!("some nodes did not acknowledge a server event in time");
        }
        let (answers, missing) = request.close().unwrap_or_default();
        ServerAnswers { answers, missing }
    }

    /// Routes a client's acknowledgement to the node that requested it.
    pub fn route_ack(&self, number: u64, socket: SocketId, ack: AckArguments) {
        let requester = Requests::requester(number);
        if requester == self.local.consensus.node_id() {
            self.requests.record_arguments(number, socket, ack);
        } else {
            self.relay.send_ack(requester, number, socket, ack);
        }
    }
}
