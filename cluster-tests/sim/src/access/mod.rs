//! Users with tokens under a policy, who gain and lose permissions while events are published.
//!
//! - `account`: one user's tokens, and the administrator who withdraws its permissions.
//! - `ledger`: what one user may receive, and what it must receive.
//! - `user`: the client.
//!
//! No user receives an event that was published after it had lost the room. A user receives every
//! event of a room from its join until the notice of its removal. A revoked token is never
//! accepted. A subscriber that restarts receives every event that it has not acknowledged.

mod account;
mod ledger;
mod user;

use std::cell::{Cell, RefCell};

use futures_util::future::join_all;
use roomcast_cluster_tests::offset::Offset;
use serde_json::json;
use tokio::time::sleep;

use self::account::Account;
pub(crate) use self::account::{plain_claims, plain_token};
use crate::api;
use crate::clients::Phase;
use crate::run::Run;
use crate::world::{fail, pick, random_ms, reached};

/// The users' part of the document.
pub(crate) const POLICY: &str = include_str!("policy.toml");
const NAMESPACE: &str = "/guarded";
const EVENT: &str = "number";
/// Every user may stay in this room.
const LOBBY: &str = "lobby";
/// Every user may join this room, but the administrator removes users from it.
const DESK: &str = "desk";
/// This room needs a room token.
const PRIVATE: &str = "dm";
/// These rooms depend on the claim `teams`.
const TEAMS: [&str; 2] = ["team:a", "team:b"];
const ROOMS: [&str; 5] = [LOBBY, DESK, PRIVATE, TEAMS[0], TEAMS[1]];

/// An event's position and its room. Its number is its index among all events.
type Event = (Offset, &'static str);

/// The publisher, which has one event in flight at a time.
struct Access {
    run: &'static Run,
    /// The acknowledged events.
    events: RefCell<Vec<Event>>,
    /// The number of events whose publish has begun.
    begun: Cell<usize>,
    /// Whether the last event has been published. Its room is [`LOBBY`].
    has_finished: Cell<bool>,
}

/// Works until the steps are over and the users have all events, or until a restore.
pub(crate) async fn work(run: &'static Run) {
    if !run.cluster.setup.has_access {
        return;
    }
    let access = Access {
        run,
        events: RefCell::default(),
        begun: Cell::default(),
        has_finished: Cell::default(),
    };
    // The first user is a durable subscriber with manual acknowledgements.
    let accounts = ["worker", "ada", "bob"].map(|name| Account::new(&access, name));
    let users = (accounts.iter()).map(|account| user::run(account, account.name == "worker"));
    let publisher = async {
        let administrators = join_all(accounts.iter().map(Account::administer));
        tokio::join!(access.publish_while_busy(), administrators);
        let is_ready = |account: &Account| account.ledger.borrow().is_in(LOBBY);
        // A new session may begin after an event, so the last event is repeated for it.
        while access.is_valid() && !accounts.iter().all(|it| is_ready(it) && it.has_last()) {
            access.publish(LOBBY).await;
            sleep(random_ms(500..1_000)).await;
        }
        access.has_finished.set(true);
    };
    tokio::join!(publisher, join_all(users));
    for account in &accounts {
        account.check(account.ledger.borrow().check(&access.events.borrow()));
    }
    reached("permissions checked");
}

impl Access {
    /// A restore can undo events and revocations, which the ledgers do not describe.
    fn is_valid(&self) -> bool {
        self.run.cluster.restored_at.get().is_none()
    }

    fn is_busy(&self) -> bool {
        self.run.clients.phase.get() == Phase::Busy && self.is_valid()
    }

    fn fail(&self, detail: String) {
        if self.is_valid() {
            fail("access", detail);
        }
    }

    async fn publish_while_busy(&self) {
        while self.is_busy() {
            if !self.run.clients.are_idle() {
                self.publish(pick(&ROOMS).unwrap_or(LOBBY)).await;
            }
            sleep(random_ms(10..200)).await;
        }
    }

    async fn publish(&self, room: &'static str) -> Option<()> {
        let number = self.begun.replace(self.begun.get() + 1);
        let body = json!({
            "namespace": NAMESPACE, "rooms": [room], "event": EVENT, "args": [number],
            "key": number.to_string(),
        });
        let response = api::write(self.run, "/v1/publish", body).await?;
        let offset = response["offset"].as_str().and_then(position);
        let offset = offset.expect("a publish has an offset");
        tracing::debug!(target: "clients", "event {number} for {room} is {offset}");
        self.events.borrow_mut().push((offset, room));
        Some(())
    }
}

/// Parses an offset without its epoch, which changes when all disks move.
fn position(text: &str) -> Option<Offset> {
    Offset::parse(text).map(|offset| Offset { epoch: 0, ..offset })
}
