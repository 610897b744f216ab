//! One client's session: its requests, and the checks of what it receives.

use std::cell::RefMut;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::oracle::{EventId, Outcome, Target};
use roomcast_cluster_tests::payload::{self, Body, EVENT};
use roomcast_cluster_tests::subscriber::is_temporary;
use roomcast_testkit::wire::{self, Packet};
use serde_json::{Value, json};

use super::book::Book;
use super::link::Link;
use super::{Phase, ROOMS, Seat};
use crate::plan::Retention;
use crate::run::Run;
use crate::world::{clock, fail, one_in, pick, random, reached};

const PUBLISHES_IN_FLIGHT_MAX: usize = 4;
/// The ID of the join that is part of the connect. Requests have IDs from 1.
const JOIN_IN_CONNECT: u64 = 0;

#[derive(Debug, Clone)]
struct Publish {
    id: EventId,
    arguments: Vec<Value>,
    /// The time of the first attempt, until a second one begins.
    only_attempt_at: Option<Duration>,
}

#[derive(Debug)]
enum Call {
    Publish(Publish),
    Join(&'static str),
    Leave(&'static str),
}

pub(super) struct Session {
    run: &'static Run,
    seat: Rc<Seat>,
    is_durable: bool,
    /// Whether the client names its first room in each connect.
    names_room: bool,
    /// Whether the client has resumed by its name alone, and may receive its events again.
    expects_repeats: bool,
    is_connected: bool,
    /// The socket ID of the current or the last connection.
    socket: String,
    pid: Option<String>,
    offset: Option<String>,
    /// The restore after which this client has last connected, and its number in that oracle.
    registration: Option<(u32, usize)>,
    generation: u64,
    /// The rooms whose join was acknowledged, with its position.
    joined: BTreeMap<&'static str, Offset>,
    /// The rooms that the client may or may not be in. It joins them before anything else.
    to_join: BTreeSet<&'static str>,
    /// The position of the last event, join or leave that has arrived in this session.
    position: Offset,
    received: BTreeSet<EventId>,
    calls: BTreeMap<u64, Call>,
    next_call: u64,
    retries: VecDeque<Publish>,
    /// The last publish that was acknowledged at its first attempt on this connection.
    last_published: Option<(EventId, Offset)>,
    has_published_last: bool,
}

impl Session {
    pub(super) fn new(run: &'static Run, seat: Rc<Seat>) -> Self {
        Self {
            run,
            seat,
            is_durable: one_in(4),
            names_room: one_in(2),
            expects_repeats: false,
            is_connected: false,
            socket: String::new(),
            pid: None,
            offset: None,
            registration: None,
            generation: 0,
            joined: BTreeMap::new(),
            to_join: BTreeSet::new(),
            position: Offset::default(),
            received: BTreeSet::new(),
            calls: BTreeMap::new(),
            next_call: 0,
            retries: VecDeque::new(),
            last_published: None,
            has_published_last: false,
        }
    }

    fn book(&self) -> RefMut<'static, Book> {
        RefMut::map(self.run.clients.books.borrow_mut(), |books| {
            &mut books[self.seat.book]
        })
    }

    /// The client's number in the oracle, unless a restore has replaced that oracle.
    fn number(&self) -> Option<usize> {
        let (era, number) = self.registration?;
        (era == self.run.clients.era.get()).then_some(number)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.is_connected
    }

    pub(super) fn idle_as(&self) -> Option<String> {
        let is_idle = self.calls.is_empty() && self.retries.is_empty() && self.to_join.is_empty();
        (self.is_connected && is_idle && self.has_published_last).then(|| self.socket.clone())
    }

    pub(super) fn connect_packet(&mut self) -> String {
        let mut auth = json!({ "identity": self.seat.name });
        if self.run.cluster.setup.has_access {
            auth["token"] = json!(crate::access::plain_token(&self.seat.name));
        }
        if self.is_durable {
            (auth["subscriber"], auth["ack"]) = (json!("durable"), json!("received"));
        }
        if self.names_room {
            auth["roomcast:join"] = json!(ROOMS[0]);
        }
        // A new process of a durable subscriber knows only its name.
        let is_by_name = self.is_durable && self.number().is_some() && one_in(4);
        self.expects_repeats |= is_by_name;
        for (key, value) in [("pid", &self.pid), ("offset", &self.offset)] {
            if let Some(value) = value.as_ref().filter(|_| !is_by_name) {
                auth[key] = json!(value);
            }
        }
        format!("40{},{auth}", self.book().namespace)
    }

    pub(super) fn disconnect_packet(&self) -> String {
        format!("41{},", self.book().namespace)
    }

    /// Handles the CONNECT packet, and returns whether the session was recovered.
    pub(super) fn connected(&mut self, link: &Link, packet: &Packet) -> bool {
        let pid = packet.text("/pid").map(str::to_owned);
        let is_recovered = self.pid.is_some() && pid == self.pid;
        let socket = packet.text("/sid").unwrap_or_default().to_owned();
        let is_after_restore = self.registration.is_some() && self.number().is_none();
        if self.number().is_none() {
            let number = self.book().subscriber(&self.seat.name);
            (self.registration, self.generation) = (Some((self.run.clients.era.get(), number)), 0);
            self.retries.clear();
        }
        let number = self.number().expect("the client is registered");
        let setup = self.run.cluster.setup;
        let may_fail = !self.is_durable && setup.retention == Retention::Short;
        if is_after_restore {
            self.continue_after_restore(number, is_recovered, may_fail);
        } else if self.pid.is_some() && !is_recovered && !may_fail {
            let promise = if packet.text("/resume/reason") == Some("dropped") {
                "P6"
            } else {
                "P5"
            };
            fail(
                promise,
                format!("{} was not recovered: {}", self.seat.name, packet.data),
            );
        }
        if packet.text("/resume/reason") == Some("dropped")
            && setup.scarcity.is_none()
            && let Some(last) = self.offset.as_deref().and_then(Offset::parse)
        {
            self.book().check_gap(&self.seat.name, &ROOMS, last);
        }
        if !is_recovered {
            self.generation = self.book().oracle.fresh(number, &socket);
            self.joined.clear();
            self.to_join = [ROOMS[0]].into();
            if self.names_room {
                self.to_join.clear();
                self.book().oracle.joining(number, ROOMS[0]);
                self.calls.insert(JOIN_IN_CONNECT, Call::Join(ROOMS[0]));
            }
            self.received.clear();
            self.position = Offset::default();
        }
        if is_recovered && socket != self.socket {
            fail(
                "P4",
                format!("{} was recovered under another ID", self.seat.name),
            );
        }
        (self.pid, self.socket, self.is_connected) = (pid, socket, true);
        self.make_request(link);
        is_recovered
    }

    /// Handles `roomcast:session`, which acknowledges a join that was part of the connect.
    pub(super) fn announced(&mut self, packet: &Packet) {
        let Some(Call::Join(room)) = self.calls.remove(&JOIN_IN_CONNECT) else {
            return;
        };
        let offset = packet.text("/1/offset");
        if offset.is_none() || packet.data[1]["rooms"] != json!([room]) {
            return self.repeat(Call::Join(room));
        }
        reached("room joined in the connect");
        let at = self.book().position(offset);
        self.has_joined(room, at);
    }

    fn has_joined(&mut self, room: &'static str, at: Offset) {
        let number = self.number().expect("the client is registered");
        self.advance(at, "the acknowledgement of a join");
        self.joined.entry(room).or_insert(at);
        self.book().oracle.joined(number, self.generation, room, at);
    }

    /// A recovered session has the rooms that it had in the backup. Only the first is certain.
    fn continue_after_restore(&mut self, number: usize, is_recovered: bool, may_fail: bool) {
        let book = self.book();
        let through = book.restored_through.unwrap_or_default();
        let last = self
            .offset
            .as_deref()
            .and_then(Offset::parse)
            .unwrap_or_default();
        let (name, last_position) = (&self.seat.name, Offset { epoch: 0, ..last });
        if !is_recovered {
            let has_joined = self
                .joined
                .get(ROOMS[0])
                .is_some_and(|at| *at < last_position);
            if book.is_exact && !may_fail && has_joined && last.index <= through {
                let detail = format!("{name} was not recovered at {last}, which is in the backup");
                fail("P4", detail);
            }
            return reached("session not recovered after a restore");
        }
        reached("session recovered after a restore");
        if last.index > through {
            fail(
                "P4",
                format!("{name} was recovered at {last}, but the backup ends at entry {through}"),
            );
        }
        for room in [ROOMS, ROOMS].concat() {
            book.oracle.joining(number, room);
        }
        if let Some(at) = self.joined.get(ROOMS[0]).filter(|at| at.index <= through) {
            book.oracle
                .joined(number, 0, ROOMS[0], last_position.max(*at));
        }
        self.to_join = ROOMS.into();
        self.position = last_position;
    }

    pub(super) fn disconnected(&mut self) {
        (self.is_connected, self.last_published) = (false, None);
        for call in std::mem::take(&mut self.calls).into_values() {
            self.repeat(call);
        }
    }

    fn repeat(&mut self, call: Call) {
        match call {
            Call::Publish(publish) => self.retries.push_back(Publish {
                only_attempt_at: None,
                ..publish
            }),
            Call::Join(room) | Call::Leave(room) => drop(self.to_join.insert(room)),
        }
    }

    pub(super) fn publish_once_more(&mut self) {
        self.has_published_last = false;
    }

    /// Tells the oracle that the client expects no further events.
    pub(super) fn close(&self) {
        if let Some(number) = self.number().filter(|_| self.seat.has_vanished.get()) {
            self.book().oracle.fresh(number, "");
        }
    }

    pub(super) fn make_request(&mut self, link: &Link) {
        let Some(number) = self.number().filter(|_| self.is_connected()) else {
            return;
        };
        let is_busy = self.run.clients.phase.get() == Phase::Busy;
        let changes_rooms = self
            .calls
            .values()
            .any(|call| !matches!(call, Call::Publish(_)));
        let side_room = pick(&ROOMS[1..]).filter(|_| is_busy && one_in(4));
        if let Some(room) = self
            .to_join
            .first()
            .copied()
            .or(side_room)
            .filter(|_| !changes_rooms)
        {
            let leaves = !self.to_join.remove(room) && self.joined.remove(room).is_some();
            let oracle = self.book().oracle.clone();
            if leaves {
                oracle.leaving(number, room);
                return self.call(link, "leave", &[json!(room)], Call::Leave(room));
            }
            oracle.joining(number, room);
            return self.call(link, "join", &[json!(room)], Call::Join(room));
        }
        // Now and then a burst, which fills outboxes and batches.
        for _ in 0..if one_in(8) {
            PUBLISHES_IN_FLIGHT_MAX
        } else {
            1
        } {
            if self.calls.len() >= PUBLISHES_IN_FLIGHT_MAX {
                return;
            }
            let publish = match self.retries.pop_front() {
                Some(retry) => retry,
                None if self.has_published_last => return,
                None => {
                    self.has_published_last = !is_busy;
                    self.new_publish()
                }
            };
            self.call(
                link,
                "publish",
                &publish.arguments.clone(),
                Call::Publish(publish),
            );
        }
    }

    fn new_publish(&self) -> Publish {
        let (rooms, except): (&[&str], &[&str]) = match random(0..8) {
            0..4 => (&ROOMS[..1], &[]),
            4 => (&ROOMS[1..2], &[]),
            5 => (&ROOMS[2..], &[]),
            6 => (&ROOMS[1..], &[]),
            // A resume may fail because an event that excluded the client was dropped.
            _ if self.run.cluster.setup.retention != Retention::Everything => (&ROOMS, &[]),
            _ => (&ROOMS[..1], &ROOMS[1..2]),
        };
        let names = |rooms: &[&str]| rooms.iter().map(|room| (*room).to_owned()).collect();
        let id = self.book().new_event(Target {
            rooms: names(rooms),
            except: names(except),
        });
        let target = json!({ "rooms": rooms, "except": except, "key": id.seq.to_string() });
        let bytes = random(0..if one_in(8) { 6_000 } else { 200 }) as usize;
        let arguments = [
            vec![target, json!(EVENT)],
            payload::arguments(id, Body::Text(bytes)),
        ]
        .concat();
        Publish {
            id,
            arguments,
            only_attempt_at: Some(clock::now()),
        }
    }

    fn call(&mut self, link: &Link, name: &str, arguments: &[Value], call: Call) {
        self.next_call += 1;
        self.calls.insert(self.next_call, call);
        link.send(
            wire::event(
                &self.book().namespace,
                Some(self.next_call),
                name,
                arguments,
            )
            .0,
        );
    }

    pub(super) fn event(&mut self, packet: &Packet) {
        let (number, name) = (
            self.number().expect("the client is registered"),
            self.seat.name.clone(),
        );
        let offset = packet.text("/5");
        let at = self.book().position(offset);
        let arguments = packet.data.as_array().and_then(|data| data.get(1..5));
        let Some(id) = arguments.and_then(payload::check) else {
            return self.book().oracle.corrupted(number);
        };
        if self.expects_repeats && self.received.contains(&id) {
            return reached("subscriber resumed by its name alone");
        }
        self.expects_repeats = false;
        if !self.received.insert(id) {
            fail(
                "P4 or P12",
                format!("{name} received {id:?} again, at {at}"),
            );
        }
        self.advance(at, "an event");
        self.offset = offset.map(str::to_owned);
        self.book().oracle.received(number, id, at);
    }

    /// Events and the acknowledgements of joins and leaves must arrive in the order of the log.
    fn advance(&mut self, at: Offset, what: &str) {
        let before = std::mem::replace(&mut self.position, at);
        if at < before {
            fail(
                "P3",
                format!(
                    "{} received {what} at {at} after position {before}",
                    self.seat.name
                ),
            );
        }
    }

    pub(super) fn acknowledged(&mut self, link: &Link, packet: &Packet) {
        let (number, name) = (
            self.number().expect("the client is registered"),
            self.seat.name.clone(),
        );
        let Some(call) = packet.id.and_then(|id| self.calls.remove(&id)) else {
            return fail(
                "protocol",
                format!("{name} received {packet:?} without a request"),
            );
        };
        if let Some(code) = packet.text("/0/error/code") {
            return self.rejected(call, code);
        }
        let at = self.book().position(packet.text("/0/offset"));
        match call {
            Call::Publish(publish) => {
                if packet.data[0]["duplicate"] == true {
                    reached("publish answered as a duplicate");
                }
                self.check_first_attempt(link, &publish, at);
                self.book().settled(publish.id, Outcome::Acked(at));
            }
            Call::Join(room) => self.has_joined(room, at),
            Call::Leave(room) => {
                self.advance(at, "the acknowledgement of a leave");
                self.book().oracle.left(number, self.generation, room, at);
            }
        }
    }

    fn check_first_attempt(&mut self, link: &Link, publish: &Publish, at: Offset) {
        let (Some(sent_at), id) = (publish.only_attempt_at, publish.id) else {
            return;
        };
        if let Some((other, other_at)) = self.last_published.replace((id, at))
            && (other < id) != (other_at < at)
        {
            fail(
                "P2",
                format!(
                    "{} published {other:?} at {other_at} and {id:?} at {at}",
                    self.seat.name
                ),
            );
        }
        let isolated = self.run.clients.isolated.borrow();
        if link
            .node
            .get()
            .and_then(|node| isolated.get(&node))
            .is_some_and(|since| *since < sent_at)
        {
            fail(
                "P10",
                format!("a node without a majority acknowledged {id:?} at {at}"),
            );
        }
    }

    fn rejected(&mut self, call: Call, code: &str) {
        if !is_temporary(code) {
            fail(
                "protocol",
                format!("{call:?} of {} was rejected as {code}", self.seat.name),
            );
        }
        let was_not_written = !matches!(code, "unknown_outcome" | "timeout");
        match call {
            Call::Publish(publish)
                if was_not_written
                    && publish.only_attempt_at.is_some()
                    && !self.has_published_last =>
            {
                self.book().settled(publish.id, Outcome::Refused);
            }
            call => self.repeat(call),
        }
    }
}
