//! Cuts the connections of a publisher and a receiver at random bytes. Every event must arrive once
//! and in order. With Roomcast, the receiver also restarts from its store and loses its session.
//! In half of those rounds, one room has a token, so the order holds only within each room.
//! In every third round, some events are large, and most connections break within them.
//!
//! The seed chooses the faults, but not the timing. `SEED=7 SEEDS=100` searches further.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use roomcast_client::{
    Args, Attachment, Auth, Client, Socket, SocketOptions, Subscription, SubscriptionError,
};
use roomcast_cluster_tests::cluster::ClusterSpec;
use serde_json::json;

use super::cutter::Cutter;
use super::support::*;

const EVENTS: usize = 80;
/// Rounds mostly wait, so several run at a time.
const CONCURRENT_ROUNDS: usize = 6;
/// Above the size that the node suspects of being too large for a link.
const LARGE_BYTES: usize = 70_000;

#[derive(Debug, Default)]
struct Counts {
    cuts: usize,
    /// Publishes whose first acknowledgement was lost.
    repeated_publishes: usize,
    restarts: usize,
    gaps: usize,
    replayed_by_join: usize,
}

struct Round {
    seed: u64,
    is_roomcast: bool,
    cutter: Cutter,
    rooms: [String; 2],
    store: MemoryStore,
}

type Receiver = (Client, Socket, Subscription);

impl Round {
    fn client(&self) -> Client {
        client(self.cutter.addr, TRANSPORTS[(self.seed % 3) as usize])
    }

    fn has_token_room(&self) -> bool {
        self.is_roomcast && self.seed % 6 >= 3
    }

    /// Each transport gets such rounds.
    fn has_large_events(&self) -> bool {
        self.is_roomcast && (self.seed + self.seed / 3).is_multiple_of(3)
    }

    fn attachment(&self, number: usize) -> Option<String> {
        let is_large = self.has_large_events() && number.is_multiple_of(10);
        let width = if is_large { LARGE_BYTES } else { 0 };
        (number.is_multiple_of(5)).then(|| number.to_string() + &" ".repeat(width))
    }

    async fn receiver(&self) -> Receiver {
        let client = self.client();
        let inbox_events_max = [3, 1024][(self.seed % 2) as usize];
        let options = SocketOptions {
            inbox_events_max,
            ..SocketOptions::default()
        };
        let mut builder = client.subscribe("/").rooms(&self.rooms).options(options);
        if self.has_token_room() {
            // A node without a policy accepts any room token.
            let token = |room| async { Ok::<_, Infallible>(Some(room)) };
            let user = || async { Ok::<_, Infallible>(json!({"identity": "ada"})) };
            builder = builder
                .token_rooms([&self.rooms[1]], token)
                .auth(Auth::fresh(user))
                .last(3)
                .status("busy");
        }
        let (socket, events) = ready(builder.store(self.store.clone())).await;
        (client, socket, events)
    }

    async fn run(&self, counts: &Mutex<Counts>) {
        self.cutter.faults.lock().passes_large = self.has_large_events();
        let mut receiver = self.receiver().await;
        let (publisher, mut own) = ready(self.client().subscribe("/")).await;
        // socket.io recovers a session only if the client has received an event.
        for (socket, events) in [(&publisher, &mut own), (&receiver.1, &mut receiver.2)] {
            say(socket, &socket.id().unwrap(), "first").await;
            message(events).await;
        }
        self.cutter.faults.lock().is_cutting = true;
        let (repeated, ()) = tokio::join!(self.publish(&publisher), self.receive(receiver, counts));
        counts.lock().repeated_publishes += repeated;
        counts.lock().cuts += self.cutter.faults.lock().count;
    }

    async fn publish(&self, socket: &Socket) -> usize {
        let (pubsub, mut repeated) = (socket.pubsub(), 0);
        for number in 0..EVENTS {
            let args = match self.attachment(number) {
                Some(bytes) => Args::new().json(number).binary(bytes),
                None => Args::new().json(number).json(()),
            };
            let published = pubsub.publish_with_retry(&self.rooms[number % 2], "n", args);
            repeated += usize::from(published.await.unwrap().is_duplicate);
        }
        repeated
    }

    async fn receive(
        &self,
        (mut client, mut socket, mut events): Receiver,
        counts: &Mutex<Counts>,
    ) {
        let seed = self.seed;
        let mut rng = StdRng::seed_from_u64(seed);
        let mut due = BTreeSet::from_iter(0..EVENTS);
        let mut ended_sessions = 0;
        while !due.is_empty() {
            let message = match soon(events.recv()).await.unwrap() {
                Err(SubscriptionError::Gap(gap))
                    if ended_sessions > 0
                        && !matches!(gap.reason.as_str(), "undeliverable" | "dropped") =>
                {
                    ended_sessions -= 1;
                    counts.lock().gaps += 1;
                    continue;
                }
                item => item.unwrap_or_else(|error| panic!("SEED={seed}: {error}")),
            };
            let (number, binary): (usize, Option<Attachment>) = message.decode().unwrap();
            let is_ordered = |earlier: &usize| !self.has_token_room() || earlier % 2 == number % 2;
            let missing = Vec::from_iter(due.range(..number).copied().filter(is_ordered));
            assert!(
                due.remove(&number) && missing.is_empty(),
                "SEED={seed}: {number} is repeated, or {missing:?} missing: {events:?}"
            );
            let bytes = binary
                .and_then(|binary| message.attachment(binary))
                .cloned();
            assert!(bytes == self.attachment(number).map(Into::into));
            counts.lock().replayed_by_join +=
                usize::from(message.offset.as_ref().unwrap().split('.').count() == 5);
            match rng.random_range(0..25) {
                // A slow application leaves events in the inbox.
                0 | 1 => tokio::time::sleep(Duration::from_millis(100)).await,
                2 if self.is_roomcast => {
                    events.commit().await.unwrap();
                    client.cut().await;
                    client.suspend().await;
                    (client, socket, events) = self.receiver().await;
                    counts.lock().restarts += 1;
                }
                3 if self.is_roomcast => {
                    socket.disconnect();
                    socket.connect();
                    ended_sessions += 1;
                }
                _ => {}
            }
        }
    }
}

async fn search(upstreams: Vec<SocketAddr>, is_roomcast: bool) -> Counts {
    let number = |name, default| {
        // The Makefile exports these variables even if they are empty.
        let text = std::env::var(name).ok().filter(|text| !text.is_empty());
        text.map_or(default, |text| text.parse().unwrap())
    };
    let (first, counts): (u64, _) = (number("SEED", 0), Mutex::default());
    let run = async |seed| {
        let round = Round {
            seed,
            is_roomcast,
            cutter: Cutter::start(upstreams.clone(), seed).await,
            rooms: [format!("a{seed}"), format!("b{seed}")],
            store: MemoryStore::default(),
        };
        round.run(&counts).await;
    };
    let rounds = number("SEEDS", 6);
    let seeds = stream::iter(first..first + rounds);
    seeds.for_each_concurrent(CONCURRENT_ROUNDS, &run).await;
    let counts = counts.into_inner();
    println!("{counts:?}");
    assert!(counts.cuts > 0 && counts.repeated_publishes > 0);
    counts
}

#[tokio::test(flavor = "multi_thread")]
async fn events_arrive_exactly_once_through_cuts_restarts_and_lost_sessions() {
    let cluster = nodes(ClusterSpec::new(3)).await;
    let counts = search(cluster.clients(), true).await;
    assert!(counts.restarts > 0 && counts.gaps > 0 && counts.replayed_by_join > 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js packages"]
async fn events_of_npm_socket_io_arrive_exactly_once_through_cuts() {
    let (_server, addr) = socket_io().await;
    search(vec![addr], false).await;
}
