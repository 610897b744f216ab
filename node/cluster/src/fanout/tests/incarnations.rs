//! Tests the fan-out across incarnations, with a real replica and outboxes that are never drained.

use bytes::Bytes;
use roomcast_engine::{Counters, EngineConfig, SessionHandle, Sid};
use roomcast_proto::command::{
    Batch, Connect, Founding, Op, Publish, Register, Resume, Settings, command::Body, op::Kind,
};
use roomcast_raft::{Committed, StateMachine};
use roomcast_types::ids::{Entropy, Pid};
use tokio::sync::oneshot;

use super::super::*;
use crate::propose::completion::{Attach, Attached, Opening};
use crate::propose::encode;
use crate::testing::texts;

const NODE: u64 = 1;

/// Starts no catch-up.
#[derive(Debug)]
struct Nobody;

impl CatchUps for Nobody {
    fn fanned_out(&self) -> Position {
        Position::ZERO
    }

    fn catch_up(&self, _socket: Arc<LocalSocket>, _start: Position) {}
}

impl SocketHooks for Nobody {
    fn abandoned(&self, socket: &LocalSocket) {
        socket.stop();
    }
}

/// One group's replica and fan-out, and the log that both read.
struct World {
    entropy: Entropy,
    fanout: Fanout<Nobody>,
    applied: mpsc::Receiver<Applied>,
    index: u64,
    sequence: u64,
}

impl World {
    async fn founded() -> Self {
        let (effects, applied) = mpsc::channel(16);
        let replica = Arc::new(Replica::new(0, effects));
        replica.listen();
        let fanout = Fanout {
            group: 0,
            parser: Parser::Json,
            replica,
            pending: Arc::default(),
            lease: Arc::new(Lease::new()),
            requests: Arc::new(Requests::new(NODE, 0)),
            recent_requests: RecentRequests::default(),
            expiries: Expiries::new().0,
            progress: Arc::default(),
            sockets: Arc::new(Nobody),
            index: Index::default(),
            arriving: Vec::new(),
            deliveries: roomcast_platform::metrics::deliveries(),
            live: roomcast_platform::metrics::sockets(),
            latency: FanoutLatency::new(0, &roomcast_platform::memory::Memory::unlimited()),
        };
        let mut world = Self {
            entropy: Entropy::from_seed(7),
            fanout,
            applied,
            index: 0,
            sequence: 0,
        };
        let founding = Founding {
            epoch: 9,
            group: 0,
            table: roomcast_state::default_table(1),
            settings: Some(Settings::default()),
            feature_level: roomcast_state::FEATURE_LEVEL,
            ..Founding::default()
        };
        world.entry(encode(Body::Founding(founding))).await;
        world
    }

    async fn entry(&mut self, command: Bytes) {
        self.index += 1;
        let index = self.index;
        let committed = Committed { index, command };
        self.fanout.replica.apply(vec![committed]).await;
        let applied = self.applied.recv().await.unwrap();
        self.fanout.applied(applied);
    }

    /// Registers a new incarnation of this or another node.
    async fn register(&mut self, node_id: u64, incarnation: Incarnation) {
        let register = Register {
            node_id,
            incarnation,
            ..Register::default()
        };
        self.entry(encode(Body::Register(register))).await;
    }

    async fn begin_life(&mut self, incarnation: Incarnation) {
        self.fanout.pending.begin(incarnation);
        self.sequence = 0;
        self.register(NODE, incarnation).await;
        assert!(self.fanout.pending.is_registered());
        self.fanout.lease.granted();
    }

    /// A batch of this node with one operation. It is appended to the log if `written`.
    async fn operation(&mut self, kind: Kind, completion: Completion, written: bool) {
        self.sequence += 1;
        let batch = Batch {
            incarnation: self.fanout.pending.incarnation(),
            sequence: self.sequence,
            ops: vec![Op { kind: Some(kind) }],
        };
        self.fanout.pending.add(self.sequence, vec![completion]);
        if written {
            self.entry(encode(Body::Batch(
                prost::Message::encode_to_vec(&batch).into(),
            )))
            .await;
        }
    }

    fn attach(&self, pid: Pid, id: Option<SocketId>) -> (Attach, oneshot::Receiver<Attached>) {
        let (reply, attached) = oneshot::channel();
        let sid = Sid::generate(NODE, &self.entropy);
        let limits = EngineConfig::standard().outbox;
        let attach = Attach {
            has_policy: false,
            meta: None,
            session: SessionHandle::new(sid, limits, Arc::<Counters>::default(), None),
            namespace: "/".into(),
            identity: None,
            recoverable: true,
            pid,
            id,
            opening: Opening::Connect {
                is_gated: false,
                resume_rejection: None,
                has_marker: false,
                names_rooms: false,
                joins_rooms: false,
                is_subscriber: false,
            },
            reply,
            resumable: true,
        };
        (attach, attached)
    }

    /// A socket of this node, and its pid.
    async fn connect(&mut self) -> (Arc<LocalSocket>, Pid) {
        let (id, pid) = (self.entropy.socket_id(), self.entropy.pid());
        let connect = Connect {
            id: id.0.to_vec().into(),
            pid: pid.0.to_vec().into(),
            namespace: "/".to_owned(),
            recoverable: true,
            ..Connect::default()
        };
        let (attach, attached) = self.attach(pid, Some(id));
        let attach = Completion::Attach(Box::new(attach));
        self.operation(Kind::Connect(connect), attach, true).await;
        (socket(attached), pid)
    }

    /// A socket that resumes a session from its start and never makes progress.
    async fn resume(&mut self, pid: Pid) -> Arc<LocalSocket> {
        let resume = Resume {
            pid: pid.0.to_vec().into(),
            namespace: "/".to_owned(),
            ..Resume::default()
        };
        let (attach, attached) = self.attach(pid, None);
        let attach = Completion::Attach(Box::new(attach));
        self.operation(Kind::Resume(resume), attach, true).await;
        socket(attached)
    }
}

fn socket(mut attached: oneshot::Receiver<Attached>) -> Arc<LocalSocket> {
    match attached.try_recv().unwrap() {
        Attached::Socket { socket, .. } => socket,
        other => panic!("{other:?} instead of a socket"),
    }
}

#[tokio::test]
async fn an_installed_snapshot_ends_the_incarnation_and_leaves_outcomes_unknown() {
    let mut world = World::founded().await;
    world.begin_life(5).await;
    let (live, pid) = world.connect().await;
    let (attach, mut open) = world.attach(pid, Some(world.entropy.socket_id()));
    let open_operation = Completion::Attach(Box::new(attach));
    let never_seen = Kind::Resume(Resume::default());
    world.operation(never_seen, open_operation, false).await;

    let snapshot = world.fanout.replica.whole_view().unwrap().encode();
    world
        .fanout
        .replica
        .restore_from(crate::testing::loaded(snapshot))
        .await
        .unwrap();
    let restored = world.applied.recv().await.unwrap();
    world.fanout.applied(restored);

    assert!(live.session.is_closed());
    assert!(!world.fanout.lease.holds());
    let failed = open.try_recv().unwrap();
    assert!(matches!(
        failed,
        Attached::Failed(OperationError::UnknownOutcome)
    ));
    // A duplicate registration does not revive the old incarnation.
    world.register(NODE, 5).await;
    assert!(!world.fanout.pending.is_registered());
    // The new incarnation disconnects the sessions of the old one.
    world.begin_life(6).await;
    assert_eq!(
        world.fanout.replica.whole_view().unwrap().connected_count(),
        0
    );
    assert_eq!(world.fanout.replica.whole_view().unwrap().away_count(), 1);
}

#[tokio::test]
async fn a_takeover_on_the_same_node_fences_the_older_socket() {
    let mut world = World::founded().await;
    world.begin_life(5).await;
    let (old, pid) = world.connect().await;
    let new = world.resume(pid).await;
    assert!(old.session.is_closed() && old.is_stopped());
    assert!(!new.session.is_closed() && !new.is_stopped());
    assert_eq!((old.id, old.generation + 1), (new.id, new.generation));
    assert!(world.fanout.index.get(new.id).is_some());
}

#[tokio::test]
async fn a_registration_closes_the_sockets_of_an_older_incarnation() {
    let mut world = World::founded().await;
    world.begin_life(5).await;
    let (left, _) = world.connect().await;
    world.register(2, 77).await;
    assert!(!left.session.is_closed(), "another node's registration");
    world.begin_life(6).await;
    assert!(left.session.is_closed());
}

#[tokio::test]
async fn an_ack_request_is_delivered_at_its_position_in_a_replay() {
    let mut world = World::founded().await;
    world.begin_life(5).await;
    let (_, pid) = world.connect().await;
    let resumed = world.resume(pid).await;
    let id = world.index << 8;
    for request in [None, Some(1)] {
        let publish = Publish {
            namespace: "/".to_owned(),
            event: Bytes::from_static(b"[\"e\"]"),
            request,
            ..Publish::default()
        };
        world
            .operation(Kind::Publish(publish), Completion::Nothing, true)
            .await;
    }
    let at = Position::new(world.index, 0);
    texts(&resumed.session);
    resumed.advance(Position::new(world.index - 2, 0)).unwrap();
    assert_eq!(
        texts(&resumed.session),
        [""; 0],
        "the log brings the one that is replayed"
    );
    resumed.advance(at).unwrap();
    assert_eq!(texts(&resumed.session).len(), 1);
    assert_eq!(
        resumed.take_ack_request(1),
        None,
        "nobody asked for this answer"
    );
    assert_eq!(resumed.take_ack_request(id), Some(1));
    assert_eq!(resumed.take_ack_request(id), None, "once");
}
