//! Measures many clients that reconnect at once, to a backlog or after their node was killed. Only
//! Roomcast is measured: socket.io saves a session on disconnect, which a killed node cannot do.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_load::latencies::Latencies;
use roomcast_load::socket::LeanSocket;
use tokio::time::{sleep, timeout};

use super::servers::Server;
use crate::load::publishers::{Publisher, Publishing, publish_each};
use crate::load::retry::Retry;
use crate::load::session::SavedSession;
use crate::report::Report;
use crate::{REST, spec_of};

/// The room of a [`Publisher`] that has one room.
const ROOM: &str = "r0";
/// Pending events per socket.
const BACKLOG: u64 = 1_000;
/// Events published after a node was killed.
const MISSED: u64 = 20;
/// Concurrent connects and recoveries.
const AT_ONCE: usize = 64;
/// The deadline for all clients to recover.
const WITHIN: Duration = Duration::from_secs(60);

/// Measures disconnected sockets that read a backlog.
pub(crate) async fn catch_up(sockets: usize, report: &mut Report) -> io::Result<()> {
    for count in [1, 3] {
        let cluster = Cluster::start(&spec_of(count)).await?;
        let (server, clients) = (Server::of(&cluster), cluster.clients());
        let away = gather(&clients, sockets, BACKLOG).await?;
        let away: Vec<SavedSession> = away.into_iter().map(|(_, away)| away).collect();
        let publisher = Publisher::new(server.publisher(0).await?).over_rooms(1, 0, 1);
        publish_each(vec![publisher], BACKLOG).await?;
        sleep(REST).await;
        let (meter, started) = (server.meter(), Instant::now());
        // Each socket reconnects to a different node.
        return_all(&away, &clients, 1, AT_ONCE, Retry::Eager).await?;
        let seconds = started.elapsed().as_secs_f64();
        let events = (BACKLOG * away.len() as u64) as f64;
        let figures = [
            ("server CPU s per M events", meter.server() * 1e6 / events),
            ("k events/s", events / seconds / 1e3),
        ];
        let title = format!("{} sockets read {BACKLOG} missed events each", away.len());
        report.add(&title, &server.name, &figures, meter.doubts());
    }
    Ok(())
}

/// Measures the recovery after a killed node, as fast as the other nodes allow.
pub(crate) async fn resume(sockets: usize, report: &mut Report) -> io::Result<()> {
    kill_and_recover(3, sockets, Retry::Eager, report).await
}

/// Measures the same recovery as users see it, with the delays of unmodified clients.
pub(crate) async fn storm(nodes: usize, sockets: usize, report: &mut Report) -> io::Result<()> {
    if nodes < 3 {
        let message = format!("NODES is {nodes}; expected 3 or more, because one is killed");
        return Err(io::Error::other(message));
    }
    kill_and_recover(nodes, sockets, Retry::Backoff, report).await
}

/// Kills the node that holds all sockets. A socket has recovered when it has all later events.
async fn kill_and_recover(
    nodes: usize,
    sockets: usize,
    retry: Retry,
    report: &mut Report,
) -> io::Result<()> {
    let mut cluster = Cluster::start(&spec_of(nodes)).await?;
    let clients = cluster.clients();
    let (sockets, away): (Vec<LeanSocket>, Vec<SavedSession>) =
        gather(&clients[..1], sockets, MISSED)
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
    let returns = return_all(&away, &clients[1..], 0, away.len(), retry);
    let ((latencies, failed), ()) = tokio::try_join!(returns, publishes)?;
    let figures = [
        (
            "server CPU µs each",
            meter.server() * 1e6 / away.len() as f64,
        ),
        ("p50 ms", latencies.ms(50)),
        ("p99 ms", latencies.ms(99)),
        ("all back after ms", started.elapsed().as_secs_f64() * 1e3),
        ("failed attempts", failed as f64),
    ];
    let title = format!(
        "{} sockets of a killed node, back with {MISSED} missed events, {retry}",
        away.len()
    );
    report.add(&title, &server.name, &figures, meter.doubts());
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

/// Recovers all sockets. Returns how long each took to receive all events, and how many attempts
/// failed.
async fn return_all(
    away: &[SavedSession],
    nodes: &[SocketAddr],
    shift: usize,
    at_once: usize,
    retry: Retry,
) -> io::Result<(Latencies, usize)> {
    let (started, failed) = (Instant::now(), &AtomicUsize::new(0));
    let returns = away.iter().zip(shift..).map(|(away, number)| async move {
        for attempt in 0.. {
            retry.wait_before(attempt).await;
            if away.resume(nodes[number % nodes.len()]).await.is_ok() {
                break;
            }
            failed.fetch_add(1, Ordering::Relaxed);
        }
        u32::try_from(started.elapsed().as_micros()).unwrap_or(u32::MAX)
    });
    let returns = stream::iter(returns).buffer_unordered(at_once).collect();
    let late = |_| io::Error::other("some sockets did not recover all events in time");
    let times = timeout(WITHIN, returns).await.map_err(late)?;
    Ok((Latencies::new(times), failed.load(Ordering::Relaxed)))
}
