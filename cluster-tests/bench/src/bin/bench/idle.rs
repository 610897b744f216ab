//! Measures the cost of a connect and of an idle connection.

use std::io;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::load::tally::Tally;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::comparison::Comparison;
use crate::load::room::{ConnectMode, ROOM, connect, listen};
use crate::servers::Server;
use crate::{REST, Settings};

/// Long enough for one heartbeat of each connection.
const HEARTBEAT: Duration = Duration::from_secs(25);
/// How long a server is measured without the connections.
const EMPTY: Duration = Duration::from_secs(4);
/// Connections that warm up a server before it is measured.
const WARM: usize = 200;

/// Opens a server's first connections, which cost more than later ones.
pub(crate) async fn warm_up(server: &Server) -> io::Result<JoinSet<()>> {
    let sockets = connect(&server.clients, ConnectMode::WebSocket, WARM, "warm").await?;
    let warm = listen(sockets, &Tally::new(WARM, 0));
    sleep(REST).await;
    Ok(warm)
}

/// Measures CPU time per connect. The connections stay open until the set is dropped.
pub(crate) async fn connects(
    settings: &Settings,
    server: &Server,
    comparison: &mut Comparison,
) -> io::Result<JoinSet<()>> {
    let count = settings.connects;
    let (meter, started) = (server.meter(), Instant::now());
    let sockets = connect(&server.clients, ConnectMode::WebSocket, count, ROOM).await?;
    let figures = [
        (
            "server CPU µs per connect",
            meter.server() * 1e6 / count as f64,
        ),
        ("connects/s", count as f64 / started.elapsed().as_secs_f64()),
    ];
    let title = format!("{count} connects: upgrade, CONNECT, join with answer");
    comparison.add(&title, &server.name, &figures, meter.doubts());
    Ok(listen(sockets, &Tally::new(count, 0)))
}

/// Measures connects, then the memory and CPU time of the idle connections, including heartbeats.
pub(crate) async fn idle(
    settings: &Settings,
    server: &Server,
    comparison: &mut Comparison,
) -> io::Result<()> {
    let _warm = warm_up(server).await?;
    let empty = server.meter();
    sleep(EMPTY).await;
    let (base, resident) = (empty.server() / EMPTY.as_secs_f64(), empty.resident());
    let _connections = connects(settings, server, comparison).await?;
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
    comparison.add(&title, &server.name, &figures, meter.doubts());
    Ok(())
}
