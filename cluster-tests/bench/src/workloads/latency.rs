//! Measures the latency from a publish at one node to its delivery at another.

use std::io;

use roomcast_load::latencies::Latencies;
use roomcast_load::tally::Tally;

use super::Settings;
use super::servers::Server;
use crate::WARM_UP;
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, connect, listen};
use crate::report::Report;

const PER_SECOND: u32 = 100;

/// Measures from each node to the next in turn, because the leader's location matters.
pub(super) async fn latency(
    settings: &Settings,
    server: &Server,
    report: &mut Report,
) -> io::Result<()> {
    let (nodes, meter) = (server.clients.len(), server.meter());
    let mut latencies = Latencies::default();
    for from in 0..nodes {
        let (to, room) = ((from + 1) % nodes, format!("from-{from}"));
        let listener = connect(&server.clients[to..=to], ConnectMode::WebSocket, 1, &room).await?;
        let tally = Tally::new(1, 0);
        let _listener = listen(listener, &tally);
        let mut publisher = PacedPublisher::to_room(server.publisher(from).await?, &room);
        let pace = Pace::PerSecond(PER_SECOND);
        publisher.publish_for(pace, &tally, WARM_UP).await?;
        tally.take_latencies();
        let period = settings.period / u32::try_from(nodes).unwrap_or(1);
        publisher.publish_for(pace, &tally, period).await?;
        latencies.merge(&tally.take_latencies());
    }
    let figures = [("p50 ms", latencies.ms(50)), ("p99 ms", latencies.ms(99))];
    let title = format!("from one node to the next, {PER_SECOND} publishes/s");
    report.add(&title, &server.name, &figures, meter.doubts());
    Ok(())
}
