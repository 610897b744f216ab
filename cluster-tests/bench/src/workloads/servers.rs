//! Runs the measurements that every server supports: on Roomcast in development mode, on the
//! reference deployment and, with `PEERS=1`, on each of the other servers.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::process::NodeProcess;
use roomcast_cluster_tests::reference::{Additions, Reference};
use roomcast_load::socket::LeanSocket;

use super::{Settings, echo, fan_out, idle, latency, rooms};
use crate::load::peers::{PEERS, Peer, RunningPeer};
use crate::load::room::{ConnectMode, connect_to_rooms};
use crate::load::users::{Users, reference_spec};
use crate::report::Report;
use crate::{Meter, spec_of};

/// The name of three nodes, with which the other servers are compared.
pub(crate) const OURS: &str = "Roomcast x 3";
/// The name of a single node.
pub(crate) const OURS_SINGLE: &str = "Roomcast";
/// The name of the reference deployment.
pub(crate) const REFERENCE: &str = "Roomcast, reference deployment";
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
    /// Set for the reference deployment.
    pub(crate) users: Option<Arc<Users>>,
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
            users: None,
            pids: cluster.nodes.iter().filter_map(NodeProcess::pid).collect(),
        }
    }

    pub(crate) fn of_peer(peer: &Peer, running: &RunningPeer) -> Self {
        Self {
            name: peer.name.to_owned(),
            clients: running.clients.clone(),
            users: None,
            pids: running.pids(),
        }
    }

    pub(crate) fn meter(&self) -> Meter {
        Meter::of(self.pids.clone())
    }

    /// Connects `count` sockets over the nodes in turn, each in `room`.
    pub(crate) async fn connect(
        &self,
        mode: ConnectMode,
        count: usize,
        room: &str,
    ) -> io::Result<Vec<LeanSocket>> {
        connect_to_rooms(
            self.users.as_deref(),
            &self.clients,
            mode,
            count,
            &[room.to_owned()],
        )
        .await
    }

    /// Connects a publishing socket. It joins its own room, so that the server handles its events.
    pub(crate) async fn publisher(&self, node: usize) -> io::Result<LeanSocket> {
        let (users, nodes) = (self.users.as_deref(), &self.clients[node..=node]);
        let rooms = ["chat:speaker".to_owned()];
        let mut sockets = connect_to_rooms(users, nodes, ConnectMode::WebSocket, 1, &rooms).await?;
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
        if settings.selects(REFERENCE) {
            on_reference(part, settings, report).await?;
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

/// Measures the parts that README's figures use. Each socket belongs to another user.
async fn on_reference(part: &str, settings: &Settings, report: &mut Report) -> io::Result<()> {
    let sockets = match part {
        "fan_out" => settings.sockets,
        "rooms" => rooms::SOCKETS,
        "connect" | "idle" | NAMED => settings.connects + idle::WARM,
        _ => return Ok(()),
    };
    let reference = Reference::create(&Additions::default())?;
    let users = Users::new(&reference, "acme", sockets + 1);
    until_undisturbed(settings, report, async |results| {
        let cluster = start_reference(&reference).await?;
        let server = Server {
            name: REFERENCE.to_owned(),
            users: Some(Arc::clone(&users)),
            ..Server::of(&cluster)
        };
        measure(part, settings, &server, results).await
    })
    .await
}

/// Starts the reference deployment. The gateway starts last.
pub(super) async fn start_reference(reference: &Reference) -> io::Result<Cluster> {
    let spec = reference_spec(reference);
    let mut cluster = Cluster::prepare(&spec)?;
    cluster.run(&spec.clone().gateways(0)).await?;
    cluster.join(&spec).await?;
    Ok(cluster)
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
