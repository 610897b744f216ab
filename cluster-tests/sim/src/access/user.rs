//! A client that renews its token, changes its teams, reconnects, and asks for every room.

use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::subscriber::is_temporary;
use roomcast_testkit::wire::{self, Packet};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use super::account::Account;
use super::{DESK, EVENT, LOBBY, NAMESPACE, PRIVATE, ROOMS, TEAMS, position};
use crate::clients::link::{Link, Transport};
use crate::clients::{SILENCE_MAX, is_parting_notice};
use crate::world::{one_in, pick, random, random_ms, reached};

struct User<'a> {
    account: &'a Account<'a>,
    is_subscriber: bool,
    /// The socket ID of the current session.
    id: Value,
    pid: Value,
    offset: Value,
    /// The position and the offset of the last event.
    last_event: Option<(Offset, String)>,
    /// The furthest position that the subscriber has tried to acknowledge in this session.
    acknowledged: Offset,
    /// The rooms that the connection's token allows through its claim.
    teams: Vec<&'static str>,
    is_connected: bool,
    /// The connection has at most one request in flight.
    call: Option<Call>,
}

#[derive(Debug)]
enum Call {
    Join {
        room: &'static str,
        is_allowed: bool,
    },
    Renew {
        teams: Vec<&'static str>,
        is_revoked: bool,
    },
}

pub(super) async fn run(account: &Account<'_>, is_subscriber: bool) {
    let mut user = User {
        account,
        is_subscriber,
        id: Value::Null,
        pid: Value::Null,
        offset: Value::Null,
        last_event: None,
        acknowledged: Offset::default(),
        teams: TEAMS.into(),
        is_connected: false,
        call: None,
    };
    let access = account.access;
    while access.is_valid() && !access.has_finished.get() {
        user.connection().await;
        (user.is_connected, user.call) = (false, None);
        let is_long = access.is_busy() && one_in(3);
        sleep(random_ms(20..if is_long { 3_000 } else { 400 })).await;
    }
}

fn some_teams() -> Vec<&'static str> {
    TEAMS.into_iter().filter(|_| !one_in(3)).collect()
}

impl User<'_> {
    async fn connection(&mut self) -> Option<()> {
        use Transport::{Polling, Upgrading, WebSocket};
        let (account, access) = (self.account, self.account.access);
        let mut link = Link::open(
            access.run,
            pick(&[WebSocket, WebSocket, Upgrading, Polling])?,
        );
        let is_revoked = account.login.is_revoked.get();
        link.send(self.connect_packet());
        let (mut heard, mut next_request) = (Instant::now(), Instant::now());
        while heard.elapsed() < SILENCE_MAX && !access.has_finished.get() {
            let received = timeout_at(next_request, link.incoming.recv()).await;
            access.is_valid().then_some(())?;
            let Ok(text) = received else {
                next_request = Instant::now() + random_ms(20..500);
                self.make_request(&link)?;
                continue;
            };
            let text = text?.ok().filter(|text| text != "1")?;
            tracing::debug!(target: "clients", "{} receives {text}", account.name);
            heard = Instant::now();
            match Packet::parse(&text) {
                _ if text == "2" => link.send("3".to_owned()),
                Some(packet) if packet.kind == '0' && is_revoked => {
                    account.check(Err("connected with a revoked token".to_owned()));
                }
                Some(packet) if packet.kind == '1' || is_parting_notice(&packet) => return None,
                Some(packet) if packet.kind == '2' => self.event(&packet)?,
                Some(packet) if packet.kind == '3' => self.acknowledged(&packet.data[0])?,
                Some(packet) if packet.kind == '4' => {
                    if !text.contains("token_revoked") {
                        account.check(Err(format!("was rejected with {text}")));
                    }
                    return None;
                }
                _ => {}
            }
        }
        if access.has_finished.get() {
            link.send(format!("41{NAMESPACE},"));
            sleep(random_ms(200..300)).await;
        }
        Some(())
    }

    fn connect_packet(&mut self) -> String {
        let (account, mut ledger) = (self.account, self.account.ledger.borrow_mut());
        if account.access.is_busy() && one_in(3) {
            self.teams = some_teams();
        }
        if self.is_subscriber && self.pid.is_string() && one_in(3) {
            (self.pid, self.offset, self.last_event) = (Value::Null, Value::Null, None);
            ledger.restart(self.acknowledged);
            reached("subscriber restarted with manual acknowledgements");
        }
        for room in TEAMS.iter().filter(|room| !self.teams.contains(room)) {
            ledger.give_up(room);
        }
        let token = account.login_token(&self.teams);
        let mut auth = json!({ "token": token, "meta": true });
        if self.is_subscriber {
            (auth["subscriber"], auth["ack"]) = (json!("jobs"), json!("manual"));
        }
        for (key, value) in [("pid", &self.pid), ("offset", &self.offset)] {
            if value.is_string() {
                auth[key] = value.clone();
            }
        }
        tracing::debug!(target: "clients", "{} of {:?} sends {auth}", account.name, self.teams);
        format!("40{NAMESPACE},{auth}")
    }

    /// Handles `roomcast:session`.
    fn connected(&mut self, session: &Value) {
        let account = self.account;
        let mut ledger = account.ledger.borrow_mut();
        if session["recovered"] != true || session["id"] != self.id {
            ledger.begin_session();
            (self.last_event, self.acknowledged) = (None, Offset::default());
        } else if !session["rooms"]
            .as_array()
            .is_some_and(|it| it.contains(&json!(PRIVATE)))
        {
            // Only the node knows whether this resume has found the room token revoked.
            ledger.give_up(PRIVATE);
        }
        drop(ledger);
        (self.id, self.pid) = (session["id"].clone(), session["pid"].clone());
        self.is_connected = true;
        account.has_open_join.set(false);
        self.has_teams(self.teams.clone());
    }

    fn has_teams(&mut self, teams: Vec<&'static str>) {
        let lost = Vec::from_iter(TEAMS.into_iter().filter(|room| !teams.contains(room)));
        self.account.has_lost(&lost);
        self.teams = teams;
    }

    /// Returns `None` to drop the connection.
    fn make_request(&mut self, link: &Link) -> Option<()> {
        let (account, access) = (self.account, self.account.access);
        let send = |id, name, arguments: &[Value]| {
            tracing::debug!(target: "clients", "{} sends {name} {arguments:?}", account.name);
            link.send(wire::event(NAMESPACE, id, name, arguments).0);
        };
        let is_busy = access.is_busy() && !access.run.clients.are_idle();
        if is_busy && one_in(15) {
            return None;
        }
        if !self.is_connected || self.call.is_some() {
            return Some(());
        }
        let mut missing = Vec::from(ROOMS);
        missing.retain(|room| {
            let is_wanted = *room != DESK || !account.is_being_removed.get();
            (*room == LOBBY || is_busy && is_wanted) && !account.ledger.borrow().is_in(room)
        });
        match (random(0..8), pick(&missing), &self.last_event) {
            (0, ..) if is_busy => {
                let (teams, is_revoked) = (some_teams(), account.login.is_revoked.get());
                send(Some(1), "token", &[json!(account.login_token(&teams))]);
                self.call = Some(Call::Renew { teams, is_revoked });
            }
            (1 | 2, _, Some((at, offset))) if self.is_subscriber && *at > self.acknowledged => {
                send(None, "ack", &[json!(offset)]);
                self.acknowledged = *at;
            }
            (_, Some(room), _) => {
                let mut arguments = vec![json!(room)];
                if room == PRIVATE {
                    arguments.push(json!({ "token": account.signed_room_token() }));
                }
                send(Some(1), "join", &arguments);
                self.begin_join(room);
            }
            _ => {}
        }
        Some(())
    }

    fn begin_join(&mut self, room: &'static str) {
        let account = self.account;
        let is_allowed = !account.login.is_revoked.get()
            && match room {
                LOBBY | DESK => true,
                PRIVATE => !account.room_token.is_revoked.get(),
                _ => self.teams.contains(&room),
            };
        if is_allowed {
            let acknowledged = account.access.events.borrow().len();
            account.ledger.borrow_mut().allow(room, acknowledged);
        }
        account.has_open_join.set(true);
        self.call = Some(Call::Join { room, is_allowed });
    }

    /// Returns `None` to drop the connection, which settles a request with an unknown outcome.
    fn acknowledged(&mut self, response: &Value) -> Option<()> {
        let (account, call) = (self.account, self.call.take()?);
        let code = response["error"]["code"].as_str();
        if code.is_some_and(is_temporary) {
            return None;
        }
        account.has_open_join.set(false);
        match (call, code) {
            (
                Call::Join {
                    room,
                    is_allowed: true,
                },
                None,
            ) => {
                let at = response["offset"].as_str().and_then(position)?;
                account.ledger.borrow_mut().joined(room, at);
            }
            (
                Call::Renew {
                    teams,
                    is_revoked: false,
                },
                None,
            ) => {
                reached("token renewed");
                self.has_teams(teams);
            }
            (_, Some("token_revoked")) => {}
            (
                Call::Join {
                    is_allowed: false, ..
                },
                Some(_),
            ) => reached("join forbidden"),
            (call, _) => account.check(Err(format!("got {response} for {call:?}"))),
        }
        Some(())
    }

    fn event(&mut self, packet: &Packet) -> Option<()> {
        let (account, data) = (self.account, &packet.data);
        // An unmodified client takes its offset from every event, including notices.
        let stamp = data.as_array()?.last().filter(|last| last.is_string());
        let at = stamp.and_then(Value::as_str).and_then(position);
        self.offset = stamp.unwrap_or(&self.offset).clone();
        match data[0].as_str()? {
            "roomcast:session" => self.connected(&data[1]),
            "roomcast:gap" => account.ledger.borrow_mut().advance(at?),
            "left" => {
                reached("client told of a removal");
                for room in data[1].as_array()?.iter().filter_map(Value::as_str) {
                    account.ledger.borrow_mut().left(room, at?);
                }
            }
            EVENT => {
                let (at, number) = (at?, data[1].as_u64()? as usize);
                let room = packet.text("/2/rooms/0").unwrap_or_default();
                account.check(account.ledger.borrow().check_allowed(room, number));
                if let Some((last, _)) = self.last_event.as_ref().filter(|last| last.0 >= at) {
                    account.check(Err(format!("received the event at {at} after {last}")));
                }
                account.ledger.borrow_mut().advance(at);
                self.last_event = Some((at, stamp?.as_str()?.to_owned()));
            }
            _ => {}
        }
        Some(())
    }
}
