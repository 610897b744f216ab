//! Measures the requests of ordinary customers while one customer of their cell does its worst.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, RwLock, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::noisy::{self, ABUSES, Abuse};
use super::outcomes::{Outcome, Outcomes};
use super::setup::{MEMBERS, ROOM, Setup};
use super::user::User;
use super::{CONCURRENCY, TEXT_BYTES, interval, period, require};
use crate::options::{number, text};
use crate::report::Report;

/// The phase in which the clients connect, and do nothing else.
const SET_UP: &str = "set-up";
/// The noisy customer's address in `flood`. The other clients use 127.0.0.1.
const FLOOD_FROM: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// The settings that `LIMITS=off` disables.
const RATE_LIMITS: [&str; 6] = [
    "--sessions-per-address",
    "--handshakes-per-address",
    "--events-per-connection",
    "--bytes-per-connection",
    "--publishes-per-identity",
    "--rooms-per-namespace",
];

/// The ordinary customers.
struct Neighbours {
    nodes: Vec<SocketAddr>,
    interval: Duration,
    phase: Mutex<&'static str>,
    /// Requests count in the phase in which they began.
    outcomes: Mutex<BTreeMap<&'static str, Outcomes>>,
    /// Each action holds a read guard, so that the report can wait for the slowest one.
    acting: RwLock<()>,
}

/// A phase that has ended, with the outcomes of the noisy customer.
struct Phase {
    name: &'static str,
    abuse: Option<Abuse>,
    noisy: Outcomes,
}

pub(crate) async fn run(report: &mut Report) -> io::Result<()> {
    let failures = measure(&Setup::new()?, number("CUSTOMERS", 10_000)?, None, report).await?;
    require(failures == 0, "no request of another customer fails")
}

pub(crate) async fn flood(report: &mut Report) -> io::Result<()> {
    let mut setup = Setup::new()?;
    // By default, the limits per address exempt loopback.
    setup.spec = setup.spec.flag("--counted-addresses", "all");
    if text("LIMITS").as_deref() == Some("off") {
        for limit in RATE_LIMITS {
            setup.spec = setup.spec.flag(limit, "off");
        }
    }
    let customers = number("CUSTOMERS", 100)?;
    measure(&setup, customers, Some(FLOOD_FROM), report)
        .await
        .map(drop)
}

/// Returns the number of failed requests of the ordinary customers.
async fn measure(
    setup: &Setup,
    customers: usize,
    noisy_source: Option<Ipv4Addr>,
    report: &mut Report,
) -> io::Result<usize> {
    let (period, interval) = (period()?, interval(customers)?);
    let cell = setup.start().await?;
    let neighbours = Arc::new(Neighbours {
        nodes: cell.clients(),
        interval,
        phase: Mutex::new(SET_UP),
        outcomes: Mutex::default(),
        acting: RwLock::new(()),
    });
    eprintln!("{customers} customers, each with an action every {interval:.1?}");
    let (mut tasks, turns) = (JoinSet::new(), Arc::new(Semaphore::new(CONCURRENCY)));
    for customer in 1..=customers {
        let turn = Arc::clone(&turns).acquire_owned().await;
        tasks.spawn(Arc::clone(&neighbours).run(customer, turn.map_err(io::Error::other)?));
    }
    let _all_connected = turns.acquire_many(CONCURRENCY as u32).await;

    let mut plan: Vec<(&str, Option<Abuse>)> = vec![(SET_UP, None), ("quiet", None)];
    plan.extend(ABUSES.map(|(name, abuse)| (name, Some(abuse))));
    plan.push(("quiet again", None));
    let mut phases = Vec::new();
    for (name, abuse) in plan {
        eprintln!("phase: {name}");
        *neighbours.phase.lock() = name;
        let noisy = match abuse {
            Some(abuse) => {
                noisy::run(abuse, cell.addrs.clone(), customers, noisy_source, period).await?
            }
            None => {
                sleep(period).await;
                Outcomes::default()
            }
        };
        phases.push(Phase { name, abuse, noisy });
    }
    let _all_finished = neighbours.acting.write().await;
    require(tasks.try_join_next().is_none(), "no client panics")?;
    tasks.shutdown().await;
    neighbours.judge(&phases, report)
}

impl Neighbours {
    /// Runs one customer's client until its task is aborted.
    async fn run(self: Arc<Self>, customer: usize, turn: OwnedSemaphorePermit) {
        let (mut client, mut node) = (User::new(customer, 0), customer);
        self.connect(&mut client, node).await;
        drop(turn);
        let mut due = Instant::now() + self.interval.mul_f64(rand::random());
        loop {
            if client.is_connected()
                && let Err(code) = client.listen(due).await
            {
                self.record(self.phase(), "idle client", due, Err(code));
            }
            sleep_until(due).await;
            due += self.interval;
            if self.phase() == SET_UP {
                continue;
            }
            let _acting = self.acting.read().await;
            let percent: u32 = rand::random_range(0..100);
            if percent < 5 || !client.is_connected() {
                node += 1;
                self.connect(&mut client, node).await;
            } else if percent < 30 {
                let history = json!(["history", ROOM, { "last": 20 }]);
                self.ask(&mut client, history).await;
            } else {
                let publish = json!(["publish", ROOM, "text", "x".repeat(TEXT_BYTES)]);
                self.ask(&mut client, publish).await;
            }
        }
    }

    async fn connect(&self, client: &mut User, node: usize) {
        let (phase, started) = (self.phase(), Instant::now());
        let had_session = client.inbox.session.is_recoverable();
        let recovered = client.connect(self.nodes[node % MEMBERS]).await;
        let is_new = recovered == Ok(false);
        let outcome = match is_new && had_session {
            true => Err("not_recovered".to_owned()),
            false => recovered.map(drop),
        };
        self.record(phase, "connect", started, outcome);
        if is_new {
            self.ask(client, json!(["join", ROOM])).await;
        }
        if client.is_connected() {
            self.ask(client, json!(["presence", ROOM])).await;
        }
    }

    async fn ask(&self, client: &mut User, event: Value) {
        let (phase, started) = (self.phase(), Instant::now());
        let outcome = client.ask(&event).await;
        let name = event[0].as_str().unwrap_or_default();
        self.record(phase, name, started, outcome);
    }

    fn phase(&self) -> &'static str {
        *self.phase.lock()
    }

    fn record(&self, phase: &'static str, request: &str, started: Instant, outcome: Outcome) {
        let mut outcomes = self.outcomes.lock();
        outcomes
            .entry(phase)
            .or_default()
            .add(request, started, outcome);
    }

    fn judge(&self, phases: &[Phase], report: &mut Report) -> io::Result<usize> {
        let (mut failures, mut breaches) = (0, 0);
        for Phase { name, abuse, noisy } in phases {
            let others = self.outcomes.lock().remove(name).unwrap_or_default();
            report.add(
                "requests of the other customers",
                name,
                &others.figures(),
                others.remarks(),
            );
            if abuse.is_some() {
                report.add(
                    "requests of the noisy customer",
                    name,
                    &noisy.figures(),
                    noisy.remarks(),
                );
            }
            failures += others.failed();
            if matches!(abuse, Some(Abuse::Forbidden | Abuse::Foreign)) {
                breaches += noisy.succeeded();
            }
        }
        require(breaches == 0, "no forbidden request succeeds")?;
        Ok(failures)
    }
}
