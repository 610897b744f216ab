//! Runs the measurements that every server supports: on Roomcast and, with `PEERS=1`, on each of
//! the other servers.

use std::io;
use std::net::SocketAddr;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::load::socket::LeanSocket;
use roomcast_cluster_tests::process::NodeProcess;

use crate::comparison::{Comparison, OURS};
use crate::load::peers::{PEERS, Peer, RunningPeer};
use crate::load::room::{ConnectMode, connect};
use crate::{Meter, Settings, echo, fan_out, idle, latency, rooms, spec_of};

/// The measurements, in the order in which they run.
const PARTS: [&str; 6] = ["fan_out", "rooms", "latency", "echo", "connect", "idle"];

/// A running server under test, with one or more nodes.
pub(crate) struct Server {
    pub(crate) name: String,
    pub(crate) clients: Vec<SocketAddr>,
    pids: Vec<u32>,
}

impl Server {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        Self {
            name: match cluster.nodes.len() {
                1 => "Roomcast".to_owned(),
                3 => OURS.to_owned(),
                more => format!("Roomcast x {more}"),
            },
            clients: cluster.clients(),
            pids: cluster.nodes.iter().filter_map(NodeProcess::pid).collect(),
        }
    }

    pub(crate) fn of_peer(peer: &Peer, running: &RunningPeer) -> Self {
        Self {
            name: peer.name.to_owned(),
            clients: running.clients.clone(),
            pids: running.pids(),
        }
    }

    pub(crate) fn meter(&self) -> Meter {
        Meter::of(self.pids.clone())
    }

    /// Connects a publishing socket. It joins its own room, so that the server handles its events.
    pub(crate) async fn publisher(&self, node: usize) -> io::Result<LeanSocket> {
        let nodes = &self.clients[node..=node];
        let mut sockets = connect(nodes, ConnectMode::WebSocket, 1, "speaker").await?;
        sockets.pop().ok_or_else(|| io::Error::other("no socket"))
    }
}

pub(crate) async fn run(settings: &Settings, comparison: &mut Comparison) -> io::Result<()> {
    for part in PARTS {
        // The `idle` measurement includes the `connect` measurement.
        let is_twice = part == "connect" && settings.measures("idle");
        if !settings.measures(part) || is_twice {
            continue;
        }
        // Start a new server each time, so that no measurement inherits memory or a log.
        for count in [1, 3] {
            let cluster = Cluster::start(&spec_of(count)).await?;
            measure(part, settings, &Server::of(&cluster), comparison).await?;
        }
        for peer in PEERS.iter().filter(|peer| settings.is_beside(peer.name)) {
            let running = peer.start().await?;
            let server = Server::of_peer(peer, &running);
            measure(part, settings, &server, comparison).await?;
        }
    }
    Ok(())
}

async fn measure(
    part: &str,
    settings: &Settings,
    server: &Server,
    comparison: &mut Comparison,
) -> io::Result<()> {
    let measured = match part {
        "fan_out" => fan_out::fan_out(settings, server, ConnectMode::WebSocket, comparison).await,
        "rooms" => rooms::rooms(settings, server, comparison).await,
        "latency" => latency::latency(settings, server, comparison).await,
        "echo" => echo::echo(settings, server, comparison).await,
        "connect" => {
            let _warm = idle::warm_up(server).await?;
            idle::connects(settings, server, comparison).await.map(drop)
        }
        _ => idle::idle(settings, server, comparison).await,
    };
    measured.map_err(|error| io::Error::other(format!("{part}, {}: {error}", server.name)))
}
