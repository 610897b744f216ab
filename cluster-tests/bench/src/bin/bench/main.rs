//! `make bench`: measures release builds and prints Markdown tables of medians with their ranges.
//!
//! Server CPU is the user and system time of all server processes. The machine is shared, so each
//! table notes interference from other processes. `make figures` reads the tables by their titles
//! and column names.
//!
//! Environment:
//! - `RUNS` (3), and `PERIOD_S` (10) per measurement.
//! - `SOCKETS` (1000) in the room, and `CONNECTS` (10000) idle connections or presence watchers.
//! - `SESSIONS` (100000) in `loss`, `thin` and `fleet`.
//! - `EVENTS` (1000000,10000000) lists the sizes in `inboxes`.
//! - `PEERS=1` measures other servers in the same runs. `BESIDE` selects some, separated by `;`.
//!   It then also decides about the single node, whose name is `Roomcast`.
//! - `ATTEMPTS` (3) limits how often a disturbed measurement of the module `servers` is made.
//! - `NATS_SERVER` is the program that `publishers` compares with. `ROOMCAST_BIN` is ours.
//! - `ONLY` selects from `fan_out,rooms,latency,echo,connect,idle,resume,catch_up,publishers` and
//!   `compression`, and from those that `PEERS=1` skips unless they are named:
//!   `meta,doors,restart,replay,kept,gateways,growth,halls,upgrade,slow,durable,observed,threads`,
//!   `loss,presence,thin,fleet,state,inboxes`.
//! - `TMPDIR` holds the data, and should be on a real disk.
//!
//! With the argument `overload`, the program runs only that module, which has its own options.
//! The same holds for `cells`, `split` and `neighbours`, which are in the module `customers`.

mod api;
mod comparison;
mod compression;
mod customers;
mod delivery;
mod durable;
mod echo;
mod fan_out;
mod fleet;
mod gateway_loss;
mod gateways;
mod growth;
mod idle;
mod large_room;
mod latency;
mod load;
mod log;
mod meter;
mod observability;
mod overload;
mod presence;
mod reconnects;
mod replay;
mod retention;
mod rooms;
mod servers;
mod session;
mod slow;
mod state;
mod table;
mod thin;

use std::io;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};

use crate::comparison::{Comparison, OURS, OURS_SINGLE};
use crate::load::peers::PEERS;
use crate::meter::Meter;
use crate::table::Table;

/// The warm-up before each measurement.
const WARM_UP: Duration = Duration::from_secs(2);
/// Time for allocators and logs to settle.
const REST: Duration = Duration::from_secs(3);
/// Long measurements that run only on Roomcast.
const ALONE: [&str; 19] = [
    "doors", "restart", "replay", "kept", "gateways", "growth", "upgrade", "slow", "durable",
    "observed", "threads", "halls", "meta", "loss", "presence", "thin", "fleet", "state",
    "inboxes",
];

struct Settings {
    runs: usize,
    attempts: usize,
    period: Duration,
    sockets: usize,
    connects: usize,
    sessions: usize,
    events: String,
    peers: bool,
    beside: Option<String>,
    only: Option<String>,
}

impl Settings {
    fn read() -> Self {
        let text = |name: &str| std::env::var(name).ok().filter(|text| !text.is_empty());
        let number = |name: &str, default: usize| {
            let given = text(name).and_then(|text| text.parse().ok());
            given.unwrap_or(default)
        };
        Self {
            runs: number("RUNS", 3).max(1),
            attempts: number("ATTEMPTS", 3).max(1),
            period: Duration::from_secs(number("PERIOD_S", 10).max(1) as u64),
            sockets: number("SOCKETS", 1_000),
            connects: number("CONNECTS", 10_000),
            sessions: number("SESSIONS", 100_000),
            events: text("EVENTS").unwrap_or_else(|| "1000000,10000000".to_owned()),
            peers: number("PEERS", 0) > 0,
            beside: text("BESIDE"),
            only: text("ONLY"),
        }
    }

    /// Rejects an unknown peer name now. Otherwise the mistake would show only after the last run.
    fn check(&self) -> io::Result<()> {
        let known = [&[OURS_SINGLE, OURS][..], &PEERS.map(|peer| peer.name)].concat();
        let mut named = self.beside.iter().flat_map(|names| names.split(';'));
        named
            .find(|name| !known.contains(name))
            .map_or(Ok(()), |name| {
                let text = format!("BESIDE names `{name}`; there are: {}", known.join(";"));
                Err(io::Error::other(text))
            })
    }

    fn is_beside(&self, peer: &str) -> bool {
        self.peers && self.selects(peer)
    }

    fn selects(&self, server: &str) -> bool {
        let has_it = |names: &str| names.split(';').any(|name| name == server);
        self.beside.as_deref().is_none_or(has_it)
    }

    fn measures(&self, part: &str) -> bool {
        match &self.only {
            Some(only) => only.split(',').any(|named| named == part),
            None => !self.peers || !ALONE.contains(&part),
        }
    }
}

/// A cluster whose nodes exit with this program, however it ends.
fn spec_of(count: usize) -> ClusterSpec {
    ClusterSpec {
        is_bound: true,
        ..ClusterSpec::new(count)
    }
}

async fn run(
    settings: &Settings,
    table: &mut Table,
    comparison: &mut Comparison,
) -> io::Result<()> {
    for run in 1..=settings.runs {
        println!("run {run} of {}", settings.runs);
        servers::run(settings, comparison).await?;
        if settings.measures("meta") {
            fan_out::meta(settings, comparison).await?;
        }
        if settings.measures("compression") {
            compression::compression(settings, comparison).await?;
        }
        if settings.measures("resume") {
            reconnects::resume(settings, comparison).await?;
        }
        if settings.measures("catch_up") {
            reconnects::catch_up(settings, comparison).await?;
        }
        if settings.measures("publishers") {
            log::publishers(settings, comparison).await?;
        }
        if settings.measures("doors") {
            api::publishes(settings, table).await?;
        }
        if settings.measures("restart") {
            log::restart(settings, table).await?;
        }
        if settings.measures("replay") {
            replay::replay(table).await?;
        }
        if settings.measures("kept") {
            retention::disk_usage(settings, table).await?;
        }
        state::run(settings, table).await?;
        run_with_gateways(settings, table).await?;
        if settings.measures("presence") {
            presence::presence(settings, table).await?;
        }
        if settings.measures("growth") {
            growth::growth(settings, table, comparison).await?;
        }
        if settings.measures("halls") {
            large_room::large_rooms(settings, comparison).await?;
        }
        if settings.measures("upgrade") {
            fan_out::upgrade(settings, table, comparison).await?;
        }
        if settings.measures("threads") {
            fan_out::threads(settings, table).await?;
        }
        if settings.measures("slow") {
            slow::slow(settings, table).await?;
        }
        if settings.measures("observed") {
            observability::observed(settings, table).await?;
        }
        if settings.measures("durable") {
            for count in [1, 3] {
                let cluster = Cluster::start(&spec_of(count)).await?;
                durable::durable(settings, &cluster, table).await?;
            }
        }
    }
    Ok(())
}

async fn run_with_gateways(settings: &Settings, table: &mut Table) -> io::Result<()> {
    if settings.measures("gateways") {
        gateways::gateways(settings, table).await?;
    }
    if settings.measures("thin") {
        thin::thin(settings, table).await?;
    }
    if settings.measures("loss") {
        gateway_loss::loss(settings, table).await?;
    }
    if settings.measures("fleet") {
        fleet::fleet(settings, table).await?;
    }
    Ok(())
}

/// One thread, to leave the other core to the server.
#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<()> {
    match std::env::args().nth(1).as_deref() {
        Some("overload") => return overload::run().await,
        Some("cells") => return customers::bounded(customers::cells::run()).await,
        Some("split") => return customers::bounded(customers::split::run()).await,
        Some("neighbours") => return customers::bounded(customers::neighbours::run()).await,
        _ => {}
    }
    let settings = Settings::read();
    if let Ok(node) = std::env::var(large_room::LISTEN_AT) {
        return large_room::listen_at(&node, settings.sockets).await;
    }
    settings.check()?;
    let (mut table, mut comparison) = (Table::default(), Comparison::default());
    let ended = run(&settings, &mut table, &mut comparison).await;
    comparison.print();
    table.print();
    ended
}
