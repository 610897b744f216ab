//! A connection that publishes its share of the events. It never repeats a publish.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use roomcast_load::packet::Packet;
use roomcast_load::session::Session;
use roomcast_load::tally::Permit;
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;

use crate::connection::{Connection, Dialer, Failure, offset_in, position};
use crate::run::Run;

/// Further publishes wait for an acknowledgement. Their latency includes that wait.
const UNACKNOWLEDGED_MAX: usize = 1024;
/// A publish with one of these errors may have been applied.
const UNKNOWN: [&str; 3] = ["internal", "timeout", "unknown_outcome"];

struct Publisher<'a> {
    run: &'a Run,
    next: u64,
    /// When each unacknowledged publish was due.
    unacknowledged: BTreeMap<u64, Instant>,
    /// The number and the position of the last acknowledged publish.
    last: Option<(u64, u128)>,
}

/// Publishes until the run ends. Releases `turn` when the publisher has connected.
pub(crate) async fn publish(run: Arc<Run>, number: usize, turn: OwnedSemaphorePermit) {
    let mut publisher = Publisher {
        run: &run,
        next: number as u64,
        unacknowledged: BTreeMap::new(),
        last: None,
    };
    let mut dialer = Dialer::new(&run, run.options.clients + number, number);
    let mut turn = Some(turn);
    let work = async {
        loop {
            let Err(failure) = async {
                let auth = json!({ "recovery": false });
                let (connection, _) = dialer.connect(&Session::default(), auth).await?;
                dialer.ready();
                drop(turn.take());
                publisher.publish_on(connection).await
            }
            .await;
            publisher.abandon("connection_lost");
            if !dialer.retry(failure).await {
                break;
            }
        }
    };
    run.ended.run_until_cancelled(work).await;
    publisher.abandon("no_acknowledgement");
}

impl Publisher<'_> {
    async fn publish_on(&mut self, mut connection: Connection) -> Result<Infallible, Failure> {
        let run = self.run;
        loop {
            let seq = self.next;
            let may_send = seq < run.options.publishes()
                && self.unacknowledged.len() < UNACKNOWLEDGED_MAX
                && !run.stopping.is_cancelled();
            tokio::select! {
                biased;
                read = connection.read(|message| self.heed(message)) => read?,
                due = async { run.schedule.wait().await.wait(seq).await }, if may_send => {
                    if !run.stopping.is_cancelled() {
                        connection.send(&self.begin(due)).await?;
                    }
                }
            }
        }
    }

    /// Records the next publish, and returns its packet.
    fn begin(&mut self, due: Instant) -> String {
        let (run, seq) = (self.run, self.next);
        self.next += run.options.publishers() as u64;
        let room = (seq % run.rooms.len() as u64) as usize;
        self.unacknowledged.insert(seq, due);
        run.tally.sent(seq, room, due, Permit::None);
        run.totals.lock().publishes.sent += 1;
        run.events.publish(seq, &run.rooms[room], &run.body)
    }

    fn heed(&mut self, message: &[u8]) {
        let run = self.run;
        let Some((seq, packet)) = Packet::acknowledgement(message) else {
            return;
        };
        let Some(due) = self.unacknowledged.remove(&seq) else {
            return;
        };
        let reply = &packet.json()[0];
        if reply["ok"] == true {
            let position = offset_in(reply).map(position);
            run.tally.acknowledged(seq, position);
            if let Some(position) = position
                && let Some((last_seq, last_position)) = self.last.replace((seq, position))
                && seq.cmp(&last_seq) != position.cmp(&last_position)
            {
                run.tally.reordered();
            }
            let mut totals = run.totals.lock();
            totals.publishes.acknowledged += 1;
            totals.acknowledgements.record(due.elapsed());
            return;
        }
        let error = &reply["error"];
        let code = error["code"].as_str().unwrap_or("internal");
        let is_first = if UNKNOWN.contains(&code) {
            run.totals.lock().publishes.unknown.add(code)
        } else {
            run.tally.rejected(seq);
            run.totals.lock().publishes.rejected.add(code)
        };
        if is_first {
            run.note_once(format!("a publish failed: {error}"));
        }
    }

    /// Stops waiting for acknowledgements. Each event must reach all of its room or no client.
    fn abandon(&mut self, code: &str) {
        for _ in std::mem::take(&mut self.unacknowledged) {
            self.run.totals.lock().publishes.unknown.add(code);
        }
    }
}
