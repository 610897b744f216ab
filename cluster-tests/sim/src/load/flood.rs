//! Publishers that send as fast as they can, and readers that do not keep up.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;
use tokio::time::sleep;

use super::ledger::{self, Ledger};
use super::socket::Socket;
use crate::checks::overload;
use crate::plan::{Load, Traffic};
use crate::run::Run;
use crate::world::{clock, random, random_ms};

/// A flood ends early at any of these amounts, which bound the real time of a run.
const BYTES_MAX: usize = 24 << 20;
const EVENTS_MAX: usize = 20_000;
const ROOMS_MAX: usize = 100_000;
const BATCHES_MAX: usize = 1_000;
/// The namespace of the readers.
const FIRST_NAMESPACE: &str = "/flood0";

struct Flood {
    run: &'static Run,
    traffic: Traffic,
    ledger: Ledger,
    end: Duration,
}

pub(super) async fn run(run: &'static Run, load: Load, traffic: Traffic, time: Duration) {
    let ledger = Ledger::new(run, traffic);
    let room = ledger.room(0);
    let readers = (0..=traffic.readers).map(|_| Socket::in_room(run, FIRST_NAMESPACE, &room));
    let mut readers: Vec<_> = join_all(readers).await.into_iter().flatten().collect();
    let flood = Flood {
        run,
        traffic,
        ledger,
        end: clock::now() + time,
    };
    // Only the first reader reads.
    let read = async {
        while let Some(reader) = readers.first_mut()
            && let Ok(packet) = reader.next('2').await
        {
            flood.ledger.received(&packet);
        }
        std::future::pending().await
    };
    let offer = async {
        join_all((0..traffic.batches).map(|_| flood.publish(load))).await;
        // The slow readers then all ask for what they have missed.
        let path = format!("/v1/history?namespace={FIRST_NAMESPACE}&room={room}&limit=100");
        for page in join_all((0..traffic.readers).map(|_| ledger::request(run, &path, None))).await
        {
            overload::check_outcome(run, &page);
        }
    };
    tokio::select! { () = read => {}, () = offer => {} }
    join_all(readers.into_iter().map(Socket::leave)).await;
    flood.ledger.close();
}

impl Flood {
    fn continues(&self) -> bool {
        let (events, traffic) = (self.ledger.event_count(), self.traffic);
        clock::now() < self.end
            && events < EVENTS_MAX.min(BATCHES_MAX * traffic.batch_events)
            && events * traffic.publish_bytes() < BYTES_MAX
            && events * traffic.rooms_per_event < ROOMS_MAX
    }

    /// The room of the readers, and rooms that no other event has.
    fn rooms(&self, number: usize) -> Vec<String> {
        let count = self.traffic.rooms_per_event;
        let own = (1..count).map(|index| number * count + index);
        own.chain([0]).map(|it| self.ledger.room(it)).collect()
    }

    async fn publish(&self, load: Load) {
        let (ledger, rooms) = (&self.ledger, |number| self.rooms(number));
        while self.continues() {
            let namespace = format!("/flood{}", random(0..self.traffic.namespaces as u64));
            if load == Load::ApiFlood {
                let batch = ledger.new_batch();
                ledger.post(&namespace, batch.clone(), rooms).await;
                self.back_off(batch.end - 1).await;
                continue;
            }
            let auth = json!({ "recovery": false });
            let Ok(mut socket) = Socket::connect(self.run, None, &namespace, auth).await else {
                sleep(random_ms(200..1_000)).await;
                continue;
            };
            while self.continues() {
                let batch = ledger.new_batch();
                if let Err(error) = ledger.emit(&mut socket, batch.clone(), rooms).await {
                    let detail = format!("a publisher lost its connection: {error}");
                    overload::needs_fault(self.run, "excess work", detail);
                    break;
                }
                self.back_off(batch.end - 1).await;
            }
        }
    }

    /// Pauses after an event that has failed, but not for as long as the node asks.
    async fn back_off(&self, number: usize) {
        if !self.ledger.is_accepted(number) {
            sleep(random_ms(200..1_000)).await;
        }
    }
}
