//! A customer whose namespace an operator fences: its traffic, and the checks of that traffic.
//!
//! - `ledger`: the outcome of each publish, and what each session has received.
//! - `user`: a client that keeps connecting, joining and publishing.
//!
//! From the acknowledgement of a fence until the request to remove it, no publish, join, connect or
//! resume may succeed. A new cell accepts nothing before the old cell's release. A rejected publish
//! is never stored. Without a purge or a short retention, every client is recovered exactly. A
//! purged namespace is empty and reports a gap.

mod ledger;
mod user;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use self::ledger::Ledger;
use crate::api;
use crate::cluster::Node;
use crate::load::socket::Socket;
use crate::run::Run;
use crate::world::{clock, fail, one_in, pick, random_ms, reached};

pub(crate) const PROMISE: &str = "fence";
pub(crate) const CLOSED: &str = "namespace_closed";
pub(crate) const MOVING: &str = "namespace_moving";
const ROOM: &str = "all";
const EVENT: &str = "number";
const USERS: usize = 3;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Customer {
    run: &'static Run,
    pub(crate) namespace: String,
    /// The reason that clients are given for the fence.
    reason: &'static str,
    /// When the old cell acknowledged the fence. `None` once the operator begins to remove it.
    pub(crate) fenced_at: Cell<Option<Duration>>,
    /// The member of the new cell. It gets half of the requests, before and after the move.
    pub(crate) new_member: RefCell<Option<Rc<Node>>>,
    /// Whether the operator has asked the new cell to accept the namespace.
    pub(crate) has_moved: Cell<bool>,
    /// When the operator began a purge that ends the sessions.
    pub(crate) purged_at: Cell<Option<Duration>>,
    /// The session in the ledger of each connected user.
    connected: [Cell<Option<usize>>; USERS],
    ledger: RefCell<Ledger>,
}

/// When a request was sent, and to which cell.
#[derive(Debug, Clone, Copy)]
struct Sent {
    at: Duration,
    to_new_cell: bool,
}

impl Customer {
    pub(crate) fn new(run: &'static Run, namespace: String, reason: &'static str) -> Self {
        Self {
            run,
            namespace,
            reason,
            fenced_at: Cell::default(),
            new_member: RefCell::default(),
            has_moved: Cell::default(),
            purged_at: Cell::default(),
            connected: Default::default(),
            ledger: RefCell::default(),
        }
    }

    /// Makes requests until the future is dropped.
    pub(crate) async fn work(&self) {
        let backend = async {
            loop {
                match one_in(5) {
                    true => self.connect_once().await,
                    false => self.publish().await,
                };
                sleep(random_ms(20..400)).await;
            }
        };
        let users = join_all((0..USERS).map(|seat| user::run(self, seat)));
        tokio::select! { biased; () = backend => {}, _ = users => {} }
    }

    fn route(&self) -> Option<(Rc<Node>, Sent)> {
        let new = self.new_member.borrow().clone().filter(|_| one_in(2));
        let (at, to_new_cell) = (clock::now(), new.is_some());
        let node = new.or_else(|| pick(&self.run.cluster.running()))?;
        Some((node, Sent { at, to_new_cell }))
    }

    fn fail(&self, detail: &str) {
        fail(PROMISE, format!("{}: {detail}", self.namespace));
    }

    /// Checks a request that has succeeded.
    fn accepted(&self, what: &str, sent: Sent) {
        let is_fenced = match sent.to_new_cell {
            true => !self.has_moved.get(),
            false => self.fenced_at.get().is_some_and(|at| at < sent.at),
        };
        if is_fenced {
            self.fail(&format!("{what} was accepted despite the fence: {sent:?}"));
        }
    }

    /// Records the response to a publish.
    fn published(&self, number: u64, sent: Sent, response: &Value) {
        let mut ledger = self.ledger.borrow_mut();
        if let Some(offset) = response["offset"].as_str() {
            self.accepted("a publish", sent);
            ledger.stored(number, offset);
        } else if matches!(
            response["error"]["code"].as_str(),
            Some(CLOSED | "unavailable")
        ) {
            ledger.rejected.insert(number);
            if self.fenced_at.get().is_some() {
                reached("publish rejected during a fence");
            }
        }
    }

    async fn publish(&self) -> Option<()> {
        let (node, sent) = self.route()?;
        let number = self.ledger.borrow_mut().next_number();
        let body = json!({
            "namespace": self.namespace, "rooms": [ROOM], "event": EVENT, "args": [number],
        });
        let response = timeout(REQUEST_TIMEOUT, api::post(&node, "/v1/publish", body)).await;
        let bytes = response.ok()?.unwrap_or_else(|it| it.to_string().into());
        self.published(number, sent, &serde_json::from_slice(&bytes).ok()?);
        Some(())
    }

    /// Starts a new session. The users only resume theirs.
    async fn connect_once(&self) -> Option<()> {
        let (node, sent) = self.route()?;
        let auth = json!({ "recovery": false });
        let connect = Socket::connect(self.run, Some(node.host.get()), &self.namespace, auth);
        let socket = timeout(REQUEST_TIMEOUT, connect).await.ok()?.ok()?;
        self.accepted("a connect", sent);
        socket.leave().await;
        Some(())
    }

    /// The number of the latest request. An event has the number of its publish.
    pub(crate) fn request_count(&self) -> u64 {
        self.ledger.borrow().count
    }

    /// Whether every user is connected, and has an event that followed the first `count`.
    pub(crate) fn is_served(&self, count: u64) -> Result<(), String> {
        let ledger = self.ledger.borrow();
        let is_served = |it: &Cell<Option<usize>>| {
            it.get()
                .is_some_and(|session| ledger.has_later(session, count))
        };
        let are_served = self.connected.iter().all(is_served);
        are_served
            .then_some(())
            .ok_or(format!("a user of {} receives no events", self.namespace))
    }

    pub(crate) fn is_disconnected(&self) -> Result<(), String> {
        let are_gone = self.connected.iter().all(|it| it.get().is_none());
        are_gone
            .then_some(())
            .ok_or(format!("a user of {} is still connected", self.namespace))
    }

    /// Whether a node has no events and no sessions of the namespace, and reports the gap.
    pub(crate) async fn is_empty(&self) -> Result<(), String> {
        let history = self.read("history", "").await?;
        let members = self.read("members", "&away=true").await?;
        let is_empty = history["events"] == json!([]) && members["members"] == json!([]);
        (is_empty && history["complete"] == false)
            .then_some(())
            .ok_or(format!(
                "after its purge, {} has {history} and {members}",
                self.namespace
            ))
    }

    async fn read(&self, what: &str, options: &str) -> Result<Value, String> {
        let (node, _) = self.route().ok_or("no node is running")?;
        let path = format!(
            "/v1/{what}?namespace={}&room={ROOM}{options}",
            self.namespace
        );
        api::get(&node, &path)
            .await
            .map_err(|error| format!("{path} at {}: {error}", node.name))
    }

    /// Compares the history and the sessions with the responses to the publishes.
    pub(crate) async fn check(&self) {
        let read = async || self.read("history", "&limit=500").await;
        let history = self.run.until("liveness", read).await;
        let mut ledger = self.ledger.borrow_mut();
        for event in history["events"].as_array().into_iter().flatten() {
            let number = event["args"][0].as_u64().expect("an event has a number");
            ledger.stored(number, event["offset"].as_str().unwrap_or_default());
        }
        if let Err(error) = ledger.check() {
            self.fail(&error);
        }
    }
}
