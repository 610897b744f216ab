//! Measures whether the cost of a recovery depends on the missed events or on all published events.
//! Also measures the memory that the log and the state use for retained events.
//!
//! A quiet room costs more per event, because a node verifies a whole batch to replay one event.

use std::io;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http::metric;
use roomcast_load::socket::LeanSocket;
use tokio::time::timeout;

use crate::load::publishers::{Publisher, publish_each};
use crate::load::session::SavedSession;
use crate::report::Report;
use crate::{Meter, REST, spec_of};

/// Events published while the sockets are disconnected.
const EVENTS: u64 = 512_000;
/// Publishers, each with one publish in flight.
const PUBLISHERS: u64 = 256;
/// Sockets that recover sequentially for each result.
const RESUMES: u64 = 20;
/// The deadline for one replay.
const LIMIT: Duration = Duration::from_secs(60);

/// Measures recoveries in rooms that receive different shares of the events.
pub(super) async fn replay(report: &mut Report) -> io::Result<()> {
    let spec = spec_of(1)
        .setting("retention_min", "10m")
        .setting("resume_window", "10m");
    for share in [10, 1_000, 10_000] {
        let cluster = Cluster::start(&spec).await?;
        let addr = cluster.addrs[0].client;
        let mut away = Vec::new();
        for room in 0..RESUMES {
            let expected = EVENTS / share + u64::from(room % share < EVENTS % share);
            let (_, gone) =
                SavedSession::join(addr, &format!("r{}", room % share), expected).await?;
            away.push(gone);
        }
        let mut publishers = Vec::new();
        for number in 0..PUBLISHERS {
            let socket = LeanSocket::connect(addr).await?;
            publishers.push(Publisher::new(socket).over_rooms(share, number, PUBLISHERS));
        }
        tokio::time::sleep(REST).await;
        let before = Meter::start(&cluster).resident();
        publish_each(publishers, EVENTS / PUBLISHERS).await?;
        tokio::time::sleep(REST).await;
        let meter = Meter::start(&cluster);
        let row = |what: &str| format!("replay of one event in {share}: {what}");
        if share == 1_000 {
            memory(report, &cluster, meter.resident().saturating_sub(before)).await;
        }
        let started = Instant::now();
        let mut events = 0;
        for away in &away {
            let resumed = timeout(LIMIT, away.resume(addr)).await;
            events += resumed.map_err(io::Error::other)??;
        }
        let seconds = started.elapsed().as_secs_f64();
        let (cpu, foreign) = (meter.server(), meter.foreign());
        report.add_figure(&row("missed each"), 1, events as f64 / RESUMES as f64);
        report.add_figure(&row("ms each"), 1, seconds * 1e3 / RESUMES as f64);
        report.add_figure(&row("events/s"), 1, events as f64 / seconds);
        report.add_figure(
            &row("server CPU µs per event"),
            1,
            cpu * 1e6 / events as f64,
        );
        report.add_figure(&row("foreign cores"), 1, foreign);
    }
    Ok(())
}

/// Reports the memory retained per million small events.
async fn memory(report: &mut Report, cluster: &Cluster, grown: u64) {
    let millions = EVENTS as f64 / 1e6;
    let text = cluster.metrics(0).await;
    let log = metric(&text, "roomcast_log_memory_bytes", &[]);
    report.add_figure(
        "MB of index and cache per M events",
        1,
        log / 1e6 / millions,
    );
    report.add_figure("MB of RSS per M events", 1, grown as f64 / 1e6 / millions);
}
