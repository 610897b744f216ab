//! A paced publisher that reports to the oracle and limits its publishes in flight. Each publish
//! has an idempotency key and is retried until its outcome is known.
//!
//! In development mode a key is scoped to its session, so an outcome stays unknown if the session
//! changes after the first attempt.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use crate::client::{AskError, Client};
use crate::oracle::{EventId, Oracle, Outcome, Target};
use crate::payload::{Body, EVENT, arguments};
use crate::subscriber::is_temporary;

/// The timeout of one attempt. The server responds within 5 s.
const ASK_WAIT: Duration = Duration::from_secs(7);
/// Pause before an event is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long publishes in flight may take after a stop.
const SETTLE_WITHIN: Duration = Duration::from_secs(40);

/// What one publisher sends.
#[derive(Debug, Clone)]
pub struct PublishSpec {
    /// Each event has one of these targets, at random.
    pub targets: Vec<Target>,
    /// Each event has one of these bodies, at random.
    pub bodies: Vec<Body>,
    /// The interval between sends. With `None`, only the acknowledgements limit the rate.
    pub pace: Option<Duration>,
    /// The maximum number of unacknowledged publishes.
    pub in_flight: usize,
    /// The seed of the random choices.
    pub seed: u64,
}

impl PublishSpec {
    /// Short texts to one room, one at a time every 20 ms.
    #[must_use]
    pub fn new(room: &str) -> Self {
        Self {
            targets: vec![Target::room(room)],
            bodies: vec![Body::Text(24)],
            pace: Some(Duration::from_millis(20)),
            in_flight: 4,
            seed: 1,
        }
    }
}

/// The number of rejections by error code, over all publishes.
pub type Refusals = Arc<Mutex<BTreeMap<String, u64>>>;

/// The timing of one publish that was eventually acknowledged.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// When the first attempt was sent.
    pub sent: Instant,
    /// The time from the first attempt to the acknowledgement.
    pub time: Duration,
    /// Attempts that were rejected or lost with their connection.
    pub failed: u32,
}

/// A running publisher.
#[derive(Debug)]
pub struct Publisher {
    /// The client, for its state.
    pub client: Client,
    /// The server's rejections, by error code.
    pub refusals: Refusals,
    /// The number of acknowledged publishes.
    pub acked: Arc<AtomicUsize>,
    /// The timing of each acknowledged publish.
    pub took: Arc<Mutex<Vec<Timing>>>,
    stop: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Publisher {
    /// Starts to publish as soon as the client is connected.
    #[must_use]
    pub fn start(client: Client, oracle: &Oracle, spec: PublishSpec) -> Self {
        let refusals = Refusals::default();
        let acked = Arc::new(AtomicUsize::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let took = Arc::<Mutex<Vec<Timing>>>::default();
        let shared = Shared {
            client: client.clone(),
            oracle: oracle.clone(),
            number: oracle.publisher(),
            refusals: Arc::clone(&refusals),
            acked: Arc::clone(&acked),
            took: Arc::clone(&took),
            stop: Arc::clone(&stop),
        };
        let task = tokio::spawn(run(Arc::new(shared), spec));
        Self {
            client,
            refusals,
            acked,
            took,
            stop,
            task,
        }
    }

    /// Stops publishing, and waits until every publish has an outcome or is abandoned.
    ///
    /// # Panics
    /// When that takes too long.
    pub async fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        let ended = timeout(SETTLE_WITHIN, self.task).await;
        assert!(
            ended.is_ok(),
            "a publish is never answered: {:?}",
            self.client.state()
        );
    }
}

struct Shared {
    client: Client,
    oracle: Oracle,
    number: u32,
    refusals: Refusals,
    acked: Arc<AtomicUsize>,
    took: Arc<Mutex<Vec<Timing>>>,
    stop: Arc<AtomicBool>,
}

async fn run(shared: Arc<Shared>, spec: PublishSpec) {
    let mut rng: StdRng = rand::SeedableRng::seed_from_u64(spec.seed);
    let places = Arc::new(Semaphore::new(spec.in_flight));
    let mut flights = JoinSet::new();
    let mut pace = spec.pace.map(interval);
    if let Some(pace) = &mut pace {
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    }
    let mut watch = shared.client.watch();
    for seq in 0u32.. {
        if let Some(pace) = &mut pace {
            pace.tick().await;
        }
        let Ok(place) = Arc::clone(&places).acquire_owned().await else {
            break;
        };
        if watch
            .wait_for(|state| state.connected || state.gave_up.is_some())
            .await
            .is_err()
        {
            break;
        }
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
        let id = EventId {
            publisher: shared.number,
            seq,
        };
        let target = spec.targets[rng.random_range(0..spec.targets.len())].clone();
        let body = spec.bodies[rng.random_range(0..spec.bodies.len())];
        shared.oracle.sent(id, target.clone());
        let shared = Arc::clone(&shared);
        flights.spawn(async move {
            let outcome = publish(&shared, id, &target, body).await;
            if matches!(outcome, Outcome::Acked(_)) {
                shared.acked.fetch_add(1, Ordering::Relaxed);
            }
            shared.oracle.settled(id, outcome);
            drop(place);
        });
        while flights.try_join_next().is_some() {}
    }
    while flights.join_next().await.is_some() {}
}

/// Retries one event until its outcome is known or can no longer be determined.
async fn publish(shared: &Shared, id: EventId, target: &Target, body: Body) -> Outcome {
    let mut args = vec![
        target_json(target, &format!("k{}-{}", id.publisher, id.seq)),
        json!(EVENT),
    ];
    args.extend(arguments(id, body));
    let session = shared.client.state().fresh;
    let sent = Instant::now();
    let deadline = sent + SETTLE_WITHIN;
    let mut perhaps_written = false;
    for failed in 0.. {
        if Instant::now() >= deadline {
            break;
        }
        match shared.client.ask("publish", args.clone(), ASK_WAIT).await {
            Ok(reply) => match reply.offset() {
                Ok(offset) => {
                    let time = sent.elapsed();
                    shared.took.lock().push(Timing { sent, time, failed });
                    return Outcome::Acked(offset);
                }
                Err(error) => note(shared, &error),
            },
            Err(AskError::Call(error)) => {
                perhaps_written |= error != crate::client::CallError::NotConnected;
            }
            Err(error) => {
                note(shared, &error);
                let code = error.code().unwrap_or_default();
                perhaps_written |= matches!(code, "unknown_outcome" | "timeout");
                if !is_temporary(code) {
                    return if perhaps_written {
                        Outcome::Unknown
                    } else {
                        Outcome::Refused
                    };
                }
            }
        }
        sleep(RETRY_PAUSE).await;
        let returned = async {
            let mut watch = shared.client.watch();
            watch
                .wait_for(|state| state.connected || state.gave_up.is_some())
                .await
                .is_ok()
        };
        let _late = timeout(ASK_WAIT, returned).await.is_err();
        if shared.client.state().fresh != session {
            return if perhaps_written {
                Outcome::Unknown
            } else {
                Outcome::Refused
            };
        }
    }
    if perhaps_written {
        Outcome::Unknown
    } else {
        Outcome::Refused
    }
}

fn note(shared: &Shared, error: &AskError) {
    let name = error
        .code()
        .map_or_else(|| error.to_string(), ToOwned::to_owned);
    *shared.refusals.lock().entry(name).or_default() += 1;
}

fn target_json(target: &Target, key: &str) -> Value {
    json!({ "rooms": target.rooms, "except": target.except, "key": key })
}
