//! A backend that publishes, deletes and reads events in rooms with retention rules.
//!
//! It has a namespace to itself, and repeats each write until it knows the outcome. It therefore
//! knows exactly what every read may return.
//!
//! - `ballast`: exceeds the limit on the number of retained events.
//! - `mistakes`: the operator removes the rules, and puts them back.
//! - `model`: what the retention settings promise.
//! - `moderation`: publishes on behalf of a user, and deletes with a notice.
//! - `reads`: history requests, and joins with a starting point.

mod ballast;
mod mistakes;
mod model;
mod moderation;
mod reads;

use std::collections::BTreeSet;

use serde_json::json;
use tokio::time::sleep;

pub(crate) use self::ballast::RETENTION_COUNT;
pub(crate) use self::mistakes::Rules;
pub(crate) use self::model::{EXPIRY, events_in, namespace_retention};
use self::model::{Event, Model, NAMESPACE, PREFIX, Page, Query, ROOMS, Room};
use crate::api;
use crate::clients::Phase;
use crate::cluster::Node;
use crate::run::Run;
use crate::world::{clock, fail, one_in, pick, random, random_ms, reached};

/// With these limits, all events fit into one page of history.
const EVENTS_MAX: usize = 300;
const PADDING_BYTES_MAX: u64 = 700;

pub(crate) struct Backend {
    run: &'static Run,
    model: Model,
    /// The acknowledged events of the room that exceeds the size limit.
    ballast_events: usize,
    moderated_events: usize,
}

/// Works until the steps are over. Returns `None` if the plan has no backend, or after a restore.
pub(crate) async fn work(run: &'static Run) -> Option<Backend> {
    run.cluster.setup.has_backend.then_some(())?;
    let mut backend = Backend {
        run,
        model: Model::default(),
        ballast_events: 0,
        moderated_events: 0,
    };
    backend.publish().await?;
    while run.clients.phase.get() == Phase::Busy {
        let is_full = backend.model.events.len() >= EVENTS_MAX;
        match random(0..10) {
            _ if run.clients.are_idle() => {}
            0..4 if !is_full => backend.publish().await?,
            4 if !is_full => backend.delete().await?,
            5 if backend.needs_ballast() => backend.publish_ballast().await?,
            6 if !is_full => backend.moderate().await?,
            _ => backend.read().await.unwrap_or_default(),
        }
        sleep(random_ms(1..run.cluster.setup.pace_ms / 2 + 2)).await;
    }
    backend.is_valid().then_some(backend)
}

impl Backend {
    /// A restore can undo writes, which the model does not describe.
    fn is_valid(&self) -> bool {
        self.run.cluster.restored_at.get().is_none()
    }

    async fn publish(&mut self) -> Option<()> {
        // The last rooms are the quietest.
        let room = || ROOMS[random(0..random(3..ROOMS.len() as u64 + 1)) as usize];
        let mut rooms = vec![room()];
        rooms.extend(one_in(4).then(room));
        rooms.dedup();
        let (key, sent_at) = (self.model.events.len().to_string(), clock::fastest());
        let text = format!(
            "{PREFIX}{key}-{}",
            "x".repeat(random(0..PADDING_BYTES_MAX) as usize)
        );
        let names = Vec::from_iter(rooms.iter().map(|room| room.name));
        let body = json!({
            "namespace": NAMESPACE, "rooms": names, "event": "value", "args": [text], "key": key,
        });
        let response = api::write(self.run, "/v1/publish", body).await?;
        let offset = response["offset"]
            .as_str()
            .expect("a publish has an offset")
            .to_owned();
        tracing::debug!(target: "clients", "the backend's event {key} for {names:?} is {offset}");
        self.model.events.push(Event {
            text,
            offset,
            rooms,
            sent_at,
            is_deleted: false,
        });
        Some(())
    }

    async fn delete(&mut self) -> Option<()> {
        let number = self.some_event();
        self.model.delete(number);
        let event = &self.model.events[number];
        let body = json!({ "namespace": NAMESPACE, "offset": event.offset });
        let response = api::write(self.run, "/v1/delete-event", body).await?;
        tracing::debug!(target: "clients", "the backend deletes event {number}: {response}");
        if !response.is_null() {
            reached("event deleted");
        } else if self.model.must_retain(number) {
            fail(
                "retention",
                format!("a deletion does not find event {number}, which must be retained"),
            );
        }
        // A node that has applied this event has applied the deletion.
        self.publish().await
    }

    /// Prefers recent events.
    fn some_event(&self) -> usize {
        let total = self.model.events.len() as u64;
        random(
            if one_in(2) {
                0
            } else {
                total.saturating_sub(8)
            }..total,
        ) as usize
    }

    async fn read(&self) -> Option<()> {
        let (node, room) = (pick(&self.run.cluster.running())?, pick(&ROOMS)?);
        let (event, count) = (self.some_event(), random(1..5) as usize);
        let before = Query::Before { end: event, count };
        let query = pick(&[Query::All, Query::After(event), Query::Last(count), before])?;
        let options = match query {
            Query::After(_) if one_in(3) => json!({ "after": self.model.events[event].offset }),
            Query::Last(_) if one_in(2) => json!({ "last": count }),
            _ => return self.history(&node, room, query).await.ok().map(drop),
        };
        let page = api::served_by(
            self.run,
            &node,
            reads::replay(self.run, &node, room, options),
        )
        .await;
        self.check("a join", &node, (room, query), &page.ok()?);
        reached("join checked against the room rules");
        Some(())
    }

    async fn history(&self, node: &Node, room: Room, query: Query) -> Result<Page, String> {
        let page = api::served_by(
            self.run,
            node,
            reads::history(node, &self.model, room, query),
        )
        .await?;
        self.check("the history", node, (room, query), &page);
        if page.has_more {
            reached("history scrolled back");
        }
        Ok(page)
    }

    fn check(&self, what: &str, node: &Node, (room, query): (Room, Query), page: &Page) {
        let may_hide = self.run.cluster.rules.get().may_hide();
        if let Err(error) = self.model.check(room, query, page, may_hide) {
            let (room, node) = (room.name, &node.name);
            fail(
                "retention",
                format!("{what} of {room} at {node}, {query:?}: {error}"),
            );
        }
    }

    async fn read_rooms(&self, node: &Node) -> Vec<(Room, Page)> {
        let mut pages = Vec::new();
        for room in ROOMS {
            let read = async || self.history(node, room, Query::All).await;
            pages.push((room, self.run.until("retention", read).await));
        }
        self.check_ballast(node).await;
        pages
    }

    /// Reads every room on every node.
    pub(crate) async fn check_rooms(&self) {
        let nodes = self.run.cluster.nodes();
        futures_util::future::join_all(nodes.iter().map(|node| self.read_rooms(node))).await;
    }

    /// Checks the rooms after [`EXPIRY`], and returns the numbers of the retained events.
    pub(crate) async fn check_expired(&self) -> BTreeSet<usize> {
        let pages = self.read_rooms(&self.run.cluster.members()[0]).await;
        model::check_expired(&pages)
            .inspect_err(|error| fail("retention", error))
            .unwrap_or_default()
    }
}
