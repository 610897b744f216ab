//! One group on this node, put together: replica, proposer, fan-out, leadership, lease.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::RwLock;
use roomcast_proto::command::{Settings, op::Kind};
use roomcast_proto::socketio::Parser;
use tokio::sync::{mpsc, oneshot, watch};

use super::delivery::catch_up::CatchUp;
use super::delivery::fanout::{Ask, Fanout, Pace, Progress, Sockets};
use super::delivery::history::History;
use super::delivery::index::Index;
use super::delivery::questions::Questions;
use super::delivery::replica::{Applied, Replica};
use super::delivery::socket::{CatchUps, LocalSocket};
use super::delivery::unlogged::UnloggedClass;
use super::log::completion::{Completion, Failure};
use super::log::disconnection::Disconnection;
use super::log::leader_link::{Leader, LeaderLink};
use super::log::leadership::Leadership;
use super::log::lease::Lease;
use super::log::pending::Pending;
use super::log::proposer::Proposer;
use super::log::submissions::Submissions;
use super::nodes::requests::Requests;
use super::upkeep::acknowledge::OwnedSockets;
use super::upkeep::expiries::Expiries;
use super::upkeep::settings::Changes;
use roomcast_core::ids::{Entropy, GroupId, NodeId, Position, SocketId};
use roomcast_core::limits;
use roomcast_raft::Consensus;
use roomcast_state::{Event, GroupState};

/// One group on this node.
#[derive(Debug)]
pub struct Group {
    /// Its number.
    pub id: GroupId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) pending: Arc<Pending>,
    pub(crate) history: History,
    /// Why the group's leader writes no new events, for people.
    refuses_events: RwLock<Option<String>>,
    progress: Arc<Progress>,
    submissions: Arc<Submissions>,
    asks: mpsc::Sender<Ask>,
}

/// What the groups of a node have in common when they start.
pub(crate) struct GroupSetup {
    pub(crate) node: NodeId,
    /// Where the others reach this node, if it is a gateway; else empty.
    pub(crate) address: String,
    pub(crate) groups: u32,
    pub(crate) consensus: Consensus,
    pub(crate) settings: Settings,
    pub(crate) parser: Parser,
    pub(crate) entropy: Entropy,
    pub(crate) requests: Arc<Requests>,
    pub(crate) expiries: Expiries,
}

impl Group {
    /// Starts the group's tasks.
    pub(crate) fn start(
        setup: &GroupSetup,
        id: GroupId,
        replica: Arc<Replica>,
        applied: mpsc::Receiver<Applied>,
    ) -> Arc<Self> {
        let consensus = setup.consensus.clone();
        let pending = Arc::new(Pending::default());
        let lease = Arc::new(Lease::new());
        let progress = Arc::new(Progress::default());
        let history = History {
            group: id,
            consensus: consensus.clone(),
        };
        let leadership = Arc::new(Leadership::new(
            id,
            setup.groups,
            consensus.clone(),
            Arc::clone(&replica),
            setup.settings.clone(),
            setup.entropy.clone(),
        ));
        let (submissions, submitted) = Submissions::new();
        let submissions = Arc::new(submissions);
        let (asks, asked) = mpsc::channel(limits::FANOUT_ASKS_MAX);
        let proposer = Proposer::new(
            setup.node,
            setup.entropy.clone(),
            Arc::clone(&pending),
            Arc::clone(&lease),
            LeaderLink::new(id, consensus, Arc::clone(&leadership)),
            submitted,
        );
        let starter = Arc::new(Starter {
            group: id,
            replica: Arc::clone(&replica),
            history: history.clone(),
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
            questions: Questions::default(),
            expiries: setup.expiries.clone(),
            progress: Arc::clone(&progress),
            sockets: starter,
            index: Index::default(),
            arriving: Vec::new(),
            deliveries: roomcast_base::metrics::deliveries(),
            live: roomcast_base::metrics::sockets(),
            pace: Pace::new(),
        };
        tokio::spawn(fanout.run(applied, asked));
        replica.listen();
        tokio::spawn(proposer.at(setup.address.clone()).run());
        tokio::spawn(Arc::clone(&leadership).run());
        Arc::new(Self {
            id,
            replica,
            leadership,
            lease,
            pending,
            history,
            refuses_events: RwLock::default(),
            progress,
            submissions,
            asks,
        })
    }

    /// A frozen view of the group's state on this node.
    #[must_use]
    pub fn view(&self) -> GroupState {
        self.replica.view()
    }

    /// Looks one thing up in that state; apply waits meanwhile.
    pub(crate) fn look<T>(&self, at: impl FnOnce(&GroupState) -> T) -> T {
        self.replica.look(at)
    }

    /// Tells the index of every entry that this node applies; a view taken then has it.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.replica.applied()
    }

    /// Largest event, payload and attachments together, as the replicated settings say.
    #[must_use]
    pub fn event_bytes_max(&self) -> usize {
        self.look(|state| state.settings().event_bytes_max as usize)
    }

    /// Who changed the replicated settings.
    pub(super) fn setting_changes(&self) -> &Changes {
        self.replica.changes()
    }

    /// The log's epoch; 0 before it was founded.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.replica.epoch()
    }

    /// Everything up to here has been fanned out to this node's sockets.
    pub(crate) fn fanned_out(&self) -> Position {
        self.progress.position()
    }

    /// Hands an operation to the proposer. Without a lease it fails at once, and so does an event
    /// when the leader's disk has no space for it.
    pub(crate) fn submit(&self, kind: Kind, completion: Completion) {
        let is_refused = matches!(kind, Kind::Publish(_)) && self.refuses_new_events();
        if !self.holds_lease() || is_refused {
            completion.fail(Failure::Unavailable);
            return;
        }
        self.submissions.submit(kind, completion);
    }

    /// Hands over an operation that speaks for the node, to stand in the log in its place among the
    /// others, or not at all: false when there is no room now.
    pub(crate) fn submit_report(&self, kind: Kind) -> bool {
        self.lease.holds() && self.submissions.try_submit(kind)
    }

    /// Tells the log how a socket has left this node.
    pub(crate) fn disconnect(&self, socket: &LocalSocket, how: &Disconnection) {
        self.submissions.submit_surely(how.operation(socket));
    }

    /// Brings one command that belongs to no producer to the leader; once, without a promise.
    pub(crate) async fn propose_plain(&self, command: bytes::Bytes) {
        let consensus = self.history.consensus.clone();
        let mut leader = LeaderLink::new(self.id, consensus, Arc::clone(&self.leadership));
        leader.send(command).await;
    }

    /// The sockets that this node owns in the group; `None` while that cannot be said.
    pub(crate) async fn owned_sockets(&self) -> Option<OwnedSockets> {
        let (reply, owned) = oneshot::channel();
        self.asks.send(Ask::OwnedSockets(reply)).await.ok()?;
        owned.await.ok()?
    }

    /// A socket of this node.
    pub(crate) async fn socket(&self, id: SocketId) -> Option<Arc<LocalSocket>> {
        let (reply, socket) = oneshot::channel();
        self.asks.send(Ask::Socket(id, reply)).await.ok()?;
        socket.await.ok()?
    }

    /// Whether this node may accept work for the group, and speak for it.
    #[must_use]
    pub fn holds_lease(&self) -> bool {
        self.lease.holds() && self.history.consensus.takes_entries(self.id)
    }

    /// Whether the group's leader has no room for new events. What another leader said is known
    /// from the last renewal; of its own disk this node knows at once.
    fn refuses_new_events(&self) -> bool {
        let consensus = &self.history.consensus;
        let has_refused = self.refuses_events.read().is_some();
        let is_in_doubt = has_refused || !consensus.has_space();
        is_in_doubt
            && match consensus.status(self.id).leading {
                true => consensus.disk_trouble().is_some(),
                false => has_refused,
            }
    }

    /// The group's leader writes no new events, for this reason, or does.
    pub(crate) fn leader_refuses(&self, reason: Option<String>) {
        if *self.refuses_events.read() != reason {
            *self.refuses_events.write() = reason;
        }
    }

    /// Why an event was refused as unavailable, for people; `None` when it is no disk's fault.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        let own = || self.history.consensus.disk_trouble();
        let leader = self.refuses_events.read().clone();
        leader.or_else(own)
    }

    /// Whether operations of this node are on their way to the log.
    pub(crate) fn is_busy(&self) -> bool {
        self.lease.holds() && (!self.submissions.is_empty() || self.pending.is_busy())
    }

    /// Delivers an event that is not logged to this node's sockets; dropped when the fan-out is
    /// busy.
    pub(crate) fn emit(&self, event: Arc<Event>, class: UnloggedClass) {
        if self.asks.try_send(Ask::Emit(event, class)).is_err() {
            class.count_dropped(1);
        }
    }

    /// Closes every socket of this group here: the lease is lost.
    pub(crate) async fn close_sockets(&self) {
        if self.asks.send(Ask::CloseSockets).await.is_err() {
            tracing::debug!(group = self.id, "fan-out has stopped");
        }
    }
}

/// Starts catch-ups, and ends sockets whose connection has gone before they were in place.
#[derive(Debug)]
struct Starter {
    group: GroupId,
    replica: Arc<Replica>,
    history: History,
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
            progress: Arc::clone(&self.progress),
            socket,
        };
        tokio::spawn(catch_up.run(start));
    }
}

impl Sockets for Starter {
    fn abandoned(&self, socket: &LocalSocket) {
        socket.stop();
        if let Some(submissions) = self.submissions.upgrade() {
            submissions.submit_surely(Disconnection::Away.operation(socket));
        }
    }
}

/// The lease's length as the replicated settings say.
pub(crate) fn lease_length(view: &GroupState) -> Duration {
    Duration::from_millis(view.settings().lease_ms)
}
