//! Measures durable publishes compared with NATS JetStream, and a restart with a long log.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::fixture::group_of;
use roomcast_cluster_tests::http::metric;
use roomcast_cluster_tests::raw::{RawClient, RawSpec};
use roomcast_load::socket::LeanSocket;

use crate::comparison::{Comparison, OURS};
use crate::load::nats::{self, Nats, NatsClient, Sync};
use crate::load::peers::BARE_ON_DISK;
use crate::load::publishers::{Publisher, Rate, measure};
use crate::{Meter, Settings, Table, WARM_UP, spec_of};

/// The size of the log that a restart reads.
const LOG_BYTES: u64 = 1 << 30;
/// The size of the events that fill the log.
const LARGE_BYTES: usize = 64 * 1024;

/// Measures durable publishes per second with many publishers that each wait for their
/// acknowledgement. JetStream has three replicas, and runs with and without a sync before each
/// acknowledgement.
pub(crate) async fn publishers(settings: &Settings, comparison: &mut Comparison) -> io::Result<()> {
    for count in [1, 64, 1_024] {
        let cluster = Cluster::start(&spec_of(3)).await?;
        let client = RawClient::start(RawSpec::new(cluster.clients()), Arc::new(|_| ()));
        let leader = group_of(&cluster, &Client::Raw(client)).await?;
        let leader = cluster.leader(leader).await?;
        let connections = connect(&cluster.clients(), leader, count).await?;
        let meter = Meter::start(&cluster);
        let rate = measure(connections, WARM_UP, settings.period).await?;
        add_rate(comparison, OURS, count, rate, &meter);
        drop(cluster);
        if settings.is_beside(BARE_ON_DISK.name) {
            let bare = BARE_ON_DISK.start().await?;
            let connections = connect(&bare.clients, 0, count).await?;
            let meter = Meter::of(bare.pids());
            let rate = measure(connections, WARM_UP, settings.period).await?;
            add_rate(comparison, BARE_ON_DISK.name, count, rate, &meter);
        }
        let Some(binary) = nats::binary() else {
            println!("  NATS_SERVER names no program: no peer");
            continue;
        };
        for (sync, name) in [
            (Sync::Always, "JetStream R3, sync always"),
            (Sync::Default, "JetStream R3, sync by default"),
        ] {
            let nats = Nats::start(&binary, sync).await?;
            let leader = nats.leader().await?;
            let mut connections = Vec::with_capacity(count);
            for number in 0..count {
                let addr = nats.clients[(leader + number) % nats.clients.len()];
                connections.push(NatsClient::connect(addr).await?);
            }
            let meter = Meter::of(nats.pids());
            let rate = measure(connections, WARM_UP, settings.period).await?;
            add_rate(comparison, name, count, rate, &meter);
        }
    }
    Ok(())
}

/// Connects publishers to the nodes in turn, starting with the leader.
async fn connect(nodes: &[SocketAddr], leader: usize, count: usize) -> io::Result<Vec<Publisher>> {
    let mut connections = Vec::with_capacity(count);
    for addr in nodes.iter().cycle().skip(leader).take(count) {
        connections.push(Publisher::new(LeanSocket::connect(*addr).await?));
    }
    Ok(connections)
}

/// Measures the size of a long log, and the time from `kill -9` until its node is ready.
pub(crate) async fn restart(settings: &Settings, table: &mut Table) -> io::Result<()> {
    let spec = spec_of(1).flag("--retention-bytes", &(4 * LOG_BYTES).to_string());
    let mut cluster = Cluster::start(&spec).await?;
    let written = "roomcast_log_written_bytes_total";
    let started = Instant::now();
    while metric(&cluster.metrics(0).await, written, &[]) < LOG_BYTES as f64 {
        let mut connections = Vec::new();
        for _ in 0..16 {
            let socket = LeanSocket::connect(cluster.addrs[0].client).await?;
            connections.push(Publisher::with_bytes(socket, LARGE_BYTES));
        }
        measure(connections, Duration::ZERO, settings.period).await?;
    }
    let rate = LOG_BYTES as f64 / started.elapsed().as_secs_f64() / 1e6;
    table.add("MB/s of large events written", 1, rate);
    let seconds = back_after_kill(&mut cluster).await?;
    table.add("s from kill -9 to ready, 1 GiB of log", 1, seconds);
    Ok(())
}

/// Seconds until the first node is ready again after `kill -9`.
pub(crate) async fn back_after_kill(cluster: &mut Cluster) -> io::Result<f64> {
    cluster.nodes[0].kill9()?;
    let killed = Instant::now();
    cluster.restart(0).await?;
    Ok(killed.elapsed().as_secs_f64())
}

fn add_rate(comparison: &mut Comparison, who: &str, count: usize, rate: Rate, meter: &Meter) {
    let figures = [
        ("acknowledged/s", rate.per_second),
        ("p50 ms", rate.p50_ms),
        ("p99 ms", rate.p99_ms),
        (
            "server CPU µs each",
            meter.server() * 1e6 / rate.total as f64,
        ),
    ];
    let title = format!("{count} publisher(s), each durable publish acknowledged");
    comparison.add(&title, who, &figures, meter.doubts());
}
