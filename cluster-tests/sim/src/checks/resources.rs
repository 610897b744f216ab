//! Checks P11: after the clients have left, connections, tasks and memory return to a baseline.
//!
//! The baseline has a slack of one to three megabytes and of tens of tasks. After a load, the slack
//! is half of the memory limit.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::clients::link::{Link, Transport};
use crate::cluster::{CLIENTS, Node};
use crate::run::Run;
use crate::world::{clock, fail, network, one_in, reached};

const KIB: usize = 1024;
/// The number of simultaneous connections in one round of `check_churn`.
const ROUND_CONNECTIONS: usize = 256;
const ROUNDS_MAX: usize = 20;
/// What a connection may leave behind on average. This allows for unrelated growth.
const RESIDUE_BYTES_MAX: usize = 100;

pub(super) async fn check(run: &'static Run) {
    let are_at_baseline = async || {
        let nodes = run.cluster.nodes();
        nodes.iter().try_for_each(|node| is_at_baseline(run, node))
    };
    run.until("P11", are_at_baseline).await;
    if one_in(8) {
        check_churn(run).await;
    }
}

/// A node has only the tasks and the memory that its groups, peers and events need.
fn is_at_baseline(run: &Run, node: &Node) -> Result<(), String> {
    let (setup, name) = (run.cluster.setup, &node.name);
    let (groups, peers) = (setup.groups as usize, run.cluster.nodes().len() - 1);
    let process = node.process().ok_or(format!("{name} is not running"))?;
    let group_kib = if node.is_member() { 2_200 } else { 200 };
    // A node records its metrics for the console's charts.
    let chart_kib = 10 * (clock::now() - process.started_at).as_secs() as usize;
    let event_kib = 2 * run.clients.event_count() + setup.log_cache_bytes as usize / KIB;
    // A load leaves retained events, full caches and grown buffers.
    let load_kib = setup
        .scarcity
        .as_ref()
        .map_or(0, |_| process.machine.memory_bytes / 2 / KIB);
    let kib_max = 1_500 + group_kib * groups + 500 * peers + chart_kib + event_kib + load_kib;
    // Each connection to a peer, and each stream on it, has tasks at both ends.
    let tasks_max = 45 + 15 * groups + peers * (32 + 4 * groups);
    let connections = network::connection_count(node.host.get(), CLIENTS);
    let limits = [
        ("client connections", connections, 0),
        ("tasks", process.task_count(), tasks_max),
        ("KiB of memory", process.heap_bytes() / KIB, kib_max),
    ];
    match limits.into_iter().find(|(_, count, max)| count > max) {
        Some((what, count, max)) => {
            Err(format!("{name} has {count} {what}; expected at most {max}"))
        }
        None => Ok(()),
    }
}

/// The baseline has too much slack to show a small leak. This check opens and closes connections in
/// rounds. Buffers and tables may grow in some rounds, but only a leak grows in all of them.
async fn check_churn(run: &'static Run) {
    let heap_bytes = || -> usize {
        let processes = run
            .cluster
            .nodes()
            .into_iter()
            .filter_map(|it| it.process());
        processes.map(|process| process.heap_bytes()).sum()
    };
    let connect = async |_| {
        let mut link = Link::open(run, Transport::WebSocket);
        timeout(Duration::from_millis(100), link.incoming.recv())
            .await
            .ok();
    };
    let mut residues = Vec::new();
    while residues.len() < ROUNDS_MAX {
        let before = heap_bytes();
        join_all((0..ROUND_CONNECTIONS).map(connect)).await;
        sleep(Duration::from_millis(100)).await;
        residues.push(heap_bytes().saturating_sub(before) / ROUND_CONNECTIONS);
        if residues.last() <= Some(&RESIDUE_BYTES_MAX) {
            return reached("memory checked for leaks");
        }
    }
    fail(
        "P11",
        format!("closed connections left this many bytes each, by round: {residues:?}"),
    );
}
