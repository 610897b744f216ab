//! Runs a retrying publisher and a resuming client per customer, and compares their events.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_cluster_tests::cluster::Cluster;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use super::TEXT_BYTES;
use super::outcomes::{Outcome, Outcomes, call};
use super::setup::{MEMBERS, OPERATOR_TOKEN, ROOM, namespace_of};
use super::user::{NUMBERED, User};
use crate::load::api::Api;

/// An event is lost if it has not arrived this long after its publisher has stopped.
const DELIVERED_WITHIN: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Tally {
    /// The acknowledged publishes, and all failed attempts to publish or connect.
    pub(super) requests: Outcomes,
    pub(super) lost: usize,
    pub(super) repeated: usize,
    pub(super) reordered: usize,
    pub(super) failed_resumes: usize,
    pub(super) disconnects: usize,
    pub(super) reconnects: usize,
    pub(super) longest_absence: Duration,
    /// The publishers that were still retrying at the end.
    pub(super) stuck: usize,
}

impl Tally {
    pub(super) fn is_exact(&self) -> bool {
        self.lost + self.repeated + self.reordered + self.failed_resumes + self.stuck == 0
    }

    fn compare(&mut self, acknowledged: u64, received: &[u64]) {
        let mut seen = BTreeSet::new();
        for number in received {
            if !seen.insert(*number) {
                self.repeated += 1;
            } else if seen.last() != Some(number) {
                self.reordered += 1;
            }
        }
        self.lost += (0..acknowledged).filter(|it| !seen.contains(it)).count();
    }
}

struct Node {
    client: SocketAddr,
    api: Api,
}

/// The traffic of the customers that share a route.
pub(super) struct Traffic {
    pub(super) tally: Mutex<Tally>,
    route: Mutex<Vec<Arc<Node>>>,
    interval: Duration,
    is_stopped: AtomicBool,
}

impl Traffic {
    pub(super) fn new(cell: &Cluster, interval: Duration) -> Arc<Self> {
        let traffic = Self {
            tally: Mutex::default(),
            route: Mutex::default(),
            interval,
            is_stopped: AtomicBool::new(false),
        };
        traffic.route_to(cell);
        Arc::new(traffic)
    }

    /// Sends new connections and requests to a cell.
    pub(super) fn route_to(&self, cell: &Cluster) {
        let nodes = cell.addrs.iter().map(|addrs| Node {
            client: addrs.client,
            api: Api::new(addrs.api).with_token(OPERATOR_TOKEN),
        });
        *self.route.lock() = nodes.map(Arc::new).collect();
    }

    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    fn node(&self) -> Arc<Node> {
        let index: usize = rand::random_range(0..MEMBERS);
        Arc::clone(&self.route.lock()[index])
    }

    pub(super) async fn connect(&self, customer: usize) -> Outcome<User> {
        let mut client = User::new(customer, 0);
        client.connect(self.node().client).await?;
        client.join().await?;
        Ok(client)
    }

    /// Runs one customer until [`Traffic::stop`], and adds its results to the tally.
    pub(super) async fn run(self: Arc<Self>, customer: usize, mut client: User) {
        let end = OnceLock::new();
        let publisher = async {
            let count = self.publish(customer).await;
            end.get_or_init(|| (count, Instant::now() + DELIVERED_WITHIN));
            count
        };
        let (count, ()) = tokio::join!(publisher, self.receive(&mut client, &end));
        self.tally.lock().compare(count, &client.inbox.numbers);
    }

    /// Publishes numbers from 0, and returns how many were acknowledged.
    async fn publish(&self, customer: usize) -> u64 {
        sleep(self.interval.mul_f64(rand::random())).await;
        let mut number = 0_u64;
        while !self.is_stopped.load(Ordering::Relaxed) {
            let body = json!({
                "namespace": namespace_of(customer), "rooms": [ROOM], "event": NUMBERED,
                "args": [number, "x".repeat(TEXT_BYTES)], "key": number.to_string(),
            });
            let started = Instant::now();
            while let Err(code) = call(&self.node().api, "/v1/publish", Some(&body)).await {
                self.tally.lock().requests.fail("publish", &code);
                if self.is_stopped.load(Ordering::Relaxed) {
                    self.tally.lock().stuck += 1;
                    return number;
                }
                back_off().await;
            }
            self.tally.lock().requests.add("publish", started, Ok(()));
            number += 1;
            sleep_until(started + self.interval).await;
        }
        number
    }

    /// Receives events until `end` has their number and a deadline, and one of them is reached.
    async fn receive(&self, client: &mut User, end: &OnceLock<(u64, Instant)>) {
        let is_done = |client: &User| {
            end.get().is_some_and(|(count, deadline)| {
                let next = client.inbox.numbers.last().map_or(0, |last| last + 1);
                next >= *count || Instant::now() >= *deadline
            })
        };
        let mut away_since = Instant::now();
        while !is_done(client) {
            if !client.is_connected() {
                back_off().await;
                if let Err(code) = self.resume(client, away_since).await {
                    self.tally.lock().requests.fail("connect", &code);
                }
            } else if client.listen(Instant::now() + POLL).await.is_err() {
                self.tally.lock().disconnects += 1;
                away_since = Instant::now();
            }
        }
    }

    async fn resume(&self, client: &mut User, away_since: Instant) -> Outcome {
        if !client.connect(self.node().client).await? {
            self.tally.lock().failed_resumes += 1;
            client.join().await?;
        }
        let mut tally = self.tally.lock();
        tally.reconnects += 1;
        tally.longest_absence = tally.longest_absence.max(away_since.elapsed());
        Ok(())
    }
}

async fn back_off() {
    sleep(Duration::from_millis(rand::random_range(500..1_500))).await;
}
