//! Starts and owns this node's Raft groups, and maps each namespace to its group.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use roomcast_engine::Engine;
use roomcast_platform::edge::TcpListener;
use roomcast_platform::late::Late;
use roomcast_platform::opaque::Opaque;
use roomcast_platform::shares::User;
use roomcast_proto::command::Settings;
use roomcast_proto::peer;
use roomcast_proto::socketio::Parser;
use roomcast_raft::peers::{Outside, PeerAddress, PeerHandler};
use roomcast_raft::{Config, Consensus, ProposeError, StartError, StateMachine};
use roomcast_state::{Event, LEVEL_OF_THIN_GATEWAYS, bucket_of};
use roomcast_types::ids::{Entropy, GroupId, NodeId, SocketId};
use roomcast_types::limits;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::delivery::replica::{Applied, Holding, Replica};
use super::delivery::source::Source;
use super::delivery::unlogged::UnloggedClass;
use super::group::{Group, GroupSetup};
use super::log::renewal;
use super::maintenance::acknowledge;
use super::maintenance::backfill;
use super::maintenance::digest::{Digest, Digests};
use super::maintenance::expiries::{self, Expiries};
use super::maintenance::leaders::{self, LeaderBalancer};
use super::maintenance::pinned::{self, PinnedEvents, PinnedStates};
use super::maintenance::retention;
use super::maintenance::settings::{
    self, OwnSettings, SettingInForce, SettingsMemory, SettingsTracker,
};
use super::nodes::api_requests::ApiRequestHandler;
use super::nodes::backends::BackendPeers;
use super::nodes::dispatcher::PeerDispatcher;
use super::nodes::gateways::{self, GatewayDirectory};
use super::nodes::members::Additions;
use super::nodes::relay::Relay;
use super::nodes::requests::{Answer, Requests};
use super::nodes::server_events::{ServerAnswers, ServerEvent, ServerEvents};
use super::user_shares::UserShares;

/// The parameters of [`Adapter::start`].
#[derive(Debug)]
pub struct Start {
    /// The consensus configuration: addresses, disks and timeouts.
    pub consensus: Config,
    /// The listener of the peer port.
    pub peer: TcpListener,
    /// The number of applied entries after which a group takes a snapshot.
    pub snapshot_every_entries: u64,
    /// The cluster settings that this node proposes when it bootstraps a group. They take effect
    /// only through the Raft log.
    pub settings: Settings,
    /// Whether to also propose `settings` to an existing cluster whose settings differ.
    pub propose_settings: bool,
    /// The packet encoding that this node's clients use.
    pub parser: Parser,
    /// The node's only source of random numbers.
    pub entropy: Entropy,
}

impl Start {
    /// Parameters for a single-node cluster with default settings, for tests and first steps (see
    /// [`Config::small`]).
    ///
    /// # Panics
    /// If the peer listener has no local address.
    #[must_use]
    pub fn single_node(data_dir: impl Into<PathBuf>, peer: TcpListener) -> Self {
        let address = peer.local_addr().expect("a bound listener has an address");
        let own = PeerAddress {
            id: 1,
            address: address.to_string(),
        };
        let consensus = Config::small(own.id, data_dir, vec![own]);
        Self {
            entropy: consensus.entropy.clone(),
            consensus,
            peer,
            snapshot_every_entries: 1000,
            settings: roomcast_state::Settings::DEFAULT.to_command(),
            propose_settings: false,
            parser: Parser::Json,
        }
    }
}

/// Connects this node's sockets to its Raft groups.
#[derive(Debug)]
pub struct Adapter {
    parts: Opaque<AdapterParts>,
}

/// The fields of an [`Adapter`]. They are behind an [`Opaque`] to keep compile times short.
#[doc(hidden)]
#[derive(Debug)]
pub struct AdapterParts {
    groups: Vec<Arc<Group>>,
    parser: Parser,
    consensus: Consensus,
    entropy: Entropy,
    requests: Arc<Requests>,
    server_events: ServerEvents,
    pub(super) relay: Relay,
    digests: Digests,
    peers: Arc<PeerDispatcher>,
    /// One permit per consumer of a namespace's event stream.
    stream_slots: Arc<Semaphore>,
    pub(crate) shares: UserShares,
    settings: Late<Arc<SettingsTracker>>,
    leaders: LeaderBalancer,
    pub(super) pinned: PinnedStates,
    pub(super) additions: Additions,
}

impl Deref for Adapter {
    type Target = AdapterParts;

    fn deref(&self) -> &Self::Target {
        &self.parts
    }
}

impl Adapter {
    /// Starts consensus and every group. Returns once this node has joined a cluster.
    ///
    /// # Errors
    /// If bootstrap fails, or the data directory or peer port is unusable: see [`StartError`].
    pub async fn start(start: Start) -> Result<Arc<Self>, StartError> {
        Self::start_seen(start, Outside::default()).await
    }

    /// Like [`Adapter::start`], with advertised addresses and a way to observe what startup is
    /// waiting for.
    ///
    /// # Errors
    /// See [`Adapter::start`].
    pub async fn start_seen(start: Start, outside: Outside) -> Result<Arc<Self>, StartError> {
        Self::start_at_level(start, outside, roomcast_state::FEATURE_LEVEL).await
    }

    /// Like [`Adapter::start_seen`], for a node that agrees to feature levels up to `level`.
    ///
    /// Boxes the future, so that consensus is compiled here and not again in each calling crate.
    #[doc(hidden)]
    #[inline(never)]
    pub fn start_at_level(
        start: Start,
        outside: Outside,
        level: u32,
    ) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        Box::pin(Self::start_parts(start, outside, level, false))
    }

    /// Like [`Adapter::start_at_level`]. A gateway is thin, unless it has an application, which
    /// reads the state synchronously.
    pub(crate) fn start_for_server(
        (start, outside): (Start, Outside),
        level: u32,
        has_application: bool,
    ) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        let may_be_thin = !has_application && level >= LEVEL_OF_THIN_GATEWAYS;
        Box::pin(Self::start_parts(start, outside, level, may_be_thin))
    }

    async fn start_parts(
        start: Start,
        outside: Outside,
        supported_level: u32,
        may_be_thin: bool,
    ) -> Result<Arc<Self>, StartError> {
        let holding = Holding::of(&start.consensus, may_be_thin);
        let peers = Arc::new(PeerDispatcher::default());
        let created = Mutex::new(Vec::new());
        let machine = |group| {
            let (effects, applied) = mpsc::channel::<Applied>(limits::EFFECTS_MAX);
            let replica = Arc::new(Replica::new(group, effects).holding(holding));
            created.lock().push((Arc::clone(&replica), applied));
            replica as Arc<dyn StateMachine>
        };
        let handler: Arc<dyn PeerHandler> = Arc::<PeerDispatcher>::clone(&peers);
        let (config, peer) = (start.consensus, start.peer);
        let (waits, address) = (outside.waits.clone(), outside.advertised.first().cloned());
        let consensus = Consensus::start_seen(config, outside, peer, machine, handler).await?;
        let created = created.into_inner();
        let replicas = Vec::from_iter(created.iter().map(|(replica, _)| Arc::clone(replica)));
        if consensus.is_gateway() {
            gateways::wait_for_support(&replicas, &waits).await;
        }
        let directory = Arc::new(GatewayDirectory(replicas));
        consensus.peers().set_directory(directory);
        let node = consensus.node_id();
        let requests = Arc::new(Requests::new(node, start.entropy.bits64()));
        let server_events = ServerEvents::new(node, start.entropy.bits64());
        let (expiries, expired) = Expiries::new();
        let address = address.filter(|_| consensus.is_gateway());
        let setup = GroupSetup {
            expiries,
            supported_level,
            node,
            address: address.unwrap_or_default(),
            groups: consensus.group_count(),
            consensus: consensus.clone(),
            settings: start.settings.clone(),
            parser: start.parser,
            entropy: start.entropy.clone(),
            requests: Arc::clone(&requests),
        };
        let groups: Vec<_> = created
            .into_iter()
            .zip(0..)
            .map(|((replica, applied), id)| Group::start(&setup, id, replica, applied))
            .collect();
        let parts = Opaque::new(AdapterParts {
            digests: Digests::new(groups.len()),
            groups,
            parser: start.parser,
            relay: Relay::new(consensus.clone()),
            consensus,
            entropy: start.entropy,
            requests,
            server_events,
            peers: Arc::clone(&peers),
            shares: UserShares::default(),
            stream_slots: Arc::new(Semaphore::new(limits::FOLLOWERS_MAX)),
            settings: Late::new(),
            leaders: LeaderBalancer::default(),
            pinned: PinnedStates::default(),
            additions: Additions::default(),
        });
        let adapter = Arc::new(Self { parts });
        peers.serve(&adapter);
        adapter.spawn_background_tasks(start.snapshot_every_entries);
        tokio::spawn(expiries::run(Arc::downgrade(&adapter), expired));
        if start.propose_settings {
            let (adapter, wanted) = (Arc::clone(&adapter), start.settings);
            tokio::spawn(async move { settings::propose_all(&adapter, &wanted).await });
        }
        Ok(adapter)
    }

    fn spawn_background_tasks(self: &Arc<Self>, snapshot_every_entries: u64) {
        tokio::spawn(renewal::run(Arc::clone(self)));
        if !self.consensus.is_gateway() {
            tokio::spawn(retention::run(Arc::clone(self), snapshot_every_entries));
            tokio::spawn(backfill::run(Arc::clone(self)));
            tokio::spawn(leaders::run(Arc::clone(self)));
        }
    }

    /// Starts the task that proposes changes in this node's configuration, and that tracks which
    /// node set each cluster setting.
    pub fn keep_settings(self: &Arc<Self>, own: OwnSettings, memory: SettingsMemory) {
        let tracker = Arc::new(SettingsTracker::new(own, memory));
        if self.settings.set(Arc::clone(&tracker)) {
            tokio::spawn(tracker.run(Arc::clone(self)));
        }
    }

    /// Passes on this node's reloaded configuration.
    pub(crate) fn change_settings(&self, own: OwnSettings) {
        if let Some(tracker) = self.settings.get() {
            tracker.change(own);
        }
    }

    /// The cluster settings in effect, in the order of their keys. Empty until
    /// [`Self::keep_settings`] is called.
    #[must_use]
    pub fn settings_in_force(&self) -> Vec<SettingInForce> {
        let tracker = self.settings.get();
        tracker.map_or_else(Vec::new, |tracker| tracker.in_force(self))
    }

    /// The largest event size that any group accepts.
    #[must_use]
    pub fn event_bytes_max(&self) -> usize {
        let groups = self.groups.iter().map(|group| group.event_bytes_max());
        groups.max().unwrap_or_default()
    }

    /// The group that holds a namespace.
    #[must_use]
    pub fn group_of(&self, namespace: &str) -> &Arc<Group> {
        let bucket = bucket_of(namespace);
        // Every group's state holds the same table. Before bootstrap, use the default mapping.
        let group = self.groups[0].with_state(|state| state.group_of_bucket(bucket));
        let index = group.unwrap_or(bucket % self.groups.len() as u32) as usize;
        &self.groups[index.min(self.groups.len() - 1)]
    }

    /// All groups.
    #[must_use]
    pub fn groups(&self) -> &[Arc<Group>] {
        &self.groups
    }

    /// The group with this id, if it exists.
    pub(crate) fn group(&self, id: GroupId) -> Option<&Arc<Group>> {
        self.groups.get(id as usize)
    }

    /// The most recently computed hash of a group's state. A thin gateway has none, even if it
    /// computed one while it was full.
    #[must_use]
    pub fn last_digest(&self, group: GroupId) -> Option<Digest> {
        let last = self.digests.last(group);
        last.filter(|_| !self.consensus().is_thin(group))
    }

    /// Hashes a group's state, which takes as long as a snapshot. Returns `None` if the group does
    /// not exist, or if the node is a thin gateway or is shutting down.
    pub async fn digest(&self, group: GroupId) -> Option<Digest> {
        self.digests.now(self.group(group)?).await
    }

    /// The handle to the Raft layer.
    #[must_use]
    pub fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    /// The other nodes of the cluster.
    pub(crate) fn other_nodes(&self) -> Vec<NodeId> {
        self.consensus().others()
    }

    /// The gateways of the cluster, and how many clients each has.
    pub(crate) fn gateways(&self) -> Vec<(PeerAddress, usize)> {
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
    pub(crate) fn serve_backends(&self, backends: Arc<dyn BackendPeers>) {
        self.peers.serve_backends(backends);
    }

    /// Starts to serve the API requests that other nodes forward to this node.
    pub(crate) fn serve_api_requests(&self, handler: Arc<dyn ApiRequestHandler>) {
        self.peers.serve_api_requests(handler);
    }

    /// Starts the task that records in the Raft log which events this node's clients have received.
    /// `every` is the ping interval.
    pub fn acknowledge(self: &Arc<Self>, every: Duration) {
        tokio::spawn(acknowledge::run(Arc::clone(self), every));
    }

    /// Reserves a slot for a stream consumer; `None` at the limit.
    pub(crate) fn reserve_stream_slot(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.stream_slots).try_acquire_owned().ok()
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

    pub(crate) fn requests(&self) -> &Requests {
        &self.requests
    }

    /// Whether this node holds its lease in at least one group. If not, clients should connect to
    /// another node.
    #[must_use]
    pub fn has_lease(&self) -> bool {
        self.groups.iter().any(|group| group.holds_lease())
    }

    /// Checks readiness. The disk must be neither full nor stalled, and in every group this node
    /// must hold its lease and know a current or very recent leader.
    ///
    /// # Errors
    /// A human-readable reason why the node is not ready.
    pub fn ready(&self) -> Result<(), String> {
        match self.consensus.disk_trouble() {
            Some(trouble) => return Err(trouble),
            None => self.serves()?,
        }
        match self.consensus.awaited_vote() {
            Some(what) => Err(format!("this node is waiting for {what}")),
            None => Ok(()),
        }
    }

    /// Checks that this node accepts work. Unlike [`Self::ready`], it ignores disk space.
    pub(crate) fn serves(&self) -> Result<(), String> {
        if let Some(doubt) = self.consensus.doubt() {
            return Err(doubt);
        }
        for group in &self.groups {
            let is_leaderless = self.consensus.status(group.id).leader.is_none();
            if is_leaderless && !group.lease.is_fresh(limits::READY_WITHOUT_LEADER) {
                return Err(format!("group {} has no known leader", group.id));
            }
            if !group.lease.holds() {
                return Err(format!("this node has no lease in group {}", group.id));
            }
        }
        Ok(())
    }

    /// The state of leader balancing.
    pub(crate) fn leaders(&self) -> &LeaderBalancer {
        &self.leaders
    }

    /// Transfers leadership of every group that this node leads, so that no group waits for an
    /// election. The node declines leadership from then on. Returns when other members lead.
    pub async fn hand_over(&self) {
        self.leaders.leave(self).await;
    }

    /// Transfers leadership of a group to `to` at an operator's request, and pauses balancing.
    pub(crate) async fn transfer_leader(
        &self,
        group: GroupId,
        to: NodeId,
    ) -> Result<(), ProposeError> {
        self.leaders.transfer_manually(self, group, to).await
    }

    /// Pins a state that includes everything acknowledged before the call, and its events.
    ///
    /// # Errors
    /// A human-readable reason why this is not possible now.
    pub(crate) async fn pin_events(&self) -> Result<PinnedEvents, String> {
        pinned::pin(self).await
    }

    /// Waits briefly until the outcomes of this node's pending operations are known.
    pub async fn settle(&self) {
        let deadline = tokio::time::Instant::now() + limits::SETTLE_DEADLINE;
        while self.groups.iter().any(|group| group.is_busy())
            && tokio::time::Instant::now() < deadline
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Emits an unlogged event on every node, or only on this node if its class is local.
    pub(crate) fn emit(
        &self,
        group: &Group,
        event: Event,
        source: Source,
        class: UnloggedClass,
        user: Option<User>,
    ) {
        let event = Arc::new(event);
        let user = user.filter(|_| class == UnloggedClass::Volatile);
        if class != UnloggedClass::Local {
            self.relay.emit(group, &event, &source, class, user);
        }
        group.emit(event, source, class, user);
    }

    /// The number of open relay links.
    #[cfg(test)]
    pub(crate) fn relay_links(&self) -> usize {
        self.relay.links()
    }

    pub(crate) fn server_events(&self) -> &ServerEvents {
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
        let adapter = Arc::downgrade(self);
        self.server_events
            .handle(ServerEvent { namespace, event }, move |data| {
                if let (Some(request), Some(adapter)) = (request, adapter.upgrade()) {
                    adapter.relay.send_server_ack(from, request, data);
                }
            });
    }

    /// Sends an event to the application on every other node, with best-effort delivery.
    pub(crate) fn emit_to_servers(&self, event: &ServerEvent) {
        let nodes = self.other_nodes();
        self.relay.server_event(&nodes, event, None);
    }

    /// Sends an event to the application on every other node, and waits up to `timeout` for their
    /// acknowledgements.
    pub(crate) async fn emit_to_servers_with_ack(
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
    pub(crate) fn route_ack(&self, number: u64, socket: SocketId, ack: Answer) {
        let requester = Requests::requester(number);
        if requester == self.consensus.node_id() {
            self.requests.record_ack(number, socket, ack);
        } else {
            self.relay.send_ack(requester, number, socket, ack);
        }
    }
}
