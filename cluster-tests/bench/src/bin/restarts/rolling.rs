//! Drains and restarts every node in turn while clients publish.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::leaders;
use roomcast_cluster_tests::publisher::{PublishSpec, Timing};
use roomcast_testkit::proxy::Route;
use tokio::time::{Instant, sleep};

use super::downtime::IdleClients;

/// The deadline for a drained node to exit.
const END_WITHIN: Duration = Duration::from_secs(60);
/// Rooms, each with a publisher on every node.
const ROOMS: [&str; 2] = ["lobby", "hall"];
/// The undisturbed time before and after the restarts.
const QUIET: Duration = Duration::from_secs(3);
/// How many of the slowest publishes are printed, with the step in progress at that time.
const SHOWN: usize = 8;

pub(crate) async fn measure(nodes: usize, sockets: usize) -> io::Result<()> {
    let mut fixture = Fixture::open(&ClusterSpec::new(nodes)).await?;
    fixture.subscribe_everywhere(&["lobby", "hall"]).await?;
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    let crowd = IdleClients::gather(&fixture.cluster.clients(), sockets, |number| number).await?;
    for (room, seed) in ROOMS.into_iter().zip(1..) {
        let seed = 100 * seed;
        fixture.publish_everywhere(&PublishSpec {
            seed,
            ..PublishSpec::new(room)
        });
    }
    sleep(QUIET).await;
    println!("  leaders: {:?}", leaders::counts(&fixture.cluster).await?);
    let steps = restart_all(&mut fixture).await?;
    let (began, over) = (steps[1].0, steps[steps.len() - 1].0);
    sleep(QUIET).await;
    println!(
        "  {:.1} s; leaders: {:?}",
        (over - began).as_secs_f64(),
        leaders::counts(&fixture.cluster).await?
    );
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
    let report = fixture.calm().await;
    println!("  {report}");
    let took = took.iter().flat_map(|took| took.lock().clone());
    tell(took.collect(), &steps, &refusals);
    let unrecovered = crowd.returns.unrecovered.load(Ordering::Relaxed)
        + fixture
            .subscribers
            .iter()
            .filter(|subscriber| subscriber.client.state().fresh > 1)
            .count();
    println!(
        "  idle clients came back {} times, {} of them told to wait; sessions not recovered: \
         {unrecovered}",
        crowd.returns.back.lock().len(),
        crowd.returns.told_to_wait.load(Ordering::Relaxed),
    );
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

/// Prints the publish latencies, and the steps during which the slowest occurred.
fn tell(took: Vec<Timing>, steps: &[(Instant, String)], refusals: &BTreeMap<String, u64>) {
    let (whole, failed): (Vec<Timing>, Vec<Timing>) =
        took.into_iter().partition(|took| took.failed == 0);
    println!(
        "  acknowledged at the first attempt: {}; refused: {refusals:?}",
        spread(whole.clone())
    );
    println!("  at a later one: {}", spread(failed.clone()));
    for mut slowest in [whole, failed] {
        slowest.sort_by_key(|took| std::cmp::Reverse(took.time));
        for took in slowest.iter().take(SHOWN) {
            let step = steps.iter().rfind(|(at, _)| *at <= took.sent);
            let (at, step) = step.unwrap_or(&steps[0]);
            println!(
                "    {} ms, {} ms after \"{step}\"",
                took.time.as_millis(),
                took.sent.saturating_duration_since(*at).as_millis(),
            );
        }
    }
}

fn spread(mut took: Vec<Timing>) -> String {
    took.sort_by_key(|took| took.time);
    let at = |share: f64| {
        let place = (took.len() as f64 * share) as usize;
        let took = took.get(place.min(took.len().saturating_sub(1)));
        took.map_or(0.0, |took| took.time.as_secs_f64() * 1e3)
    };
    format!(
        "{} publishes, p50 {:.1} ms, p99 {:.1} ms, slowest {:.0} ms",
        took.len(),
        at(0.5),
        at(0.99),
        at(1.0)
    )
}
