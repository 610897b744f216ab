//! Runs the same workload in 1, 2 and 4 cells, and compares the largest cost of any member.

use std::io;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::http::metric;
use roomcast_cluster_tests::procfs::resident_bytes;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::outcomes::Outcome;
use super::setup::{MEMBERS, ROOM, Setup};
use super::user::User;
use super::{CONCURRENCY, RUN_WITHIN, TEXT_BYTES, require};
use crate::options::number;
use crate::report::{NO_REMARKS, Report};

/// Each number of cells, with the highest acceptable ratio to one cell.
const AIMS: [(usize, f64); 3] = [(1, 1.0), (2, 0.55), (4, 0.3)];
const SESSIONS_PER_CUSTOMER: usize = 2;
const BURSTS_PER_SESSION: usize = 2;
const EVENTS_PER_BURST: usize = 50;
/// Nodes sample the gauges of their state every five seconds.
const SAMPLED_WITHIN: Duration = Duration::from_secs(6);

/// Bytes of one member.
#[derive(Clone, Copy, Default)]
struct Cost {
    written: f64,
    state: f64,
    resident: f64,
}

pub(crate) async fn run(report: &mut Report) -> io::Result<()> {
    let (setup, customers) = (Setup::new()?, number("CUSTOMERS", 1_000)?);
    let table = format!("the largest cost of any member, with {customers} customers");
    let mut one_cell: Option<Cost> = None;
    let mut is_met = true;
    for (count, aim) in AIMS {
        let cost = measure(&setup, count, customers).await?;
        let base = *one_cell.get_or_insert(cost);
        let figures = [
            ("Raft log written MB", cost.written / 1e6),
            ("written, times one cell", cost.written / base.written),
            ("state MB", cost.state / 1e6),
            ("state, times one cell", cost.state / base.state),
            ("resident MB", cost.resident / 1e6),
            ("resident, times one cell", cost.resident / base.resident),
        ];
        report.add(&table, &format!("{count} cell(s)"), &figures, NO_REMARKS);
        is_met &= cost.written / base.written <= aim && cost.state / base.state <= aim;
    }
    require(
        is_met,
        "ratios of at most 0.55 and 0.3 for the Raft log and the state",
    )
}

async fn measure(setup: &Setup, count: usize, customers: usize) -> io::Result<Cost> {
    let cells = try_join_all((0..count).map(|_| setup.start())).await?;
    let workloads = (1..=customers).map(|customer| work(&cells[customer % count], customer));
    let mut workloads = stream::iter(workloads).buffer_unordered(CONCURRENCY);
    let mut listeners = JoinSet::new();
    while let Some(clients) = workloads.next().await {
        for mut client in clients.map_err(io::Error::other)? {
            listeners.spawn(async move { client.listen(Instant::now() + RUN_WITHIN).await });
        }
    }
    sleep(SAMPLED_WITHIN).await;
    let (mut worst, mut retained) = (Cost::default(), 0.0);
    for cell in &cells {
        for (index, node) in cell.nodes.iter().enumerate() {
            let text = cell.metrics(index).await;
            let written = metric(&text, "roomcast_log_written_bytes_total", &[]);
            let state = metric(&text, "roomcast_resource_bytes", &["resource=\"state\""]);
            let resident = node.pid().map_or(0, resident_bytes) as f64;
            worst.written = worst.written.max(written);
            worst.state = worst.state.max(state);
            worst.resident = worst.resident.max(resident);
            retained += metric(&text, "roomcast_events_kept", &[]);
        }
    }
    // Missing events or sessions would improve the ratios.
    let events = customers * SESSIONS_PER_CUSTOMER * BURSTS_PER_SESSION * EVENTS_PER_BURST;
    require(
        retained >= (events * MEMBERS) as f64,
        "each member retains all events of its cell",
    )?;
    require(
        listeners.try_join_next().is_none(),
        "no client is disconnected",
    )?;
    listeners.shutdown().await;
    Ok(worst)
}

/// Connects a customer's clients, and publishes its events.
async fn work(cell: &Cluster, customer: usize) -> Outcome<Vec<User>> {
    let publish = json!(["publish", ROOM, "text", "x".repeat(TEXT_BYTES)]);
    let mut clients = Vec::new();
    for user in 0..SESSIONS_PER_CUSTOMER {
        let mut client = User::new(customer, user);
        client
            .connect(cell.addrs[(customer + user) % MEMBERS].client)
            .await?;
        client.join().await?;
        for _ in 0..BURSTS_PER_SESSION {
            for _ in 0..EVENTS_PER_BURST {
                client.emit(&publish).await?;
            }
            for _ in 0..EVENTS_PER_BURST {
                client.acknowledgement().await?;
            }
        }
        clients.push(client);
    }
    Ok(clients)
}
