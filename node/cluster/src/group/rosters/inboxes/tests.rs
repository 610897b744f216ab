//! Interleaves the reader's rounds with the separate reads of many watches, and compares each copy
//! with the members at its position.

use std::collections::BTreeSet;

use proptest::prelude::*;
use roomcast_platform::limiter::table;
use roomcast_state::Member;

use super::*;

const ROOMS: usize = 4;
const WATCHES: usize = 6;

type Members = BTreeMap<SocketId, RosterMember>;

#[derive(Debug, Clone)]
enum Step {
    /// A socket joins or changes in a room, or leaves it.
    Change(usize, u8, bool),
    /// The reader takes its next step. The number selects the kind of result.
    Reader(u8),
    /// A watch takes its next step.
    Watch(usize),
    /// A watch ends, and one for this room replaces it.
    Replace(usize, usize),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..ROOMS, 0..3u8, any::<bool>())
            .prop_map(|(room, socket, is_in)| Step::Change(room, socket, is_in)),
        12 => (0..8u8).prop_map(Step::Reader),
        16 => (0..WATCHES).prop_map(Step::Watch),
        2 => (0..WATCHES, 0..ROOMS).prop_map(|(watch, room)| Step::Replace(watch, room)),
        1 => Just(Step::Restart),
    ]
}

fn key(room: usize) -> Key {
    ("/".into(), room.to_string().into())
}

struct Watch {
    id: u64,
    room: usize,
    copy: Members,
    /// A separate read whose result has not arrived: its start, its position and its log.
    reading: Option<(Option<Position>, Position, (u64, u64))>,
}

#[derive(Default)]
enum Reader {
    #[default]
    Resting,
    /// The query has been sent for these rooms.
    Asking(Round, BTreeSet<usize>),
    /// The result has arrived, and these rooms are yet to get it.
    Distributing(RoundResult, BTreeSet<usize>),
}

struct World {
    /// The members of each room after each entry.
    log: Vec<[Members; ROOMS]>,
    inboxes: Inboxes,
    pool: Arc<Pool>,
    watches: Vec<Watch>,
    reader: Reader,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            log: vec![Default::default()],
            inboxes: Inboxes::default(),
            // It holds only a few deliveries.
            pool: Pool::new(&table::PRESENCE_MEMORY, 8),
            watches: Vec::new(),
            reader: Reader::Resting,
        };
        world.watches = Vec::from_iter((0..WATCHES).map(|number| world.watch(number % 2)));
        world
    }

    fn watch(&mut self, room: usize) -> Watch {
        let (id, _) = self.inboxes.add(&key(room).0, &key(room).1, &self.pool);
        Watch {
            id,
            room,
            copy: Members::new(),
            reading: None,
        }
    }

    fn now(&self) -> Position {
        Position::new(self.log.len() as u64 - 1, 0)
    }

    fn members(&self, room: usize, at: Position) -> &Members {
        &self.log[at.index as usize][room]
    }

    /// Returns the sockets that any entry in a range has changed, as they are at its end.
    fn changes(&self, room: usize, from: Position, to: Position) -> Vec<Change> {
        let entries = &self.log[from.index as usize..=to.index as usize];
        let has_changed = |id: &SocketId| {
            let mut pairs = entries.windows(2);
            pairs.any(|pair| pair[0][room].get(id) != pair[1][room].get(id))
        };
        let ids = (0..3)
            .map(|socket| SocketId([socket; 16]))
            .filter(has_changed);
        Vec::from_iter(ids.map(|id| (id, self.members(room, to).get(&id).cloned())))
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Change(room, socket, is_in) => {
                let mut rooms = self.log[self.log.len() - 1].clone();
                let member = Member {
                    id: SocketId([socket; 16]),
                    connected: true,
                    since_ms: self.log.len() as u64,
                    identity: None,
                    data: bytes::Bytes::new(),
                };
                let (id, status) = (member.id, None);
                let change = (id, is_in.then_some(RosterMember { member, status }));
                apply(&mut rooms[room], vec![change]);
                self.log.push(rooms);
            }
            Step::Reader(kind) => self.reader = self.reader_step(kind),
            Step::Watch(number) => self.watch_step(number),
            Step::Replace(number, room) => {
                let new = self.watch(room);
                let old = std::mem::replace(&mut self.watches[number], new);
                let (namespace, room) = key(old.room);
                self.inboxes.remove(old.id, &namespace, &room);
            }
            Step::Restart => self
                .inboxes
                .restart((self.inboxes.log.0 + 1, 0), self.now()),
        }
    }

    fn reader_step(&mut self, kind: u8) -> Reader {
        match std::mem::take(&mut self.reader) {
            Reader::Resting => {
                let (round, ..) = self.inboxes.begin_round().expect("there are watches");
                Reader::Asking(round, self.watches.iter().map(|watch| watch.room).collect())
            }
            Reader::Asking(round, mut rooms) => {
                let through = self.now();
                let read = RoundResult { round, through };
                rooms.retain(|room| !self.changes(*room, round.from, through).is_empty());
                match kind {
                    1 => self.inboxes.reload_all(read),
                    2 => self.inboxes.invalidate_namespace(read, &key(0).0),
                    _ => return Reader::Distributing(read, rooms),
                }
                Reader::Distributing(read, BTreeSet::new())
            }
            Reader::Distributing(read, mut rooms) => {
                let Some(room) = rooms.pop_first() else {
                    self.inboxes.end_round(read);
                    return Reader::Resting;
                };
                let changes = self.changes(room, read.round.from, read.through);
                let changes = (kind != 1).then_some((changes, 1));
                self.inboxes.deliver(read, key(room), changes);
                Reader::Distributing(read, rooms)
            }
        }
    }

    fn watch_step(&mut self, number: usize) {
        let Watch { id, room, .. } = self.watches[number];
        let (position, changes) = match self.watches[number].reading.take() {
            Some((_, _, log)) if log != self.inboxes.log => return,
            Some((after, position, _)) => {
                self.inboxes.set_read(id, position);
                if after.is_none() {
                    self.watches[number].copy.clear();
                }
                let after = after.unwrap_or_default();
                (position, self.changes(room, after, position))
            }
            None => match self.inboxes.take(id) {
                Pending::Nothing => return,
                Pending::Changes(position, changes) => (position, changes),
                Pending::Unknown(after) => {
                    self.watches[number].reading = Some((after, self.now(), self.inboxes.log));
                    return;
                }
            },
        };
        apply(&mut self.watches[number].copy, changes);
        assert_eq!(&self.watches[number].copy, self.members(room, position));
    }
}

fn apply(members: &mut Members, changes: Vec<Change>) {
    for (id, member) in changes {
        members.remove(&id);
        members.extend(member.map(|member| (id, member)));
    }
}

proptest! {
    #[test]
    fn each_copy_is_exact_after_each_update_and_reaches_the_end_of_the_log(
        steps in prop::collection::vec(step(), 1..300),
    ) {
        let mut world = World::new();
        steps.iter().for_each(|step| world.step(step));
        (0..3 * (ROOMS + 3)).for_each(|_| world.step(&Step::Reader(0)));
        for number in 0..WATCHES {
            (0..4).for_each(|_| world.watch_step(number));
            let watch = &world.watches[number];
            prop_assert!(world.inboxes.is_current(watch.id));
            prop_assert_eq!(&watch.copy, world.members(watch.room, world.now()));
        }
        prop_assert_eq!(world.pool.used(), 0);
        for Watch { id, room, .. } in world.watches {
            world.inboxes.remove(id, &key(room).0, &key(room).1);
        }
        prop_assert!(world.inboxes.by_room.is_empty() && world.inboxes.buckets.is_empty());
    }
}
