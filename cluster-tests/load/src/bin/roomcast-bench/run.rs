//! The phases of a run, and the state that its connections share.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use parking_lot::Mutex;
use roomcast_load::latencies::Latencies;
use roomcast_load::packet::NumberedEvents;
use roomcast_load::schedule::{MEASURABLE, Schedule};
use roomcast_load::tally::Tally;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Semaphore, SetOnce};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;

use crate::connection::CONNECTED_WITHIN;
use crate::options::Options;
use crate::progress::{LINE_INTERVAL, Progress, note};
use crate::report::{Publishes, Report};
use crate::{client, publisher, target};

const EVENT: &str = "bench";
/// First connects in flight. Reconnects have no limit, like those of real clients.
const CONNECTING: usize = 64;
/// Open files in addition to the connections, mostly for name lookups.
const SPARE_FILES: u64 = 100;
/// Further distinct notices are not printed.
const NOTICES_MAX: usize = 100;
const POLL: Duration = Duration::from_millis(10);
/// How long the clients listen for repetitions after the last expected delivery.
const LINGER: Duration = Duration::from_millis(200);

/// The counters in addition to the tally.
#[derive(Default)]
pub(crate) struct Totals {
    pub(crate) connected: usize,
    pub(crate) recovered: u64,
    pub(crate) not_recovered: u64,
    pub(crate) publishes: Publishes,
    pub(crate) acknowledgements: Latencies,
    /// The first permanent failure of a connection, which stops the run.
    pub(crate) failure: Option<String>,
    /// Set by the first signal, which stops the publishers.
    pub(crate) is_interrupted: bool,
}

pub(crate) struct Run {
    pub(crate) options: Options,
    pub(crate) tokens: Vec<String>,
    pub(crate) tls: TlsConnector,
    pub(crate) events: NumberedEvents,
    pub(crate) rooms: Vec<String>,
    pub(crate) body: String,
    /// For each URL, whether its node seems to ignore the room in a connect.
    pub(crate) needs_join: Vec<AtomicBool>,
    pub(crate) tally: Arc<Tally>,
    pub(crate) totals: Mutex<Totals>,
    /// Set when all clients are in their rooms.
    pub(crate) schedule: SetOnce<Schedule>,
    /// Stops further publishes.
    pub(crate) stopping: CancellationToken,
    /// Ends the wait for deliveries, after a second signal.
    pub(crate) aborted: CancellationToken,
    /// Closes the connections.
    pub(crate) ended: CancellationToken,
    notices: Mutex<BTreeSet<String>>,
}

/// Runs the test. Returns no report if a signal arrives before the first publish.
pub(crate) async fn run(options: Options) -> io::Result<Option<Report>> {
    options.check()?;
    reserve_files(options.connections())?;
    let run = Arc::new(Run::new(options)?);
    run.count_signals(SignalKind::interrupt())?;
    run.count_signals(SignalKind::terminate())?;
    let (mut tasks, started) = (JoinSet::new(), Instant::now());
    let connected = run
        .stopping
        .run_until_cancelled(run.connect(&mut tasks))
        .await;
    if !matches!(connected, Some(Ok(()))) {
        run.end(tasks).await;
        connected.transpose()?;
        let failure = run.totals.lock().failure.take();
        return failure.map_or(Ok(None), |why| Err(io::Error::other(why)));
    }
    let (connect_time, mut progress) = (started.elapsed(), Progress::start());
    let mut time = tokio::select! {
        time = run.publish() => time,
        never = progress.watch(&run) => match never {},
    };
    progress.sample(&run);
    let delivered = run.tally.counts().deliveries;
    run.end(tasks).await;
    // Deliveries during the clients' last check make the run late too.
    if run.tally.counts().deliveries > delivered {
        time = started.elapsed().saturating_sub(connect_time);
        progress.sample(&run);
    }
    Ok(Some(Report::new(&run, &progress, connect_time, time)))
}

impl Run {
    fn new(options: Options) -> io::Result<Self> {
        // Generators that run at the same time must not share rooms.
        let prefix = format!("{}{:08x}", options.room_prefix, rand::random::<u32>());
        Ok(Self {
            tokens: options.read_tokens()?,
            tls: target::tls(&options.targets, options.ca_file.as_deref())?,
            events: NumberedEvents::new(&options.targets[0].namespace, EVENT),
            rooms: (0..options.rooms())
                .map(|room| format!("{prefix}-{room}"))
                .collect(),
            body: "x".repeat(options.size),
            needs_join: options.targets.iter().map(|_| false.into()).collect(),
            tally: Tally::of_rooms(options.clients, options.rooms(), 0),
            totals: Mutex::default(),
            schedule: SetOnce::new(),
            stopping: CancellationToken::new(),
            aborted: CancellationToken::new(),
            ended: CancellationToken::new(),
            notices: Mutex::default(),
            options,
        })
    }

    /// Prints a notice, unless another connection has printed it.
    pub(crate) fn note_once(&self, text: String) {
        let mut notices = self.notices.lock();
        if notices.len() < NOTICES_MAX && !notices.contains(&text) {
            note(&text);
            notices.insert(text);
        }
    }

    fn count_signals(self: &Arc<Self>, kind: SignalKind) -> io::Result<()> {
        let (run, mut signals) = (Arc::clone(self), signal(kind)?);
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                run.note_once("stopping; press Ctrl-C again to skip pending deliveries".to_owned());
                if std::mem::replace(&mut run.totals.lock().is_interrupted, true) {
                    run.aborted.cancel();
                }
                run.stopping.cancel();
            }
        });
        Ok(())
    }

    /// Tries each URL once, because retries would hide a mistake in it.
    async fn probe(&self) -> io::Result<()> {
        let envelope = self.events.publish(u64::MAX, &self.rooms[0], "");
        for target in &self.options.targets {
            let opened =
                timeout(CONNECTED_WITHIN, target.open(&self.tls, &self.options.path)).await;
            let opened = opened.unwrap_or_else(|elapsed| Err(elapsed.into()));
            let (_, limits) = opened.map_err(|error| {
                let hint = target::hint(&error);
                io::Error::other(format!("cannot connect to {target}: {error}; {hint}"))
            })?;
            let size_max = limits.max_payload.saturating_sub(envelope.len());
            if self.options.size > size_max {
                return Err(io::Error::other(format!(
                    "--size is too large for {target}; expected: at most {size_max}"
                )));
            }
        }
        Ok(())
    }

    async fn connect(self: &Arc<Self>, tasks: &mut JoinSet<()>) -> io::Result<()> {
        let (clients, all) = (self.options.clients, self.options.connections());
        note(&format!("opening {all} connections"));
        self.probe().await?;
        let turns = Arc::new(Semaphore::new(CONNECTING));
        let start_all = async {
            for number in 0..all {
                let turn = Arc::clone(&turns).acquire_owned().await?;
                match number.checked_sub(clients) {
                    None => tasks.spawn(client::receive(Arc::clone(self), number, turn)),
                    Some(number) => tasks.spawn(publisher::publish(Arc::clone(self), number, turn)),
                };
            }
            turns.acquire_many(CONNECTING as u32).await.map(drop)
        };
        tokio::select! {
            biased;
            // A connection that fails permanently also releases its turn.
            () = self.stopping.cancelled() => std::future::pending().await,
            started = start_all => started.map_err(io::Error::other),
            error = self.watch_connects() => Err(error),
        }
    }

    /// Prints the progress of the connects. Returns when there is none.
    async fn watch_connects(&self) -> io::Error {
        let (mut most, mut waited) = (0, Duration::ZERO);
        loop {
            sleep(LINE_INTERVAL).await;
            let connected = self.totals.lock().connected;
            let state = format!(
                "{connected} of {} connections are ready",
                self.options.connections()
            );
            if connected > most {
                (most, waited) = (connected, Duration::ZERO);
            } else if waited >= self.options.timeout {
                return io::Error::other(format!(
                    "only {state}, and none followed within --timeout"
                ));
            }
            waited += LINE_INTERVAL;
            note(&state);
        }
    }

    /// Publishes, and waits for the deliveries. Returns the time until the last activity.
    async fn publish(&self) -> Duration {
        let (options, started) = (&self.options, Instant::now());
        if options.duration < MEASURABLE {
            note(&format!(
                "a --duration under {MEASURABLE:?} is too short to verify the rate"
            ));
        }
        self.schedule.set(Schedule::starting_now(options.rate)).ok();
        self.stopping
            .run_until_cancelled(sleep(options.duration))
            .await;
        let (stopped, mut active, mut before) = (Instant::now(), Instant::now(), None);
        while active.elapsed() < options.timeout && !self.aborted.is_cancelled() {
            let (sent, pending) = {
                let publishes = &self.totals.lock().publishes;
                (publishes.sent, publishes.pending())
            };
            if sent == options.publishes() || stopped.elapsed() > options.timeout {
                self.stopping.cancel();
            }
            let now = (sent, pending, self.tally.counts().missing);
            if before.replace(now) != Some(now) {
                active = Instant::now();
            }
            if self.stopping.is_cancelled() && now == (sent, 0, 0) && active.elapsed() > LINGER {
                break;
            }
            sleep(POLL).await;
        }
        active - started
    }

    async fn end(&self, tasks: JoinSet<()>) {
        self.stopping.cancel();
        self.ended.cancel();
        tasks.join_all().await;
    }
}

/// Raises the limit of open files.
fn reserve_files(connections: usize) -> io::Result<()> {
    let needed = connections as u64 + SPARE_FILES;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    if soft >= needed || setrlimit(Resource::RLIMIT_NOFILE, needed, hard).is_ok() {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{connections} connections need {needed} open files, but the hard limit is {hard}; \
         raise it (ulimit -Hn), or divide the clients among several generators"
    )))
}
