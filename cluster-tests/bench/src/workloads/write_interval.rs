//! Measures what `write_interval` saves in a busy room, and how much latency it adds.

use std::io;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_load::tally::Tally;

use super::Settings;
use super::delivery::DeliveryRun;
use super::servers::Server;
use crate::load::paced::Pace;
use crate::load::room::{ConnectMode, ROOM};
use crate::report::{NO_REMARKS, Report};
use crate::spec_of;

const PER_SECOND: u32 = 200;
const INTERVALS: [&str; 3] = ["0ms", "5ms", "20ms"];

pub(super) async fn run(settings: &Settings, report: &mut Report) -> io::Result<()> {
    let count = settings.sockets;
    let title = format!("{count} sockets in a room, {PER_SECOND} publishes/s, by write interval");
    for interval in INTERVALS {
        let cluster = Cluster::start(&spec_of(3).flag("--write-interval", interval)).await?;
        let mut server = Server::of(&cluster);
        server.name = interval.to_owned();
        let sockets = server.connect(ConnectMode::WebSocket, count, ROOM).await?;
        let (rooms, tally) = (vec![ROOM.to_owned()], Tally::new(count, 0));
        let mut run = DeliveryRun::begin(&server, rooms, sockets, tally).await?;
        let before = cluster.metric_total("roomcast_writes_total", &[]).await;
        run.measure(Pace::PerSecond(PER_SECOND), settings.period, &title, report)
            .await?;
        let writes = cluster.metric_total("roomcast_writes_total", &[]).await - before;
        let deliveries = cluster.metric_total("roomcast_deliveries_total", &[]).await;
        let figures = [("writes per delivery", writes / deliveries)];
        report.add(&format!("{title}: writes"), interval, &figures, NO_REMARKS);
    }
    Ok(())
}
