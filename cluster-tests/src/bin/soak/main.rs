//! `make soak MINUTES=n`: injects random faults into a cluster of three to five nodes and up to two
//! gateways, with every kind of client, and checks the run with the oracle. Prints the seed first,
//! and the totals and `N passed, N failed` last.
//!
//! Environment: `MINUTES` (5), `SEED` (random), `DISCOVERY` (`seeds` for an even seed, `static` for
//! an odd one), and `KINDS`, the node faults (by default all of
//! `kill,pause,drain,full,old,frozen,flip,members,gateways`). `full` and `frozen` are skipped if
//! the user may not mount file systems.
//!
//! - `rules`: rooms with room rules.
//! - `usage`: memory and disk use over time.
//!
//! The soak also reads the lifecycle stream from changing nodes. Every connect, join, leave and
//! disconnect must be reported once, exactly as the clients performed it.

mod rules;
mod usage;

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use roomcast_cluster_tests::chaos::{Chaos, FROZEN, FULL, INDEXES, LONG_RUN};
use roomcast_cluster_tests::churn::{Churn, ChurnSpec};
use roomcast_cluster_tests::client::{Client, State};
use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::consumer::{ConsumerSpec, StreamConsumer};
use roomcast_cluster_tests::disk::Disk;
use roomcast_cluster_tests::fixture::{Fixture, calm, lifecycle_calm};
use roomcast_cluster_tests::operator::{Discovery, Operator};
use roomcast_cluster_tests::oracle::lifecycle::Lifecycle;
use roomcast_cluster_tests::oracle::{Oracle, Report, Target};
use roomcast_cluster_tests::payload::Body;
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::raw::{RawClient, RawSpec};
use roomcast_cluster_tests::subscriber::{ClientKind, Subscriber, SubscriberSpec};
use roomcast_testkit::proxy::Route;
use tokio::time::{Instant, interval};

use self::rules::Rules;
use self::usage::Usage;

/// The nodes that bootstrap the cluster.
const NODES: usize = 3;
const ROOMS: usize = 6;
/// Subscribers of each client kind in the first namespace.
const SUBSCRIBERS_PER_KIND: usize = 6;
const SECOND_NAMESPACE: &str = "/second";
const PROGRESS_EVERY: Duration = Duration::from_secs(15);
/// Long enough for every client that reconnects, and short enough to see other sessions expire.
const RESUME_WINDOW: Duration = Duration::from_secs(60);
/// Time in addition to the resume window for the log and the stream consumer to catch up.
const TOLD_WITHIN: Duration = Duration::from_secs(30);
/// The stream consumer moves to the next node after this time, unless a fault moves it earlier.
const FOLLOWER_STAY: Duration = Duration::from_secs(5);
/// The default of `KINDS`.
const KINDS: &str = "kill,pause,drain,full,old,frozen,flip,members,gateways";
/// The size of each node's own disk, if it has one. Space is allocated only when written.
const DISK_BYTES: u64 = 4 << 30;
/// The deadline for connecting, before any fault is injected.
const CONNECTED_WITHIN: Duration = Duration::from_secs(20);
/// Clients publish this many times less often in a long run, which leaves CPU time for other jobs.
const LONG_RUN_SLOWDOWN: u64 = 5;
/// Failed commands that the summary shows.
const EXAMPLES_MAX: usize = 10;

/// The participants other than the fixture's subscribers and publishers.
#[derive(Default)]
struct Participants {
    /// The publishers of the second namespace.
    publishers: Vec<Publisher>,
    /// Clients that only publish, with their lifecycle numbers.
    publishing_clients: Vec<(Lifecycle, usize)>,
    churn: Vec<Churn>,
}

/// The result of one final check.
struct Check {
    what: String,
    passed: bool,
}

impl Check {
    fn of(subject: &str, result: Result<(), impl std::fmt::Display>) -> Self {
        let passed = result.is_ok();
        let what = match result {
            Ok(()) => subject.to_owned(),
            Err(error) => format!("{subject}: {error}"),
        };
        Self { what, passed }
    }
}

fn room(number: usize) -> String {
    format!("room {number}")
}

/// Single rooms, pairs of rooms, and one target with an excluded room.
fn targets(rng: &mut StdRng) -> Vec<Target> {
    let mut targets: Vec<Target> = (0..ROOMS)
        .map(|number| Target::room(&room(number)))
        .collect();
    for _ in 0..3 {
        let mut pick = || room(rng.random_range(0..ROOMS));
        targets.push(Target {
            rooms: vec![pick(), pick()],
            except: Vec::new(),
        });
        targets.push(Target {
            rooms: vec![pick()],
            except: vec![pick()],
        });
    }
    targets
}

fn publish_spec(rng: &mut StdRng, is_long: bool) -> PublishSpec {
    let slowdown = if is_long { LONG_RUN_SLOWDOWN } else { 1 };
    PublishSpec {
        targets: targets(rng),
        bodies: vec![
            Body::Text(20),
            Body::Text(200),
            Body::Text(6_000),
            Body::Binary(700),
        ],
        pace: Some(Duration::from_millis(
            rng.random_range(15..60_u64) * slowdown,
        )),
        in_flight: rng.random_range(1..12),
        seed: rng.random(),
    }
}

async fn subscriber(
    fixture: &Fixture,
    rng: &mut StdRng,
    number: usize,
    client_kind: ClientKind,
    oracle: &Oracle,
    namespace: &str,
) -> Subscriber {
    let rooms: Vec<String> = (0..ROOMS).map(room).collect();
    let spec = SubscriberSpec {
        name: format!("subscriber {number} of {namespace}"),
        client_kind,
        namespace: namespace.to_owned(),
        rooms: rooms.choose_multiple(rng, 3).cloned().collect(),
        auth: serde_json::Map::new(),
        upstreams: fixture.cluster.clients(),
        route: Route::Only(number % NODES),
        witness: None,
    };
    Subscriber::connect(spec, oracle)
        .await
        .expect("a proxy can listen")
}

/// Starts subscribers of every client kind in the first namespace and some in the second, churn in
/// both, and publishers on every node.
async fn populate(
    fixture: &mut Fixture,
    second: &Oracle,
    rng: &mut StdRng,
    is_long: bool,
) -> Participants {
    let client_kinds = [fixture.official(), ClientKind::Sdk, ClientKind::Raw];
    let mut participants = Participants::default();
    for number in 0..SUBSCRIBERS_PER_KIND * client_kinds.len() {
        let client_kind = client_kinds[number % client_kinds.len()].clone();
        let subscriber = subscriber(fixture, rng, number, client_kind, &fixture.oracle, "/").await;
        fixture.subscribers.push(subscriber);
    }
    for (number, client_kind) in client_kinds.into_iter().enumerate() {
        let subscriber = subscriber(
            fixture,
            rng,
            number,
            client_kind.clone(),
            second,
            SECOND_NAMESPACE,
        )
        .await;
        fixture.subscribers.push(subscriber);
        let churn = [("/", &fixture.oracle), (SECOND_NAMESPACE, second)];
        for (namespace, oracle) in churn {
            let spec = ChurnSpec {
                client_kind: client_kind.clone(),
                namespace: namespace.to_owned(),
                rooms: (0..ROOMS).map(room).collect(),
                upstreams: fixture.cluster.clients(),
                seed: rng.random(),
            };
            participants
                .churn
                .push(Churn::start(spec, &oracle.lifecycle));
        }
    }
    for node in 0..NODES {
        let client =
            publishing_client(fixture, &mut participants, node, "/", &fixture.oracle).await;
        fixture.publishers.push(Publisher::start(
            client,
            &fixture.oracle,
            publish_spec(rng, is_long),
        ));
        let client =
            publishing_client(fixture, &mut participants, node, SECOND_NAMESPACE, second).await;
        participants
            .publishers
            .push(Publisher::start(client, second, publish_spec(rng, is_long)));
    }
    // One subscriber of each client kind also publishes.
    for subscriber in fixture.subscribers.iter().take(3) {
        let publisher = Publisher::start(
            subscriber.client.clone(),
            &fixture.oracle,
            publish_spec(rng, is_long),
        );
        fixture.publishers.push(publisher);
    }
    participants
}

/// Starts a client that joins no room and first connects to one given node.
async fn publishing_client(
    fixture: &Fixture,
    participants: &mut Participants,
    node: usize,
    namespace: &str,
    oracle: &Oracle,
) -> Client {
    let number = oracle.lifecycle.client(&format!("speaker of {namespace}"));
    participants
        .publishing_clients
        .push((oracle.lifecycle.clone(), number));
    let spec = RawSpec {
        namespace: namespace.to_owned(),
        ..RawSpec::new(fixture.cluster.clients_from(node))
    };
    let client = Client::Raw(RawClient::start(spec, oracle.lifecycle.tap(number)));
    client
        .wait_for("connected", CONNECTED_WITHIN, |state| state.connected)
        .await;
    client
}

async fn follow(fixture: &Fixture, namespace: &str, lifecycle: &Lifecycle) -> StreamConsumer {
    let spec = ConsumerSpec {
        nodes: fixture.cluster.apis(),
        namespace: namespace.to_owned(),
        stay: FOLLOWER_STAY,
    };
    StreamConsumer::start(spec, lifecycle).await
}

/// Injects faults until the end of the run, and periodically prints progress and takes samples.
async fn make_trouble(
    fixture: &mut Fixture,
    second: &Oracle,
    chaos: &mut Chaos,
    usage: &mut Usage,
    period: Duration,
) -> io::Result<()> {
    let started = Instant::now();
    let (oracle, mut ticks) = (fixture.oracle.clone(), interval(PROGRESS_EVERY));
    let progress = async {
        loop {
            ticks.tick().await;
            usage.sample(started.elapsed()).await;
            let acked = oracle.acked_count() + second.acked_count();
            println!(
                "soak: {:>4} s, {acked} acknowledged",
                started.elapsed().as_secs()
            );
        }
    };
    let ended = tokio::select! {
        ended = chaos.run(&mut fixture.cluster, &fixture.subscribers, period) => ended,
        () = progress => unreachable!("progress is endless"),
    };
    for (fault, count) in &chaos.counts {
        println!("soak: {count:>4} steps of {fault:?}");
    }
    let retried = &chaos.operator.retried;
    println!("soak: {} commands failed and were repeated", retried.len());
    for failure in retried.iter().take(EXAMPLES_MAX) {
        println!("  {failure}");
    }
    ended
}

/// Runs the faults and the room rules together. A failed step ends both.
async fn run(
    fixture: &mut Fixture,
    second: &Oracle,
    chaos: &mut Chaos,
    rules: &mut Rules,
    period: Duration,
) -> Vec<Check> {
    let (apis, mut usage) = (fixture.cluster.apis(), Usage::new(&fixture.cluster));
    let faults = make_trouble(fixture, second, chaos, &mut usage, period);
    let mut retained = Ok(());
    let rounds = async {
        retained = rules.run(&apis, period).await;
        if let Err(error) = &retained {
            println!("soak: a room rule failed: {error}");
        }
        Ok::<(), io::Error>(())
    };
    let ended = tokio::try_join!(faults, rounds).map(drop);
    println!("soak: {} reads of the rooms with rules", rules.reads);
    usage.print();
    let mut checks = vec![Check::of("room rules", retained)];
    if let Err(error) = &ended {
        // The publishers of a cluster that has stopped do not finish, so no summary may follow.
        println!("soak: a step failed: {error}");
    } else if period >= LONG_RUN {
        usage.check_flat(&fixture.cluster.running(), period, &mut checks);
    }
    checks.push(Check::of("faults", ended));
    checks
}

fn check_report(namespace: &str, report: &Report, checks: &mut Vec<Check>) {
    println!("soak: namespace {namespace}: {report}");
    for example in &report.examples {
        println!("  {example}");
    }
    for (fault, count) in report.faults() {
        let what = format!("{count} {fault} in {namespace}");
        checks.push(Check {
            what,
            passed: count == 0,
        });
    }
    let passed = report.acknowledged > 0 && report.deliveries > 0;
    checks.push(Check {
        what: format!("traffic in {namespace}"),
        passed,
    });
}

/// Checks that every session's end was reported, including the expiry of vanished clients.
async fn check_lifecycle(namespace: &str, lifecycle: &Lifecycle, checks: &mut Vec<Check>) {
    let report = lifecycle_calm(lifecycle, RESUME_WINDOW + TOLD_WITHIN).await;
    println!("soak: lifecycle of {namespace}: {report}");
    for example in &report.examples {
        println!("  {example}");
    }
    for (fault, count) in report.faults() {
        checks.push(Check {
            what: format!("{count} {fault} in the lifecycle of {namespace}"),
            passed: count == 0,
        });
    }
    checks.push(Check {
        what: format!("coming and going in {namespace}"),
        passed: report.has_traffic(),
    });
}

fn check_clients(subscribers: &[Subscriber], checks: &mut Vec<Check>) {
    let states: Vec<State> = subscribers
        .iter()
        .map(|subscriber| subscriber.client.state())
        .collect();
    let sum = |of: fn(&State) -> u64| states.iter().map(of).sum::<u64>();
    let refused = sum(|state| state.fresh.saturating_sub(1));
    let stuck = states
        .iter()
        .filter(|state| state.gave_up.is_some())
        .count();
    println!(
        "soak: {} connects, {} resumed, {refused} resumes refused, {} failed attempts",
        sum(|state| state.connects),
        sum(|state| state.recovered),
        sum(|state| state.connect_errors.len() as u64),
    );
    checks.push(Check {
        what: format!("{refused} resumes refused"),
        passed: refused == 0,
    });
    checks.push(Check {
        what: format!("{stuck} clients gave up"),
        passed: stuck == 0,
    });
}

/// The node faults for this run. Disk faults are omitted if no disk can be mounted.
fn kinds() -> Vec<String> {
    let kinds = std::env::var("KINDS").unwrap_or_else(|_| KINDS.to_owned());
    let kinds = kinds.split(',').map(ToOwned::to_owned);
    let (on_disks, mut kinds): (Vec<String>, Vec<String>) =
        kinds.partition(|kind| [FULL, FROZEN].contains(&kind.as_str()));
    if on_disks.is_empty() {
        return kinds;
    }
    match Disk::that_freezes(16 << 20) {
        Ok(_) => kinds.extend(on_disks),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => {
            println!("{error} (the soak's faults {})", on_disks.join(", "));
        }
        Err(error) => panic!("soak: {error}"),
    }
    kinds
}

fn discovery(seed: u64) -> io::Result<Discovery> {
    match std::env::var("DISCOVERY").ok().as_deref() {
        Some("seeds") => Ok(Discovery::Seeds),
        Some("static") => Ok(Discovery::Static),
        Some(other) => Err(io::Error::other(format!(
            "DISCOVERY is `{other}`; expected `seeds` or `static`"
        ))),
        None if seed.is_multiple_of(2) => Ok(Discovery::Seeds),
        None => Ok(Discovery::Static),
    }
}

async fn soak(seed: u64, period: Duration) -> io::Result<Vec<Check>> {
    let mut rng = StdRng::seed_from_u64(seed);
    let (kinds, discovery) = (kinds(), discovery(seed)?);
    println!(
        "soak: discovery {discovery:?}; nodes have {}",
        kinds.join(", ")
    );
    let window = format!("{}s", RESUME_WINDOW.as_secs());
    let mut spec = rules::configure(ClusterSpec::new(INDEXES)).flag("--resume-window", &window);
    if kinds.iter().any(|kind| kind == FULL || kind == FROZEN) {
        spec.disk_bytes = Some(DISK_BYTES);
    }
    let (operator, cluster) = Operator::bootstrap(spec, discovery, NODES).await?;
    let mut chaos = Chaos::new(seed, operator, (0..ROOMS).map(room).collect(), &kinds)?;
    let mut fixture = Fixture::on(cluster)?;
    let second = Oracle::new();
    let lifecycles = [
        ("/", fixture.oracle.lifecycle.clone()),
        (SECOND_NAMESPACE, second.lifecycle.clone()),
    ];
    let mut followers = Vec::new();
    for (namespace, lifecycle) in &lifecycles {
        followers.push(follow(&fixture, namespace, lifecycle).await);
    }
    let participants = populate(&mut fixture, &second, &mut rng, period >= LONG_RUN).await;
    let mut rules = Rules::default();
    let mut checks = run(&mut fixture, &second, &mut chaos, &mut rules, period).await;
    for churn in participants.churn {
        churn.finish().await;
    }
    for publisher in participants.publishers {
        publisher.finish().await;
    }
    check_report("/", &fixture.calm().await, &mut checks);
    check_report(SECOND_NAMESPACE, &calm(&second).await, &mut checks);
    // These clients ended with their publishers.
    for (lifecycle, number) in participants.publishing_clients {
        lifecycle.closing(number);
    }
    for (namespace, lifecycle) in &lifecycles {
        check_lifecycle(namespace, lifecycle, &mut checks).await;
    }
    check_clients(&fixture.subscribers, &mut checks);
    // The last repair and the expiry of events have overlapped with the wait for the lifecycle.
    let members = chaos.operator.members();
    let repaired = chaos.damage.wait_repaired(&fixture.cluster, &members).await;
    println!("soak: {}", chaos.damage);
    checks.push(Check::of("repairs", repaired));
    let retained = rules.check_at_rest(&fixture.cluster).await;
    checks.push(Check::of("room rules at rest", retained));
    Ok(checks)
}

#[tokio::main]
async fn main() -> ExitCode {
    let number = |name: &str| std::env::var(name).ok()?.parse::<f64>().ok();
    let seed = number("SEED").map_or_else(
        || u64::from(rand::rng().random::<u32>()),
        |seed| seed as u64,
    );
    let minutes = number("MINUTES").unwrap_or(5.0);
    println!("soak: seed {seed}, {minutes} min, {NODES} nodes at first");
    let checks = soak(seed, Duration::from_secs_f64(minutes * 60.0))
        .await
        .unwrap_or_else(|error| {
            vec![Check {
                what: format!("cannot start: {error}"),
                passed: false,
            }]
        });
    for check in checks.iter().filter(|check| !check.passed) {
        println!("soak: FAILED: {}", check.what);
    }
    let passed = checks.iter().filter(|check| check.passed).count();
    let failed = checks.len() - passed;
    println!("soak: seed {seed}\n{passed} passed, {failed} failed");
    if failed > 0 {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}
