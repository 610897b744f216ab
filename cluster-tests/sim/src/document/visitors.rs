//! Clients and API callers whose rights the edits withdraw and grant again.
//!
//! Each request notes the version that was in effect when it began, and each event carries it. That
//! version or a later one must explain the outcome, at every node and after every resume.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_cluster_tests::jwt;
use roomcast_testkit::wire::{self, Packet};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::contents::{NAMESPACE, ROOM, Right, VISITOR_KEY, VISITOR_TOKEN};
use super::{IN_EFFECT, is_recorded};
use crate::clients::link::{Link, Transport};
use crate::clients::{Phase, SILENCE_MAX, is_parting_notice};
use crate::cluster::Node;
use crate::load::socket::Socket;
use crate::run::Run;
use crate::world::{fail, one_in, pick, random, random_ms, reached};
use crate::{access, api};

const EVENT: &str = "version";
const READERS: [&str; 2] = ["eve", "max"];
const KEY_HOLDER: &str = "the holder of the key";
const TOKEN_HOLDER: &str = "the holder of the API token";
/// Long enough for many requests to outlast a pause of their node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

struct Visitors {
    run: &'static Run,
    /// For each visitor, the newest version under which it has been served.
    served: RefCell<BTreeMap<&'static str, u64>>,
}

/// Works until every visitor has been served under the last version, or until a restore.
pub(crate) async fn work(run: &'static Run) {
    if !crate::world::plan().has_edits() || !run.cluster.setup.has_access {
        return;
    }
    let names = READERS.into_iter().chain([KEY_HOLDER, TOKEN_HOLDER]);
    let visitors = &Visitors {
        run,
        served: RefCell::new(names.map(|name| (name, 0)).collect()),
    };
    let requests = async {
        tokio::join!(
            visitors.repeat(20..300, async || visitors.publish().await),
            visitors.repeat(20..300, async || visitors.call_api().await),
            visitors.repeat(100..900, async || visitors.connect().await),
            join_all(READERS.map(|name| visitors.read(name))),
        )
    };
    tokio::select! {
        biased;
        () = visitors.until_served() => {}
        _ = Box::pin(requests) => {}
    }
}

impl Visitors {
    async fn until_served(&self) {
        let run = self.run;
        while is_recorded(run) {
            if let Some(last) = run.documents.last_version.get() {
                let are_served = async || match self.served.borrow().iter().find(|it| *it.1 < last)
                {
                    Some((name, _)) => Err(format!("{name} is not served under version {last}")),
                    None => Ok(()),
                };
                run.until(IN_EFFECT, are_served).await;
                return reached("rights granted again");
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn is_active(&self) -> bool {
        let clients = &self.run.clients;
        clients.phase.get() == Phase::Busy && !clients.are_idle()
            || self.run.documents.last_version.get().is_some()
    }

    async fn repeat(&self, pause_ms: std::ops::Range<u64>, request: impl AsyncFn() -> Option<()>) {
        loop {
            if self.is_active() {
                request().await;
            }
            sleep(random_ms(pause_ms.clone())).await;
        }
    }

    fn in_effect(&self) -> u64 {
        self.run.documents.in_effect()
    }

    fn any_node(&self) -> Option<Rc<Node>> {
        pick(&self.run.cluster.running()).filter(|it| !it.is_hidden.get())
    }

    /// Checks the outcome of something that began while version `since` was in effect.
    fn verdict(&self, node: &Node, right: Right, since: u64, is_granted: bool) -> Option<String> {
        let history = self.run.documents.history.borrow();
        let error = history.check(right, since, is_granted).err()?;
        (is_recorded(self.run) && !node.is_hidden.get()).then_some(error)
    }

    fn granted(&self, (name, what): (&str, &str), node: &Node, right: Right, since: u64) {
        if let Some(error) = self.verdict(node, right, since, true) {
            let node = &node.name;
            fail(IN_EFFECT, format!("{name} got {what} at {node}: {error}"));
        }
    }

    fn denied(&self, (name, response): (&str, &str), node: &Node, right: Right, since: u64) {
        match self.verdict(node, right, since, false) {
            Some(error) => {
                let node = &node.name;
                fail(
                    IN_EFFECT,
                    format!("{name} got {response} at {node}: {error}"),
                );
            }
            None => reached("withdrawn right denied"),
        }
    }

    fn is_served(&self, name: &'static str, since: u64) {
        let mut served = self.served.borrow_mut();
        served.entry(name).and_modify(|it| *it = since.max(*it));
    }

    async fn publish(&self) -> Option<()> {
        let body = json!({
            "namespace": NAMESPACE, "rooms": [ROOM], "event": EVENT, "args": [self.in_effect()],
        });
        let node = self.any_node()?;
        // A lost node must not stop the events for long.
        let published = timeout(REQUEST_TIMEOUT / 4, api::post(&node, "/v1/publish", body));
        published.await.ok().map(drop)
    }

    /// An invalid request shows whether a node accepts the token, even if it cannot read a history.
    async fn call_api(&self) -> Option<()> {
        let (node, since) = (self.any_node()?, self.in_effect());
        let option = if one_in(2) { "limit=1" } else { "unknown=1" };
        let path = format!("/v1/history?namespace={NAMESPACE}&room={ROOM}&{option}");
        let request = api::request_as(
            Some(VISITOR_TOKEN),
            (node.host.get(), api::API_PORT),
            &path,
            None,
        );
        let error = timeout(REQUEST_TIMEOUT, request).await.ok()?.err();
        match error.map(|it| it.to_string()) {
            Some(error) if error.contains("\"unauthenticated\"") => {
                self.denied((TOKEN_HOLDER, &error), &node, Right::Token, since);
            }
            Some(error) if !error.contains("\"invalid\"") => {}
            _ => {
                self.granted((TOKEN_HOLDER, "access"), &node, Right::Token, since);
                self.is_served(TOKEN_HOLDER, since);
            }
        }
        Some(())
    }

    async fn connect(&self) -> Option<()> {
        let (node, since) = (self.any_node()?, self.in_effect());
        let token = jwt::sign_with(VISITOR_KEY, &access::plain_claims("kim"));
        let auth = json!({ "token": token, "recovery": false });
        let socket = Socket::connect(self.run, Some(node.host.get()), NAMESPACE, auth);
        let socket = timeout(REQUEST_TIMEOUT, socket).await.ok()?;
        match socket.map_err(|error| error.to_string()) {
            Ok(socket) => {
                self.granted((KEY_HOLDER, "a session"), &node, Right::Key, since);
                self.is_served(KEY_HOLDER, since);
                socket.leave().await;
            }
            Err(error) if error.contains("token_invalid") => {
                self.denied((KEY_HOLDER, &error), &node, Right::Key, since);
            }
            Err(_) => {}
        }
        Some(())
    }

    async fn read(&self, name: &'static str) {
        let mut auth = json!({ "token": access::plain_token(name) });
        loop {
            if let Some(node) = self.any_node().filter(|_| self.is_active()) {
                let reader = Reader {
                    visitors: self,
                    name,
                    link: Link::open_at(self.run, Transport::WebSocket, Some(node.host.get())),
                    node,
                    auth: &mut auth,
                    is_connected: false,
                    call: None,
                };
                reader.run().await;
            }
            sleep(random_ms(20..2_000)).await;
        }
    }
}

/// One connection of a client that keeps asking for [`ROOM`], and resumes its session.
struct Reader<'a> {
    visitors: &'a Visitors,
    name: &'static str,
    node: Rc<Node>,
    link: Link,
    /// The payload of the next CONNECT packet.
    auth: &'a mut Value,
    is_connected: bool,
    /// The request in flight, and the version that was in effect when it began.
    call: Option<(&'static str, u64)>,
}

impl Reader<'_> {
    async fn run(mut self) -> Option<()> {
        self.link.send(format!("40{NAMESPACE},{}", self.auth));
        let (mut heard, mut next_request) = (Instant::now(), Instant::now());
        while heard.elapsed() < SILENCE_MAX {
            let Ok(text) = timeout_at(next_request, self.link.incoming.recv()).await else {
                next_request = Instant::now() + random_ms(20..500);
                self.make_request()?;
                continue;
            };
            let text = text?.ok().filter(|text| text != "1")?;
            tracing::debug!(target: "clients", "{} receives {text}", self.name);
            heard = Instant::now();
            match Packet::parse(&text) {
                _ if text == "2" => self.link.send("3".to_owned()),
                Some(packet) if packet.kind == '0' => self.connected(&packet.data["pid"]),
                Some(packet) if is_parting_notice(&packet) => return None,
                Some(packet) if packet.kind == '2' => self.event(&packet.data),
                Some(packet) if packet.kind == '3' => self.acknowledged(&packet.data[0])?,
                Some(_) => return None,
                None => {}
            }
        }
        Some(())
    }

    fn connected(&mut self, pid: &Value) {
        self.is_connected = true;
        match self.auth["pid"] == *pid {
            true => reached("session resumed between edits"),
            false => *self.auth = json!({ "token": self.auth["token"], "pid": pid }),
        }
    }

    /// Returns `None` to drop the connection.
    fn make_request(&mut self) -> Option<()> {
        if !self.is_connected || self.call.is_some() || !self.visitors.is_active() {
            return Some(());
        }
        let since = self.visitors.in_effect();
        let (name, arguments) = match random(0..20) {
            0 => return None,
            1..6 => ("history", vec![json!(ROOM), json!({ "last": 1 })]),
            6..10 => ("publish", vec![json!(ROOM), json!(EVENT), json!(since)]),
            _ => ("join", vec![json!(ROOM)]),
        };
        tracing::debug!(target: "clients", "{} sends {name} to {}", self.name, self.node.name);
        (self.link).send(wire::event(NAMESPACE, Some(1), name, &arguments).0);
        self.call = Some((name, since));
        Some(())
    }

    fn acknowledged(&mut self, response: &Value) -> Option<()> {
        let (visitors, node, (call, since)) = (self.visitors, &self.node, self.call.take()?);
        let what = format!("{response} for its {call}");
        if response["ok"] == true {
            visitors.granted((self.name, &what), node, Right::Room, since);
        } else if response["error"]["code"] == "forbidden" {
            visitors.denied((self.name, &what), node, Right::Room, since);
        }
        Some(())
    }

    fn event(&mut self, data: &Value) {
        // An unmodified client takes its offset from every event, including notices.
        let last = data.as_array().and_then(|it| it.last());
        if let Some(offset) = last.filter(|it| it.is_string()) {
            self.auth["offset"] = offset.clone();
        }
        if let Some(since) = data[1].as_u64().filter(|_| data[0] == EVENT) {
            let what = format!("the event {data}");
            (self.visitors).granted((self.name, &what), &self.node, Right::Room, since);
            self.visitors.is_served(self.name, since);
        }
    }
}
