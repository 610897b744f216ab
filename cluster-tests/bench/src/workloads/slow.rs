//! Measures how slow sockets affect the other sockets.

use std::io;
use std::time::Duration;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http::metric;
use roomcast_load::socket::LeanSocket;
use roomcast_load::tally::Tally;
use tokio::time::sleep;

use super::Settings;
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, ROOM, connect, listen, sip};
use crate::report::Report;
use crate::{Meter, WARM_UP, spec_of};

/// The event rate with slow sockets. It must fill their outboxes during the warm-up.
const BESIDE_SLOW_PER_SECOND: u32 = 30;
const BESIDE_SLOW_BYTES: usize = 8 * 1024;

/// Measures deliveries to one room, first alone and then with as many sockets that read one byte
/// per second.
pub(super) async fn slow(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let cluster = Cluster::start(&spec_of(1)).await?;
    let (nodes, count) = (1, settings.sockets);
    let sockets = connect(&cluster.clients(), ConnectMode::WebSocket, count, ROOM).await?;
    let tally = Tally::new(count, 0);
    let listeners = listen(sockets, &tally);
    let socket = LeanSocket::connect(cluster.addrs[0].client).await?;
    let mut publisher = PacedPublisher::new(socket).with_body(BESIDE_SLOW_BYTES);
    let pace = Pace::PerSecond(BESIDE_SLOW_PER_SECOND);
    let mut sipping = None;
    for beside in [0, count] {
        if beside > 0 {
            let sockets = connect(&cluster.clients(), ConnectMode::Narrow, beside, ROOM).await?;
            sipping = Some(sip(sockets, &tally));
        }
        let row = |what: &str| format!("{count} sockets beside {beside} slow: {what}");
        publisher.publish_for(pace, &tally, WARM_UP).await?;
        let meter = Meter::start(&cluster);
        report.add_figure(&row("RSS MB before"), nodes, meter.resident() as f64 / 1e6);
        let before = tally.counts().deliveries;
        tally.take_latencies();
        let published = publisher.publish_for(pace, &tally, settings.period).await?;
        let (cpu, foreign) = (meter.server(), meter.foreign());
        sleep(Duration::from_millis(500)).await;
        let deliveries = tally.counts().deliveries - before;
        let missing = (published.acked * count as u64).saturating_sub(deliveries);
        let latencies = tally.take_latencies();
        report.add_figure(&row("RSS MB after"), nodes, meter.resident() as f64 / 1e6);
        let cores = cpu / published.elapsed.as_secs_f64();
        report.add_figure(&row("server cores"), nodes, cores);
        report.add_figure(&row("foreign cores"), nodes, foreign);
        report.add_figure(&row("p50 ms"), nodes, latencies.ms(50));
        report.add_figure(&row("p99 ms"), nodes, latencies.ms(99));
        report.add_figure(&row("deliveries missing"), nodes, missing as f64);
        let text = cluster.metrics(0).await;
        let catching_up = metric(&text, "roomcast_catching_up_sockets", &[]);
        report.add_figure(&row("catching up"), nodes, catching_up);
        let faults = tally.faults();
        report.add_figure(&row("lost or out of order"), nodes, faults as f64);
    }
    drop((listeners, sipping));
    Ok(())
}
