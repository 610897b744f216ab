//! Measures many clients that reconnect at once, to a backlog or after their node was killed. Only
//! Roomcast is measured: socket.io saves a session on disconnect, which a killed node cannot do.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_load::latencies::Latencies;
use roomcast_load::socket::LeanSocket;
use tokio::time::{sleep, timeout};

use crate::comparison::Comparison;
use crate::load::publishers::{Publisher, Publishing, publish_each};
use crate::servers::Server;
use crate::session::SavedSession;
use crate::{REST, Settings, spec_of};

/// The room of a [`Publisher`] that has one room.
const ROOM: &str = "r0";
/// Pending events per socket.
const BACKLOG: u64 = 1_000;
/// Events published after a node was killed.
const MISSED: u64 = 20;
/// Concurrent connects and recoveries.
const AT_ONCE: usize = 64;
/// The pause between attempts to reconnect.
const PAUSE: Duration = Duration::from_millis(100);
/// The deadline for all clients to recover.
const WITHIN: Duration = Duration::from_secs(60);

/// Measures disconnected sockets that read a backlog.
pub(crate) async fn catch_up(settings: &Settings, comparison: &mut Comparison) -> io::Result<()> {
    for count in [1, 3] {
        let cluster = Cluster::start(&spec_of(count)).await?;
        let (server, clients) = (Server::of(&cluster), cluster.clients());
        let away = gather(&clients, settings.sockets, BACKLOG).await?;
        let away: Vec<SavedSession> = away.into_iter().map(|(_, away)| away).collect();
        let publisher = Publisher::new(server.publisher(0).await?).over_rooms(1, 0, 1);
        publish_each(vec![publisher], BACKLOG).await?;
        sleep(REST).await;
        let (meter, started) = (server.meter(), Instant::now());
        // Each socket reconnects to a different node.
        return_all(&away, &clients, 1, AT_ONCE).await?;
        let seconds = started.elapsed().as_secs_f64();
        let events = (BACKLOG * away.len() as u64) as f64;
        let figures = [
            ("server CPU s per M events", meter.server() * 1e6 / events),
            ("k events/s", events / seconds / 1e3),
        ];
        let title = format!("{} sockets read {BACKLOG} missed events each", away.len());
        comparison.add(&title, &server.name, &figures, meter.doubts());
    }
    Ok(())
}

/// Kills the node that holds all sockets. A socket has recovered when it has all later events.
pub(crate) async fn resume(settings: &Settings, comparison: &mut Comparison) -> io::Result<()> {
    let mut cluster = Cluster::start(&spec_of(3)).await?;
    let clients = cluster.clients();
    let (sockets, away): (Vec<LeanSocket>, Vec<SavedSession>) =
        gather(&clients[..1], settings.sockets, MISSED)
            .await?
            .into_iter()
            .unzip();
    let publisher = LeanSocket::connect(clients[1]).await?;
    let mut publisher = Publisher::new(publisher).over_rooms(1, 0, 1);
    sleep(REST).await;
    cluster.nodes[0].kill9()?;
    // Exclude the killed node.
    let server = Server::of(&cluster);
    let (meter, started) = (server.meter(), Instant::now());
    drop(sockets);
    let publishes = async {
        for _ in 0..MISSED {
            publisher.publish().await?;
        }
        io::Result::Ok(())
    };
    let returns = return_all(&away, &clients[1..], 0, away.len());
    let (latencies, ()) = tokio::try_join!(returns, publishes)?;
    let figures = [
        (
            "server CPU µs each",
            meter.server() * 1e6 / away.len() as f64,
        ),
        ("p50 ms", latencies.ms(50)),
        ("p99 ms", latencies.ms(99)),
        ("all back after ms", started.elapsed().as_secs_f64() * 1e3),
    ];
    let title = format!(
        "{} sockets of a killed node, back with {MISSED} missed events",
        away.len()
    );
    comparison.add(&title, &server.name, &figures, meter.doubts());
    Ok(())
}

async fn gather(
    nodes: &[SocketAddr],
    count: usize,
    expected: u64,
) -> io::Result<Vec<(LeanSocket, SavedSession)>> {
    let joins =
        (0..count).map(|number| SavedSession::join(nodes[number % nodes.len()], ROOM, expected));
    let joins = stream::iter(joins).buffered(AT_ONCE);
    joins.try_collect().await
}

/// Recovers all sockets, and returns how long each took to receive all events.
async fn return_all(
    away: &[SavedSession],
    nodes: &[SocketAddr],
    shift: usize,
    at_once: usize,
) -> io::Result<Latencies> {
    let started = Instant::now();
    let returns = away.iter().zip(shift..).map(|(away, number)| async move {
        while let Err(_not_yet) = away.resume(nodes[number % nodes.len()]).await {
            sleep(PAUSE).await;
        }
        u32::try_from(started.elapsed().as_micros()).unwrap_or(u32::MAX)
    });
    let returns = stream::iter(returns).buffer_unordered(at_once).collect();
    let latencies = timeout(WITHIN, returns).await;
    latencies
        .map(Latencies::new)
        .map_err(|_| io::Error::other("not everybody comes back with all"))
}
