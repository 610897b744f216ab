//! Compares gateways with a replica on the same random log: their effects, their copies of
//! sessions, and the results of their queries.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use prost::Message;
use roomcast_proto::command::{Command, Register, command::Body};
use roomcast_state::queries::{self, Query};
use roomcast_state::thin::{EntryEffects, LocalState, Page, Router};
use roomcast_state::{
    COMMAND_VERSION, Effect, GroupState, HistoryFrom, OpResult, ReplayPoint, Session, Verdict,
};
use roomcast_types::fuzz;
use roomcast_types::ids::{Incarnation, NodeId, Position, SocketId};

use crate::model_grace::with_grace;
use crate::script;
use crate::steps::{NAMESPACES, ROOMS, Step, step};
use crate::world::World;

/// Returns the log of these steps, in which every node is a gateway.
fn log_of(steps: &[Step]) -> Vec<Bytes> {
    let mut world = World::new();
    let is_entry = |step: &&Step| !matches!(step, Step::Restore { .. });
    steps.iter().filter(is_entry).for_each(|it| world.step(it));
    let as_gateway = |entry: Bytes| {
        let mut command = Command::decode(with_grace(entry)).expect("a command");
        if let Some(Body::Register(register)) = &mut command.body {
            register.address = format!("h:{}", register.node_id);
        }
        command.encode_to_vec().into()
    };
    world.entries.into_iter().map(as_gateway).collect()
}

/// Encodes an entry that is written as in a transcript.
fn entry(line: &str, ops: &[&str]) -> Bytes {
    let command = script::command(line, ops).expect("a known entry");
    command.encode_to_vec().into()
}

/// A replica with its log.
#[derive(Default)]
struct Replica {
    state: GroupState,
    router: Router,
    log: Vec<Bytes>,
}

impl Replica {
    fn apply(&mut self, entry: &Bytes) -> Vec<Effect> {
        self.log.push(entry.clone());
        let applied = self.state.apply_entry(self.log.len() as u64, entry);
        let applied = applied.expect("a known command");
        self.router.route(&self.state, &applied);
        applied.effects
    }

    /// Returns `None` if the updates after `index` are no longer retained.
    fn page(&self, node: NodeId, index: u64) -> Option<Bytes> {
        let updates = self.router.after(node, index, usize::MAX)?;
        let mark = self.state.mark(self.log.len() as u64);
        let entry = |index| self.log.get(index as usize - 1).cloned();
        let header = self.state.header();
        Some(Page::encode(mark, Some(header), &updates, entry).expect("the log has the events"))
    }
}

/// The connected sockets with their owners and rooms, as a fan-out derives them from all effects.
#[derive(Default)]
struct Sockets {
    connected: BTreeMap<SocketId, (Incarnation, BTreeSet<Arc<str>>)>,
    namespaces: BTreeMap<SocketId, Arc<str>>,
}

impl Sockets {
    fn follow(&mut self, effect: &Effect, index: u64) {
        match effect {
            Effect::Joined {
                socket,
                owner,
                namespace,
                rooms,
                ..
            } => {
                if self.namespaces.insert(*socket, namespace.clone()).is_none() {
                    self.connected.insert(*socket, (*owner, BTreeSet::new()));
                }
                if let Some((_, own)) = self.connected.get_mut(socket) {
                    own.extend(rooms.iter().cloned());
                }
            }
            Effect::Left { socket, rooms, .. } => {
                if let Some((_, own)) = self.connected.get_mut(socket) {
                    own.retain(|room| !rooms.contains(room));
                }
            }
            Effect::WentAway { socket, .. } => drop(self.connected.remove(socket)),
            Effect::Ended { socket, .. } => {
                self.connected.remove(socket);
                self.namespaces.remove(socket);
            }
            Effect::Detached { incarnation, .. } => {
                self.connected.retain(|_, (owner, _)| owner != incarnation);
            }
            Effect::Op {
                incarnation,
                position,
                result: OpResult::Resume(Verdict::Recovered { socket, rooms, .. }),
                ..
            } if position.index == index => {
                let rooms = rooms.iter().cloned().collect();
                self.connected.insert(*socket, (*incarnation, rooms));
            }
            _ => {}
        }
    }

    /// Whether the fan-out of an incarnation acts on an effect.
    fn concerns(&self, effect: &Effect, own: Incarnation) -> bool {
        match effect {
            Effect::Published(event) => {
                let is_target = |(id, (owner, rooms)): (_, &(_, BTreeSet<Arc<str>>))| {
                    *owner == own
                        && self.namespaces[id] == event.namespace
                        && (event.rooms.is_empty() || event.rooms.iter().any(|r| rooms.contains(r)))
                };
                event.request.as_ref().map(|it| it.incarnation) == Some(own)
                    || self.connected.iter().any(is_target)
            }
            Effect::Op {
                incarnation,
                result: OpResult::Joined(join),
                ..
            } => *incarnation == own || join.replaying.iter().any(|it| it.1 == own),
            Effect::Op { incarnation, .. } | Effect::Suspended { incarnation, .. } => {
                *incarnation == own
            }
            Effect::Joined { owner, .. }
            | Effect::Left { owner, .. }
            | Effect::Fenced { owner, .. }
            | Effect::Kicked { owner, .. }
            | Effect::Excluded { owner, .. }
            | Effect::Revoked { owner, .. }
            | Effect::CrowdedOut { owner, .. }
            | Effect::WentAway { owner, .. }
            | Effect::Ended { owner, .. }
            | Effect::Expired { runner: owner, .. }
            | Effect::Registered {
                incarnation: owner, ..
            } => *owner == own,
            _ => false,
        }
    }
}

/// Describes the parts of an effect that the fan-out of `own` reads.
fn describe(effect: &Effect, own: Incarnation) -> String {
    let (mut effect, mut recipients) = (effect.clone(), None);
    match &mut effect {
        Effect::Published(event) => {
            if let Some(request) = &mut Arc::make_mut(event).request {
                recipients = request
                    .recipients
                    .take()
                    .filter(|_| request.incarnation == own);
            }
        }
        Effect::Op {
            result: OpResult::Joined(join),
            ..
        } => join.replaying.retain(|(_, owner)| *owner == own),
        _ => {}
    }
    format!(
        "{effect:?} {:?}",
        recipients.map(|it| (it.to_vec(), it.away()))
    )
}

/// The fields of a session that a gateway's copy keeps current.
fn current_fields(it: &Session) -> String {
    let rooms = (
        Vec::from_iter(it.rooms()),
        Vec::from_iter(it.rooms_by_right()),
    );
    let fixed = (&it.namespace, &it.identity, it.subscriber());
    let owner = (it.owner, it.generation, it.presence);
    format!(
        "{fixed:?} {owner:?} {:?} {rooms:?} {:?}",
        it.data,
        it.room_grants()
    )
}

/// The bytes of a gateway's copies in each namespace.
type Sizes = BTreeMap<Arc<str>, usize>;

struct Gateway {
    node: NodeId,
    local: LocalState,
}

impl Gateway {
    fn receive(&mut self, page: &Bytes) -> Vec<EntryEffects> {
        let page = Page::decode(page).expect("a valid page");
        self.local.apply_page(page).expect("the next page")
    }

    fn incarnation(&self, state: &GroupState) -> Incarnation {
        let producers = state.producer_incarnations().into_iter();
        let mut own = producers.filter(|(node, _)| *node == self.node);
        own.next().map_or(0, |(_, incarnation)| incarnation)
    }

    fn check_state(&self, state: &GroupState) {
        let (local, own) = (&self.local, self.incarnation(state));
        assert_eq!(local.position(), state.position());
        assert_eq!(local.settings(), state.current_settings());
        let counts = (state.connected_count(), state.away_count());
        assert_eq!(local.session_counts(), counts);
        for session in state.sessions() {
            let copy = local.own_session(&session.id);
            if session.owner == own {
                assert_eq!(copy.map(current_fields), Some(current_fields(session)));
            } else {
                // A copy of another node's session must not look like this node's socket.
                let copy = copy.filter(|_| local.knows_generation(&session.id));
                assert!(copy.is_none_or(|copy| copy.owner != own), "{session:?}");
            }
        }
    }
}

/// Checks that the sizes which a gateway has reported add up to those of its copies.
fn check_sizes(local: &mut LocalState, known: &BTreeSet<SocketId>, reported: &mut Sizes) {
    reported.extend(local.take_resized_namespaces());
    reported.retain(|_, bytes| *bytes > 0);
    let mut expected = Sizes::new();
    for (copy, bytes) in known.iter().filter_map(|id| local.copy_size(id)) {
        *expected.entry(Arc::clone(&copy.namespace)).or_default() += bytes;
    }
    assert_eq!(*reported, expected);
}

/// Returns a gateway's state after its first page.
pub(crate) fn started(state: &GroupState) -> LocalState {
    let mut local = LocalState::default();
    let page = Page::decode(&Page::encode_start(state)).expect("a valid page");
    local.apply_page(page).expect("a first page");
    local
}

/// Runs a log through a replica and a gateway that starts after its first entry.
fn compare(log: &[Bytes], node: NodeId) {
    let (mut replica, mut sockets) = (Replica::default(), Sockets::default());
    let mut gateway: Option<Gateway> = None;
    let (mut known, mut sizes) = (BTreeSet::new(), Sizes::new());
    for (entry, index) in log.iter().zip(1..) {
        let had_orphans = replica.state.has_unrecorded_detach(Position::ZERO);
        let effects = replica.apply(entry);
        let own = gateway.as_ref().map(|it| it.incarnation(&replica.state));
        let own = own.unwrap_or_default();
        known.extend(replica.state.sessions().map(|session| session.id));
        let mut expected = Vec::new();
        for effect in &effects {
            let is_detach = matches!(effect, Effect::Detached { node: of, .. } if *of == node);
            if is_detach || sockets.concerns(effect, own) {
                expected.push(describe(effect, own));
            }
            sockets.follow(effect, index);
        }
        let Some(gateway) = &mut gateway else {
            let local = started(&replica.state);
            gateway = Some(Gateway { node, local });
            continue;
        };
        let page = replica.page(node, index - 1).expect("a retained update");
        let mut received = Vec::new();
        for entry in gateway.receive(&page) {
            let described = entry.effects.iter();
            received.extend(described.map(|it| describe(it, own)));
        }
        if had_orphans {
            // The routing table has a detached incarnation's sessions until they are swept.
            received.retain(|it| !it.starts_with("Published") || expected.contains(it));
        }
        assert_eq!(received, expected, "entry {index}");
        gateway.check_state(&replica.state);
        check_sizes(&mut gateway.local, &known, &mut sizes);
    }
}

/// Checks that a query gives the same result through its encodings.
fn check_query<Q: Query<Output: Debug>>(state: &GroupState, query: &Q) {
    let response = queries::respond(state, &query.encode()).expect("a valid query");
    let (position, output) = Q::decode(&response).expect("a valid response");
    assert_eq!(position, state.position());
    // The encoding omits a subscriber's pinned events.
    if state.counts().spared == 0 {
        assert_eq!(format!("{output:?}"), format!("{:?}", query.run(state)));
    }
}

/// Runs `$check` with queries of every kind.
macro_rules! each_query {
    ($state:expr, $after:expr, $check:expr) => {{
        use queries::*;
        let (state, after, limit): (&GroupState, Position, usize) = ($state, $after, 3);
        for session in state.sessions() {
            let (socket, generation) = (session.id, session.generation);
            let within = ReplayPoint::default();
            $check(state, &FindSession::Id(socket));
            let after = session
                .next_join_replay(after)
                .map_or(after, Position::previous);
            $check(
                state,
                &Replay {
                    socket,
                    generation,
                    after,
                    within,
                },
            );
        }
        for (namespace, room) in NAMESPACES.into_iter().zip(ROOMS) {
            let (namespace, room) = (|| Arc::from(namespace), || room.to_owned());
            let (from, before) = (HistoryFrom::After(after), after);
            $check(
                state,
                &RoomHistory {
                    namespace: namespace(),
                    room: room(),
                    from,
                    limit,
                },
            );
            $check(
                state,
                &HistoryBefore {
                    namespace: namespace(),
                    room: room(),
                    before,
                    limit,
                },
            );
            $check(
                state,
                &ChangedMembers {
                    namespace: namespace(),
                    room: room(),
                    after,
                },
            );
            for after in [None, Some(after)] {
                $check(
                    state,
                    &RoomChanges {
                        namespace: namespace(),
                        room: room(),
                        after,
                    },
                );
            }
            $check(
                state,
                &ExistingRooms {
                    namespace: namespace(),
                    rooms: vec![room()],
                },
            );
            let (from, rooms) = (StreamFrom::After(after), Vec::new());
            let (events, lifecycle) = (true, true);
            $check(
                state,
                &Stream {
                    namespace: namespace(),
                    rooms,
                    events,
                    lifecycle,
                    from,
                },
            );
            let (search, after) = (String::new, None);
            let (rooms, except) = (Vec::new(), vec![room()]);
            $check(
                state,
                &Sockets {
                    namespace: namespace(),
                    rooms,
                    except,
                    search: search(),
                    after,
                    limit,
                },
            );
            let page = RoomNames {
                namespace: namespace(),
                search: search(),
                after: None,
                limit,
            };
            $check(state, &page);
            $check(state, &RoomSizes { page });
            let (namespace, room) = (namespace(), room());
            $check(
                state,
                &RoomMembers {
                    namespace,
                    room,
                    after,
                    limit,
                    bytes_max: 1,
                    include_away: true,
                },
            );
        }
        $check(state, &ConnectedSessions { limit });
        $check(state, &RecentRecords { after, limit });
        $check(
            state,
            &Revocations {
                after: None,
                limit,
                now_ms: 0,
            },
        );

        let mut watched = WatchedRooms::default();
        for bucket in WatchedRooms::buckets(NAMESPACES[0], ROOMS[0]) {
            watched.set(bucket, true);
        }
        let (steps_max, bytes_max) = (100, 100);
        $check(
            state,
            &RosterChanges {
                after,
                watched,
                steps_max,
                bytes_max,
            },
        );
        let namespaces = NAMESPACES.map(Arc::from).to_vec();
        $check(state, &ActiveTopics { after, namespaces });
        $check(state, &NamespaceSizes);
        $check(state, &WholeState);
    }};
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn a_thin_gateway_gets_exactly_its_effects_and_its_sessions(
        steps in prop::collection::vec(step(), 1..80),
        node in 1..3u64,
    ) {
        compare(&log_of(&steps), node);
    }

    #[test]
    fn a_query_gives_a_gateway_what_it_gives_a_replica(
        steps in prop::collection::vec(step(), 1..60),
        back in 0..20u64,
    ) {
        let mut world = World::new();
        steps.iter().for_each(|step| world.step(step));
        let after = Position::new(world.index.saturating_sub(back), 0);
        each_query!(&world.state, after, check_query);
    }


}

fn sample_log() -> Vec<Bytes> {
    let mut runner = TestRunner::deterministic();
    let step = |_| step().new_tree(&mut runner).expect("a step").current();
    log_of(&Vec::from_iter((0..60).map(step)))
}

/// The random logs do not reliably have all of these.
#[test]
fn a_gateway_receives_replays_takeovers_losses_and_recipients() {
    let operations = [
        "connect s3 pid=p3 / name=mail",
        "resume - / name=mail",
        "publish server / to=a,b [1]",
        "join s3#2 a after=7:1.0",
        "sockets-join / b after=7:1.0",
        "publish server / request=77 [2]",
    ];
    let log = [
        ("found epoch=7", &[][..]),
        ("register 10 node=1 address=h:1", &[]),
        ("register 20 node=2 address=h:2", &[]),
        ("batch 10 1", &["connect s1 pid=p1 / name=mail"]),
        ("batch 10 2", &["connect s2 pid=p2 /"]),
        ("batch 20 1", &operations),
        ("batch 20 1", &operations),
    ];
    let log = log.map(|(line, ops)| entry(line, ops));
    compare(&log, 1);
    compare(&log, 2);
}

#[test]
fn a_gateway_continues_after_a_restart_but_not_after_a_revert_of_its_entries() {
    for (applied, continues) in [(2, true), (3, false)] {
        let [mut before, mut after] = [(); 2].map(|()| Replica::default());
        let log = ["found epoch=7", "register 10 node=1 address=h:1", "tick"];
        for line in &log[..applied] {
            before.apply(&entry(line, &[]));
        }
        for line in [log[0], log[1], "jump 1000", "tick"] {
            after.apply(&entry(line, &[]));
        }
        let mut gateway = LocalState::default();
        let start = Page::decode(&Page::encode_start(&before.state)).unwrap();
        gateway.apply_page(start).unwrap();
        let page = Page::decode(&after.page(1, applied as u64).unwrap()).unwrap();
        assert_eq!(gateway.apply_page(page).is_some(), continues);
        assert_eq!(gateway.numbering() == after.state.numbering(), continues);
    }
}

#[test]
fn a_gateway_follows_its_sessions_through_a_fence_and_a_purge() {
    let connects = ["connect s1 pid=p1 /a", "connect s2 /a recovery=off"];
    let log = [
        ("found epoch=7", &[][..]),
        ("register 10 node=1 address=h:1", &[]),
        ("register 20 node=2 address=h:2", &[]),
        ("batch 10 1", &connects),
        ("batch 20 1", &["fence begin /a", "publish server /a x"]),
        ("tick +3600000", &[]),
        ("batch 20 2", &["fence abandon"]),
        ("batch 10 2", &["resume p1 /a"]),
        ("batch 20 3", &["fence close /a", "fence purge /a"]),
    ];
    let log = log.map(|(line, ops)| entry(line, ops));
    compare(&log, 1);
    compare(&log, 2);
}

fn tick(elapsed_us: u64) -> Bytes {
    let tick = Command {
        version: COMMAND_VERSION,
        elapsed_us,
        ..Command::default()
    };
    tick.encode_to_vec().into()
}

#[test]
fn a_replica_retains_updates_for_ten_seconds_and_reports_a_gap_after_that() {
    let mut replica = Replica::default();
    sample_log()[..3]
        .iter()
        .for_each(|it| drop(replica.apply(it)));
    replica.apply(&tick(10_000_000));
    let registration = replica.router.after(2, 1, 9).expect("no gap");
    assert_eq!(Vec::from_iter(registration.iter().map(|it| it.index)), [3]);
    replica.apply(&tick(1));
    assert!(replica.page(2, 2).is_none() && replica.page(2, 3).is_some());
    assert_eq!(replica.router.bytes(), 0);
    let restored = Router::starting_at(&replica.state);
    assert!(restored.after(2, 4, 9).is_none() && restored.after(2, 5, 9).is_some());
}

#[test]
fn many_expired_updates_are_freed_over_several_entries() {
    let mut replica = Replica::default();
    replica.apply(&sample_log()[0]);
    for incarnation in 1..5_000 {
        let register = Register {
            node_id: 2,
            incarnation,
            address: "gateway:1".to_owned(),
        };
        let command = Command {
            version: COMMAND_VERSION,
            body: Some(Body::Register(register)),
            ..Command::default()
        };
        replica.apply(&command.encode_to_vec().into());
    }
    let bytes = replica.router.bytes();
    replica.apply(&tick(10_000_001));
    assert!((1..bytes / 2).contains(&replica.router.bytes()));
    replica.apply(&tick(1));
    assert_eq!(replica.router.bytes(), 0);
}

#[test]
fn at_the_byte_limit_only_the_gateway_with_the_most_updates_has_a_gap() {
    let mut replica = Replica::default();
    for entry in sample_log() {
        replica.apply(&entry);
        let first = (0..).find(|index| replica.page(9, *index).is_some());
        let has_all = |replica: &Replica, node| replica.page(node, first.unwrap()).is_some();
        let count = |node| {
            replica
                .router
                .after(node, first.unwrap(), 99)
                .unwrap()
                .len()
        };
        if count(1).min(count(2)) >= 2 {
            let bytes = replica.router.bytes();
            replica.router.shrink_to(bytes - 1);
            assert!(has_all(&replica, 1) != has_all(&replica, 2) && has_all(&replica, 9));
            return;
        }
    }
    panic!("the log has too few updates");
}

#[test]
fn a_gateway_that_starts_again_keeps_its_former_sessions_for_their_disconnect_handlers() {
    let mut replica = Replica::default();
    let mut log = sample_log().into_iter();
    while replica.state.connected_count() == 0 {
        replica.apply(&log.next().expect("a connect"));
    }
    let id = replica.state.sessions().next().expect("a session").id;
    let local = LocalState::from(replica.state.clone());
    let mut gateway = Gateway { node: 9, local };
    gateway.receive(&Page::encode_start(&replica.state));
    assert!(gateway.local.take_former().is_none() && gateway.local.own_session(&id).is_some());
    assert!(!gateway.local.is_connected(&id) && !gateway.local.knows_generation(&id));
    for _ in 0..3 {
        replica.apply(&tick(10_000_000));
        gateway.receive(
            &replica
                .page(9, replica.log.len() as u64 - 1)
                .expect("no gap"),
        );
    }
    assert!(gateway.local.take_former().is_some() && gateway.local.own_session(&id).is_none());
}

#[test]
fn a_new_gateway_holds_no_sessions_but_knows_the_private_rooms_of_earlier_versions() {
    let mut replica = Replica::default();
    for entry in sample_log() {
        replica.apply(&entry);
        let (node, local) = (9, LocalState::default());
        let mut gateway = Gateway { node, local };
        gateway.receive(&Page::encode_start(&replica.state));
        gateway.check_state(&replica.state);
        assert_eq!(gateway.local.held_count(), 0);
        // The test's ids have no check value.
        for session in replica.state.sessions() {
            assert!(
                gateway
                    .local
                    .is_private_room(&session.namespace, session.id)
            );
        }
        assert!(!gateway.local.is_private_room("/", SocketId([250; 16])));
    }
}

#[test]
fn fuzz_pages_for_a_thin_gateway() {
    let mut replica = Replica::default();
    let mut pages = Vec::new();
    for (entry, index) in sample_log().iter().zip(0..) {
        replica.apply(entry);
        match index {
            0 => pages.push(Page::encode_start(&replica.state)),
            _ => pages.extend(replica.page(2, index)),
        }
    }
    pages.push(Page::encode_start(&replica.state));
    fuzz::run(1500, |mutator| {
        let at = mutator.below(pages.len());
        let mut local = LocalState::default();
        for page in &pages[..at] {
            local.apply_page(Page::decode(page).expect("a valid page"));
        }
        let page = match mutator.one_in(4) {
            true => mutator.bytes(&pages[at]),
            false => mutator.varint(&pages[at]),
        };
        let later = pages[at + 1..].iter().take(5).cloned();
        let all = [page.into()].into_iter().chain(later);
        let applied = all.map(|page| local.apply_page(Page::decode(&page).ok()?));
        applied.collect::<Vec<_>>()[0].is_some()
    });
}

#[test]
fn fuzz_queries_and_their_responses() {
    type Decode = fn(&[u8]) -> bool;
    fn encoded<Q: Query>(state: &GroupState, query: &Q) -> (Bytes, Bytes, Decode) {
        let response = queries::respond(state, &query.encode()).expect("a valid query");
        (query.encode(), response, |bytes| Q::decode(bytes).is_ok())
    }
    let mut replica = Replica::default();
    sample_log().iter().for_each(|it| drop(replica.apply(it)));
    let mut all = Vec::new();
    each_query!(&replica.state, Position::ZERO, |state, query| all
        .push(encoded(state, query)));
    fuzz::run(1500, |mutator| {
        let (query, response, decode) = mutator.pick(&all);
        let is_query = queries::respond(&replica.state, &mutator.varint(query)).is_ok();
        is_query | decode(&mutator.varint(response))
    });
}

#[test]
fn a_gateway_keeps_the_copy_of_a_departed_session_for_thirty_seconds() {
    for departure in [
        entry("detach 10", &[]),
        entry("batch 20 1", &["resume p1 /"]),
    ] {
        let mut replica = Replica::default();
        replica.apply(&entry("found epoch=7 +5000", &[]));
        let local = started(&replica.state);
        let mut gateway = Gateway { node: 1, local };
        for (entry, is_held) in [
            (entry("register 10 node=1 address=h:1", &[]), false),
            (entry("register 20 node=2", &[]), false),
            (entry("batch 10 1", &["connect s1 pid=p1 /"]), true),
            (departure, true),
            (tick(29_999_999), true),
            (tick(1), false),
        ] {
            let index = replica.log.len() as u64;
            replica.apply(&entry);
            gateway.receive(&replica.page(1, index).expect("no gap"));
            assert_eq!(
                gateway.local.own_session(&script::socket_id(1)).is_some(),
                is_held
            );
        }
    }
}

#[test]
fn a_join_of_many_sockets_sends_each_name_only_a_few_times() {
    let (sockets, name_bytes) = (100, 100);
    let connects =
        Vec::from_iter((1..=sockets).map(|number| format!("connect s{number} pid=p{number} /")));
    let rooms = Vec::from_iter((0..50).map(|number| format!("{number:0name_bytes$}")));
    let join = format!("sockets-join / {}", rooms.join(" "));

    let log = [
        entry("found epoch=7 +5000", &[]),
        entry("register 10 node=1 address=h:1", &[]),
        entry(
            "batch 10 1",
            &Vec::from_iter(connects.iter().map(String::as_str)),
        ),
        entry("batch 10 2", &[&join]),
    ];
    compare(&log, 1);
    let mut replica = Replica::default();
    log.iter().for_each(|entry| drop(replica.apply(entry)));
    let page_bytes = replica.page(1, 3).expect("no gap").len();
    assert!(page_bytes / sockets / rooms.len() < 16, "{page_bytes}");
}
