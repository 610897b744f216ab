//! The long-running check (`--for`): one client publishes numbered events and the others count
//! them, while the cluster may fail or change.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::FusedFuture;
use roomcast_client::{Event, Notice, Publish, PubsubError, Socket, Transports};
use serde_json::Value;
use tokio::sync::watch::{self, Receiver};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::EVENT;
use super::tally::{Sequence, Tally};
use super::target::{CheckClient, CheckError, CheckFailure, Target, random_name};

const PUBLISH_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a publish is retried. A cluster that has lost its quorum may regain it.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the last publish is retried after the check's time has run out.
const LAST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time allowed for the last events to arrive, including at clients that are reconnecting.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(90);

/// Distinguishes the events of one check from all other events in its room.
#[derive(Debug)]
struct Run {
    /// A random text. It is the second argument of each event, and part of its idempotency key.
    id: String,
    /// The highest number whose publish has started.
    started: AtomicU64,
}

impl Run {
    /// The event's number, if this check published the event.
    fn number_of(&self, event: &Event) -> Option<u64> {
        let [number, id, ..] = event.args.as_slice() else {
            return None;
        };
        let number = number.as_u64()?;
        let is_own = event.name == EVENT && *id == self.id;
        (is_own && number <= self.started.load(Ordering::SeqCst)).then_some(number)
    }
}

/// Publishes events to `clients` receivers until `end` completes, and returns their counts.
///
/// # Errors
/// A client cannot connect initially. Returns [`CheckError::Wrong`] if publishing failed
/// permanently, an event was lost, duplicated or reordered, or a session was not recovered.
pub(crate) async fn watch(
    target: &Target,
    clients: u64,
    end: impl Future<Output = ()>,
) -> Result<Tally, CheckFailure> {
    let run = Arc::new(Run {
        id: random_name(),
        started: AtomicU64::new(0),
    });
    let publisher = target.connect(Transports::WebSocket).await?;
    // The policy may put the publisher into busy rooms, and a full inbox would stall it.
    drop(publisher.inbox);
    let (set_last, last) = watch::channel(None);
    let mut listeners = JoinSet::new();
    for _ in 0..clients {
        let websocket = target.connect(Transports::WebSocket).await?;
        let room = target.room.as_str();
        let joined = websocket.socket.pubsub().join(room).await;
        if let Err(error) = joined {
            let failure = websocket.failed(error.clone());
            if !error.is_temporary() {
                websocket.client.close().await;
                publisher.client.close().await;
            }
            return Err(failure);
        }
        let run = Arc::clone(&run);
        listeners.spawn(listen(target.clone(), run, websocket, last.clone()));
    }
    let (mut tally, error) = publish(target, &run, &publisher.socket, end).await;
    let first_error = error.filter(|_| tally.published == 0);
    set_last.send_replace(Some(tally.published));
    while let Some(ended) = listeners.join_next().await {
        tally.add(&ended.map_err(CheckError::websocket)??);
    }
    publisher.client.close().await;
    match tally.is_exact() {
        true => Ok(tally),
        false => Err(CheckFailure::new(CheckError::Wrong(tally), first_error)),
    }
}

/// Also returns the error of the publish that failed, if one did.
async fn publish(
    target: &Target,
    run: &Run,
    socket: &Socket,
    end: impl Future<Output = ()>,
) -> (Tally, Option<PubsubError>) {
    let end = end.fuse();
    tokio::pin!(end);
    let mut tally = Tally::default();
    let mut ticks = tokio::time::interval(PUBLISH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        if end.is_terminated() {
            return (tally, None);
        }
        tokio::select! {
            biased;
            () = &mut end => return (tally, None),
            _ = ticks.tick() => {}
        }
        let number = tally.published + 1;
        let too_late = async {
            (&mut end).await;
            tokio::time::sleep(LAST_TIMEOUT).await;
        };
        let published = tokio::select! {
            published = publish_one(target, run, socket, number) => published,
            () = too_late => {
                tally.failure = Some("the last event was not acknowledged in time".to_owned());
                return (tally, None);
            }
        };
        match published {
            Ok(is_retried) => {
                tally.published = number;
                tally.retried += u64::from(is_retried);
            }
            Err(error) => {
                // The counts so far are still worth reporting.
                tally.failure = Some(error.to_string());
                return (tally, Some(error));
            }
        }
    }
}

/// Retries a publish until it is acknowledged. Returns whether it needed a retry.
async fn publish_one(
    target: &Target,
    run: &Run,
    socket: &Socket,
    number: u64,
) -> Result<bool, PubsubError> {
    run.started.store(number, Ordering::SeqCst);
    let pubsub = socket.pubsub();
    let options = Publish::to(&target.room).key(format!("{} {number}", run.id));
    let args = [Value::from(number), Value::from(run.id.as_str())];
    let give_up = Instant::now() + PUBLISH_TIMEOUT;
    let mut is_retried = false;
    while let Err(error) = pubsub.publish(options.clone(), EVENT, args.clone()).await {
        if !error.is_temporary() || Instant::now() > give_up {
            return Err(error);
        }
        is_retried = true;
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(is_retried)
}

async fn listen(
    target: Target,
    run: Arc<Run>,
    mut websocket: CheckClient,
    mut last: Receiver<Option<u64>>,
) -> Result<Tally, CheckFailure> {
    let mut numbers = Sequence::default();
    let mut tally = Tally {
        clients: 1,
        ..Tally::default()
    };
    let mut disconnected_at = None;
    let mut end = None;
    loop {
        if last.borrow().is_some_and(|last| numbers.is_complete(last)) {
            break;
        }
        let until = end.unwrap_or_else(Instant::now);
        let notice = tokio::select! {
            biased;
            notice = websocket.inbox.recv() => notice,
            changed = last.changed(), if end.is_none() => {
                if changed.is_err() {
                    // `watch` has returned early with its own error.
                    return Ok(tally);
                }
                end = Some(Instant::now() + ARRIVAL_TIMEOUT);
                continue;
            }
            () = tokio::time::sleep_until(until), if end.is_some() => break,
        };
        match notice {
            Some(Notice::Event(event)) => {
                if let Some(number) = run.number_of(&event) {
                    numbers.record(number, &mut tally);
                }
            }
            Some(Notice::Disconnected { .. }) => {
                tally.broken += 1;
                disconnected_at.get_or_insert_with(Instant::now);
            }
            Some(Notice::Connected(now)) => {
                let since = disconnected_at.take();
                let away = since.map_or(Duration::ZERO, |since: Instant| since.elapsed());
                tally.away_max = tally.away_max.max(away);
                if !now.recovered {
                    tally.unrecovered += 1;
                    let joined = websocket.socket.pubsub().join(&target.room).await;
                    joined.map_err(|error| websocket.failed(error))?;
                }
            }
            Some(Notice::ConnectError { data }) => return Err(target.rejection(&data).into()),
            Some(_) => {}
            None => return Err(CheckError::websocket("the client stopped unexpectedly").into()),
        }
    }
    tally.lost = numbers.lost(last.borrow().unwrap_or_default());
    websocket.client.close().await;
    Ok(tally)
}
