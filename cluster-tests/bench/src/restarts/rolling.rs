//! Drains and restarts every node in turn while clients publish.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::leaders;
use roomcast_cluster_tests::publisher::{PublishSpec, Timing};
use roomcast_load::latencies::Latencies;
use roomcast_testkit::proxy::Route;
use tokio::time::{Instant, sleep};

use super::idle_clients::IdleClients;
use crate::report::{NO_REMARKS, Report};
use crate::spec_of;

/// The deadline for a drained node to exit.
const END_WITHIN: Duration = Duration::from_secs(60);
/// Rooms, each with a publisher on every node.
const ROOMS: [&str; 2] = ["lobby", "hall"];
/// The undisturbed time before and after the restarts.
const QUIET: Duration = Duration::from_secs(3);
/// How many of the slowest publishes are printed, with the step in progress at that time.
const SHOWN: usize = 8;

pub(crate) async fn measure(nodes: usize, sockets: usize, report: &mut Report) -> io::Result<()> {
    let mut fixture = Fixture::open(&spec_of(nodes)).await?;
    fixture.subscribe_everywhere(&["lobby", "hall"]).await?;
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    let crowd = IdleClients::gather(&fixture.cluster.clients(), sockets).await?;
    for (room, seed) in ROOMS.into_iter().zip(1..) {
        let seed = 100 * seed;
        fixture.publish_everywhere(&PublishSpec {
            seed,
            ..PublishSpec::new(room)
        });
    }
    sleep(QUIET).await;
    eprintln!("  leaders: {:?}", leaders::counts(&fixture.cluster).await?);
    let steps = restart_all(&mut fixture).await?;
    let (began, over) = (steps[1].0, steps[steps.len() - 1].0);
    sleep(QUIET).await;
    eprintln!("  leaders: {:?}", leaders::counts(&fixture.cluster).await?);
    let took: Vec<_> = fixture
        .publishers
        .iter()
        .map(|publisher| publisher.took.clone())
        .collect();
    let mut refusals: BTreeMap<String, u64> = BTreeMap::new();
    for publisher in &fixture.publishers {
        for (code, count) in &*publisher.refusals.lock() {
            *refusals.entry(code.clone()).or_default() += count;
        }
    }
    let verdict = fixture.calm().await;
    eprintln!("  {verdict}");
    let table = format!("a rolling restart of {nodes} nodes with {sockets} idle clients");
    let took = took.iter().flat_map(|took| took.lock().clone());
    let (direct, retried): (Vec<Timing>, Vec<Timing>) = took.partition(|took| took.failed == 0);
    let publishes = format!("publishes during {table}");
    for (row, took) in [("first attempt", direct), ("later attempt", retried)] {
        report.add(&publishes, row, &latencies(&took), NO_REMARKS);
        print_slowest(took, &steps);
    }
    let unrecovered = crowd.returns.unrecovered.load(Ordering::Relaxed)
        + fixture
            .subscribers
            .iter()
            .filter(|subscriber| subscriber.client.state().fresh > 1)
            .count();
    let count = |counter: &AtomicUsize| counter.load(Ordering::Relaxed) as f64;
    let figures = [
        ("seconds", (over - began).as_secs_f64()),
        ("reconnects", count(&crowd.returns.succeeded)),
        ("attempts told to wait", count(&crowd.returns.told_to_wait)),
        ("other failed attempts", count(&crowd.returns.failed)),
        ("sessions not recovered", unrecovered as f64),
    ];
    let rejected = refusals
        .iter()
        .map(|(code, count)| format!("publish `{code}`: {count}"));
    report.add(&table, "all clients", &figures, rejected);
    Ok(())
}

/// The steps of the restart, with their times.
type Steps = Vec<(Instant, String)>;

/// Drains each node and starts it again.
async fn restart_all(fixture: &mut Fixture) -> io::Result<Steps> {
    let mut steps = vec![(Instant::now(), "before".to_owned())];
    for node in 0..fixture.cluster.nodes.len() {
        let id = node + 1;
        steps.push((Instant::now(), format!("node {id} drains")));
        fixture.cluster.nodes[node].terminate()?;
        let ended = fixture.cluster.nodes[node].wait_exit(END_WITHIN).await?;
        assert!(ended.is_some_and(|status| status.success()), "node {id}");
        steps.push((Instant::now(), format!("node {id} starts")));
        fixture.cluster.restart(node).await?;
    }
    steps.push((Instant::now(), "after".to_owned()));
    Ok(steps)
}

/// Prints the steps during which the slowest publishes occurred.
fn print_slowest(mut took: Vec<Timing>, steps: &[(Instant, String)]) {
    took.sort_by_key(|took| std::cmp::Reverse(took.time));
    for took in took.iter().take(SHOWN) {
        let step = steps.iter().rfind(|(at, _)| *at <= took.sent);
        let (at, step) = step.unwrap_or(&steps[0]);
        eprintln!(
            "    {} ms, {} ms after \"{step}\"",
            took.time.as_millis(),
            took.sent.saturating_duration_since(*at).as_millis(),
        );
    }
}

fn latencies(took: &[Timing]) -> [(&'static str, f64); 4] {
    let micros = |took: &Timing| u32::try_from(took.time.as_micros()).unwrap_or(u32::MAX);
    let times = Latencies::new(took.iter().map(micros).collect());
    [
        ("acknowledged", took.len() as f64),
        ("p50 ms", times.ms(50)),
        ("p99 ms", times.ms(99)),
        ("longest ms", times.longest_ms()),
    ]
}
