//! Measures durable publishes over gRPC and HTTP, compared with sockets in the same run.

use std::io;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_load::socket::LeanSocket;

use super::Settings;
use crate::load::api_publishers::{GrpcPublisher, HttpPublisher};
use crate::load::publishers::{Publisher, Publishing, Rate, measure};
use crate::report::Report;
use crate::{Meter, WARM_UP, spec_of};

/// Events per batch call.
const BATCH: usize = 100;

/// Measures acknowledged events per second and call latency, by protocol and publisher count.
pub(super) async fn publishes(settings: &Settings, report: &mut Report) -> io::Result<()> {
    for nodes in [1, 3] {
        for count in [1, 64] {
            let spec = spec_of(nodes);
            let cluster = Cluster::start(&spec).await?;
            let mut sockets = Vec::new();
            for number in 0..count {
                let addr = cluster.addrs[number % nodes].client;
                sockets.push(Publisher::new(LeanSocket::connect(addr).await?));
            }
            run(
                settings,
                &cluster,
                report,
                ("a socket each", count, 1),
                sockets,
            )
            .await?;
            let mut clients = Vec::new();
            for number in 0..count {
                clients.push(HttpPublisher::new(cluster.addrs[number % nodes].api));
            }
            run(settings, &cluster, report, ("HTTP", count, 1), clients).await?;
            for batch in [1, BATCH] {
                let mut shared = Vec::new();
                for addrs in &cluster.addrs {
                    shared.push(GrpcPublisher::connect(addrs.api, batch).await?);
                }
                let clients = (0..count).map(|number| shared[number % nodes].clone());
                let who = if batch == 1 {
                    "gRPC"
                } else {
                    "gRPC, 100 a call"
                };
                run(
                    settings,
                    &cluster,
                    report,
                    (who, count, batch),
                    clients.collect(),
                )
                .await?;
            }
        }
    }
    Ok(())
}

async fn run<P: Publishing>(
    settings: &Settings,
    cluster: &Cluster,
    report: &mut Report,
    (who, count, batch): (&str, usize, usize),
    publishers: Vec<P>,
) -> io::Result<()> {
    let nodes = cluster.nodes.len();
    let meter = Meter::start(cluster);
    let rate: Rate = measure(publishers, WARM_UP, settings.period).await?;
    let row = |what: &str| format!("{who}, {count} publisher(s): {what}");
    let events = rate.per_second * batch as f64;
    report.add_figure(&row("acknowledged/s"), nodes, events);
    report.add_figure(&row("p50 ms"), nodes, rate.p50_ms);
    report.add_figure(&row("p99 ms"), nodes, rate.p99_ms);
    report.add_figure(&row("foreign cores"), nodes, meter.foreign());
    Ok(())
}
