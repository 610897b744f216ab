//! Measures how costs grow with the number of sockets, rooms and events, in steps of ten times.

use std::io;
use std::time::Duration;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_load::tally::Tally;

use crate::comparison::Comparison;
use crate::delivery::DeliveryRun;
use crate::durable::publish;
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, ROOM, connect};
use crate::log::back_after_kill;
use crate::servers::Server;
use crate::{REST, Settings, Table, spec_of};

/// Some machines allow only 20,000 open files per process, and the benchmark is one process.
const SOCKETS: [usize; 4] = [100, 1_000, 10_000, 18_000];
const ROOMS: [usize; 3] = [1, 1_000, 100_000];
const EVENTS: [u64; 2] = [100_000, 1_000_000];
/// Events in flight to a large room.
const IN_FLIGHT: usize = 8;
/// Unacknowledged publishes in flight.
const OUTSTANDING: u64 = 512;

/// Runs the growth measurements on a single node, to exclude other influences.
pub(crate) async fn growth(
    settings: &Settings,
    table: &mut Table,
    comparison: &mut Comparison,
) -> io::Result<()> {
    for count in SOCKETS {
        let cluster = Cluster::start(&spec_of(1)).await?;
        let server = Server::of(&cluster);
        let sockets = connect(&server.clients, ConnectMode::WebSocket, count, ROOM).await?;
        let tally = Tally::new(count, IN_FLIGHT);
        let mut run = DeliveryRun::begin(&server, vec![ROOM.to_owned()], sockets, tally).await?;
        let title = format!("{count} sockets in a room, {IN_FLIGHT} publishes in flight");
        run.measure(Pace::Places, settings.period, &title, comparison)
            .await?;
    }
    for count in ROOMS {
        let cluster = Cluster::start(&spec_of(1)).await?;
        let rooms = (0..count).map(|room| format!("room-{room}")).collect();
        let server = Server::of(&cluster);
        let mut publisher = PacedPublisher::to_rooms(server.publisher(0).await?, rooms);
        let (_, each) = publish(settings, &cluster, &mut publisher, OUTSTANDING).await?;
        table.add(&format!("CPU µs a publish, over {count} room(s)"), 1, each);
    }
    for count in EVENTS {
        restart(count, table).await?;
    }
    Ok(())
}

/// Measures the memory and the restart time of a node that retains `events` events.
async fn restart(events: u64, table: &mut Table) -> io::Result<()> {
    let spec = spec_of(1)
        .flag("--retention-min", "10m")
        .flag("--retention-count", "2000000");
    let mut cluster = Cluster::start(&spec).await?;
    let server = Server::of(&cluster);
    let before = server.meter().resident();
    let mut publisher = PacedPublisher::to_room(server.publisher(0).await?, "kept");
    let (tally, pace) = (Tally::new(0, 0), Pace::Outstanding(OUTSTANDING));
    while publisher.published() < events {
        publisher
            .publish_for(pace, &tally, Duration::from_millis(500))
            .await?;
    }
    tokio::time::sleep(REST).await;
    let resident = server.meter().resident().saturating_sub(before);
    let row = |what: &str| format!("{events} events kept: {what}");
    table.add(&row("MB of memory"), 1, resident as f64 / 1e6);
    let seconds = back_after_kill(&mut cluster).await?;
    table.add(&row("s from kill -9 to ready"), 1, seconds);
    Ok(())
}
