//! A client that is often offline, and that resumes its rooms by joining them with `after`.

use std::cell::RefMut;
use std::time::Duration;

use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::payload::EVENT;
use roomcast_testkit::wire::{self, Packet};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::book::Book;
use super::client::SILENCE_MAX;
use super::link::{Link, Transport};
use super::{Phase, ROOMS, is_parting_notice};
use crate::plan::Retention;
use crate::run::Run;
use crate::world::{clock, fail, one_in, pick, random_ms, reached};

/// No event for these rooms excludes any socket.
pub(super) const PHONE_ROOMS: [&str; 2] = [ROOMS[1], ROOMS[2]];

/// Events that a phone has received without being told of a gap.
#[derive(Debug)]
pub(super) struct Stretch {
    pub(super) after: Offset,
    pub(super) received: Vec<Offset>,
    /// Set when the phone was told of a gap after this position.
    pub(super) through: Option<Offset>,
}

struct Phone {
    run: &'static Run,
    book: usize,
    /// The `after` of the next join.
    offset: Option<String>,
    /// The `pid` and the offset of a session whose join was acknowledged.
    session: Option<(Value, Value)>,
    pid: Value,
    /// The number of restores before the last join.
    era: u32,
    /// The newest entry that was acknowledged before the last join was sent.
    before_join: u64,
}

pub(super) async fn run(run: &'static Run, book: usize) {
    let mut phone = Phone {
        run,
        book,
        offset: None,
        session: None,
        pid: Value::Null,
        era: 0,
        before_join: 0,
    };
    while run.clients.phase.get() != Phase::Leaving {
        let transports = [
            Transport::WebSocket,
            Transport::Upgrading,
            Transport::Polling,
        ];
        phone
            .connection(Link::open(
                run,
                pick(&transports).expect("there are transports"),
            ))
            .await;
        sleep(random_ms(
            20..if phone.is_busy() && one_in(2) {
                4_000
            } else {
                400
            },
        ))
        .await;
    }
}

impl Phone {
    fn book(&self) -> RefMut<'static, Book> {
        RefMut::map(self.run.clients.books.borrow_mut(), |books| {
            &mut books[self.book]
        })
    }

    fn is_busy(&self) -> bool {
        self.run.clients.phase.get() == Phase::Busy && !self.run.clients.are_idle()
    }

    async fn connection(&mut self, mut link: Link) {
        let clients = &self.run.clients;
        let (era, mut heard) = (clients.era.get(), clock::now());
        // A restore starts a new book, in which only a join can begin a stretch.
        let resumes = self.era == era && one_in(2);
        let auth = match self.session.as_ref().filter(|_| resumes) {
            Some((pid, offset)) => json!({ "meta": true, "pid": pid, "offset": offset }),
            // An abandoned session keeps events from being dropped early.
            None => {
                let recovery = self.run.cluster.setup.retention != Retention::Unacknowledged;
                json!({ "meta": true, "recovery": recovery })
            }
        };
        link.send(format!("40{},{auth}", self.book().namespace));
        while clients.phase.get() != Phase::Leaving && clock::now() < heard + SILENCE_MAX {
            let text = match timeout(Duration::from_millis(200), link.incoming.recv()).await {
                Ok(Some(Ok(text))) if era == clients.era.get() && text != "1" => text,
                Ok(_) => return,
                Err(_) => continue,
            };
            tracing::debug!(target: "clients", "phone {} receives {text}", self.book);
            heard = clock::now();
            match Packet::parse(&text) {
                _ if text == "2" => link.send("3".to_owned()),
                Some(packet) if packet.data[0] == "roomcast:session" => {
                    self.connected(&link, &packet)
                }
                Some(packet) if is_parting_notice(&packet) => return,
                Some(packet) if packet.kind == '2' => self.event(&packet),
                // The socket has ended before its join.
                Some(packet) if packet.text("/0/error/code") == Some("unavailable") => return,
                Some(packet) if packet.text("/0/error/code") == Some("overloaded") => return,
                Some(packet) if packet.kind == '3' => self.joined(&packet),
                _ => {}
            }
            let is_replaying = text.contains(r#""resume":"#) && text.contains(EVENT);
            if self.is_busy() && one_in(if is_replaying { 8 } else { 25 }) {
                return;
            }
        }
    }

    fn connected(&mut self, link: &Link, packet: &Packet) {
        if packet.data[1]["recovered"] == true {
            if packet
                .text("/3")
                .is_some_and(|at| at.split('.').count() == 5)
            {
                reached("session resumed within a join replay");
            }
            return;
        }
        (self.pid, self.session) = (packet.data[1]["pid"].clone(), None);
        self.before_join = self.book().newest_acknowledged;
        let arguments = [json!(PHONE_ROOMS), json!({ "after": self.offset })];
        link.send(wire::event(&self.book().namespace, Some(1), "join", &arguments).0);
    }

    fn joined(&mut self, ack: &Packet) {
        let (mut book, setup) = (self.book(), self.run.cluster.setup);
        let (start, is_complete) = (
            book.position(ack.text("/0/offset")),
            ack.data[0]["complete"] == true,
        );
        let asked = self
            .offset
            .as_deref()
            .and_then(Offset::parse)
            .map(|at| Offset { epoch: 0, ..at });
        let era = self.run.clients.era.get();
        let discarded = book
            .restored_through
            .filter(|_| std::mem::replace(&mut self.era, era) != era);
        if is_complete && asked.is_none_or(|at| discarded.is_some_and(|last| at.index > last)) {
            fail(
                "P4",
                format!("a join after {asked:?}, which this log lacks, was complete"),
            );
        }
        let is_open = book
            .stretches
            .last()
            .is_some_and(|last| last.through.is_none());
        if is_open && !is_complete {
            reached("join told of a gap");
            // With scarce memory, an empty room can inherit the last dropped position of another.
            if let Some(asked) = asked
                && setup.scarcity.is_none()
            {
                book.check_gap("a phone", &PHONE_ROOMS, asked);
            }
            if setup.retention == Retention::Everything && book.is_exact {
                fail(
                    "P4",
                    format!("a join after {asked:?} was incomplete, but all is retained"),
                );
            }
            book.stretches
                .last_mut()
                .expect("a stretch is open")
                .through = asked;
        }
        // An incomplete join promises nothing for the events that it replays. They begin after
        // `asked`, or after the newest hidden event of one room while another room hides more.
        let is_past = start.index <= self.before_join;
        let has_replay = Some(start) == asked || (Some(start) > asked && is_past);
        let after = if is_complete {
            asked
        } else {
            Some(start).filter(|_| !has_replay)
        };
        if let Some(after) = after.filter(|_| !(is_open && is_complete)) {
            book.stretches.push(Stretch {
                after,
                received: Vec::new(),
                through: None,
            });
        }
        self.offset = ack.text("/0/offset").map(str::to_owned);
        self.session = self
            .pid
            .is_string()
            .then(|| (self.pid.clone(), Value::Null));
    }

    fn event(&mut self, packet: &Packet) {
        let (mut book, offset) = (self.book(), packet.text("/5/offset"));
        let (at, is_replayed) = (book.position(offset), packet.text("/5/resume").is_some());
        let before = std::mem::replace(&mut self.offset, offset.map(str::to_owned));
        if at <= book.position(before.as_deref()) {
            fail(
                "P2 or P4",
                format!("a phone received {at} after {before:?}"),
            );
        }
        match book
            .stretches
            .last_mut()
            .filter(|last| last.through.is_none())
        {
            Some(stretch) => stretch.received.push(at),
            None if is_replayed => {}
            None => book.stretches.push(Stretch {
                after: at,
                received: Vec::new(),
                through: None,
            }),
        }
        if let Some((_, offset)) = &mut self.session {
            *offset = packet.data[6].clone();
        }
    }
}
