//! Measures one room with more sockets than a process may have open files. Three nodes hold the
//! sockets, and one child process of this program per node acts as their clients.

use std::io;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_load::tally::Tally;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::comparison::Comparison;
use crate::load::paced::{Pace, PacedPublisher};
use crate::load::room::{ConnectMode, ROOM, connect, listen};
use crate::servers::Server;
use crate::{REST, Settings, spec_of};

/// The variable that makes this program a listener, with the node's address as its value.
pub(crate) const LISTEN_AT: &str = "LISTEN_AT";
/// Room sizes and publishes per second. Each pair gives the same delivery rate.
const ROOM_SIZES: [(usize, u32); 3] = [(510, 100), (5_100, 10), (51_000, 1)];
/// How long events in flight at the end may take to arrive.
const ARRIVED_WITHIN: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(10);

/// Measures each room size.
pub(crate) async fn large_rooms(
    settings: &Settings,
    comparison: &mut Comparison,
) -> io::Result<()> {
    for (count, per_second) in ROOM_SIZES {
        let cluster = Cluster::start(&spec_of(3)).await?;
        let server = Server::of(&cluster);
        let mut listeners = Vec::new();
        for node in &server.clients {
            listeners.push(Listener::start(*node, count / server.clients.len()).await?);
        }
        let mut publisher = PacedPublisher::new(server.publisher(0).await?);
        sleep(REST).await;
        let (meter, pace) = (server.meter(), Pace::PerSecond(per_second));
        publisher
            .publish_for(pace, &Tally::new(0, 0), settings.period)
            .await?;
        let (events, mut faults) = (publisher.published(), 0);
        for listener in &mut listeners {
            faults += listener.faults_after(events).await?;
        }
        let each = meter.server() * 1e6 / events as f64 / count as f64;
        let figures = [
            ("server CPU s per M deliveries", each),
            ("lost or late", faults as f64),
        ];
        let title = format!("{count} sockets in a room, {per_second} publishes/s");
        // No caveats: the meter would count the listeners as interference from other processes.
        comparison.add(&title, &server.name, &figures, Vec::new());
    }
    Ok(())
}

/// A process that runs [`listen_at`].
struct Listener {
    _process: Child,
    asks: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Listener {
    /// Starts a listener, and waits until all its sockets are in the room.
    async fn start(node: SocketAddr, count: usize) -> io::Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .env(LISTEN_AT, node.to_string())
            .env("SOCKETS", count.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let pipes = process.stdin.take().zip(process.stdout.take());
        let (asks, answers) = pipes.ok_or_else(|| io::Error::other("no pipes"))?;
        let mut listener = Self {
            _process: process,
            asks,
            answers: BufReader::new(answers).lines(),
        };
        listener.faults_after(0).await?;
        Ok(listener)
    }

    /// Waits for `events` events. Returns how many were missing or out of order.
    async fn faults_after(&mut self, events: u64) -> io::Result<u64> {
        let ask = format!("{events}\n");
        self.asks.write_all(ask.as_bytes()).await?;
        let answer = self.answers.next_line().await?;
        let answer = answer.ok_or_else(|| io::Error::other("a listener has ended"))?;
        answer.parse().map_err(io::Error::other)
    }
}

/// The main function of a listener. It ends when its standard input closes.
pub(crate) async fn listen_at(node: &str, count: usize) -> io::Result<()> {
    let node = node.parse().map_err(io::Error::other)?;
    let tally = Tally::new(count, 0);
    let _sockets = listen(
        connect(&[node], ConnectMode::WebSocket, count, ROOM).await?,
        &tally,
    );
    while let Some(ask) = spawn_blocking(|| io::stdin().lines().next()).await? {
        let (events, asked) = (
            ask?.parse::<u64>().map_err(io::Error::other)?,
            Instant::now(),
        );
        let missing = || (events * count as u64).saturating_sub(tally.counts().deliveries);
        while missing() > 0 && asked.elapsed() < ARRIVED_WITHIN {
            sleep(POLL).await;
        }
        let faults = tally.faults();
        println!("{}", faults + missing());
    }
    Ok(())
}
