//! `make bench`: measures the costs of single operations.
//!
//! Environment:
//! - `ONLY` selects from [`WORKLOADS`], separated by commas.
//! - `RUNS` (3), and `PERIOD_S` (10) per measurement.
//! - `SOCKETS` (1000) in the room, and `CONNECTS` (10000) idle connections or presence watchers.
//! - `SESSIONS` (100000) in `loss`, `thin` and `fleet`.
//! - `EVENTS` (1000000,10000000) lists the sizes in `inboxes`.
//! - `PEERS=1` measures other servers in the same runs. `BESIDE` selects some, separated by `;`.
//!   It then also decides about the single node, whose name is `Roomcast`, and about
//!   `Roomcast, reference deployment`, which runs `fan_out`, `rooms`, `connect`, `idle` and
//!   `publishers`.
//! - `ATTEMPTS` (3) limits how often a disturbed measurement of the module `servers` is made.
//! - `NATS_SERVER` is the program that `publishers` compares with.
//!
//! Modules, with the names of their workloads:
//! - `api`: `doors`, the publishes over Socket.IO, HTTP and gRPC.
//! - `compression`: the cost of compressed deliveries.
//! - `delivery`: measures a publisher and its receivers, for other modules.
//! - `echo`: requests with an acknowledgement.
//! - `fan_out`: one large room. `meta`, `upgrade` and `threads` are its variants.
//! - `fleet`: many sessions through the failures of a gateway and a leader.
//! - `gateway_loss`: `loss`, the effect of a gateway's death on another gateway.
//! - `gateways`: the load that gateways put on the voters.
//! - `idle`: idle connections, and `connect`.
//! - `latency`: from a publish at one node to its delivery at another.
//! - `log`: `publishers`, the durable publishes beside NATS JetStream.
//! - `presence`: many watchers of one room.
//! - `reconnects`: `resume` after a killed node, and `catch_up` with a backlog.
//! - `replay`: the cost of a recovery, by the number of missed events.
//! - `retention`: `kept`, the disk space of retained events.
//! - `rooms`: many small rooms.
//! - `servers`: runs a workload on Roomcast and on the other servers.
//! - `slow`: the effect of slow sockets on the others.
//! - `stages`: the time of the stages that limit a node with many cores.
//! - `state`: the memory of the replicated state, and `inboxes`.
//! - `thin`: what one gateway's sessions cost the other gateways.
//! - `write_interval`: the writes and the latency in a busy room, for several intervals.

mod api;
mod compression;
mod delivery;
mod echo;
mod fan_out;
mod fleet;
mod gateway_loss;
mod gateways;
mod idle;
mod latency;
mod log;
mod presence;
pub(crate) mod reconnects;
mod replay;
mod retention;
mod rooms;
pub(crate) mod servers;
mod slow;
mod stages;
mod state;
mod thin;
mod write_interval;

use std::io;
use std::time::Duration;

use self::servers::{OURS, OURS_SINGLE, REFERENCE};
use crate::load::peers::PEERS;
use crate::options;
use crate::report::Report;

/// All workloads. `PEERS=1` without `ONLY` runs only the first list.
const WORKLOADS: [&[&str]; 2] = [
    &[
        "fan_out",
        "rooms",
        "latency",
        "echo",
        "connect",
        "idle",
        "compression",
        "resume",
        "catch_up",
        "publishers",
    ],
    &[
        "meta",
        "doors",
        "replay",
        "kept",
        "state",
        "inboxes",
        "gateways",
        "thin",
        "loss",
        "fleet",
        "presence",
        "upgrade",
        "threads",
        "slow",
        "stages",
        "write_interval",
    ],
];

struct Settings {
    workloads: Vec<&'static str>,
    runs: usize,
    attempts: usize,
    period: Duration,
    sockets: usize,
    connects: usize,
    sessions: usize,
    events: String,
    peers: bool,
    /// The selected servers.
    beside: Vec<&'static str>,
}

impl Settings {
    fn read() -> io::Result<Self> {
        let peers = options::is_on("PEERS");
        let all = WORKLOADS.concat();
        let only = options::selection("ONLY", ",", &all)?;
        let servers = [
            &[OURS_SINGLE, OURS, REFERENCE][..],
            &PEERS.map(|peer| peer.name),
        ]
        .concat();
        Ok(Self {
            workloads: only.unwrap_or(if peers { WORKLOADS[0].to_vec() } else { all }),
            runs: options::number("RUNS", 3)?,
            attempts: options::number("ATTEMPTS", 3)?,
            period: options::seconds("PERIOD_S", 10)?,
            sockets: options::number("SOCKETS", 1_000)?,
            connects: options::number("CONNECTS", 10_000)?,
            sessions: options::number("SESSIONS", 100_000)?,
            events: options::text("EVENTS").unwrap_or_else(|| "1000000,10000000".to_owned()),
            peers,
            beside: options::selection("BESIDE", ";", &servers)?.unwrap_or(servers),
        })
    }

    fn is_beside(&self, peer: &str) -> bool {
        self.peers && self.selects(peer)
    }

    fn selects(&self, server: &str) -> bool {
        self.beside.contains(&server)
    }

    fn measures(&self, workload: &str) -> bool {
        self.workloads.contains(&workload)
    }
}

pub(crate) async fn run(report: &mut Report) -> io::Result<()> {
    let settings = &Settings::read()?;
    for run in 1..=settings.runs {
        eprintln!("run {run} of {}", settings.runs);
        // These two modules share their set-up between workloads, so they select for themselves.
        servers::run(settings, report).await?;
        state::run(settings, report).await?;
        for workload in &settings.workloads {
            match *workload {
                "fan_out" | "rooms" | "latency" | "echo" | "connect" | "idle" => {}
                "state" | "inboxes" => {}
                "compression" => compression::compression(settings, report).await?,
                "resume" => reconnects::resume(settings.sockets, report).await?,
                "catch_up" => reconnects::catch_up(settings.sockets, report).await?,
                "publishers" => log::publishers(settings, report).await?,
                "meta" => fan_out::meta(settings, report).await?,
                "doors" => api::publishes(settings, report).await?,
                "replay" => replay::replay(report).await?,
                "kept" => retention::disk_usage(settings, report).await?,
                "gateways" => gateways::gateways(settings, report).await?,
                "thin" => thin::thin(settings, report).await?,
                "loss" => gateway_loss::loss(settings, report).await?,
                "fleet" => fleet::fleet(settings, report).await?,
                "presence" => presence::presence(settings, report).await?,
                "upgrade" => fan_out::upgrade(settings, report).await?,
                "threads" => fan_out::threads(settings, report).await?,
                "slow" => slow::slow(settings, report).await?,
                "stages" => stages::run(settings, report).await?,
                "write_interval" => write_interval::run(settings, report).await?,
                other => unreachable!("the workload {other} has no function"),
            }
        }
    }
    Ok(())
}
