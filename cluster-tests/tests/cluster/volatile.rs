//! Tests volatile events during a long replay.
//!
//! An unmodified client uses the last string argument of any event as its new offset. A volatile
//! event with the wrong position in the middle of a replay would cause a gap or duplicates after
//! the next cut.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use roomcast_cluster_tests::client::{Client, Signal, Tap};
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::payload::{Body, EVENT};
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::subscriber::{ClientKind, Subscriber};
use roomcast_testkit::proxy::Route;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

/// Events published while the subscribers are disconnected. All of them are replayed.
const MISSED: usize = 10_000;
/// The deadline for a whole test, in a debug build on a busy machine.
const LATER: Duration = Duration::from_secs(120);
/// Name of the volatile events.
const VOLATILE: &str = "v";
/// Cuts of each subscriber.
const CUTS: usize = 5;
/// A client that has not recovered this long after a cut did not notice the cut.
const UNNOTICED: Duration = Duration::from_secs(5);

/// What one subscriber saw of the order between logged and volatile events.
#[derive(Debug, Default)]
struct Seen {
    /// Logged events so far.
    logged: usize,
    /// Volatile events after the replay.
    volatile: usize,
    /// Volatile events that arrived after the disconnect and before the replay ended. Must be zero.
    early: usize,
    /// Logged events at or before the position of an earlier volatile event. Must be zero.
    overtaken: usize,
    /// Volatile events without a position, or positioned before an earlier event. Must be zero.
    unplaced: usize,
    /// The last position of any event.
    position: Option<Offset>,
}

/// Shared by a subscriber's tap and the test.
type Witnessed = Arc<Mutex<Seen>>;

/// Records the order of events. `away` is set before any client is cut off.
fn witness(seen: &Witnessed, away: &Arc<AtomicBool>, goal: &Arc<AtomicU64>) -> Tap {
    let (seen, away, goal) = (Arc::clone(seen), Arc::clone(away), Arc::clone(goal));
    Arc::new(move |signal: &Signal| {
        let Signal::Event(event) = signal else { return };
        let offset = event.offset.as_deref().and_then(Offset::parse);
        let mut seen = seen.lock();
        if event.name == EVENT {
            seen.logged += 1;
            seen.overtaken += usize::from(offset <= seen.position);
            seen.position = offset;
        } else if event.name == VOLATILE {
            let replayed = seen.logged as u64 >= goal.load(Ordering::Relaxed);
            seen.early += usize::from(away.load(Ordering::Relaxed) && !replayed);
            seen.volatile += usize::from(replayed);
            seen.unplaced += usize::from(offset.is_none() || offset < seen.position);
            seen.position = offset.max(seen.position);
        }
    })
}

/// Publishes a volatile event every millisecond until dropped. The last argument is a string.
struct Rain(JoinHandle<()>);

impl Rain {
    fn start(client: Client) -> Self {
        Self(tokio::spawn(async move {
            let mut pace = interval(Duration::from_millis(1));
            pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let target = json!({ "rooms": ["lobby"], "volatile": true });
            for number in 0u64.. {
                pace.tick().await;
                let args = [
                    target.clone(),
                    json!(VOLATILE),
                    json!(number),
                    json!("drop"),
                ];
                client.emit("publish", args.to_vec()).await;
            }
        }))
    }
}

impl Drop for Rain {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Publishes the events that the subscribers miss, as fast as possible.
async fn publish_missed(fixture: &Fixture) {
    let spec = PublishSpec {
        pace: None,
        in_flight: 100,
        bodies: vec![Body::Text(40)],
        ..PublishSpec::new("lobby")
    };
    let start = |node| Publisher::start(fixture.raw(node), &fixture.oracle, spec.clone());
    let publishers: Vec<Publisher> = (0..3).map(start).collect();
    let acked = || -> usize {
        let count = |publisher: &Publisher| publisher.acked.load(Ordering::Relaxed);
        publishers.iter().map(count).sum()
    };
    while acked() < MISSED {
        sleep(Duration::from_millis(20)).await;
    }
    for publisher in publishers {
        publisher.finish().await;
    }
}

/// Waits until a subscriber has recovered `count` times. A cut between two requests of a polling
/// client has no effect, so it is repeated.
async fn wait_resumed(subscriber: &Subscriber, count: u64) {
    let deadline = Instant::now() + LATER;
    let mut cut = Instant::now();
    while subscriber.client.state().recovered < count {
        assert!(
            Instant::now() < deadline,
            "{} does not resume",
            subscriber.name
        );
        if count > 1 && cut.elapsed() > UNNOTICED {
            cut = Instant::now();
            subscriber.proxy.cut();
        }
        sleep(Duration::from_millis(5)).await;
    }
}

/// Cuts a subscriber at random times after each recovery, both during its replay and when it is
/// live. Returns the number of cuts that interrupted a partial replay.
async fn cut_at_random(fixture: &Fixture, index: usize, owed: usize, mut rng: StdRng) -> usize {
    let subscriber = &fixture.subscribers[index];
    let (mut amid, mut stalls) = (0, 0);
    for cut in 1..=CUTS {
        wait_resumed(subscriber, cut as u64).await;
        let before = fixture.oracle.received_count(subscriber.number);
        sleep(Duration::from_millis(rng.random_range(1..60))).await;
        // On a slow machine the replay starts later, so the last cuts wait for it. So does a cut
        // after two without progress, because a node drops a session that never advances.
        let must_wait = stalls >= 2 || (cut > CUTS / 2 && amid == 0);
        let nothing_came = || fixture.oracle.received_count(subscriber.number) == before;
        let deadline = Instant::now() + UNNOTICED;
        while must_wait && nothing_came() && Instant::now() < deadline {
            sleep(Duration::from_millis(1)).await;
        }
        let received = fixture.oracle.received_count(subscriber.number);
        amid += usize::from(before < received && received < owed);
        stalls = if received == before { stalls + 1 } else { 0 };
        subscriber.proxy.route(Route::Only((index + cut) % 3));
        subscriber.proxy.cut();
    }
    amid
}

/// Every event without an ack ID ends with an offset, including volatile events. The node has sent
/// the socket all of its logged events up to that offset.
#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn volatile_events_never_touch_a_replay_that_is_cut_at_random() {
    let seed = rand::random();
    println!("seed {seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut fixture = Fixture::three().await.unwrap();
    let (away, goal) = (Arc::new(AtomicBool::new(false)), Arc::default());
    let mut all_seen = Vec::new();
    let client_kinds = [
        fixture.official(),
        ClientKind::Raw,
        fixture.official_over(&["polling"]),
    ];
    for (node, client_kind) in client_kinds.into_iter().enumerate() {
        let seen = Witnessed::default();
        let tap = witness(&seen, &away, &goal);
        fixture
            .subscribe_with_tap(client_kind, node, &["lobby"], Some(tap))
            .await
            .unwrap();
        all_seen.push(seen);
    }
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::Nowhere);
        subscriber.proxy.cut();
    }
    publish_missed(&fixture).await;
    // No subscriber received an event before it disconnected, so each must receive all written
    // events.
    let owed = fixture.oracle.acked_count();
    goal.store(owed as u64, Ordering::Relaxed);
    away.store(true, Ordering::Relaxed);
    let _rain = Rain::start(fixture.raw(1));
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    let cuts = (0..3).map(|index| {
        let rng = StdRng::seed_from_u64(rng.random());
        cut_at_random(&fixture, index, owed, rng)
    });
    let cuts: Vec<usize> = join_all(cuts.collect::<Vec<_>>()).await;
    // With polling, one payload may hold all missed events.
    assert!(
        cuts.iter().any(|amid| *amid > 0),
        "nobody was cut amid a replay"
    );
    for (subscriber, seen) in fixture.subscribers.iter().zip(&all_seen) {
        subscriber.wait_received(owed, LATER).await;
        let dry = || seen.lock().volatile < 100;
        for _ in 0..3_000 {
            if dry() {
                sleep(Duration::from_millis(20)).await;
            }
        }
        let (seen, state) = (seen.lock(), subscriber.client.state());
        println!("{}: {seen:?}, {} resumes", subscriber.name, state.recovered);
        let wrong = (seen.early, seen.overtaken, seen.unplaced);
        assert_eq!(wrong, (0, 0, 0), "{}, seed {seed}", subscriber.name);
        // The number depends on the load: with polling, most volatile events find no pending GET.
        assert!(
            seen.volatile > 0,
            "{}: no volatile event came",
            subscriber.name
        );
    }
    fixture.finish(&format!("volatile, seed {seed}")).await;
}
