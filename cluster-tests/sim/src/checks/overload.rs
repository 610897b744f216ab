//! Checks P13. The memory limit always holds. The rest holds until the first fault or operation.
//!
//! Leaders change only by intended transfers, every node is ready, and no bystander is
//! disconnected. Excess work succeeds or gets `overloaded`.
//!
//! A member with a slow disk and a gateway with a saturated link can lose their clients. After such
//! a node has lagged, the checks cover only the memory, the leaders, and the readiness and the
//! quiet namespace of every other node.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::api;
use crate::cluster::Node;
use crate::load::socket::Socket;
use crate::run::Run;
use crate::world::process::{self, Process};
use crate::world::{bandwidth, clock, fail, note, one_in, reached};

const INTERVAL: Duration = Duration::from_millis(500);
/// Longer than the pause between the transfers that spread the leaders of a new cluster.
const STABLE_AFTER: Duration = Duration::from_secs(5);
/// How long a publish in a quiet namespace may take, in addition to a pause of the disks.
const QUIET_BOUND: Duration = Duration::from_secs(3);

pub(crate) fn check_memory(process: &Process) {
    let (name, peak, limit) = (
        &process.name,
        process.peak_heap_bytes(),
        process.machine.memory_bytes,
    );
    if peak > limit {
        fail(
            "P13 (memory)",
            format!("{name} held {peak} bytes, but its limit is {limit}"),
        );
    }
}

/// Reports something that a fault may cause, but load must not. Any node may be involved.
pub(crate) fn needs_fault(run: &Run, subject: &str, detail: impl Into<String>) {
    if run.has_only_load.get() && run.outpaced.borrow().is_empty() {
        fail(&format!("P13 ({subject})"), detail);
    }
}

/// The same for one node, which must not suffer from another node's slowness.
fn needs_fault_at(run: &Run, node: &Node, subject: &str, detail: impl Into<String>) {
    if run.has_only_load.get() && !run.outpaced.borrow().contains(&node.name) {
        fail(&format!("P13 ({subject})"), detail);
    }
}

/// Load may cause no error other than `overloaded` with a retry time.
pub(crate) fn check_outcome(run: &Run, outcome: &Value) {
    if outcome["error"]["code"] == "overloaded" && outcome["error"]["retry_after_ms"].is_u64() {
        reached("load rejected as overloaded");
    } else if outcome["ok"] != true {
        needs_fault(
            run,
            "excess work",
            format!("a request ended with {outcome}"),
        );
    }
}

/// Waits for stable leaders, connects a bystander to each node, and starts the checks.
pub(crate) async fn start(run: &'static Run) {
    let stable = async || {
        let before = terms_and_moves(run).await;
        sleep(STABLE_AFTER).await;
        (terms_and_moves(run).await == before)
            .then_some(before)
            .ok_or("the leaders keep changing".to_owned())
    };
    let before = run.until("liveness", stable).await;
    run.has_only_load.set(true);
    for (number, node) in run.cluster.nodes().into_iter().enumerate() {
        let namespace = format!("/quiet{number}");
        let socket = Socket::connect(run, Some(node.host.get()), &namespace, json!({})).await;
        spawn_local(watch_readiness(run, Rc::clone(&node)));
        spawn_local(async move {
            if let Err(error) = async { stand_by(run, &node, socket?).await }.await {
                needs_fault_at(
                    run,
                    &node,
                    "bystander",
                    format!("{namespace} at {}: {error}", node.name),
                );
            }
        });
    }
    spawn_local(watch_leaders(run, before));
    spawn_local(watch_slower_nodes(run));
}

pub(super) fn finish(run: &Run) {
    if run.has_only_load.take() {
        reached("load without a fault");
    }
    for process in process::all()
        .iter()
        .filter(|_| run.cluster.setup.scarcity.is_some())
    {
        let (peak, limit) = (process.peak_heap_bytes(), process.machine.memory_bytes);
        note(format!(
            "{} has held at most {} of {} MiB",
            process.name,
            peak >> 20,
            limit >> 20
        ));
        if peak > limit / 2 {
            reached("over half of the memory used");
        }
    }
}

/// The sum of the groups' terms, and the number of intended transfers. These spread the leaders,
/// or move them away from a disk that is slower than another.
async fn terms_and_moves(run: &Run) -> (u64, u64) {
    let statuses = join_all(run.cluster.members().iter().map(|it| api::status(it))).await;
    let terms = statuses
        .iter()
        .flatten()
        .map(|it| it.groups.iter().map(|group| group.term).sum());
    let disk_speed = |it: &Rc<Process>| it.disk.as_ref().map(|_| it.machine.disk_bytes_per_second);
    let fastest = process::all().iter().filter_map(disk_speed).max();
    let moves = |it: &Rc<Process>| {
        moved(it, "spread")
            + if disk_speed(it) < fastest {
                moved(it, "disk")
            } else {
                0
            }
    };
    (
        terms.max().unwrap_or(0),
        process::all().iter().map(moves).sum(),
    )
}

async fn watch_leaders(run: &Run, (first_terms, first_moves): (u64, u64)) {
    while run.has_only_load.get() {
        let (terms, moves) = terms_and_moves(run).await;
        if terms + first_moves > first_terms + moves && run.has_only_load.get() {
            fail("P13 (leaders)", "a group has held an election");
        }
        sleep(2 * INTERVAL).await;
    }
}

/// Notes each node that lags because its disk is slower than a majority's, or because it is a
/// gateway with a saturated link. The leaders do not wait for it, so it cannot keep its clients.
async fn watch_slower_nodes(run: &Run) {
    let (members, nodes) = (run.cluster.members(), run.cluster.nodes());
    let speed = |node: &Rc<Node>| node.process().map(|it| it.machine.disk_bytes_per_second);
    let is_slower = |node: &Rc<Node>| {
        2 * members.iter().filter(|it| speed(it) > speed(node)).count() > members.len()
    };
    let setup = &run.cluster.setup;
    let scarcity = setup.scarcity.as_ref();
    let link = scarcity.map_or(u64::MAX, |it| it.link_bytes_per_second);
    // One connection carries all of a gateway's streams, so its TCP window limits them too.
    let round_trip_ms = setup.latency_ms + 2 * setup.tick_ms;
    let link = link.min(setup.tcp_window_bytes as u64 * 1_000 / round_trip_ms);
    let saturated = (0.75 * link as f64 * INTERVAL.as_secs_f64()) as usize;
    let (mut earlier, mut received) = (Vec::new(), vec![0; nodes.len()]);
    while run.has_only_load.get() {
        let statuses = join_all(nodes.iter().map(|it| api::status(it))).await;
        let groups = statuses.iter().flatten().flat_map(|it| &it.groups);
        let applied: Vec<_> = groups.map(|it| (it.group, it.applied)).collect();
        let due = std::mem::replace(&mut earlier, applied);
        for ((node, status), received) in nodes.iter().zip(&statuses).zip(&mut received) {
            let mut groups = status.iter().flat_map(|it| &it.groups);
            let lags =
                groups.any(|own| due.iter().any(|it| it.0 == own.group && it.1 > own.applied));
            let has_yielded = || node.process().is_some_and(|it| moved(&it, "disk") > 0);
            let before = std::mem::replace(received, bandwidth::received_bytes(node.host.get()));
            let is_outpaced = match node.is_member() {
                true => is_slower(node) && (lags || has_yielded()),
                false => lags && received.saturating_sub(before) > saturated,
            };
            if is_outpaced && run.outpaced.borrow_mut().insert(node.name.clone()) {
                note(format!("{} does not keep up", node.name));
                reached("slower node outpaced by a load");
            }
        }
        sleep(INTERVAL).await;
    }
}

/// The number of groups that a process has transferred for one reason.
fn moved(process: &Process, why: &str) -> u64 {
    process.counter(&format!("roomcast_leaders_moved_total{{reason=\"{why}\"}}"))
}

async fn watch_readiness(run: &Run, node: Rc<Node>) {
    while run.has_only_load.get() {
        if let Err(reason) = api::ready(&node).await {
            needs_fault_at(run, &node, "readiness", reason);
        }
        sleep(INTERVAL).await;
    }
}

/// Stays connected, and publishes a small event now and then on either port.
async fn stand_by(run: &Run, node: &Node, mut socket: Socket) -> Result<(), api::Failure> {
    while run.has_only_load.get() {
        let began = clock::now();
        if one_in(2) {
            socket
                .call("publish", &[json!({ "rooms": ["empty"] }), json!("quiet")])
                .await?;
        } else {
            let body =
                json!({ "namespace": socket.namespace, "rooms": ["empty"], "event": "quiet" });
            api::post(node, "/v1/publish", body).await?;
        }
        let ((from, until), time) = (run.disk_pause.get(), clock::now() - began);
        if time > QUIET_BOUND + until.saturating_sub(from.max(began)) {
            return Err(format!("a publish took {time:?}").into());
        }
        socket.idle(INTERVAL).await?;
    }
    socket.leave().await;
    Ok(())
}
