//! A client of a fenced customer. It resumes its session whatever ends or rejects a connection.

use std::collections::BTreeMap;
use std::time::Duration;

use roomcast_testkit::wire::{self, Packet};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{CLOSED, Customer, EVENT, ROOM, Sent};
use crate::clients::link::{Link, Transport};
use crate::clients::{SILENCE_MAX, is_parting_notice};
use crate::plan::Retention;
use crate::world::{clock, one_in, pick, random_ms, reached};

const CALLS_IN_FLIGHT_MAX: usize = 4;

struct User<'a> {
    customer: &'a Customer,
    seat: usize,
    /// The payload of the next CONNECT packet.
    auth: Value,
    /// The session in the ledger, and when it began.
    session: Option<(usize, Duration)>,
    calls: BTreeMap<u64, (Call, Sent)>,
}

enum Call {
    Publish,
    JoinMainRoom,
    JoinNewRoom,
}

pub(super) async fn run(customer: &Customer, seat: usize) {
    let mut user = User {
        customer,
        seat,
        auth: json!({ "meta": seat > 0 }),
        session: None,
        calls: BTreeMap::new(),
    };
    loop {
        user.connection().await;
        user.calls.clear();
        customer.connected[seat].set(None);
        sleep(random_ms(20..700)).await;
    }
}

impl User<'_> {
    async fn connection(&mut self) -> Option<()> {
        use Transport::{Polling, Upgrading, WebSocket};
        let customer = self.customer;
        let (node, sent) = customer.route()?;
        let transport = pick(&[WebSocket, WebSocket, Upgrading, Polling])?;
        let host = sent.to_new_cell.then(|| node.host.get());
        let mut link = Link::open_at(customer.run, transport, host);
        link.send(format!("40{},{}", customer.namespace, self.auth));
        let mut heard = clock::now();
        while clock::now() < heard + SILENCE_MAX {
            let Ok(text) = timeout(random_ms(20..600), link.incoming.recv()).await else {
                self.make_request(&link, sent);
                continue;
            };
            let text = text?.ok().filter(|text| text != "1")?;
            let (seat, namespace) = (self.seat, &customer.namespace);
            tracing::debug!(target: "clients", "user {seat} of {namespace} receives {text}");
            heard = clock::now();
            match Packet::parse(&text) {
                _ if text == "2" => link.send("3".to_owned()),
                Some(packet) if packet.kind == '0' => {
                    self.connected(&packet, sent);
                    self.make_request(&link, sent);
                }
                Some(packet) if packet.kind == '1' => break,
                Some(packet) if packet.kind == '2' => self.event(&packet)?,
                Some(packet) if packet.kind == '3' => self.acknowledged(&packet)?,
                Some(packet) if packet.kind == '4' => {
                    // An unmodified client does not reconnect after this packet.
                    if customer.reason != CLOSED || !text.contains(CLOSED) {
                        customer.fail(&format!("a connect was rejected with {text}"));
                    }
                    break;
                }
                _ => {}
            }
        }
        Some(())
    }

    fn connected(&mut self, packet: &Packet, sent: Sent) {
        let customer = self.customer;
        customer.accepted("a connect or a resume", sent);
        let (is_recovered, purged_at) = (
            packet.data["pid"] == self.auth["pid"],
            customer.purged_at.get(),
        );
        let may_fail =
            purged_at.is_some() || customer.run.cluster.setup.retention == Retention::Short;
        match self.session {
            Some((_, began)) if is_recovered => {
                if purged_at.is_some_and(|at| began < at && at < sent.at) {
                    customer.fail("a purged session was recovered");
                } else if sent.to_new_cell {
                    reached("session recovered in a new cell");
                }
            }
            Some(_) if !may_fail => {
                customer.fail(&format!("a user was not recovered: {}", packet.data));
            }
            _ => {
                self.session = Some((customer.ledger.borrow_mut().new_session(), clock::now()));
                self.auth = json!({ "meta": self.auth["meta"], "pid": packet.data["pid"] });
            }
        }
        customer.connected[self.seat].set(self.session.map(|it| it.0));
    }

    fn make_request(&mut self, link: &Link, connect: Sent) {
        let session = self.customer.connected[self.seat].get();
        let Some(session) = session.filter(|_| self.calls.len() < CALLS_IN_FLIGHT_MAX) else {
            return;
        };
        let mut ledger = self.customer.ledger.borrow_mut();
        let number = ledger.next_number();
        let (call, name, arguments) = if !ledger.has_joined(session) {
            (Call::JoinMainRoom, "join", vec![json!(ROOM)])
        } else if one_in(4) {
            (Call::JoinNewRoom, "join", vec![json!(format!("r{number}"))])
        } else {
            let arguments = vec![json!({ "rooms": [ROOM] }), json!(EVENT), json!(number)];
            (Call::Publish, "publish", arguments)
        };
        let at = clock::now();
        self.calls.insert(number, (call, Sent { at, ..connect }));
        link.send(wire::event(&self.customer.namespace, Some(number), name, &arguments).0);
    }

    fn acknowledged(&mut self, packet: &Packet) -> Option<()> {
        let (customer, number) = (self.customer, packet.id?);
        let (call, sent) = self.calls.remove(&number)?;
        match (call, packet.text("/0/offset")) {
            (Call::Publish, _) => customer.published(number, sent, &packet.data[0]),
            (_, None) => {}
            (Call::JoinNewRoom, Some(_)) => customer.accepted("a join", sent),
            (Call::JoinMainRoom, Some(offset)) => {
                customer.accepted("a join", sent);
                customer.ledger.borrow_mut().joined(self.session?.0, offset);
            }
        }
        Some(())
    }

    fn event(&mut self, packet: &Packet) -> Option<()> {
        let customer = self.customer;
        // An unmodified client takes its offset from every event, including notices.
        let offset = packet.data.as_array()?.last()?.as_str();
        if let Some(offset) = offset {
            self.auth["offset"] = json!(offset);
        }
        if packet.data[0] == EVENT {
            let (session, number) = (self.session?.0, packet.data[1].as_u64()?);
            customer
                .ledger
                .borrow_mut()
                .received(session, number, offset?);
        } else if is_parting_notice(packet) {
            match packet.text("/1/reason")? {
                reason if reason == customer.reason => reached("client told of a fence"),
                reason if reason.starts_with("namespace_") => {
                    customer.fail(&format!("a user was disconnected with the reason {reason}"));
                }
                _ => {}
            }
        }
        Some(())
    }
}
