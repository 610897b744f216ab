//! Tests the switch from replay to live delivery on a real socket, with arbitrary interleavings of
//! the fan-out, the replay, a backend's channel and the transport.

use std::collections::VecDeque;
use std::sync::Arc;

use proptest::prelude::*;
use roomcast_proto::api::packet::Kind;
use roomcast_types::ids::Position;

use super::channels::{bind, packet};
use crate::socket::local::LocalSocket;
use crate::socket::quota::FrameQuota;
use crate::socket::replay::{Advanced, Interrupted};
use crate::testing::{Begun, Reader, identity, numbering, session, text};

/// What one operation of the log means for the socket under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Means {
    /// It does not concern the socket.
    Nothing,
    /// An event for the socket.
    Event,
    /// An event for the socket whose payload this node does not have.
    Omitted,
    /// An ack request, which is not replayed.
    Question,
    /// An acknowledgement to the socket, at this position.
    AckArguments,
    /// An acknowledgement without a log position.
    Aside,
    /// The logged copy of a channel's packet.
    Packet,
}

/// How the socket starts, and at which operation of the log.
#[derive(Debug, Clone, Copy)]
enum Begins {
    /// The socket connects there.
    Live(usize),
    /// The socket resumes there, and has none of the earlier events.
    Resumed(usize),
}

/// Small limits, so that the tests reach all of them.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    outbox_frames: usize,
    events_held: usize,
    page_events: usize,
}

/// What `CatchUp::step` does next.
#[derive(Debug)]
enum Stage {
    /// Report how far the log was read.
    Advance,
    /// Start to buffer live events, because this is the last page.
    HoldLive(Page),
    /// Deliver the next event of the page.
    Play(Page),
}

/// What one step of a replay reads from the log.
#[derive(Debug)]
struct Page {
    due: VecDeque<Position>,
    through: Position,
}

/// A catch-up in which each call to the socket is one step.
#[derive(Debug)]
struct CatchUp {
    cursor: Position,
    stage: Stage,
}

/// The fan-out, the catch-ups of one socket and its transport, step by step.
struct Model {
    socket: Arc<LocalSocket>,
    begun: Arc<Begun>,
    reader: Reader,
    bounds: Bounds,
    /// The whole log, already applied, because apply may be far ahead of the fan-out.
    log: Vec<(Position, Means)>,
    /// The next operation of the fan-out.
    next: usize,
    /// The running catch-up, if any.
    catch_up: Option<CatchUp>,
    /// What the client has read.
    read: Vec<String>,
}

impl Means {
    fn is_replayed(self) -> bool {
        matches!(self, Self::Event | Self::Omitted)
    }
}

impl Model {
    fn new(entries: &[Vec<Means>], begins: Begins, bounds: Bounds) -> Self {
        let mut log = Vec::new();
        for (entry, index) in entries.iter().zip(1..) {
            let positions = (0..).map(|op| Position::new(index, op));
            log.extend(positions.zip(entry.iter().copied()));
        }
        let (Begins::Live(begin) | Begins::Resumed(begin)) = begins;
        let begin = begin % log.len();
        let (position, _) = log[begin];
        for (at, means) in &mut log {
            let before = match begins {
                Begins::Live(_) => *at < position,
                Begins::Resumed(_) => *at < position && !means.is_replayed(),
            };
            if before || *at == position {
                *means = Means::Nothing;
            }
        }
        let begun = Arc::new(Begun::default());
        *begun.fanned_out.lock() = Position::new(position.index - 1, u32::MAX);
        let mut identity = identity(1);
        identity.catch_ups = Arc::<Begun>::clone(&begun);
        let session = session(bounds.outbox_frames);
        let start = Position::ZERO;
        let (socket, catch_up) = match begins {
            Begins::Live(_) => (LocalSocket::live(identity, session.clone(), position), None),
            Begins::Resumed(_) => (
                LocalSocket::catching_up(identity, session.clone(), start, position),
                Some(CatchUp::from(start)),
            ),
        };
        Self {
            socket: Arc::new(socket),
            begun,
            reader: Reader::new(session),
            bounds,
            log,
            next: begin + 1,
            catch_up,
            read: Vec::new(),
        }
    }

    /// Fans out one operation. Progress is published after the last operation of an entry.
    fn fan_out(&mut self) {
        if let Some(&(position, means)) = self.log.get(self.next) {
            let frames = text(label(position, means));
            match means {
                Means::Nothing => {}
                Means::Event => drop(self.socket.deliver(position, None, |_| frames)),
                Means::Omitted => self.socket.miss(position),
                Means::Question => drop(self.socket.deliver(position, Some(1), |_| frames)),
                Means::AckArguments => self.socket.ack_at(position, frames),
                Means::Aside => self.socket.send_now(&frames),
                Means::Packet => self.accept(self.next, position),
            }
            self.next += 1;
        }
        let finished = match self.log.get(self.next) {
            Some((next, _)) => next.index - 1,
            None => u64::MAX,
        };
        let mut progress = self.begun.fanned_out.lock();
        *progress = progress.max(Position::new(finished, u32::MAX));
        drop(progress);
        self.start_catch_ups();
    }

    /// A packet bypasses the log. It may be a duplicate, or overtake an earlier packet. It arrives
    /// only after the other operations before it were fanned out.
    fn send_directly(&mut self, choice: usize) {
        let fanned_out = *self.begun.fanned_out.lock();
        let released = self.log.iter().enumerate();
        let released: Vec<_> = released
            .take_while(|(_, (at, means))| *means == Means::Packet || *at <= fanned_out)
            .filter(|(_, (_, means))| *means == Means::Packet)
            .collect();
        if let Some((index, _)) = released.iter().rev().nth(choice) {
            self.accept(*index, fanned_out);
        }
        self.start_catch_ups();
    }

    /// Passes the packet at this index of the log to the socket.
    fn accept(&self, index: usize, position: Position) {
        let packets = self.log[..=index].iter();
        let sequence = packets.filter(|(_, means)| *means == Means::Packet).count();
        let data = format!(r#"["{}"]"#, self.log[index].0);
        self.socket.accept(
            packet(sequence as u64, Kind::Ack, data),
            position,
            &numbering(0),
        );
    }

    fn start_catch_ups(&mut self) {
        for start in self.begun.starts.lock().drain(..) {
            assert!(self.catch_up.is_none(), "two catch-ups of one socket");
            self.catch_up = Some(CatchUp::from(start));
        }
    }

    /// The transport writes a frame.
    fn read(&mut self) {
        self.read.extend(self.reader.read(1));
    }

    fn catch_up(&mut self) {
        let Some(CatchUp { mut cursor, stage }) = self.catch_up.take() else {
            return;
        };
        let stage = match stage {
            Stage::Advance => match self.socket.advance(cursor) {
                Ok(Advanced::Live) => return,
                Ok(Advanced::Behind { after, through }) => {
                    cursor = after;
                    self.page(after, through)
                }
                Err(interrupted) => full(interrupted),
            },
            Stage::HoldLive(page) => {
                let quota = FrameQuota::new(self.bounds.events_held, usize::MAX);
                self.socket.hold_live_within(quota);
                Stage::Play(page)
            }
            Stage::Play(mut page) => match page.due.pop_front() {
                Some(position) => {
                    let frames = text(label(position, Means::Event));
                    match self.socket.deliver_replayed(position, &frames) {
                        Ok(()) => {
                            cursor = position;
                            Stage::Play(page)
                        }
                        Err(interrupted) => full(interrupted),
                    }
                }
                None => {
                    cursor = cursor.max(page.through);
                    Stage::Advance
                }
            },
        };
        self.catch_up = Some(CatchUp { cursor, stage });
    }

    fn page(&self, cursor: Position, limit: Position) -> Stage {
        let through = (*self.begun.fanned_out.lock()).min(limit);
        let owed = self
            .log
            .iter()
            .filter(|(at, means)| means.is_replayed() && *at > cursor);
        let mut due: VecDeque<_> = owed
            .map(|(at, _)| *at)
            .take(self.bounds.page_events)
            .collect();
        let owed_through = match due.back().copied() {
            Some(last) if due.len() == self.bounds.page_events => last,
            _ => through,
        };
        due.retain(|at| *at <= through);
        let is_last = due.len() < self.bounds.page_events;
        let through = owed_through.min(through);
        let page = Page { due, through };
        if is_last {
            Stage::HoldLive(page)
        } else {
            Stage::Play(page)
        }
    }

    /// Fans out the rest of the log and writes all waiting frames.
    fn finish(&mut self) {
        while self.next < self.log.len() {
            self.fan_out();
        }
        self.fan_out();
        let mut steps = 0;
        while self.catch_up.is_some() {
            self.catch_up();
            self.read();
            steps += 1;
            assert!(steps < 20 * self.log.len(), "the catch-up never ends");
        }
        self.read.extend(self.reader.read(usize::MAX));
    }

    /// What the client must have read in the end: frames with a log position, then those without.
    fn expected(&self) -> (Vec<String>, Vec<String>) {
        let labels = |asides: bool| {
            let named = self.log.iter().filter(move |(_, means)| {
                *means != Means::Nothing && (*means == Means::Aside) == asides
            });
            named.map(|(at, means)| label(*at, *means)).collect()
        };
        (labels(false), labels(true))
    }
}

impl CatchUp {
    fn from(cursor: Position) -> Self {
        let stage = Stage::Advance;
        Self { cursor, stage }
    }
}

/// The rest of a page is read again when there is space.
fn full(interrupted: Interrupted) -> Stage {
    assert!(
        matches!(interrupted, Interrupted::Full(_)),
        "{interrupted:?}"
    );
    Stage::Advance
}

fn label(position: Position, means: Means) -> String {
    let means = match means {
        Means::Omitted => Means::Event,
        Means::Packet => return format!(r#"431["{position}"]"#),
        means => means,
    };
    format!("{means:?} {position}")
}

fn entries() -> impl Strategy<Value = Vec<Vec<Means>>> {
    let means = prop_oneof![
        1 => Just(Means::Nothing),
        4 => Just(Means::Event),
        1 => Just(Means::Omitted),
        1 => Just(Means::Question),
        1 => Just(Means::AckArguments),
        1 => Just(Means::Aside),
    ];
    prop::collection::vec(prop::collection::vec(means, 1..4), 1..12)
}

fn entries_with_packets() -> impl Strategy<Value = Vec<Vec<Means>>> {
    let means = prop_oneof![
        1 => Just(Means::Nothing),
        3 => Just(Means::Event),
        1 => Just(Means::Omitted),
        1 => Just(Means::Question),
        5 => Just(Means::Packet),
    ];
    prop::collection::vec(prop::collection::vec(means, 1..4), 1..12)
}

fn begins() -> impl Strategy<Value = Begins> {
    prop_oneof![
        (0_usize..100).prop_map(Begins::Live),
        (0_usize..100).prop_map(Begins::Resumed)
    ]
}

fn bounds() -> impl Strategy<Value = Bounds> {
    (1_usize..6, 1_usize..4, 1_usize..4).prop_map(|(outbox_frames, events_held, page_events)| {
        Bounds {
            outbox_frames,
            events_held,
            page_events,
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn replay_switches_to_live_delivery_without_a_gap_or_duplicate(
        entries in entries(),
        begins in begins(),
        bounds in bounds(),
        steps in prop::collection::vec(0_u8..5, 0..120),
    ) {
        let mut model = Model::new(&entries, begins, bounds);
        for step in steps {
            match step {
                0 => model.fan_out(),
                1 => model.read(),
                _ => model.catch_up(),
            }
        }
        model.finish();
        let is_aside = |label: &String| label.starts_with("Aside");
        let (asides, placed) = model.read.iter().cloned().partition(is_aside);
        prop_assert_eq!((placed, asides), model.expected());
    }

    #[test]
    fn packets_and_events_arrive_once_and_in_program_order(
        entries in entries_with_packets(),
        begins in begins(),
        bounds in bounds(),
        steps in prop::collection::vec(0_usize..8, 0..200),
    ) {
        let mut model = Model::new(&entries, begins, bounds);
        bind(&model.socket);
        for step in steps {
            match step {
                0 => model.fan_out(),
                1 => model.read(),
                2 | 3 => model.catch_up(),
                choice => model.send_directly(choice - 4),
            }
        }
        model.finish();
        prop_assert_eq!(&model.read, &model.expected().0);
    }
}

#[test]
fn a_socket_turns_live_though_every_step_of_its_replay_brings_an_event() {
    let entries = vec![vec![Means::Event]; 1000];
    let bounds = Bounds {
        outbox_frames: 8,
        events_held: 64,
        page_events: 16,
    };
    for begins in [Begins::Resumed(9), Begins::Live(0)] {
        let mut model = Model::new(&entries, begins, bounds);
        while model.catch_up.is_none() {
            model.fan_out();
        }
        let mut steps = 0;
        while model.catch_up.is_some() {
            model.catch_up();
            model.fan_out();
            model.read();
            model.read();
            steps += 1;
            assert!(steps < 200, "{begins:?}: never live");
        }
        assert!(model.next < model.log.len(), "the log goes on");
        model.finish();
        assert_eq!(model.read, model.expected().0);
    }
}
