//! Runs the measurements that every server supports: on Roomcast and, with `PEERS=1`, on each of
//! the other servers.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::process::NodeProcess;
use roomcast_load::socket::LeanSocket;

use super::{Settings, echo, fan_out, idle, latency, rooms};
use crate::load::peers::{PEERS, Peer, RunningPeer};
use crate::load::room::{ConnectMode, connect};
use crate::report::Report;
use crate::{Meter, spec_of};

/// The name of three nodes, with which the other servers are compared.
pub(crate) const OURS: &str = "Roomcast x 3";
/// The name of a single node.
pub(crate) const OURS_SINGLE: &str = "Roomcast";
/// The measurements, in the order in which they run.
const PARTS: [&str; 7] = [
    "fan_out", "rooms", "latency", "echo", "connect", "idle", NAMED,
];
/// This measurement accompanies `connect` and `idle`.
const NAMED: &str = "room named in the connect";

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
                1 => OURS_SINGLE.to_owned(),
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

pub(super) async fn run(settings: &Settings, report: &mut Report) -> io::Result<()> {
    for part in PARTS {
        let is_selected = match part {
            // The `idle` measurement includes the `connect` measurement.
            "connect" => settings.measures(part) && !settings.measures("idle"),
            NAMED => settings.measures("connect") || settings.measures("idle"),
            _ => settings.measures(part),
        };
        if !is_selected {
            continue;
        }
        // Start a new server each time, so that no measurement inherits memory or a log.
        let single = settings.selects(OURS_SINGLE).then_some(1);
        for count in single.into_iter().chain([3]) {
            until_undisturbed(settings, report, async |results| {
                let cluster = Cluster::start(&spec_of(count)).await?;
                measure(part, settings, &Server::of(&cluster), results).await
            })
            .await?;
        }
        let peers = PEERS.iter().filter(|peer| settings.is_beside(peer.name));
        for peer in peers.filter(|peer| part != NAMED || peer.joins_in_connect()) {
            until_undisturbed(settings, report, async |results| {
                let running = peer.start().await?;
                measure(part, settings, &Server::of_peer(peer, &running), results).await
            })
            .await?;
        }
    }
    Ok(())
}

/// Counts the first undisturbed result for each table, or otherwise that of the last attempt.
async fn until_undisturbed(
    settings: &Settings,
    report: &mut Report,
    attempt: impl AsyncFn(&mut Report) -> io::Result<()>,
) -> io::Result<()> {
    let mut counted = BTreeSet::new();
    for number in 1..=settings.attempts {
        let mut results = Report::default();
        attempt(&mut results).await?;
        if report.adopt(results, &mut counted, number == settings.attempts) {
            break;
        }
        eprintln!(
            "  disturbed; attempt {} of {}",
            number + 1,
            settings.attempts
        );
    }
    Ok(())
}

async fn measure(
    part: &str,
    settings: &Settings,
    server: &Server,
    report: &mut Report,
) -> io::Result<()> {
    let measured = match part {
        "fan_out" => fan_out::fan_out(settings, server, ConnectMode::WebSocket, report).await,
        "rooms" => rooms::rooms(settings, server, report).await,
        "latency" => latency::latency(settings, server, report).await,
        "echo" => echo::echo(settings, server, report).await,
        "connect" => {
            let _warm = idle::warm_up(server).await?;
            idle::connects(settings, server, ConnectMode::WebSocket, report)
                .await
                .map(drop)
        }
        NAMED => idle::named_connects(settings, server, report).await,
        _ => idle::idle(settings, server, report).await,
    };
    measured.map_err(|error| io::Error::other(format!("{part}, {}: {error}", server.name)))
}
