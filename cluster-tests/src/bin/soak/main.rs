//! `make soak MINUTES=n`: injects random faults into the reference deployment, with every kind of
//! client, and checks the run with the oracle. The cluster varies between three and five members,
//! with up to two gateways. Prints the seed first, and the totals and `N passed, N failed` last.
//!
//! Environment: `MINUTES` (5), `SEED` (random), `DISCOVERY` (`seeds` for an even seed, `static` for
//! an odd one), and `KINDS`, the node faults (by default all of
//! `kill,pause,drain,full,old,frozen,flip,members,gateways`). `full` and `frozen` are skipped if
//! the user may not mount file systems.
//!
//! - `customers`: the users, with their tokens, metadata and presence.
//! - `incidents`: the critical alerts, and incidents that are long enough for them.
//! - `rules`: rooms with room rules.
//! - `usage`: memory and disk use over time.
//!
//! The soak also reads the lifecycle stream from changing nodes. Every connect, join, leave and
//! disconnect must be reported once, exactly as the clients performed it.

mod customers;
mod incidents;
mod rules;
mod usage;

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use roomcast_cluster_tests::chaos::{Chaos, FROZEN, FULL, INDEXES, LONG_RUN};
use roomcast_cluster_tests::client::State;
use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::credentials::Endpoint;
use roomcast_cluster_tests::disk::Disk;
use roomcast_cluster_tests::fixture::{Fixture, calm, lifecycle_calm};
use roomcast_cluster_tests::operator::{Discovery, Operator};
use roomcast_cluster_tests::oracle::Report;
use roomcast_cluster_tests::oracle::lifecycle::Lifecycle;
use roomcast_cluster_tests::reference::{Additions, MEMBERS, Reference, Visitor};
use roomcast_cluster_tests::subscriber::Subscriber;
use tokio::time::{Instant, interval};

use self::customers::{CUSTOMERS, Customer, Site, TOKEN_LIFETIME};
use self::incidents::Watch;
use self::rules::Rules;
use self::usage::Usage;

const PROGRESS_EVERY: Duration = Duration::from_secs(15);
/// Long enough for every client that reconnects, and short enough to see other sessions expire.
const RESUME_WINDOW: Duration = Duration::from_secs(60);
/// Time in addition to the resume window for the log and the stream consumer to catch up.
const TOLD_WITHIN: Duration = Duration::from_secs(30);
/// The default of `KINDS`.
const KINDS: &str = "kill,pause,drain,full,old,frozen,flip,members,gateways";
/// The size of each node's own disk, if it has one. Space is allocated only when written.
const DISK_BYTES: u64 = 4 << 30;
/// The chat rooms retain events for 30 days, so only `retention_bytes` ends their growth.
/// With this value, both customers reach it in the first third of a long run.
const LONG_RUN_RETENTION_BYTES: &str = "16MiB";
/// One incident may raise this many critical alerts: its cause, and its effect on clients.
const CRITICAL_AT_ONCE_MAX: usize = 3;
/// Failed commands that the summary shows.
const EXAMPLES_MAX: usize = 10;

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

/// Injects faults until the end of the run, and periodically prints progress and takes samples.
async fn make_trouble(
    fixture: &mut Fixture,
    customers: &[Customer],
    chaos: &mut Chaos,
    usage: &mut Usage,
    period: Duration,
) -> io::Result<()> {
    let started = Instant::now();
    let mut ticks = interval(PROGRESS_EVERY);
    let progress = async {
        loop {
            ticks.tick().await;
            usage.sample(started.elapsed()).await;
            let acked: usize = customers
                .iter()
                .map(|customer| customer.oracle.acked_count())
                .sum();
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
    customers: &[Customer],
    chaos: &mut Chaos,
    rules: &mut Rules,
    period: Duration,
) -> Vec<Check> {
    let apis = Vec::from_iter((0..INDEXES).map(|index| fixture.cluster.api(index)));
    let mut usage = Usage::new(&fixture.cluster);
    let faults = make_trouble(fixture, customers, chaos, &mut usage, period);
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

fn check_clients(subscribers: &[&Subscriber], checks: &mut Vec<Check>) {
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

/// Checks the users' metadata and presence lists, and that a run that is long enough renews tokens.
async fn check_logins(
    users: &[&Subscriber],
    api: &Endpoint,
    period: Duration,
    checks: &mut Vec<Check>,
) {
    let logins = Vec::from_iter(users.iter().filter_map(|user| user.login.as_ref()));
    let verdicts = join_all(logins.iter().map(|login| login.check(api))).await;
    for verdict in verdicts.iter().filter_map(|verdict| verdict.as_ref().err()) {
        println!("  {verdict}");
    }
    let verdict: Result<(), String> = verdicts.into_iter().collect();
    checks.push(Check::of("metadata and presence", verdict));
    let renewals: u64 = logins.iter().map(|login| login.observed().renewals).sum();
    let diffs: u64 = logins
        .iter()
        .map(|login| login.observed().presence.diffs)
        .sum();
    let what = format!("{renewals} token renewals, {diffs} presence diffs");
    println!("soak: {what}");
    let passed = diffs > 0 && (renewals > 0 || period < TOKEN_LIFETIME);
    checks.push(Check { what, passed });
}

fn check_alerts(watch: &Watch, checks: &mut Vec<Check>) {
    let ((samples, raised), most) = (watch.judge.counts(), *watch.most_at_once.borrow());
    let what = format!("{raised} of {samples} samples had critical alerts, at most {most} at once");
    println!("soak: {what}");
    let passed = raised > 0 && most <= CRITICAL_AT_ONCE_MAX;
    checks.push(Check { what, passed });
    let faults = watch.judge.faults();
    let verdict = match faults.is_empty() {
        true => Ok(()),
        false => Err(faults.join("; ")),
    };
    checks.push(Check::of("critical alerts", verdict));
}

/// The reference deployment, with room for more nodes, and with times that suit a test.
fn spec(reference: &Reference, kinds: &[String], is_long: bool) -> ClusterSpec {
    let has_disks = kinds.iter().any(|kind| kind == FULL || kind == FROZEN);
    let spec = ClusterSpec {
        nodes: INDEXES,
        gateways: 0,
        disk_bytes: has_disks.then_some(DISK_BYTES),
        ..rules::configure(reference.spec())
    };
    let spec = spec.setting("resume_window", &format!("{}s", RESUME_WINDOW.as_secs()));
    match is_long {
        true => spec.setting("retention_bytes", LONG_RUN_RETENTION_BYTES),
        false => spec,
    }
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
    let reference = Reference::create(&Additions {
        policy: "'own:{sub}' = 'joined'\n'chat*' = { allow = 'publish', except = true }".to_owned(),
    })?;
    let is_long = period >= LONG_RUN;
    let spec = spec(&reference, &kinds, is_long);
    let (mut operator, mut cluster) = Operator::bootstrap(spec, discovery, MEMBERS).await?;
    operator.add_gateway(&mut cluster)?;
    operator.wait_ready(&cluster).await?;
    let haproxy = reference.haproxy(&cluster).await?;
    let site = Site {
        reference: &reference,
        haproxy: haproxy.addr,
        is_long,
    };
    let mut chaos = Chaos::new(seed, operator, customers::rooms(), &kinds)?;
    let (mut fixture, mut customers) = (Fixture::on(cluster)?, Vec::new());
    for customer in CUSTOMERS {
        customers.push(Customer::start(customer, &site, &mut fixture, &mut rng).await?);
    }
    let mut rules = Rules::default();
    let visitor = Visitor::of(&reference, haproxy.addr).await?;
    let watch = Watch::new(visitor, &fixture.cluster);
    let running = run(&mut fixture, &customers, &mut chaos, &mut rules, period);
    let mut checks = watch.during(running).await;
    join_all(customers.iter_mut().map(Customer::stop)).await;
    for customer in &customers {
        check_report(
            &customer.namespace,
            &calm(&customer.oracle).await,
            &mut checks,
        );
    }
    for customer in &customers {
        check_lifecycle(&customer.namespace, &customer.oracle.lifecycle, &mut checks).await;
    }
    let speakers = customers.iter().flat_map(|customer| &customer.speakers);
    let users = Vec::from_iter(fixture.subscribers.iter().chain(speakers));
    check_clients(&users, &mut checks);
    let api = fixture.cluster.api(chaos.operator.members()[0]);
    check_logins(&users, &api, period, &mut checks).await;
    // The last repair and the expiry of events have overlapped with the wait for the lifecycle.
    let members = chaos.operator.members();
    let repaired = chaos.damage.wait_repaired(&fixture.cluster, &members).await;
    println!("soak: {}", chaos.damage);
    checks.push(Check::of("repairs", repaired));
    let retained = rules.check_at_rest(&fixture.cluster).await;
    checks.push(Check::of("room rules at rest", retained));
    let incidents = watch.during(incidents::cause(&mut fixture.cluster, &members));
    checks.push(Check::of("incidents", incidents.await));
    check_alerts(&watch, &mut checks);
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
    println!("soak: seed {seed}, {minutes} min, {MEMBERS} members and a gateway at first");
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
