//! Runs the gates in front of a model of a server, with a paused clock.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_types::limits;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::memory::Memory;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const UNITS: usize = 100;

/// Finishes 100 requests per second, in order.
struct Server {
    memory: Arc<Memory>,
    busy: tokio::sync::Mutex<()>,
}

impl Server {
    fn new() -> Arc<Self> {
        let (memory, busy) = (Memory::new(512 << 20, true), Default::default());
        Arc::new(Self { memory, busy })
    }

    async fn run(&self, _work: RunningWork) {
        let _busy = self.busy.lock().await;
        sleep(10 * MS).await;
    }

    /// Returns the latency, or `None` after a rejection.
    async fn request(self: Arc<Self>, namespace: &str) -> Option<Duration> {
        let start = Instant::now();
        self.run(
            self.memory
                .admission
                .batches
                .enter(namespace, UNITS)
                .await?,
        )
        .await;
        Some(start.elapsed())
    }

    /// A client whose work begins a round trip after its handshake.
    async fn connect(self: Arc<Self>) -> Option<Duration> {
        let (start, gate) = (Instant::now(), &self.memory.admission.handshakes);
        drop(gate.enter(0).await?);
        sleep(100 * MS).await;
        self.run(gate.charge(UNITS)).await;
        Some(start.elapsed())
    }
}

/// Starts requests at a fixed interval, and returns their outcomes in that order.
async fn offer<F>(count: usize, every: Duration, request: impl Fn() -> F) -> Vec<Option<Duration>>
where
    F: Future<Output = Option<Duration>> + Send + 'static,
{
    let mut tasks = Vec::new();
    for _ in 0..count {
        tasks.push(tokio::spawn(request()));
        sleep(every).await;
    }
    Vec::from_iter(join_all(tasks).await.into_iter().map(Result::unwrap))
}

fn prompt_count(outcomes: &[Option<Duration>]) -> usize {
    outcomes.iter().flatten().filter(|it| **it < SECOND).count()
}

#[tokio::test(start_paused = true)]
async fn ten_times_the_capacity_costs_no_throughput_and_spares_a_quiet_namespace() {
    let server = Server::new();
    let (flood, quiet) = tokio::join!(
        offer(10_000, MS, || Arc::clone(&server).request("/flood")),
        offer(20, 500 * MS, || Arc::clone(&server).request("/quiet")),
    );
    assert!(prompt_count(&flood[2_000..]) > 760);
    assert_eq!(prompt_count(&quiet), 20);
    assert_eq!(
        server.memory.admission.batches.last_rejected().unwrap(),
        "/flood"
    );
    assert_eq!(server.request("/flood").await, Some(10 * MS));
}

#[tokio::test(start_paused = true)]
async fn handshakes_follow_the_speed_of_work_that_begins_later() {
    let server = Server::new();
    let flood = offer(10_000, MS, || Arc::clone(&server).connect()).await;
    assert!(prompt_count(&flood[3_000..]) > 650);
    sleep(2 * SECOND).await;
    assert_eq!(server.connect().await, Some(110 * MS));
}

#[tokio::test(start_paused = true)]
async fn bursts_fixed_callers_and_pauses_cost_only_latency() {
    let server = Server::new();
    let request = || Arc::clone(&server).request("/");
    assert!(
        join_all((0..300).map(|_| request()))
            .await
            .iter()
            .all(Option::is_some)
    );
    let caller = async |_| {
        for _ in 0..10 {
            request().await.unwrap();
        }
    };
    join_all((0..200).map(caller)).await;
    for start in (0..600).step_by(50) {
        let pause = async {
            sleep(start * MS).await;
            let _busy = server.busy.lock().await;
            sleep(2 * SECOND).await;
        };
        let (outcomes, ()) = tokio::join!(offer(500, 12 * MS, request), pause);
        assert!(outcomes.iter().all(Option::is_some));
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_or_a_long_round_trip_rejects_no_handshake() {
    for (pause, round_trip) in [(2 * SECOND, 10 * MS), (Duration::ZERO, 400 * MS)] {
        let (memory, pause_at) = (Memory::unlimited(), Instant::now() + 2 * SECOND);
        let connect = async move |gate: Arc<WorkGate>| {
            drop(gate.enter(0).await?);
            let _work = gate.charge(10);
            sleep(round_trip).await;
            if Instant::now() > pause_at {
                tokio::time::sleep_until(pause_at + pause).await;
            }
            Some(Duration::ZERO)
        };
        let spawn = || {
            let gate = Arc::clone(&memory.admission.handshakes);
            async move { connect(gate).await }
        };
        assert_eq!(
            prompt_count(&offer(8_000, MS, spawn).await),
            8_000,
            "{pause:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_lagging_node_still_admits_a_few_clients() {
    let server = Server::new();
    let connect = || {
        server.memory.admission.handshakes.report_lag(SECOND);
        Arc::clone(&server).connect()
    };
    let admitted = offer(800, 15 * MS, connect).await.iter().flatten().count();
    let expected = 12 * limits::HANDSHAKES_PER_SECOND_MIN as usize;
    assert!((expected..expected + 20).contains(&admitted), "{admitted}");
}

#[tokio::test(start_paused = true)]
async fn cancelled_and_finished_requests_leave_nothing_behind() {
    let gates = &Memory::unlimited().admission.history;
    let all = gates.enter("/", limits::WORK_UNITS_MIN).await;
    assert!(gates.enter("/", 1).await.is_none());
    assert!(timeout(MS, gates.enter("/", usize::MAX / 2)).await.is_err());
    drop(all);
    assert!(gates.enter("/", 1).await.is_some());
    for number in 0..100 {
        drop(gates.enter(&format!("/{number}"), 1).await);
    }
    assert!(gates.state.lock().gates.len() < 5);
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_input_delays_other_tasks_and_owners_by_a_few_rounds() {
    let (turns, handled) = (Arc::new(Turns::default()), Arc::new(AtomicUsize::new(0)));
    let mut flood = JoinSet::new();
    for _ in 0..5_000 {
        let (turns, handled) = (Arc::clone(&turns), Arc::clone(&handled));
        flood.spawn(async move {
            for _ in 0..10 {
                turns.take(1, || "/flood".into()).await;
                handled.fetch_add(1, Relaxed);
            }
        });
    }
    flood.spawn(async move {
        for _ in 0..20 {
            let before = handled.load(Relaxed);
            tokio::task::yield_now().await;
            turns.take(1, || "/quiet".into()).await;
            assert!(handled.load(Relaxed) - before <= 3 * limits::ROUND_UNITS);
        }
        assert!(handled.load(Relaxed) < 25_000);
    });
    flood.join_all().await;
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_many_times_between_two_large_requests() {
    let (turns, handled) = (Arc::new(Turns::default()), Arc::new(AtomicUsize::new(0)));
    let mut tasks = JoinSet::new();
    for _ in 0..20 {
        let (turns, handled) = (Arc::clone(&turns), Arc::clone(&handled));
        tasks.spawn(async move {
            turns
                .take(20 * limits::ROUND_UNITS, || "/heavy".into())
                .await;
            handled.fetch_add(1, Relaxed);
        });
    }
    tasks.spawn(async move {
        for _ in 0..20 {
            tokio::task::yield_now().await;
            turns.take(1, || "/quiet".into()).await;
        }
        assert!(handled.load(Relaxed) <= 4);
    });
    tasks.join_all().await;
}

#[tokio::test(start_paused = true)]
async fn in_a_flood_of_tls_handshakes_the_newest_go_first_and_the_others_end() {
    let (turns, start) = (Arc::new(Turns::default()), Instant::now());
    let mut connections = JoinSet::new();
    // A round has four handshakes. Eight connections arrive during each, for ten seconds.
    for _ in 0..1_000 {
        for _ in 0..8 {
            let turns = Arc::clone(&turns);
            connections.spawn(async move {
                let since = Instant::now();
                turns.take_for_tls().await.map(|()| since.elapsed())
            });
        }
        tokio::time::advance(10 * MS).await;
    }
    let waits = connections.join_all().await;
    let is_prompt = |wait: &&std::io::Result<Duration>| matches!(wait, Ok(it) if *it < 100 * MS);
    let (prompt, ended) = (
        waits.iter().filter(is_prompt).count(),
        waits.iter().filter(|wait| wait.is_err()).count(),
    );
    assert!(prompt >= 1_000 && ended >= 1_000, "{prompt}, {ended}");
    assert!(start.elapsed() <= 10 * SECOND + limits::HANDSHAKE_WAIT_MAX);
}
