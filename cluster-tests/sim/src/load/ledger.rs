//! Publishes the events of one load, and records their outcomes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use roomcast_testkit::wire::Packet;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::socket::Socket;
use crate::api::{self, Failure};
use crate::checks::overload;
use crate::plan::Traffic;
use crate::run::Run;
use crate::world::{fail, note};

/// How long excess work may wait.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Unknown,
    Accepted,
    Rejected,
}

/// An event's first argument is its number in this ledger.
pub(super) struct Ledger {
    run: &'static Run,
    /// The name of the events.
    name: String,
    padding: String,
    batch_events: usize,
    fates: RefCell<Vec<Fate>>,
    delivered: RefCell<BTreeSet<usize>>,
}

impl Ledger {
    pub(super) fn new(run: &'static Run, traffic: Traffic) -> Self {
        Self {
            run,
            name: format!("e{}", run.steps_begun.get()),
            padding: "x".repeat(traffic.event_bytes),
            batch_events: traffic.batch_events,
            fates: RefCell::default(),
            delivered: RefCell::default(),
        }
    }

    pub(super) fn event_count(&self) -> usize {
        self.fates.borrow().len()
    }

    pub(super) fn is_accepted(&self, number: usize) -> bool {
        self.fates.borrow()[number] == Fate::Accepted
    }

    /// A room that no other load uses.
    pub(super) fn room(&self, number: usize) -> String {
        format!("{}:{number}", self.name)
    }

    pub(super) fn new_batch(&self) -> Range<usize> {
        let batch = self.event_count()..self.event_count() + self.batch_events;
        self.fates.borrow_mut().resize(batch.end, Fate::Unknown);
        batch
    }

    /// Publishes a batch on the API port of any node.
    pub(super) async fn post(
        &self,
        namespace: &str,
        batch: Range<usize>,
        rooms: impl Fn(usize) -> Vec<String>,
    ) {
        let (name, padding) = (&self.name, &self.padding);
        let publishes = batch.clone().map(|number| {
            let target = format!(r#""namespace":"{namespace}","rooms":{:?}"#, rooms(number));
            format!(r#"{{{target},"event":"{name}","args":[{number},"{padding}"]}}"#)
        });
        let body = format!(
            r#"{{"publishes":[{}]}}"#,
            Vec::from_iter(publishes).join(",")
        );
        let response = request(self.run, "/v1/publish-batch", Some(body)).await;
        for (index, number) in batch.enumerate() {
            self.settle(number, response["outcomes"].get(index).unwrap_or(&response));
        }
    }

    /// Publishes a batch without waiting between its events.
    pub(super) async fn emit(
        &self,
        socket: &mut Socket,
        batch: Range<usize>,
        rooms: impl Fn(usize) -> Vec<String>,
    ) -> Result<(), Failure> {
        for number in batch.clone() {
            let target = json!({ "rooms": rooms(number) });
            let arguments = [target, json!(self.name), json!(number), json!(self.padding)];
            socket.emit(Some(number as u64), "publish", &arguments);
        }
        for _ in batch {
            let ack = timeout(WAIT_MAX, socket.next('3')).await??;
            self.settle(
                ack.id.ok_or("an acknowledgement has no ID")? as usize,
                &ack.data[0],
            );
        }
        Ok(())
    }

    fn settle(&self, number: usize, outcome: &Value) {
        overload::check_outcome(self.run, outcome);
        self.fates.borrow_mut()[number] = match outcome["error"]["code"].as_str() {
            Some("overloaded" | "unavailable") => Fate::Rejected,
            None if outcome["ok"] == true => Fate::Accepted,
            _ => Fate::Unknown,
        };
    }

    /// Records a delivery, and returns the event's number.
    pub(super) fn received(&self, packet: &Packet) -> Option<usize> {
        let number = packet.data[1].as_u64()? as usize;
        if packet.data[0] != self.name || packet.data[2] != self.padding {
            fail("P1", format!("event {number} of a load is corrupted"));
        }
        self.delivered.borrow_mut().insert(number);
        Some(number)
    }

    /// Checks that no rejected event was delivered.
    pub(super) fn close(&self) {
        let fates = self.fates.borrow();
        let count = |fate| fates.iter().filter(|it| **it == fate).count();
        let (all, accepted, rejected) = (fates.len(), count(Fate::Accepted), count(Fate::Rejected));
        note(format!(
            "a load of {all} events has ended: {accepted} accepted, {rejected} rejected"
        ));
        if let Some(number) = self
            .delivered
            .borrow()
            .iter()
            .find(|it| fates[**it] == Fate::Rejected)
        {
            fail(
                "P10",
                format!("event {number} of a load was rejected, but delivered"),
            );
        }
    }
}

/// Returns the response of any node's API, or a string that says why there is none.
pub(super) async fn request(run: &Run, path: &str, body: Option<String>) -> Value {
    let exchange = async {
        let host = run.cluster.balance().ok_or("no node is running")?;
        let body = body.map(|body| ("application/json", body));
        timeout(WAIT_MAX, api::request((host, api::API_PORT), path, body)).await?
    };
    let text = exchange
        .await
        .unwrap_or_else(|error| error.to_string().into());
    serde_json::from_slice(&text).unwrap_or_else(|_| String::from_utf8_lossy(&text).into())
}
