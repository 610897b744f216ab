//! Measures the cost of a connect and of an idle connection.
//!
//! A connect with a join needs two commits. Few clients connect at a time, so the wait for those
//! commits limits the rate. socketioxide ignores a join that immediately follows the connect, and
//! the generator retries it after a second. Compare the CPU time, not the rates.
//!
//! Much of the idle cost is for heartbeats between the nodes. Fewer would delay failure detection.

use std::io;
use std::time::{Duration, Instant};

use roomcast_load::tally::Tally;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Settings;
use super::servers::Server;
use crate::REST;
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, ROOM, listen};
use crate::report::Report;

/// Long enough for one heartbeat of each connection.
const HEARTBEAT: Duration = Duration::from_secs(25);
/// How long a server is measured without the connections.
const EMPTY: Duration = Duration::from_secs(4);
/// Connections that warm up a server before it is measured.
pub(super) const WARM: usize = 200;
const WARM_ROOM: &str = "chat:warm";

/// Opens a server's first connections, which cost more than later ones.
pub(super) async fn warm_up(server: &Server) -> io::Result<JoinSet<()>> {
    let sockets = server
        .connect(ConnectMode::WebSocket, WARM, WARM_ROOM)
        .await?;
    let warm = listen(sockets, &Tally::new(WARM, 0));
    sleep(REST).await;
    Ok(warm)
}

/// Measures CPU time per connect. The connections stay open until the set is dropped.
pub(super) async fn connects(
    settings: &Settings,
    server: &Server,
    mode: ConnectMode,
    report: &mut Report,
) -> io::Result<JoinSet<()>> {
    let count = settings.connects;
    let (meter, started) = (server.meter(), Instant::now());
    let sockets = server.connect(mode, count, ROOM).await?;
    let figures = [
        (
            "server CPU µs per connect",
            meter.server() * 1e6 / count as f64,
        ),
        ("connects/s", count as f64 / started.elapsed().as_secs_f64()),
    ];
    let title = match mode {
        ConnectMode::NamingRoom => format!("{count} connects: room named in the connect"),
        _ => format!("{count} connects: upgrade, CONNECT, join with answer"),
    };
    report.add(&title, &server.name, &figures, meter.doubts());
    Ok(listen(sockets, &Tally::new(count, 0)))
}

/// Measures connects that name their room. A server that ignores the name gets no row.
pub(super) async fn named_connects(
    settings: &Settings,
    server: &Server,
    report: &mut Report,
) -> io::Result<()> {
    let (mode, tally) = (ConnectMode::NamingRoom, Tally::new(WARM, 0));
    let _warm = listen(server.connect(mode, WARM, WARM_ROOM).await?, &tally);
    let mut publisher = PacedPublisher::to_room(server.publisher(0).await?, WARM_ROOM);
    publisher
        .publish_for(Pace::PerSecond(1), &tally, REST)
        .await?;
    if tally.counts().deliveries < WARM as u64 {
        eprintln!(
            "  {} ignores a room that is named in the connect",
            server.name
        );
        return Ok(());
    }
    connects(settings, server, mode, report).await.map(drop)
}

/// Measures connects, then the memory and CPU time of the idle connections, including heartbeats.
pub(super) async fn idle(
    settings: &Settings,
    server: &Server,
    report: &mut Report,
) -> io::Result<()> {
    let _warm = warm_up(server).await?;
    let empty = server.meter();
    sleep(EMPTY).await;
    let (base, resident) = (empty.server() / EMPTY.as_secs_f64(), empty.resident());
    let _connections = connects(settings, server, ConnectMode::WebSocket, report).await?;
    sleep(REST).await;
    let (meter, count) = (server.meter(), settings.connects as f64);
    let growth = meter.resident().saturating_sub(resident) as f64;
    sleep(HEARTBEAT).await;
    let figures = [
        (
            "server CPU µs a second, each",
            meter.server() * 1e6 / count / HEARTBEAT.as_secs_f64(),
        ),
        ("KB each", growth / 1024.0 / count),
        ("server CPU ms a second before they came", base * 1e3),
    ];
    let title = format!("{count} idle connections, with heartbeats");
    report.add(&title, &server.name, &figures, meter.doubts());
    Ok(())
}
