//! Measures the cost of a delivery in one large room.
//!
//! Most of that cost is the kernel's, for one socket write per delivery. At saturation, a server
//! combines events into one write, which lowers that cost.

use std::io;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::procfs::thread_times;
use roomcast_load::tally::Tally;

use super::Settings;
use super::delivery::DeliveryRun;
use super::servers::Server;
use crate::load::room::{ConnectMode, ROOM};
use crate::report::Report;
use crate::spec_of;

/// Events in flight at saturation.
const IN_FLIGHT: usize = 8;
const PACED_PER_SECOND: u32 = 60;
/// Worker threads of a node, as on a machine with that many cores.
const WORKERS: usize = 8;

/// Publishes to one room, whose members are spread over the nodes.
pub(super) async fn fan_out(
    settings: &Settings,
    server: &Server,
    mode: ConnectMode,
    report: &mut Report,
) -> io::Result<()> {
    let count = settings.sockets;
    let sockets = server.connect(mode, count, ROOM).await?;
    let tally = Tally::new(count, IN_FLIGHT);
    let mut run = DeliveryRun::begin(server, vec![ROOM.to_owned()], sockets, tally).await?;
    let by = match mode {
        ConnectMode::WebSocket | ConnectMode::Narrow | ConnectMode::NamingRoom => "",
        ConnectMode::WithMeta => " with metadata",
        ConnectMode::Polling => " by polling and upgrade elsewhere",
    };
    let title = format!("{count} sockets{by} in a room");
    let period = settings.period;
    run.measure_both(PACED_PER_SECOND, IN_FLIGHT, period, &title, report)
        .await
}

/// Measures the fan-out with metadata that includes the sender. `fan_out` is its baseline.
pub(super) async fn meta(settings: &Settings, report: &mut Report) -> io::Result<()> {
    for count in [1, 3] {
        let cluster = Cluster::start(&spec_of(count)).await?;
        fan_out(
            settings,
            &Server::of(&cluster),
            ConnectMode::WithMeta,
            report,
        )
        .await?;
    }
    Ok(())
}

/// Measures the fan-out to sockets that upgraded at a node other than their first.
pub(super) async fn upgrade(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let cluster = Cluster::start(&spec_of(3)).await?;
    fan_out(
        settings,
        &Server::of(&cluster),
        ConnectMode::Polling,
        report,
    )
    .await?;
    for result in ["moved", "carried"] {
        let label = format!("result=\"{result}\"");
        let name = "roomcast_forwarded_upgrades_total";
        let total = cluster.metric_total(name, &[&label]).await;
        report.add_figure(&format!("upgrades elsewhere: {result}"), 3, total);
    }
    Ok(())
}

/// Measures how one room's work spreads over the threads of a node configured for more cores.
pub(super) async fn threads(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let mut spec = spec_of(1);
    spec.env = vec![("TOKIO_WORKER_THREADS".to_owned(), WORKERS.to_string())];
    let cluster = Cluster::start(&spec).await?;
    let server = Server::of(&cluster);
    fan_out(
        settings,
        &server,
        ConnectMode::WebSocket,
        &mut Report::default(),
    )
    .await?;
    let times = cluster.nodes[0].pid().map_or_else(Vec::new, thread_times);
    let all = times.iter().sum();
    for (rank, time) in (1..=WORKERS).zip(times) {
        let row = format!("% of the CPU for one room, thread {rank} of {WORKERS}");
        report.add_figure(&row, 1, 100.0 * time.div_duration_f64(all));
    }
    Ok(())
}
