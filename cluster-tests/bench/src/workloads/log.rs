//! Measures durable publishes compared with NATS JetStream.

use std::io;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::reference::{Additions, Reference};
use roomcast_load::socket::LeanSocket;

use super::Settings;
use super::servers::{OURS, REFERENCE, start_reference};
use crate::load::nats::{self, Nats, NatsClient, Sync};
use crate::load::publishers::{Publisher, Rate, measure};
use crate::load::users::Users;
use crate::report::Report;
use crate::{Meter, WARM_UP, spec_of};

/// Measures durable publishes per second with many publishers that each wait for their
/// acknowledgement. JetStream has three replicas, and runs with and without a sync before each
/// acknowledgement.
pub(super) async fn publishers(settings: &Settings, report: &mut Report) -> io::Result<()> {
    for count in [1, 64, 1_024] {
        let cluster = Cluster::start(&spec_of(3)).await?;
        measure_ours(cluster, None, count, settings, report).await?;
        if settings.selects(REFERENCE) {
            let reference = Reference::create(&Additions::default())?;
            let users = Users::new(&reference, "acme", count);
            let cluster = start_reference(&reference).await?;
            measure_ours(cluster, Some(&users), count, settings, report).await?;
        }
        let Some(binary) = nats::binary() else {
            eprintln!("  NATS_SERVER names no program: no peer");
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
            add_rate(report, name, count, rate, &meter);
        }
    }
    Ok(())
}

/// Connects publishers to the nodes in turn, starting with the leader, and measures them.
async fn measure_ours(
    cluster: Cluster,
    users: Option<&Users>,
    count: usize,
    settings: &Settings,
    report: &mut Report,
) -> io::Result<()> {
    let (name, namespace) =
        users.map_or((OURS, "/"), |users| (REFERENCE, users.namespace.as_str()));
    let leader = cluster.leader_of(namespace).await?;
    let mut connections = Vec::with_capacity(count);
    for addr in cluster
        .clients()
        .into_iter()
        .cycle()
        .skip(leader)
        .take(count)
    {
        connections.push(Publisher::new(match users {
            Some(users) => users.connect(addr).await?,
            None => LeanSocket::connect(addr).await?,
        }));
    }
    let meter = Meter::start(&cluster);
    let rate = measure(connections, WARM_UP, settings.period).await?;
    add_rate(report, name, count, rate, &meter);
    Ok(())
}

fn add_rate(report: &mut Report, who: &str, count: usize, rate: Rate, meter: &Meter) {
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
    report.add(&title, who, &figures, meter.doubts());
}
