//! Users that take no part in the load. They log in, resume and publish at each node in turn, on
//! another thread than the load.
//!
//! One belongs to a quiet customer in the Raft group of the first loaded customer. The other is a
//! *neighbour*, which belongs to that loaded customer. Its publishes may wait longer or be
//! rejected, because they share the customer's limits.

use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::reference::{self, NODES};
use roomcast_load::packet::field;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::client::{Dialer, Http, Payload, Route, Socket, Transport};
use super::ledger::Published;
use super::nodes::name_of;
use super::scene;
use super::shapes::Shape;
use super::site::{Check, Site, TOKEN_LIFETIME};

/// A handshake may wait for five seconds and then be rejected, so this allows for a second one.
const LOGIN_WITHIN: Duration = Duration::from_secs(10);
/// From a publish to its delivery. The manual lets even excess publishes wait only this long.
const PUBLISH_WITHIN: Duration = Duration::from_secs(3);
/// How long a late request is repeated. If it then still fails, its failure is not noise.
const GIVE_UP_AFTER: Duration = Duration::from_secs(20);
const LOGIN_EVERY: Duration = Duration::from_millis(400);
const PUBLISH_EVERY: Duration = Duration::from_millis(150);
const RETRY_AFTER: Duration = Duration::from_millis(250);
const PUBLISH: &str = "publish";
/// Every fifth event has this size, because small messages use no pool.
const LARGE_BYTES: u64 = 40_000;
/// With four groups, the odds that none of these customers shares a group are 1 in 100,000.
const CANDIDATES: u64 = 40;

pub(super) struct Bystander<'a> {
    site: &'a Site,
    dialer: Dialer,
    is_neighbour: bool,
    namespace: String,
    token: String,
    /// The longest time that a request took, relative to its limit.
    pub(super) worst: Cell<f64>,
}

/// The Raft group of a customer.
async fn group_of(http: &mut Http, org: &str) -> io::Result<Value> {
    let target = format!("/v1/status?namespace={}", reference::namespace(org));
    let (_, status) = http.fetch(&target, None, usize::MAX).await?;
    Ok(serde_json::from_str::<Value>(&status)?["namespace"]["group"].take())
}

impl<'a> Bystander<'a> {
    pub(super) async fn of_quiet_customer(site: &'a Site) -> io::Result<Self> {
        let mut http = Http::to_api(&site.dialer(), site.apis[0]).await?;
        let loaded = group_of(&mut http, &scene::org(0)).await?;
        let mut org = String::new();
        for number in 0..CANDIDATES {
            org = format!("quiet{number}");
            if group_of(&mut http, &org).await? == loaded {
                break;
            }
        }
        Ok(Self::new(site, &org, false))
    }

    pub(super) fn neighbour(site: &'a Site) -> Self {
        Self::new(site, &scene::org(0), true)
    }

    fn new(site: &'a Site, org: &str, is_neighbour: bool) -> Self {
        let claims = json!({ "sub": format!("{org}-bystander"), "org": org });
        Self {
            site,
            dialer: site.dialer(),
            is_neighbour,
            namespace: reference::namespace(org),
            token: site.reference.token(&claims, TOKEN_LIFETIME),
            worst: Cell::default(),
        }
    }

    /// Continues until a round that began after `is_over` was set has ended, or a check is broken.
    pub(super) async fn run(&self, is_over: &Cell<bool>) {
        join(self.log_in(is_over), self.publish(is_over)).await;
    }

    async fn connect(&self, node: usize, auth: &str) -> io::Result<(Socket, String)> {
        let way = (Transport::WebSocket, Route::sticky(self.site.clients[node]));
        let auth = format!(r#"{{"token":"{}","meta":true{auth}}}"#, self.token);
        Socket::connect(&self.dialer, way, (&self.namespace, &auth), Arc::default()).await
    }

    /// Reports an outcome for the check of the alerts.
    fn witness(&self, what: &str, has_succeeded: bool) {
        let witness = format!("{what} in {}", self.namespace);
        self.site.alerts.witnessed(&witness, has_succeeded);
    }

    /// Repeats an attempt until it succeeds, and reports it if that takes longer than `limit`.
    async fn persist<T>(
        &self,
        (what, node): (&str, usize),
        limit: Duration,
        mut attempt: impl AsyncFnMut() -> io::Result<T>,
    ) -> Option<T> {
        let (clock, mut last) = (&self.site.clock, "no response".to_owned());
        let (start, activity) = (clock.now(), self.site.activity.lock().clone());
        let attempts = async {
            loop {
                match attempt().await {
                    // A publish can also end with a rejection, which `deliver` has reported.
                    Ok(result) if what == PUBLISH => return result,
                    Ok(result) => {
                        self.witness(what, true);
                        return result;
                    }
                    Err(error) => {
                        self.witness(what, false);
                        last = error.to_string();
                    }
                }
                sleep(RETRY_AFTER).await;
            }
        };
        let result = clock.within(GIVE_UP_AFTER, attempts).await;
        let waited = clock.now() - start;
        self.worst
            .set(self.worst.get().max(waited.div_duration_f64(limit)));
        if waited > limit {
            let who = match self.is_neighbour {
                true => "another user of a loaded customer",
                false => "a user of another customer",
            };
            let (node, end) = (
                name_of(node),
                result.as_ref().map_or("giving up", |_| "succeeding"),
            );
            let text = format!("{who} could not {what} at {node} for {waited:.1?} ({last})");
            let text = format!("{text}, starting {activity} and {end}");
            self.site.report(Check::Bystander, result.is_some(), &text);
        }
        result
    }

    async fn log_in(&self, is_over: &Cell<bool>) -> Option<()> {
        for node in (0..NODES).cycle() {
            let is_last = is_over.get();
            let login = async || {
                let (socket, session) = self.connect(node, "").await?;
                let offset = request(&socket, r#""join","chat:visitors""#.to_owned()).await?;
                Ok((session, offset))
            };
            let (session, offset) = self.persist(("log in", node), LOGIN_WITHIN, login).await?;
            let (next, pid) = (
                (node + 1) % NODES,
                field(&session, "pid").unwrap_or_default(),
            );
            let resume = async || {
                let auth = format!(r#","pid":"{pid}","offset":"{offset}""#);
                let (socket, resumed) = self.connect(next, &auth).await?;
                // The load can evict the events of a neighbour's session.
                match self.is_neighbour || field(&resumed, "sid") == field(&session, "sid") {
                    true => Ok(socket),
                    false => Err(io::Error::other("the session was not recovered")),
                }
            };
            let socket = self.persist(("resume", next), LOGIN_WITHIN, resume).await?;
            self.site
                .clock
                .within(LOGIN_WITHIN, socket.disconnect())
                .await;
            if is_last {
                break;
            }
            sleep(LOGIN_EVERY).await;
        }
        Some(())
    }

    async fn publish(&self, is_over: &Cell<bool>) -> Option<()> {
        let mut sockets = [const { None::<Socket> }; NODES];
        let payloads = [10, LARGE_BYTES].map(|bytes| Arc::new(Shape::Text.payload(bytes)));
        let limit = if self.is_neighbour {
            LOGIN_WITHIN
        } else {
            PUBLISH_WITHIN
        };
        for (round, node) in (0..NODES).cycle().enumerate() {
            let (is_last, room) = (is_over.get(), format!("chat:quiet{node}"));
            let enter = async || {
                let (socket, _) = self.connect(node, "").await?;
                request(&socket, format!(r#""join","{room}""#)).await?;
                Ok(socket)
            };
            let slot = &mut sockets[node];
            if !slot.as_ref().is_some_and(Socket::is_open) {
                *slot = Some(self.persist(("log in", node), LOGIN_WITHIN, &enter).await?);
            }
            let published = Published {
                namespace: self.namespace.clone(),
                room: room.clone(),
                event: format!("b{round}"),
                payload: Arc::clone(&payloads[round % 5 / 4]),
            };
            let publish = async || {
                let socket = match slot.take().filter(Socket::is_open) {
                    Some(socket) => socket,
                    None => enter().await?,
                };
                self.deliver(slot.insert(socket), &published).await
            };
            self.persist((PUBLISH, node), limit, publish).await?;
            if is_last {
                break;
            }
            sleep(PUBLISH_EVERY).await;
        }
        Some(())
    }

    /// Publishes an event to the socket's own room, and waits for its delivery.
    async fn deliver(&self, socket: &Socket, published: &Published) -> io::Result<()> {
        let (room, event) = (&published.room, &published.event);
        let delivery = socket.next_event(event);
        let json = format!(r#""publish","{room}","{event}",{}"#, published.payload.json);
        (self.site.ledger).offer(self.namespace.clone(), json.len() as u64);
        let outcome = request(socket, json).await;
        self.witness(PUBLISH, outcome.is_ok());
        match outcome {
            Ok(offset) => self.site.ledger.add(published.clone(), offset),
            Err(error) if error.kind() != io::ErrorKind::QuotaExceeded => return Err(error),
            Err(_) if self.is_neighbour || self.site.may_be_full() => return Ok(()),
            Err(error) => return Err(error),
        }
        delivery.await
    }
}

/// Returns the offset of the acknowledgement. A rejection by a limit is `QuotaExceeded`.
async fn request(socket: &Socket, json: String) -> io::Result<Offset> {
    let attachment = 0;
    let response = socket.emit(&Payload { json, attachment }).await?;
    let kind = match field(&response, "code") {
        None | Some("unavailable" | "unknown_outcome" | "timeout") => io::ErrorKind::Other,
        Some("invalid" | "forbidden" | "internal") => io::ErrorKind::InvalidInput,
        Some(_) => io::ErrorKind::QuotaExceeded,
    };
    let offset = field(&response, "offset").and_then(Offset::parse);
    offset.ok_or_else(|| io::Error::new(kind, response))
}
