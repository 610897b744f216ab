//! Wires up one Raft group on this node: replica, proposer, fan-out, leadership and lease.
//!
//! - `rosters`: keeps copies of rooms' member lists up to date.
//! - `streams`: lets a stream sleep until an entry concerns it.

pub(crate) mod rosters;
pub(crate) mod streams;

use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::RwLock;
use roomcast_platform::edge;
use roomcast_platform::limiter::{Limiter, Permit, User};
use roomcast_platform::opaque::Opaque;
use roomcast_platform::outages::Outages;
use roomcast_proto::command::{Settings, op::Kind};
use roomcast_proto::offset::Offset;
use roomcast_proto::peer::{GrantRequest, GrantResponse};
use roomcast_proto::socketio::Parser;
use roomcast_raft::{Consensus, ProposeError};
use roomcast_state::queries::Query;
use roomcast_state::thin::LocalState;
use roomcast_state::{Event, Numbering, RecentRequests};
use roomcast_types::ids::{Entropy, GroupId, Incarnation, NodeId, Position, SocketId};
use roomcast_types::limits;
use tokio::sync::{mpsc, oneshot, watch};

use crate::fanout::OwnedSockets;
use crate::fanout::catch_up::CatchUp;
use crate::fanout::expiries::Expiries;
use crate::fanout::index::Index;
use crate::fanout::requests::Requests;
use crate::fanout::{Fanout, FanoutLatency, FanoutRequest, Progress, SocketHooks};
use crate::propose::completion::Completion;
use crate::propose::disconnection::Disconnection;
use crate::propose::leader_link::{Leader, LeaderLink};
use crate::propose::leadership::Leadership;
use crate::propose::lease::Lease;
use crate::propose::pending::PendingBatches;
use crate::propose::proposer::Proposer;
use crate::propose::result::OperationError;
use crate::propose::submissions::{Submissions, WriteMemory};
use crate::propose::trial::{Trial, forget_failures};
use crate::propose::window::Window;
use crate::replica::history::History;
use crate::replica::queries::Queries;
use crate::replica::remote::{ReadFailure, Wait};
use crate::replica::whole::WholeReplica;
use crate::replica::{Applied, Replica};
use crate::socket::queue_shares::QueueShares;
use crate::socket::unlogged::{QueueMemory, UnloggedClass};
use crate::socket::{CatchUps, LocalSocket};
use rosters::Rosters;

/// One Raft group on this node.
#[derive(Debug)]
pub struct Group {
    /// The group id.
    pub id: GroupId,
    parts: Opaque<GroupParts>,
}

/// The fields of a [`Group`]. They are behind an [`Opaque`] to keep compile times short.
#[derive(Debug)]
pub struct GroupParts {
    pub replica: Arc<Replica>,
    /// `None` on a gateway.
    leadership: Option<Arc<Leadership>>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) pending: Arc<PendingBatches>,
    pub history: Arc<History>,
    pub(crate) queries: Arc<Queries>,
    rosters: Rosters,
    /// A human-readable reason why the group's leader rejects new events, if it does.
    refuses_events: RwLock<Option<String>>,
    progress: Arc<Progress>,
    submissions: Arc<Submissions>,
    inbox: mpsc::Sender<FanoutRequest>,
    /// Divides the inbox between users and namespaces.
    inbox_shares: QueueShares,
}

impl Deref for Group {
    type Target = GroupParts;

    fn deref(&self) -> &Self::Target {
        &self.parts
    }
}

/// The startup parameters that all groups of a node share.
pub(crate) struct GroupSetup {
    pub(crate) node: NodeId,
    /// This node's peer address if it is a gateway; otherwise empty.
    pub(crate) address: String,
    /// The replicas of all groups.
    pub(crate) replicas: Arc<[Arc<Replica>]>,
    pub(crate) window: Arc<Window>,
    pub(crate) writes: WriteMemory,
    pub(crate) consensus: Consensus,
    pub(crate) settings: Settings,
    pub(crate) parser: Parser,
    pub(crate) entropy: Entropy,
    pub(crate) requests: Arc<Requests>,
    pub(crate) expiries: Expiries,
    /// The highest feature level that this node agrees to.
    pub(crate) supported_level: u32,
}

impl GroupSetup {
    fn leadership(&self, replica: WholeReplica, lease: &Arc<Lease>) -> Arc<Leadership> {
        Arc::new(Leadership::new(
            Arc::clone(&self.replicas),
            Arc::clone(&self.window),
            self.consensus.clone(),
            (replica, Arc::clone(lease)),
            self.settings.clone(),
            self.entropy.clone(),
            self.supported_level,
        ))
    }
}

impl Group {
    /// Returns each user's operations that have no outcome yet.
    pub fn operation_shares(&self) -> &Arc<Limiter<User>> {
        &self.submissions.shares
    }

    /// Charges an operation to its user's share.
    pub fn charge_operation(&self, user: User, kind: &Kind) -> Permit<User> {
        self.submissions.charge(user, kind)
    }

    /// Starts the group's tasks.
    pub(crate) fn start(
        setup: &GroupSetup,
        id: GroupId,
        replica: Arc<Replica>,
        applied: mpsc::Receiver<Applied>,
    ) -> Arc<Self> {
        let pending = Arc::new(PendingBatches::default());
        let lease = Arc::new(Lease::new());
        let progress = Arc::new(Progress::default());
        let history = History::new(id, setup.consensus.clone(), Arc::clone(&replica));
        let queries = Arc::new(Queries::new(Arc::clone(&replica), history.clone()));
        let leadership = replica.whole().map(|whole| setup.leadership(whole, &lease));
        let (submissions, submitted) = Submissions::new(setup.writes.clone());
        let submissions = Arc::new(submissions);
        let (inbox, inbox_receiver) = mpsc::channel(2 * limits::FANOUT_ASKS_MAX);
        let proposer = Proposer::new(
            setup.node,
            setup.entropy.clone(),
            Arc::clone(&pending),
            Arc::clone(&lease),
            LeaderLink::new(id, setup.consensus.clone(), leadership.clone()),
            submitted,
        );
        let starter = Arc::new(Starter {
            group: id,
            replica: Arc::clone(&replica),
            history: history.clone(),
            queries: Arc::clone(&queries),
            progress: Arc::clone(&progress),
            submissions: Arc::downgrade(&submissions),
        });
        let fanout = Fanout {
            group: id,
            parser: setup.parser,
            replica: Arc::clone(&replica),
            pending: Arc::clone(&pending),
            lease: Arc::clone(&lease),
            requests: Arc::clone(&setup.requests),
            recent_requests: RecentRequests::default(),
            expiries: setup.expiries.clone(),
            progress: Arc::clone(&progress),
            sockets: starter,
            index: Index::default(),
            arriving: Vec::new(),
            deliveries: roomcast_platform::metrics::deliveries(),
            live: roomcast_platform::metrics::sockets(),
            latency: FanoutLatency::new(id, &setup.consensus.peers().memory),
        };
        edge::spawn(fanout.run(applied, inbox_receiver));
        replica.listen();
        edge::spawn(proposer.at(setup.address.clone()).run());
        if let Some(leadership) = leadership.clone() {
            edge::spawn(leadership.run());
        }
        Arc::new(Self {
            id,
            parts: Opaque::new(GroupParts {
                replica,
                leadership,
                lease,
                pending,
                history,
                queries,
                rosters: Rosters::default(),
                refuses_events: RwLock::default(),
                progress,
                submissions,
                inbox,
                inbox_shares: QueueShares::default(),
            }),
        })
    }

    /// Stamps and proposes a command, if this node leads the group. `grant` is 0 if it has none.
    pub(crate) async fn propose_as_leader(
        &self,
        command: &bytes::Bytes,
        grant: u64,
    ) -> Result<(), ProposeError> {
        match &self.leadership {
            Some(leadership) => leadership.admit(command, grant).await,
            None => Err(ProposeError::NotLeader(
                self.history.consensus.status(self.id).leader,
            )),
        }
    }

    /// Waits until the log can take a large batch. Returns `None` if this node does not lead.
    pub(crate) async fn grant_as_leader(&self, request: &GrantRequest) -> Option<GrantResponse> {
        self.leadership.as_ref()?.grant(request).await.ok()
    }

    /// Renews a node's lease, if this node leads the group and knows the incarnation.
    pub(crate) fn renew_as_leader(
        &self,
        incarnation: Incarnation,
        level: u32,
        capacity: u64,
    ) -> bool {
        let leadership = self.leadership.as_ref();
        leadership.is_some_and(|leadership| leadership.renew(incarnation, level, capacity))
    }

    /// Reads the group's state while blocking apply.
    pub fn with_state<T>(&self, at: impl FnOnce(&LocalState) -> T) -> T {
        self.replica.with_state(at)
    }

    /// Reads the whole state, on a replica if this node is a gateway. Also returns the
    /// position of that state.
    pub async fn query<Q: Query<Output: 'static> + 'static>(
        &self,
        query: Q,
    ) -> Result<(Position, Q::Output), ReadFailure> {
        self.queries.run(query, Wait::Limited).await
    }

    /// Like [`Self::query`], within a namespace's share of a gateway's queries.
    pub async fn query_for<Q: Query<Output: 'static> + 'static>(
        &self,
        namespace: &str,
        query: Q,
    ) -> Result<(Position, Q::Output), ReadFailure> {
        self.queries.run_for(namespace, query, Wait::Limited).await
    }

    /// The feature level that all nodes are known to support.
    pub fn feature_level(&self) -> u32 {
        self.replica.header().feature_level
    }

    /// Reads the cluster settings without waiting for apply.
    pub fn with_settings<T>(&self, read: impl FnOnce(&roomcast_state::Settings) -> T) -> T {
        read(&self.replica.header().settings)
    }

    /// Returns why a namespace accepts no operations, without waiting for apply.
    pub fn fence(&self, namespace: &str) -> Option<roomcast_state::Fence> {
        self.replica.header().fences.of(namespace)
    }

    /// Returns the fences that this node has applied. The copy shares their memory.
    pub fn fences(&self) -> roomcast_state::Fences {
        self.replica.header().fences.clone()
    }

    /// The approximate memory of the updates that this node retains for gateways.
    pub fn gateway_update_bytes(&self) -> usize {
        self.replica.updates.bytes()
    }

    /// The longest time for which an entry has recently locked the state.
    pub fn longest_apply(&self) -> std::time::Duration {
        self.replica.longest_apply()
    }

    /// Subscribes to the applied index. A view taken after a notification includes that entry.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.replica.applied()
    }

    /// The maximum size of an event, including attachments, from the cluster settings.
    #[must_use]
    pub fn event_bytes_max(&self) -> usize {
        self.with_settings(|settings| settings.event_bytes_max as usize)
    }

    /// The Raft log's epoch; 0 before bootstrap.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.replica.epoch()
    }

    /// Converts between offsets and the positions that this node has applied so far.
    #[must_use]
    pub fn numbering(&self) -> Numbering {
        self.replica.numbering()
    }

    /// Everything up to here has been fanned out to this node's sockets.
    pub fn fanned_out(&self) -> Position {
        self.progress.position()
    }

    /// Waits until everything up to `position` has been fanned out.
    pub async fn wait_for_fanout(&self, position: Position) {
        if self.fanned_out() < position {
            self.history.consensus.hasten(self.id);
        }
        self.progress.reached(position).await;
    }

    /// Submits an operation to the proposer. It fails immediately without a lease. A publish also
    /// fails immediately if the leader's disk is full.
    pub fn submit(&self, kind: Kind, completion: Completion) {
        self.submit_for(None, kind, completion, false);
    }

    /// Like [`Self::submit`]. An operation that names only its socket needs that socket, to stay in
    /// order with the other operations of the namespace. `is_ordered` means that the caller retries
    /// a rejected operation, and that its later operations must not overtake that retry.
    pub fn submit_for(
        &self,
        socket: Option<&LocalSocket>,
        kind: Kind,
        completion: Completion,
        is_ordered: bool,
    ) {
        // A moderator can still delete events while the disks are nearly full.
        let is_new_event = matches!(&kind, Kind::Publish(it) if it.deletes.is_none());
        let is_rejected = is_new_event && self.refuses_new_events();
        if !self.holds_lease() || is_rejected {
            completion.fail(OperationError::Unavailable);
            return;
        }
        let Ok(growth) = self.replica.reserve_growth(&kind) else {
            return completion.fail(OperationError::Overloaded);
        };
        self.submissions
            .submit(socket, kind, completion, is_ordered, growth);
    }

    /// This node's detection of outages.
    pub fn outages(&self) -> &Arc<Outages> {
        &self.history.consensus.peers().memory.admission.outages
    }

    /// Begins the trial of an event that the caller sends to a socket.
    pub fn begin_trial(
        &self,
        socket: &Arc<LocalSocket>,
        suspect: crate::socket::trials::Suspect,
        turn: Option<roomcast_engine::TestTurn>,
    ) -> Trial {
        Trial::begin(socket, Arc::downgrade(&self.submissions), suspect, turn)
    }

    /// Submits a report about this node, after its earlier operations. Returns false, and
    /// drops the report, if there is no lease or no memory.
    pub(crate) fn submit_report(&self, kind: Kind) -> bool {
        self.lease.holds() && self.submissions.try_submit(kind)
    }

    /// Records in the Raft log that a socket has left this node.
    pub fn disconnect(&self, socket: &LocalSocket, how: &Disconnection) {
        self.submissions
            .submit_reliably(socket, how.operation(socket));
    }

    /// Records that the first connect handler of a socket's session has ended.
    pub fn complete_setup(&self, socket: &LocalSocket) {
        let socket_id = socket.id.0.to_vec().into();
        let setup = roomcast_proto::command::CompleteSetup { socket_id };
        self.submissions
            .submit_reliably(socket, Kind::CompleteSetup(setup));
    }

    /// Sends a command that belongs to no producer to the leader, once and with best effort.
    pub(crate) fn propose_command(&self, command: bytes::Bytes) {
        let consensus = self.history.consensus.clone();
        let mut leader = LeaderLink::new(self.id, consensus, self.leadership.clone());
        leader.send(command, 0);
    }

    /// The sockets that this node owns in the group; `None` while the list would be incomplete.
    pub async fn owned_sockets(&self) -> Option<OwnedSockets> {
        let (reply, owned) = oneshot::channel();
        self.inbox
            .send(FanoutRequest::OwnedSockets(reply))
            .await
            .ok()?;
        owned.await.ok()?
    }

    /// Looks up a socket of this node.
    pub async fn socket(&self, id: SocketId) -> Option<Arc<LocalSocket>> {
        let (reply, socket) = oneshot::channel();
        self.inbox
            .send(FanoutRequest::Socket(id, reply))
            .await
            .ok()?;
        socket.await.ok()?
    }

    /// Lists the sockets of an identity on this node; `None` if the node is shutting down.
    pub async fn user_sockets(
        &self,
        namespace: &str,
        identity: &str,
    ) -> Option<Vec<Arc<LocalSocket>>> {
        let (reply, sockets) = oneshot::channel();
        let request = FanoutRequest::UserSockets(namespace.into(), identity.into(), reply);
        self.inbox.send(request).await.ok()?;
        sockets.await.ok()
    }

    /// Waits until an offset is applied, and returns its position. Returns `None` if the offset is
    /// discarded or from another log.
    ///
    /// # Errors
    /// This node lags, or cannot tell whether it does.
    pub async fn position_of(&self, offset: Offset) -> Result<Option<Position>, ReadFailure> {
        let is_near = |_: &_| !self.with_state(|state| state.is_far_ahead(offset));
        let (mut applied, wait) = (self.replica.applied(), limits::READ_WAIT_DEADLINE);
        let jumped = async { drop(applied.wait_for(is_near).await) };
        // A renewal during the wait proves that this node has missed no jump.
        if tokio::time::timeout(wait, jumped).await.is_err() && !self.lease.is_fresh(wait) {
            return Err(ReadFailure::Unavailable);
        }
        self.history.position_of(offset).await
    }

    /// Whether this node may accept work for the group and act on its behalf.
    #[must_use]
    pub fn holds_lease(&self) -> bool {
        self.lease.holds() && self.follows_log()
    }

    /// Whether this node's state keeps up with the group's log, and is the right one.
    pub(crate) fn follows_log(&self) -> bool {
        let consensus = &self.history.consensus;
        consensus.takes_entries(self.id) && !consensus.has_diverged(self.id)
    }

    /// Whether the group's leader has no disk space for new events. If another node leads, this is
    /// known from the last lease renewal.
    pub(crate) fn refuses_new_events(&self) -> bool {
        let consensus = &self.history.consensus;
        let was_rejecting = self.refuses_events.read().is_some();
        let is_in_doubt = was_rejecting || !consensus.has_space();
        is_in_doubt
            && match consensus.status(self.id).leading {
                true => consensus.disk_trouble().is_some(),
                false => was_rejecting,
            }
    }

    /// Records why the group's leader rejects new events; `None` if it accepts them.
    pub(crate) fn set_leader_rejection(&self, reason: Option<String>) {
        if *self.refuses_events.read() != reason {
            *self.refuses_events.write() = reason;
        }
    }

    /// The disk problem, if any, because of which events are rejected as unavailable.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        let own = || self.history.consensus.disk_trouble();
        let leader = self.refuses_events.read().clone();
        leader.or_else(own)
    }

    /// Whether this node has operations that are queued or in flight.
    pub(crate) fn is_busy(&self) -> bool {
        self.lease.holds() && (!self.submissions.is_empty() || self.pending.is_busy())
    }

    /// Delivers an unlogged event to this node's sockets. Drops it if the fan-out's queue is full,
    /// or the sender's share of that queue, or the queue's share of `deliveries`.
    pub(crate) fn emit(&self, event: Arc<Event>, class: UnloggedClass, user: Option<User>) {
        let pool = &self.history.consensus.peers().memory.deliveries;
        let Some(memory) = QueueMemory::of_event(pool, &event) else {
            return class.count_dropped(1);
        };
        let Some(share) = self.inbox_shares.admit(&self.inbox, &event.namespace, user) else {
            return class.count_dropped(1);
        };
        let request = FanoutRequest::Emit(event, class, share, memory);
        if self.inbox.try_send(request).is_err() {
            class.count_dropped(1);
        }
    }

    /// Closes all of this node's sockets in the group, after the lease was lost.
    pub(crate) async fn close_sockets(&self) {
        if self.inbox.send(FanoutRequest::CloseSockets).await.is_err() {
            tracing::debug!(group = self.id, "fan-out has stopped");
        }
    }
}

/// Starts catch-ups, and ends sockets whose connection closed before they were attached.
#[derive(Debug)]
struct Starter {
    group: GroupId,
    replica: Arc<Replica>,
    history: Arc<History>,
    queries: Arc<Queries>,
    progress: Arc<Progress>,
    submissions: Weak<Submissions>,
}

impl CatchUps for Starter {
    fn fanned_out(&self) -> Position {
        self.progress.position()
    }

    fn catch_up(&self, socket: Arc<LocalSocket>, start: Position) {
        let catch_up = CatchUp {
            group: self.group,
            replica: Arc::clone(&self.replica),
            history: self.history.clone(),
            queries: Arc::clone(&self.queries),
            progress: Arc::clone(&self.progress),
            submissions: Weak::clone(&self.submissions),
            socket,
        };
        edge::spawn(catch_up.run(start));
    }
}

impl SocketHooks for Starter {
    fn attached_after_failure(&self, socket: &Arc<LocalSocket>) {
        let submissions = Weak::clone(&self.submissions);
        edge::spawn(forget_failures(Arc::clone(socket), submissions));
    }

    fn abandoned(&self, socket: &LocalSocket) {
        socket.stop();
        if let Some(submissions) = self.submissions.upgrade() {
            submissions.submit_reliably(socket, Disconnection::Away.operation(socket));
        }
    }
}

/// The lease duration from the cluster settings.
pub(crate) fn lease_length(state: &LocalState) -> Duration {
    Duration::from_millis(state.settings().lease_ms)
}
