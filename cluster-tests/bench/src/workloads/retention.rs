//! Measures disk usage relative to retained data when the same batches hold one namespace with a
//! long retention and one with a retention of seconds. Also measures reading the first namespace.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http::metric;
use roomcast_load::socket::LeanSocket;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Settings;
use crate::report::Report;
use crate::{Meter, REST, spec_of};

/// The retention of the two namespaces, as a flag value.
const RETENTION: &str = "/audit=7d/7d,/chat=10s/1s";
/// One in this many events goes to the namespace with the long retention.
const SHARE: u64 = 25;
/// Bytes of each.
const EVENT_BYTES: usize = 4 * 1024;
/// Connections, each with one publish in flight.
const PUBLISHERS: u64 = 64;
/// How often disk usage and retained bytes are compared.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The delay before the first comparison, because even an empty log has a segment.
const FILLING: Duration = Duration::from_secs(20);
/// How long an idle node needs to free all the space that it can.
const RESTING: Duration = Duration::from_secs(150);
/// Events per history page.
const PAGE: u64 = 100;

/// The size of the log files and of the retained data, in MB.
async fn sizes(cluster: &Cluster) -> (f64, f64) {
    let text = cluster.metrics(0).await;
    let sum = |name| metric(&text, name, &[]) / 1e6;
    (
        sum("roomcast_log_disk_bytes"),
        sum("roomcast_events_kept_bytes"),
    )
}

/// Publishes to both namespaces until `stopped` is set.
async fn publish(mut socket: LeanSocket, number: u64, stopped: Arc<AtomicBool>) -> io::Result<()> {
    for namespace in ["/audit", "/chat"] {
        socket.enter(namespace, "").await?;
    }
    let publish = json!(["publish", "r", "m", "x".repeat(EVENT_BYTES)]).to_string();
    for event in number.. {
        if stopped.load(Ordering::Relaxed) {
            break;
        }
        let namespace = if event % SHARE == 0 {
            "/audit"
        } else {
            "/chat"
        };
        socket.select(namespace);
        socket.ask(&publish).await?;
    }
    Ok(())
}

/// Reads the whole history of the room in `/audit`, and returns the number of events.
async fn read_all(cluster: &Cluster) -> io::Result<u64> {
    let mut socket = LeanSocket::connect(cluster.addrs[0].client).await?;
    socket.enter("/audit", "").await?;
    let (mut count, mut options, mut more) = (0, json!({ "limit": PAGE }), true);
    while more {
        let history = json!(["history", "r", options]);
        let mut page = socket.query(&history.to_string()).await?;
        count += page["events"].as_array().map_or(0, Vec::len) as u64;
        more = page["more"] == true;
        options["after"] = page["offset"].take();
    }
    Ok(count)
}

/// Runs the retention measurement.
pub(super) async fn disk_usage(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let spec = spec_of(1)
        .flag("--groups", "1")
        .setting("retention_by_namespace", RETENTION)
        .setting("retention_bytes", "64GiB");
    let cluster = Cluster::start(&spec).await?;
    let stopped = Arc::new(AtomicBool::new(false));
    let mut publishers = JoinSet::new();
    for number in 0..PUBLISHERS {
        let socket = LeanSocket::connect(cluster.addrs[0].client).await?;
        publishers.spawn(publish(socket, number, Arc::clone(&stopped)));
    }
    sleep(FILLING).await;
    let mut worst = (0.0, 0.0, 0.0);
    let mut looks = Vec::new();
    let started = Instant::now();
    while started.elapsed() < settings.period {
        sleep(LOOK_EVERY).await;
        let (disk, kept) = sizes(&cluster).await;
        looks.push(disk / kept);
        if disk / kept > worst.0 {
            worst = (disk / kept, disk, kept);
        }
    }
    stopped.store(true, Ordering::Relaxed);
    while let Some(ended) = publishers.join_next().await {
        ended.map_err(io::Error::other)??;
    }
    looks.sort_by(f64::total_cmp);
    let row = |what: &str| format!("one event in {SHARE} kept, {what}");
    report.add_figure(&row("writing: worst disk / retained"), 1, worst.0);
    report.add_figure(&row("writing: median"), 1, looks[looks.len() / 2]);
    report.add_figure(&row("writing: MB of disk at worst"), 1, worst.1);
    report.add_figure(&row("writing: MB retained at worst"), 1, worst.2);
    let resting = Instant::now();
    while resting.elapsed() < RESTING {
        sleep(REST).await;
        let (disk, kept) = sizes(&cluster).await;
        eprintln!("  {:?}: {disk:.0} MB for {kept:.0}", resting.elapsed());
    }
    let (disk, kept) = sizes(&cluster).await;
    report.add_figure(&row("at rest: disk / retained"), 1, disk / kept);
    report.add_figure(&row("at rest: MB of disk"), 1, disk);
    report.add_figure(&row("at rest: MB retained"), 1, kept);
    let (meter, started) = (Meter::start(&cluster), Instant::now());
    let events = read_all(&cluster).await? as f64;
    let seconds = started.elapsed().as_secs_f64();
    let known = metric(&cluster.metrics(0).await, "roomcast_events_kept", &[]);
    report.add_figure(&row("history: events missing"), 1, known - events);
    report.add_figure(&row("history: events/s"), 1, events / seconds);
    report.add_figure(
        &row("history: server CPU µs per event"),
        1,
        meter.server() * 1e6 / events,
    );
    Ok(())
}
